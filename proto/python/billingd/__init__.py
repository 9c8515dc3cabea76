"""Charges an invoice once, and holds leases, at a billingd cluster.

def send(permission):
    return billingd.Charged(provider.charge(permission.amount_minor, permission.key))

def collect(invoice_id):
    client.charge_once(invoice_id, **invoice, send=send)

invoice = dict(total_minor=4900, currency="EUR", customer_id="cus_42")
with billingd.Client(["127.0.0.1:7101"], provider="acme") as client:
    client.submit_own_invoice("inv-7", **invoice)
    client.run(collect)  # Until client.stop().
"""

from ._client import Client, Holder
from ._context import LeaseContext
from ._errors import (
    ClientStopped,
    CursorGone,
    Error,
    HeldByOther,
    LeaseLost,
    NotReported,
    Refused,
    Unavailable,
)
from ._events import EventEntry, EventInvoice, EventPage, InvoiceEvent
from ._invoices import OwnInvoice
from ._lease import Lease, OpenAttempt
from ._look_up import Found, LookUp, LookUpOutcome, NoPayment
from ._news import Failed, PaymentNews, PaymentStatus, Refunded, RefundPurpose, Returned, Reversed
from ._outcomes import (
    Charged,
    ChargeReason,
    ChargeResult,
    ChargeState,
    Declined,
    NoAnswer,
    NotSent,
    Outcome,
    Pending,
    Permission,
    Unknown,
)

__all__ = [
    "ChargeReason",
    "ChargeResult",
    "ChargeState",
    "Charged",
    "Client",
    "ClientStopped",
    "CursorGone",
    "Declined",
    "Error",
    "EventEntry",
    "EventInvoice",
    "EventPage",
    "Failed",
    "Found",
    "HeldByOther",
    "Holder",
    "InvoiceEvent",
    "Lease",
    "LeaseContext",
    "LeaseLost",
    "LookUp",
    "LookUpOutcome",
    "NoAnswer",
    "NoPayment",
    "NotReported",
    "NotSent",
    "OpenAttempt",
    "Outcome",
    "OwnInvoice",
    "PaymentNews",
    "PaymentStatus",
    "Pending",
    "Permission",
    "RefundPurpose",
    "Refunded",
    "Refused",
    "Returned",
    "Reversed",
    "Unavailable",
    "Unknown",
]
