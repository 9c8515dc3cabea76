"""The application of the path without workers. Its database and its provider's books are one file.

usage: application.py bill | read | state | unpaid | collect

`manual` has the manual's client and its function for a restore. own_charge.py writes that module.
"""

import csv
import importlib
import pickle
import sys
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import billingd
from billingd import ChargeReason

FATES = ("pays", "debit", "declined", "fee", "cancelled", "transfer", "credit", "refunded")
INVOICES_PER_RUN = 5 * len(FATES)
PATIENCE_S = 300
DATABASE = Path("invoices.pickle")

manual = importlib.import_module("manual")
client: billingd.Client = manual.client


class Entry(NamedTuple):
    id: str
    minor: int


@dataclass
class Invoice:
    id: str
    fate: str
    total_minor: int = 4900
    currency: str = "EUR"
    customer_id: str = "cus_42"
    version: int = 1
    due_at: datetime | None = None
    is_cancelled: bool = False
    transfers: list[Entry] = field(default_factory=list)
    credit_notes: list[Entry] = field(default_factory=list)
    books: list[dict[str, str]] = field(default_factory=list)
    """Its lines in the provider's export."""

    @property
    def rest_minor(self) -> int:
        return self.total_minor - sum(entry.minor for entry in self.transfers + self.credit_notes)

    def book(self, payment_id: str, status: str, minor: int, **more: str) -> None:
        line = {"payment_id": payment_id, "status": status, "amount": f"{minor / 100:.2f}"}
        self.books.append(line | {"date": datetime.now(UTC).isoformat(), "currency": "EUR"} | more)

    def payments(self) -> list[dict[str, str]]:
        return [line for line in self.books if line["status"] != "refunded"]


def charge(invoice: Invoice, is_declined: bool = False) -> None:
    """Calls until the cluster has decided."""

    def send(permission: billingd.Permission) -> billingd.Outcome:
        if is_declined:
            return billingd.Declined("insufficient_funds", retry_in=86400)
        payment_id = f"pay-{invoice.id}-{len(invoice.books)}"
        status = "pending" if invoice.fate == "debit" else "succeeded"
        invoice.book(payment_id, status, permission.amount_minor, reference=permission.reference)
        return billingd.Pending(payment_id) if status == "pending" else billingd.Charged(payment_id)

    until = time.monotonic() + PATIENCE_S
    while True:
        state = client.charge_once(
            invoice.id,
            total_minor=invoice.total_minor,
            amount_minor=invoice.rest_minor,
            currency=invoice.currency,
            customer_id=invoice.customer_id,
            version=invoice.version,
            send=send,
            sends_reference=True,
        ).state
        if state.reason is not ChargeReason.PAUSED:
            return
        assert time.monotonic() < until, state
        time.sleep(0.5)


def live(invoice: Invoice) -> None:
    """Each change comes after a decline, so a ledger that has lost it would charge wrongly."""
    charge(invoice, is_declined=invoice.fate not in ("pays", "debit", "refunded"))
    match invoice.fate:
        case "fee":
            invoice.total_minor += 500
            invoice.version += 1
        case "cancelled":
            invoice.is_cancelled = True
        case "transfer":
            invoice.transfers.append(Entry(f"bank-{invoice.id}", 2000))
        case "credit":
            invoice.credit_notes.append(Entry(f"note-{invoice.id}", 900))
        case "refunded":
            payment_id = invoice.books[0]["payment_id"]
            refund_id = f"re-{invoice.id}"
            invoice.book(payment_id, "refunded", 700, return_id=refund_id)
            news = billingd.Refunded(payment_id, refund_id=refund_id, amount_minor=700)
            client.report_payment(invoice.id, news)
    manual.state(client, invoice)


def export(invoices: list[Invoice]) -> None:
    columns = ["payment_id", "status", "date", "amount", "currency", "reference", "return_id"]
    with open("export.csv", "w", newline="") as file:
        writer = csv.DictWriter(file, columns)
        writer.writeheader()
        writer.writerows(line for invoice in invoices for line in invoice.books)


def collect(invoices: list[Invoice]) -> str:
    """Asks for every invoice, also for the paid ones, and judges by the books."""
    for invoice in invoices:
        client.retry_own_invoice(invoice.id, retry_id=f"run-{len(invoices)}")
        charge(invoice)
        taken = [round(float(line["amount"]) * 100) for line in invoice.payments()]
        assert taken == ([] if invoice.is_cancelled else [invoice.rest_minor]), invoice
        recorded = client.get_own_invoice(invoice.id)
        assert recorded.refunded_minor == (700 if invoice.fate == "refunded" else 0), recorded
        assert not recorded.needs_person, recorded
    return f"the books of {len(invoices)} invoices are right to the cent"


def main(step: str) -> None:
    invoices: list[Invoice] = pickle.loads(DATABASE.read_bytes()) if DATABASE.exists() else []
    match step:
        case "bill":
            for number in range(len(invoices), len(invoices) + INVOICES_PER_RUN):
                invoices.append(Invoice(f"inv-{number}", FATES[number % len(FATES)]))
                live(invoices[-1])
            print(f"billed {INVOICES_PER_RUN} invoices")
        case "read":
            print(client.get_own_invoice(invoices[0].id))
        case "state":
            for invoice in invoices:
                manual.state(client, invoice)
            export(invoices)
        case "unpaid":
            for invoice in sorted(invoices, key=lambda invoice: invoice.id):
                is_paid = any(line["status"] == "succeeded" for line in invoice.books)
                if not is_paid and not invoice.is_cancelled:
                    print(invoice.id)
        case "collect":
            print(collect(invoices))
    DATABASE.write_bytes(pickle.dumps(invoices))


main(sys.argv[1])
