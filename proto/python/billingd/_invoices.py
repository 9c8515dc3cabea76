"""An invoice that the application charges itself, and the form of its changes on the wire."""

from dataclasses import dataclass
from datetime import date, datetime
from typing import Any

from ._news import required_id, unix_ms
from ._outcomes import ChargeState, checked_amount, state_from_wire
from ._values import checked_text

_UINT64_MAX = 2**64 - 1


@dataclass(frozen=True, kw_only=True)
class OwnInvoice:
    """What the ledger has of an invoice. All amounts are in the currency's minor unit."""

    invoice_id: str
    state: ChargeState
    """What `charge_once` would get now. NOT_BEFORE without a wait: a permission."""
    total_minor: int
    """Zero, with an empty currency and customer: no call has stated the invoice yet."""
    currency: str
    customer_id: str
    version: int | None
    """The highest version so far. One with another customer or currency may not count yet."""
    credited_minor: int
    """The sum of the credit notes."""
    paid_minor: int
    """Payments and transfers, less what a bank has returned."""
    refunded_minor: int
    """What you have given back."""
    returned_minor: int
    """What a bank has taken back."""
    due_minor: int
    """What remains to be charged."""
    needs_person: bool
    """billingd lists the invoice for a person."""
    to_refund_minor: int = 0
    """What the customer has paid too much. It is zero during any question, open dispute or running
    payment, and for an excess of recorded transfers alone.

    billingd does not make a refund happen only once: the sum stays until you report it."""


def invoice_from_wire(invoice: Any) -> OwnInvoice:
    return OwnInvoice(
        invoice_id=invoice.invoice_id,
        state=state_from_wire(invoice.state),
        total_minor=invoice.total_minor,
        currency=invoice.currency,
        customer_id=invoice.customer_id,
        version=invoice.version if invoice.HasField("version") else None,
        credited_minor=invoice.credited_minor,
        paid_minor=invoice.paid_minor,
        refunded_minor=invoice.refunded_minor,
        returned_minor=invoice.returned_minor,
        due_minor=invoice.due_minor,
        needs_person=invoice.needs_person,
        to_refund_minor=invoice.to_refund_minor,
    )


def entry_to_wire(
    entry_id: str, amount_minor: int, currency: str, at: datetime | None
) -> dict[str, object]:
    """The fields of a transfer or a credit note."""
    return {
        "id": required_id("id", entry_id),
        "amount_minor": checked_amount("amount_minor", amount_minor),
        "currency": checked_text("currency", currency),
        "at_unix_ms": unix_ms(at),
    }


def due_at_to_wire(due_at: object) -> int:
    """Zero stands for `None`. Instances in two time zones must not state two times."""
    example = "such as datetime(2027, 2, 1, tzinfo=UTC)"
    if isinstance(due_at, datetime):
        if due_at.utcoffset() is None:
            raise ValueError(f"due_at needs a time zone, {example}: {due_at}")
    elif isinstance(due_at, date):
        raise TypeError(f"due_at is only a day, and needs a time and a time zone, {example}")
    return unix_ms(due_at, "due_at")


def checked_version(version: object) -> int | None:
    if version is None:
        return None
    if not isinstance(version, int) or isinstance(version, bool):
        raise TypeError(f"version must be an int, and not {type(version).__name__}")
    if not 0 <= version <= _UINT64_MAX:
        raise ValueError(f"version must not be negative, and must fit into 64 bits: {version}")
    return version
