"""A month in which invoices change, through the Python client alone. The provider's books judge.

Three instances get each job at once. One of them still has the invoice's previous version.
"""

import threading
import unittest
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial

import billingd
from billingd import ChargeReason
from support import ENDPOINTS, PATIENCE, wait_until

INVOICES_PER_STORY = 5
INSTANCES = 3
FEE = 500
# The reasons with which a job runs again.
NOT_YET = (
    ChargeReason.HELD,
    ChargeReason.NOT_BEFORE,
    ChargeReason.OUTCOME_UNKNOWN,
    ChargeReason.OUTDATED,
)


@dataclass(frozen=True)
class Row:
    """An invoice in the application's database."""

    total_minor: int
    customer_id: str
    version: int = 1
    deducted_minor: int = 0
    """Transfers and credit notes."""


@dataclass
class Payment:
    id: str
    key: str
    customer_id: str
    amount_minor: int
    status: str
    back_minor: int = 0


@dataclass
class Invoice:
    """One invoice, with the instances that work on it and its page in the provider's books."""

    id: str
    rows: list[Row]
    instances: list[billingd.Client]
    card: str = "pays"
    """What the provider does with the next request."""
    books: list[Payment] = field(default_factory=list)
    lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def client(self) -> billingd.Client:
        return self.instances[len(self.books) % INSTANCES]

    @property
    def row(self) -> Row:
        return self.rows[-1]

    def change(self, *, fee: int = 0, deducted: int = 0, customer_id: str = "") -> None:
        row = self.row
        changed = replace(
            row,
            total_minor=row.total_minor + fee,
            customer_id=customer_id or row.customer_id,
            deducted_minor=row.deducted_minor + deducted,
            version=row.version + 1,
        )
        self.rows.append(changed)

    def send(self, row: Row, permission: billingd.Permission) -> billingd.Outcome:
        with self.lock:
            card = self.card
            if card == "lacks funds":
                return billingd.Declined("insufficient_funds", retry_in=86400)
            if card == "is refused for good":
                return billingd.Declined("customer_not_found", never=True)
            self.card = "pays"
            if card == "loses the request":
                return billingd.NoAnswer("the connection broke")
            status = "pending" if card == "debits" else "succeeded"
            name = f"pay-{self.id}-{len(self.books)}"
            taken = Payment(name, permission.key, row.customer_id, permission.amount_minor, status)
            self.books.append(taken)
        if card == "loses the reply":
            return billingd.NoAnswer("the connection broke")
        return billingd.Pending(name) if card == "debits" else billingd.Charged(name)

    def look_up(self, attempt: billingd.LookUp) -> billingd.LookUpOutcome:
        with self.lock:
            found = [payment for payment in self.books if payment.key == attempt.key]
        match found:
            case [Payment(status="succeeded") as payment]:
                return billingd.Charged(payment.id)
            case [Payment(status="pending") as payment]:
                return billingd.Pending(payment.id)
            case [Payment(status="failed") as payment]:
                return billingd.Failed(payment.id, "AM04")
        return billingd.NoPayment()

    def job(self, client: billingd.Client, row: Row) -> billingd.ChargeState | None:
        try:
            return client.charge_once(
                self.id,
                total_minor=row.total_minor,
                amount_minor=row.total_minor - row.deducted_minor,
                currency="EUR",
                customer_id=row.customer_id,
                version=row.version,
                send=partial(self.send, row),
                look_up=self.look_up,
                in_flight=0.1,
                send_window=5,
                ttl=300,
            ).state
        except billingd.Refused as refused:
            # An outdated instance is refused once the corrected customer has paid.
            if row.customer_id == self.row.customer_id or "customer_id" not in str(refused):
                raise
            return None

    def collect(self, expected: ChargeReason) -> None:
        """Repeats the job until the invoice rests with this reason."""
        # The application has made its change known before the outdated instance runs.
        self.job(self.client, self.row)
        rows = [self.row, self.row, self.rows[-2:][0]]

        def rests() -> bool:
            with ThreadPoolExecutor(INSTANCES) as pool:
                list(pool.map(self.job, self.instances, rows))
            state = self.client.get_own_invoice(self.id).state
            is_resting = state.reason not in NOT_YET or state.wait > PATIENCE
            assert not is_resting or state.reason is expected, (self.id, state)
            return is_resting

        wait_until(rests)

    def tell(self, news: billingd.PaymentNews) -> None:
        for client in self.instances:
            client.report_payment(self.id, news, reference=self.books[-1].key)

    def take_back(self, amount_minor: int) -> None:
        payment = self.books[-1]
        payment.back_minor += amount_minor
        back = f"back-{payment.id}"
        self.tell(billingd.Returned(payment.id, return_id=back, amount_minor=amount_minor))

    def retry(self, cause: str) -> None:
        self.card = "pays"
        for client in self.instances:
            client.retry_own_invoice(self.id, retry_id=cause)


@dataclass(frozen=True)
class End:
    """What a story must leave."""

    kept_minor: int
    """What the provider has kept of the current customer's money."""
    needs_person: bool = False


def pays(invoice: Invoice) -> End:
    invoice.collect(ChargeReason.PAID)
    return End(invoice.row.total_minor)


def outage_after_the_charge(invoice: Invoice) -> End:
    invoice.card = "loses the reply"
    return pays(invoice)


