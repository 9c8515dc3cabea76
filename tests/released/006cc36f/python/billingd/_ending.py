"""Reads from the audit log how a lease has ended.

A release and a renewal get the same answers after a forced release, after the holder's own payment
and after an earlier copy of the release. Only the first of these is a loss.
"""

import enum
from collections.abc import Sequence
from typing import Any

from ._errors import Error, Refused
from ._nodes import Nodes

# The newest two records are usually the lease's grant and its end, which a node has in memory.
_FIRST_PAGE_SIZE = 2
_PAGE_SIZE_MAX = 1000
# The words of the audit records with which a holder reports on its charge attempt.
_OUTCOMES = {
    "charged",
    "declined",
    "not charged",
    "looked up",
    "object cancelled",
    "pending",
    "unknown",
}


class Ending(enum.Enum):
    REVOKED = enum.auto()  # It was forced to end, has expired, or was lost in a restore.
    SETTLED = enum.auto()  # The outcome of its holder's charge attempt has ended it.
    CLOSED = enum.auto()  # It was released, or its invoice was marked as paid or cancelled.


def read_ending(nodes: Nodes, invoice_id: str, token: int, until: float) -> Ending | None:
    """How the lease with this token has ended. `None`: the cluster has not told by `until`."""
    records: list[Any] = []
    page_token = ""
    page_size = _FIRST_PAGE_SIZE
    while True:
        try:
            page = nodes.call(
                "GetInvoiceHistory",
                until,
                invoice_id=invoice_id,
                page_size=page_size,
                page_token=page_token,
            )
        except Refused as refusal:
            # A restore has lost all records of the invoice.
            return Ending.REVOKED if refusal.reason == "NOT_FOUND" else None
        except (Error, ValueError):  # ValueError: the client is closed.
            return None
        records += [row for row in page.records if row.token == token or row.what == "charged"]
        page_token = page.next_page_token
        page_size = min(2 * page_size, _PAGE_SIZE_MAX)
        has_grant = any(row.what == "acquired" and row.token <= token for row in page.records)
        if has_grant or not page_token:
            return _ending(records, token)


def _ending(records: Sequence[Any], token: int) -> Ending:
    own = [record for record in records if record.token == token]
    words = {record.what for record in own}
    if "released" in words:
        return Ending.CLOSED
    if "lease ended" not in words:
        return Ending.REVOKED
    # A webhook may record the payment before the holder does, under the holder's key.
    keys = {record.idempotency_key for record in own if record.what in ("begun", "taken over")}
    is_paid = any(record.what == "charged" and record.idempotency_key in keys for record in records)
    return Ending.SETTLED if is_paid or words & _OUTCOMES else Ending.CLOSED
