"""Makes the calls that `billing-bench own-charges` asks for, with a thread for each caller.

docs/internals/benchmarks.md has the protocol. Except for `run`, this must also work with the last
release's client.
"""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import billingd

TOTAL_MINOR = 4900
CURRENCY = "EUR"
PAGE_EVENTS = 100
IN_FLIGHT_S = 3600


class Invoice(NamedTuple):
    id: str
    customer: str
    payment: str


class Driver:
    def __init__(self, endpoints: str) -> None:
        self._endpoints = endpoints
        self._client = billingd.Client(endpoints)
        self._cursor = ""

    def turn(self, call: str, callers: int, invoices: list[Invoice]) -> None:
        calls: dict[str, Callable[[Invoice], bool]] = {
            "charge": lambda invoice: self._charge(invoice, is_new=True),
            "repeat": lambda invoice: self._charge(invoice, is_new=False),
            "news": self._report,
            "read": self._read,
            "events": lambda _: self._read_events(),
            "run": self._submit,
        }
        left = iter(invoices)

        def caller() -> None:
            for invoice in left:
                if not calls[call](invoice):
                    raise RuntimeError(f"{call}: a wrong answer for {invoice.id}")

        with ThreadPoolExecutor(callers) as pool:
            for running in [pool.submit(caller) for _ in range(callers)]:
                running.result()
        if call == "run":
            self._collect_all(callers, invoices)

    def _charge(self, invoice: Invoice, *, is_new: bool) -> bool:
        result = self._client.charge_once(
            invoice.id,
            total_minor=TOTAL_MINOR,
            currency=CURRENCY,
            customer_id=invoice.customer,
            send=lambda _: billingd.Charged(invoice.payment),
        )
        return result.is_paid and (result.outcome is not None) == is_new

    def _report(self, invoice: Invoice) -> bool:
        state = self._client.report_payment(invoice.id, billingd.Charged(invoice.payment))
        return state.reason == billingd.ChargeReason.PAID

    def _read(self, invoice: Invoice) -> bool:
        return self._client.get_own_invoice(invoice.id).paid_minor == TOTAL_MINOR

    def _read_events(self) -> bool:
        page = self._client.read_events(self._cursor, limit=PAGE_EVENTS)
        self._cursor = page.cursor if page.has_more else ""
        return len(page.events) == PAGE_EVENTS or not page.has_more

    def _submit(self, invoice: Invoice) -> bool:
        submitted = self._client.submit_own_invoice(
            invoice.id, total_minor=TOTAL_MINOR, currency=CURRENCY, customer_id=invoice.customer
        )
        return submitted.due_minor == TOTAL_MINOR

    def _collect_all(self, callers: int, invoices: list[Invoice]) -> None:
        """Returns when it has charged each invoice. A stopped client stays so, so this has its own."""
        unpaid = {invoice.id: invoice for invoice in invoices}

        def collect(invoice_id: str) -> None:
            invoice = unpaid[invoice_id]
            payments: list[billingd.Found] = []

            def send(permission: billingd.Permission) -> billingd.Charged:
                charged = billingd.Charged(invoice.payment)
                payments.append(billingd.Found(charged, reference=permission.key))
                return charged

            result = client.charge_once(
                invoice.id,
                total_minor=TOTAL_MINOR,
                currency=CURRENCY,
                customer_id=invoice.customer,
                send=send,
                look_up=lambda _: payments,
                in_flight=IN_FLIGHT_S,
            )
            if not result.is_paid or len(payments) != 1:
                raise RuntimeError(f"run: a wrong answer for {invoice.id}")
            del unpaid[invoice.id]
            if not unpaid:
                client.stop()

        with billingd.Client(self._endpoints) as client:
            client.run(collect, max_handlers=callers)


def main() -> None:
    driver = Driver(sys.argv[1])
    print("ready", flush=True)
    for line in sys.stdin:
        call, callers, *invoices = line.split()
        driver.turn(call, int(callers), [Invoice(*ids.split(",")) for ids in invoices])
        print("ready", flush=True)


if __name__ == "__main__":
    main()