def outage_before_the_charge(invoice: Invoice) -> End:
    invoice.card = "loses the request"
    return pays(invoice)


def late_fee(invoice: Invoice) -> End:
    invoice.card = "lacks funds"
    invoice.collect(ChargeReason.NOT_BEFORE)
    invoice.change(fee=FEE)
    invoice.collect(ChargeReason.NOT_BEFORE)
    invoice.retry("payday")
    return pays(invoice)


def fee_after_an_unseen_payment(invoice: Invoice) -> End:
    invoice.card = "loses the reply"
    invoice.job(invoice.client, invoice.row)
    invoice.change(fee=FEE)
    invoice.collect(ChargeReason.PAID)
    return End(invoice.row.total_minor - FEE, needs_person=True)


def fee_during_a_debit_that_fails(invoice: Invoice) -> End:
    invoice.card = "debits"
    invoice.collect(ChargeReason.PENDING)
    invoice.change(fee=FEE)
    invoice.collect(ChargeReason.PENDING)
    invoice.books[-1].status = "failed"
    invoice.tell(billingd.Failed(invoice.books[-1].id, "AM04", retry_in=1))
    return pays(invoice)


def cancellation_before_the_first_job(invoice: Invoice) -> End:
    invoice.client.cancel_own_invoice(invoice.id)
    invoice.collect(ChargeReason.CANCELLED)
    return End(0)


def cancellation_after_a_decline(invoice: Invoice) -> End:
    invoice.card = "lacks funds"
    invoice.collect(ChargeReason.NOT_BEFORE)
    invoice.client.cancel_own_invoice(invoice.id, reason="the contract has ended")
    invoice.retry("a late job")
    invoice.collect(ChargeReason.CANCELLED)
    return End(0)


def refund(invoice: Invoice) -> End:
    invoice.collect(ChargeReason.PAID)
    payment = invoice.books[-1]
    payment.back_minor = 700
    invoice.tell(billingd.Refunded(payment.id, refund_id=f"re-{payment.id}", amount_minor=700))
    invoice.collect(ChargeReason.PAID)
    return End(invoice.row.total_minor - 700)


def new_card(invoice: Invoice) -> End:
    invoice.card = "is refused for good"
    invoice.collect(ChargeReason.NEEDS_PERSON)
    invoice.retry("card-2")
    return pays(invoice)


def corrected_customer(invoice: Invoice) -> End:
    invoice.card = "is refused for good"
    invoice.collect(ChargeReason.NEEDS_PERSON)
    invoice.change(customer_id=f"right-{invoice.id}")
    invoice.collect(ChargeReason.NEEDS_PERSON)
    invoice.retry("corrected")
    return pays(invoice)


def returned_debit(invoice: Invoice) -> End:
    new_card(invoice)
    invoice.take_back(invoice.row.total_minor)
    invoice.retry("card-2")  # A queue delivers the old job again.
    invoice.collect(ChargeReason.NEEDS_PERSON)
    invoice.retry("the customer agrees")
    return pays(invoice)


def partial_chargeback(invoice: Invoice) -> End:
    invoice.collect(ChargeReason.PAID)
    invoice.take_back(900)
    invoice.collect(ChargeReason.NEEDS_PERSON)
    return End(invoice.row.total_minor - 900, needs_person=True)


def transfer_and_credit_note(invoice: Invoice) -> End:
    for client in invoice.instances:
        name = invoice.id
        client.record_own_transfer(name, id=f"bank-{name}", amount_minor=2000, currency="EUR")
        client.record_own_credit_note(name, id=f"note-{name}", amount_minor=300, currency="EUR")
    invoice.change(deducted=2300)
    invoice.collect(ChargeReason.PAID)
    return End(invoice.row.total_minor - 2300)


STORIES: list[Callable[[Invoice], End]] = [
    pays,
    outage_after_the_charge,
    outage_before_the_charge,
    late_fee,
    fee_after_an_unseen_payment,
    fee_during_a_debit_that_fails,
    cancellation_before_the_first_job,
    cancellation_after_a_decline,
    refund,
    new_card,
    corrected_customer,
    returned_debit,
    partial_chargeback,
    transfer_and_credit_note,
]


class Month(unittest.TestCase):
    def test_the_books_are_right_to_the_cent(self) -> None:
        self.instances = [
            self.enterContext(billingd.Client(ENDPOINTS, holder=f"app-{number}", timeout=PATIENCE))
            for number in range(INSTANCES)
        ]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.live, range(len(STORIES) * INVOICES_PER_STORY)))

    def live(self, number: int) -> None:
        story = STORIES[number % len(STORIES)]
        row = Row(total_minor=4900 + number, customer_id=f"cus-{number}")
        invoice = Invoice(f"{story.__name__}-{number}", [row], self.instances)
        end = story(invoice)

        kept: Counter[str] = Counter()
        for payment in invoice.books:
            if payment.status != "failed":
                kept[payment.customer_id] += payment.amount_minor - payment.back_minor
        self.assertEqual(kept, Counter({invoice.row.customer_id: end.kept_minor}), invoice.id)
        recorded = invoice.client.get_own_invoice(invoice.id)
        transferred = 2000 if story is transfer_and_credit_note else 0
        at_provider = recorded.paid_minor - recorded.refunded_minor - transferred
        self.assertEqual(at_provider, end.kept_minor, recorded)
        self.assertEqual(recorded.needs_person, end.needs_person, recorded)


unittest.main()
