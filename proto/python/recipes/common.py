"""What the recipes share: the client, your invoice, the run, and a look-up's choice of payment."""

import heapq
import logging
import os
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from billingd import (
    Charged,
    ChargeResult,
    Client,
    Failed,
    LookUp,
    NoPayment,
    Pending,
    Refunded,
    Returned,
    Reversed,
)

# All four providers count these in hundredths, as ISO 4217 does. Check before you add one: Stripe
# would take 100 times too much in MGA, and Adyen in IDR.
CURRENCIES = {"AUD", "CAD", "CHF", "DKK", "EUR", "GBP", "NOK", "NZD", "PLN", "SEK", "USD"}

WAIT_AFTER_ERROR_S = 60

Status = Charged | Pending | Returned | Failed
News = Status | Refunded | Reversed

billing = Client(os.environ["BILLINGD_ENDPOINTS"])


@dataclass(frozen=True, kw_only=True)
class Invoice:
    """A row of your database. Read it again before each `collect`."""

    id: str
    version: int
    total_minor: int
    currency: str
    customer_id: str
    """The customer's id at the provider."""
    method_id: str
    """The provider's id of the stored card or the mandate."""
    created_at: datetime
    """When you have stored the row, with a time zone. A look-up reads payments back to this time,
    so it must never change."""

    def __post_init__(self) -> None:
        if self.currency not in CURRENCIES:
            raise ValueError(f"check the provider's unit of {self.currency}, and add it")


def run(
    invoice_ids: Iterable[str],
    read_invoice: Callable[[str], Invoice],
    collect: Callable[[Invoice], ChargeResult],
) -> None:
    """Calls a recipe's `collect` until each invoice is paid or cancelled. It stands for your job
    queue: an invoice that must wait, as during an outage, holds up no other."""
    queue = [(0.0, invoice_id) for invoice_id in sorted(invoice_ids)]
    while queue:
        due, invoice_id = heapq.heappop(queue)
        time.sleep(max(0, due - time.monotonic()))
        try:
            seconds = collect(read_invoice(invoice_id)).call_again_in
        except Exception:  # It is safe to call again after any error.
            logging.getLogger(__name__).exception("could not collect %s", invoice_id)
            seconds = WAIT_AFTER_ERROR_S
        if seconds is not None:
            heapq.heappush(queue, (time.monotonic() + seconds, invoice_id))


def winner(invoice: Invoice, attempt: LookUp, found: list[Status]) -> Status | NoPayment:
    """Chooses a look-up's answer. After a restore, a reference can name several payments, so this
    reports each further one that has succeeded or still runs."""
    if not found:
        return NoPayment()
    order = [Charged, Pending, Refunded, Returned, Failed]
    best, *others = sorted(
        found, key=lambda one: (order.index(type(one)), one.payment_id != attempt.payment_id)
    )
    for other in others:
        if isinstance(other, Charged | Pending):
            billing.report_payment(invoice.id, other, reference=attempt.reference)
    return best
