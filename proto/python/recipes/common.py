"""What the recipes share: the client, your invoice, and the run."""

import heapq
import logging
import os
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from billingd import ChargeResult, Client, LookUp, PaymentStatus, Refunded, Returned, Reversed

# The decimals of each currency, on which the providers that offer it agree with ISO 4217. Check
# before you add one: Stripe would take 100 times too much in MGA, and Adyen in IDR.
DECIMALS = {
    "AUD": 2, "CAD": 2, "CHF": 2, "DKK": 2, "EUR": 2, "GBP": 2,
    "JPY": 0, "NOK": 2, "NZD": 2, "PLN": 2, "SEK": 2, "USD": 2,
}  # fmt: skip

WAIT_AFTER_ERROR_S = 60

# billingd orders news by its date. This puts news without a date of its own after the news that it
# must follow, such as the failure of a refund after that refund.
MOMENT = timedelta(seconds=1)

News = PaymentStatus | Returned | Refunded | Reversed
Dated = tuple[News, datetime | None]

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
    """When the debt arose, with a time zone. A look-up reads the customer's payments back to this
    time, so it must never change, and no payment of the invoice may be older."""

    def __post_init__(self) -> None:
        if self.currency not in DECIMALS:
            raise ValueError(f"check the provider's unit of {self.currency}, and add it")

    @property
    def search_since(self) -> datetime:
        """A day earlier, because the provider's clock differs from yours."""
        return self.created_at - timedelta(days=1)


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


def is_asked_for(metadata: object, attempt: LookUp) -> bool:
    """Whether a payment with this metadata belongs into a look-up's answer. The reference alone
    suffices, because an answer without the attempt's payment can end that attempt."""
    match metadata:
        case {"invoice_id": attempt.invoice_id} | {"reference": attempt.reference}:
            return True
    return False
