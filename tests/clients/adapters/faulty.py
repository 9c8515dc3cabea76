"""usage: faulty.py FAULT

The Python adapter, with one mistake patched into its client. The suite must notice each.
"""

import hashlib
import sys
from unittest.mock import patch

import billingd
import python
from billingd._charge import Charge

next_copy = Charge._next_copy


def derive_request_id(charge: Charge) -> bytes:
    charge._request_id = hashlib.sha256(charge._request.begin.invoice_id.encode()).digest()[:16]
    return next_copy(charge)


def also_share_name(charge: Charge) -> bytes:
    charge._request.begin.holder = "shop"
    return derive_request_id(charge)


def report_as_not_sent(charge: Charge, error: BaseException) -> None:
    charge._returned = billingd.NotSent(type(error).__name__, retry_in=1)


def report_as_no_answer(charge: Charge, error: BaseException) -> None:
    charge._returned = billingd.NoAnswer(type(error).__name__)


FAULTS: dict[str, tuple[str, object]] = {
    "derived-request-id": ("_next_copy", derive_request_id),
    "derived-request-id-and-shared-name": ("_next_copy", also_share_name),
    "exception-as-not-sent": ("_note_exception", report_as_not_sent),
    "exception-as-no-answer": ("_note_exception", report_as_no_answer),
}

with patch.object(Charge, *FAULTS[sys.argv[1]]):
    python.main()
