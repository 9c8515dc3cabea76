"""What the recipes share: the client, your invoice, and its submission."""

import os
from dataclasses import dataclass
from datetime import datetime, timedelta

from billingd import Client, LookUp, OwnInvoice, PaymentStatus, Refunded, Returned, Reversed

# The decimals of each currency, on which the providers that offer it agree with ISO 4217. Check
# before you add one: Stripe would take 100 times too much in MGA, and Adyen in IDR.
DECIMALS = {
    "AUD": 2, "CAD": 2, "CHF": 2, "DKK": 2, "EUR": 2, "GBP": 2,
    "JPY": 0, "NOK": 2, "NZD": 2, "PLN": 2, "SEK": 2, "USD": 2,
}  # fmt: skip

# billingd orders news by its date. This puts news without a date of its own after the news that it
# must follow, such as the failure of a refund after that refund.
MOMENT = timedelta(seconds=1)

News = PaymentStatus | Returned | Refunded | Reversed
Dated = tuple[News, datetime | None]

# The ledger's name is required unless all endpoints are on loopback.
billing = Client(os.environ["BILLINGD_ENDPOINTS"], ledger=os.environ.get("BILLINGD_LEDGER"))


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
    booked_minor: int = 0
    """The transfers and credit notes that your own code has booked. Never copy it from billingd."""

    def __post_init__(self) -> None:
        if self.currency not in DECIMALS:
            raise ValueError(f"check the provider's unit of {self.currency}, and add it")

    @property
    def rest_minor(self) -> int:
        """The most that `collect` may charge."""
        return self.total_minor - self.booked_minor

    @property
    def search_since(self) -> datetime:
        """A day earlier, because the provider's clock differs from yours."""
        return self.created_at - timedelta(days=1)


def submit(invoice: Invoice, provider: str, due_at: datetime | None = None) -> OwnInvoice:
    """Tells billingd of a new or changed invoice, so that `billing.run` gets it when it is due.

    provider: the recipe's `PROVIDER`.
    """
    return billing.submit_own_invoice(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, due_at=due_at, provider=provider,
    )  # fmt: skip


def is_asked_for(metadata: object, attempt: LookUp) -> bool:
    """Whether a payment with this metadata belongs into a look-up's answer. The reference alone
    suffices, because an answer without the attempt's payment can end that attempt."""
    match metadata:
        case {"invoice_id": attempt.invoice_id} | {"reference": attempt.reference}:
            return True
    return False
