"""Charges an invoice once, and holds leases, at a billingd cluster.

def send(permission):
    return billingd.Charged(provider.charge(permission.amount_minor, permission.key))

with billingd.Client(["127.0.0.1:7101"]) as client:
    client.charge_once("inv-7", total_minor=4900, currency="EUR", customer_id="cus_42", send=send)
"""

from ._client import Client, Holder
from ._context import LeaseContext
from ._errors import Error, HeldByOther, LeaseLost, NotReported, Refused, Unavailable
from ._lease import Lease, OpenAttempt
from ._outcomes import (
    Charged,
    ChargeReason,
    ChargeResult,
    ChargeState,
    Declined,
    NotSent,
    Outcome,
    Permission,
    Unknown,
)

__all__ = [
    "ChargeReason",
    "ChargeResult",
    "ChargeState",
    "Charged",
    "Client",
    "Declined",
    "Error",
    "HeldByOther",
    "Holder",
    "Lease",
    "LeaseContext",
    "LeaseLost",
    "NotReported",
    "NotSent",
    "OpenAttempt",
    "Outcome",
    "Permission",
    "Refused",
    "Unavailable",
    "Unknown",
]
