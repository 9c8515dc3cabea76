"""Leases of a billingd cluster, with renewal and fail-over. Charges go through the HTTP API.

with billingd.Client(["127.0.0.1:7101"]) as client, client.lease("inv-7") as lease:
    work(lease.token)
"""

from ._client import Client, Holder
from ._context import LeaseContext
from ._errors import Error, HeldByOther, LeaseLost, Refused, Unavailable
from ._lease import Lease

__all__ = [
    "Client",
    "Error",
    "HeldByOther",
    "Holder",
    "Lease",
    "LeaseContext",
    "LeaseLost",
    "Refused",
    "Unavailable",
]
