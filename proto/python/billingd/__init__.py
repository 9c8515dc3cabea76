"""Charges an invoice once, and holds leases, at a billingd cluster.

def send(permission):
    return billingd.Charged(provider.charge(permission.amount_minor, permission.key))

with billingd.Client(["127.0.0.1:7101"]) as client:
    client.charge_once("inv-7", total_minor=4900, currency="EUR", customer_id="cus_42", send=send)
"""

from ._client import Client, Holder
from ._context import LeaseContext
from ._errors import ClientStopped, Error, HeldByOther, LeaseLost, NotReported, Refused, Unavailable
from ._invoices import OwnInvoice
from ._lease import Lease, OpenAttempt
from ._look_up import LookUp, LookUpOutcome, NoPayment
from ._news import Failed, PaymentNews, PaymentStatus, Refunded, Returned, Reversed
from ._outcomes import (
    Charged,
    ChargeReason,
    ChargeResult,
    ChargeState,
    Declined,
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
    "Declined",
    "Error",
    "Failed",
    "HeldByOther",
    "Holder",
    "Lease",
    "LeaseContext",
    "LeaseLost",
    "LookUp",
    "LookUpOutcome",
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
    "Refunded",
    "Refused",
    "Returned",
    "Reversed",
    "Unavailable",
    "Unknown",
]
