"""Reads the cluster's events, a page at a time. Keeps no cursor: the application stores it."""

import math
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from ._flag import Flag
from ._messages import CLASSES
from ._nodes import Nodes
from ._runtime import now, prepare_green_threads
from ._values import checked_count, checked_text, checked_wait

_EVENTS_PER_PAGE_MAX = 1000
_UNIX_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True, kw_only=True)
class EventEntry:
    """Money that has moved, or a credit note."""

    id: str
    """The provider's id, the bank's reference, or the credit note's number."""
    kind: str
    """`payment`, `transfer`, `credit_note`, `refund`, or `dispute` for money that a bank has taken
    back. A later release may add kinds."""
    amount_minor: int
    """Never negative."""
    currency: str
    """Empty: the entry has come before its invoice, and has named no currency."""
    payment_id: str
    """With `refund` and `dispute`: the id of the payment."""


@dataclass(frozen=True, kw_only=True)
class EventInvoice:
    """An invoice at the time of the call. All amounts are in the currency's minor unit."""

    status: str
    """As `billingctl` shows it, such as `PENDING`, `PAID` or `CANCELLED`."""
    customer_id: str
    currency: str
    total_minor: int
    """Zero, with an empty currency and customer: no call has stated the invoice yet."""
    version: int | None
    """The highest version so far."""
    credited_minor: int
    """The sum of the credit notes."""
    owed_minor: int
    """The total, less credit notes and what you have given up."""
    paid_minor: int
    """Payments and transfers, less what a bank has returned."""
    returned_minor: int
    """What a bank has taken back."""
    refunded_minor: int
    """What you have given back."""
    due_minor: int
    """What remains to be charged."""
    to_refund_minor: int
    """What the customer has paid too much."""
    needs_person: bool
    """billingd lists the invoice for a person."""
    person_reason: str
    """With `needs_person`: why, such as `money_returned`."""
    entries: tuple[EventEntry, ...]
    """The entries that count now, the oldest first."""


@dataclass(frozen=True, kw_only=True)
class InvoiceEvent:
    """A change of an invoice."""

    cursor: str
    """Identifies the event, and continues after it."""
    kind: str
    """Such as `payment`, `transfer`, `paid` or `person_needed`. A later release may add kinds, so
    store `current` for every kind."""
    invoice_id: str
    at: datetime
    """When the cluster recorded the change."""
    actor: str
    """Who has made the change, as the audit log names the caller."""
    entry: EventEntry | None
    """The entry that the event records, corrects or takes back."""
    reason: str
    """With `declined`: the code. With `person_needed`: why, such as `money_returned`."""
    detail: str
    """The words of the audit log, for people."""
    current: EventInvoice | None
    """The invoice now, which may be long after the event. `None`: the ledger no longer has it."""


@dataclass(frozen=True, kw_only=True)
class EventPage:
    """What one call of `Client.read_events` has read."""

    events: tuple[InvoiceEvent, ...]
    """The oldest first."""
    cursor: str
    """The `after` of your next call, also if `events` is empty."""
    has_more: bool
    """More events may exist already, even if `events` is empty."""
    lacks_oldest: bool
    """Only for an empty `after`: the cluster no longer has its oldest events. Read each of your
    invoices once with `get_own_invoice`."""


def read_events(
    nodes: Nodes, timeout: float, after: str, limit: int, wait: float, stop: Flag
) -> EventPage:
    """Checks the arguments of `Client.read_events`, and reads one page. `stop` ends the call."""
    after = checked_text("after", after)
    limit = checked_count("limit", limit, _EVENTS_PER_PAGE_MAX)
    wait = checked_wait(wait)
    prepare_green_threads(wait)
    if wait == 0:
        return _page(nodes.call("ReadEvents", now() + timeout, stop, after=after, limit=limit))
    if after == "now":
        # A retry with "now" would skip the events since the first request.
        after = nodes.call("ReadEvents", now() + timeout, stop, after=after).cursor
    wait_until = now() + wait

    def next_copy() -> bytes:
        """Asks only for the rest of the wait, so that a retry ends within the call's time."""
        wait_ms = max(0, math.floor((wait_until - now()) * 1000))
        request = CLASSES["ReadEventsRequest"](after=after, limit=limit, wait_ms=wait_ms)
        return bytes(request.SerializeToString())

    return _page(nodes.wait_for("ReadEvents", next_copy, wait_until + timeout, stop))


def _page(response: Any) -> EventPage:
    return EventPage(
        events=tuple(_event(event) for event in response.events),
        cursor=response.cursor,
        has_more=response.has_more,
        lacks_oldest=response.lacks_oldest,
    )


def _event(event: Any) -> InvoiceEvent:
    return InvoiceEvent(
        cursor=event.cursor,
        kind=event.kind,
        invoice_id=event.invoice_id,
        at=_UNIX_EPOCH + timedelta(milliseconds=event.at_unix_ms),
        actor=event.actor,
        entry=_entry(event.entry) if event.HasField("entry") else None,
        reason=event.reason,
        detail=event.detail,
        current=_invoice(event.current) if event.HasField("current") else None,
    )


def _entry(entry: Any) -> EventEntry:
    return EventEntry(
        id=entry.id,
        kind=entry.kind,
        amount_minor=entry.amount_minor,
        currency=entry.currency,
        payment_id=entry.payment_id,
    )


def _invoice(invoice: Any) -> EventInvoice:
    return EventInvoice(
        status=invoice.status,
        customer_id=invoice.customer_id,
        currency=invoice.currency,
        total_minor=invoice.total_minor,
        version=invoice.version if invoice.HasField("version") else None,
        credited_minor=invoice.credited_minor,
        owed_minor=invoice.owed_minor,
        paid_minor=invoice.paid_minor,
        returned_minor=invoice.returned_minor,
        refunded_minor=invoice.refunded_minor,
        due_minor=invoice.due_minor,
        to_refund_minor=invoice.to_refund_minor,
        needs_person=invoice.needs_person,
        person_reason=invoice.person_reason,
        entries=tuple(_entry(entry) for entry in invoice.entries),
    )
