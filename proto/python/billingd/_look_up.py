"""Runs the application's look-up whenever the cluster asks for it, and reports what it finds.

The cluster decides when to ask, and what the answer proves: see docs/internals/look-ups.md.
"""

import asyncio
import inspect
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass, replace
from datetime import datetime
from typing import Any

from ._charge import Charge, ChargeRequest, drop_later_work
from ._news import (
    Failed,
    PaymentNews,
    Refunded,
    Returned,
    Reversed,
    failure_to_wire,
    money_back_to_wire,
    payment_to_wire,
    required_id,
)
from ._outcomes import (
    Charged,
    ChargeReason,
    ChargeResult,
    ChargeState,
    Pending,
    Permission,
    Unknown,
    outcome_of,
    outcome_to_wire,
    state_from_wire,
    wire_text,
)
from ._runtime import now
from ._values import checked_id

# How many look-ups may come before one permission. A ledger that has lost entries asks about one
# reference after the other. At the limit, the call returns its refusal, and the next one goes on.
_LOOK_UPS_MAX = 32
_OPEN = (ChargeReason.OUTCOME_UNKNOWN, ChargeReason.PENDING)

_log = logging.getLogger("billingd")


@dataclass(frozen=True)
class LookUp:
    """The invoice whose payments your look-up is to find at the provider.

    It also names one attempt: an earlier one, or else the next. It has only the name that
    `sends_reference` says you send. A search for the other one would find no payment, and the
    customer would pay again.
    """

    _name: str
    _is_reference: bool
    payment_id: str | None
    """The provider's id of the pending payment, or its hash if it has over 128 bytes or a control
    character. `None`: search for the payments."""
    _: KW_ONLY
    invoice_id: str
    customer_id: str
    currency: str
    is_open: bool
    """The attempt is pending, or its outcome is unknown."""

    @property
    def key(self) -> str:
        """The key of its permission. Raises `ValueError` with `sends_reference=True`."""
        if self._is_reference:
            raise ValueError("with sends_reference=True, send and search for the reference")
        return self._name

    @property
    def reference(self) -> str:
        """The reference of its permission. Raises `ValueError` without `sends_reference=True`."""
        if not self._is_reference:
            raise ValueError("search for the key, or send the reference with sends_reference=True")
        return self._name


@dataclass(frozen=True)
class NoPayment:
    """The provider has answered, and shows no payment for the attempt."""


@dataclass(frozen=True)
class Found:
    """A payment, a return, a refund or a reversal in the list that a look-up returns."""

    status: PaymentNews | Reversed
    _: KW_ONLY
    reference: str | None
    """The reference or the key that the provider shows with the payment. `None`: it shows none."""
    at: datetime | None = None
    """When it got this status by the provider's clock, with a time zone."""
    customer_id: str | None = None
    """Your id of the customer who has paid. A payment without one of the invoice's references needs
    a person, unless it states this, its currency and the amount due."""


LookUpOutcome = list[Found] | Charged | Pending | Failed | Returned | Refunded | NoPayment


def charge(
    request: ChargeRequest,
    send: Callable[[Permission], object],
    look_up: Callable[[LookUp], object] | None,
) -> ChargeResult:
    """Charges, and runs each look-up that the cluster asks for before and after that."""
    asked: list[ChargeState] = []
    while True:
        call = Charge(request)
        result = call.run(send)
        if look_up is None or not _needs_look_up(request, result, asked):
            return result
        asked.append(result.state)
        state = None
        with _logging_failed_check(result):
            found = look_up(_question(request, result))
            if answer := _answer_of(found, call.asked_minor, result.state.key):
                state = _send(request, result.state, answer)
        if state is None or _is_check(result) or not _may_be_free(request, state):
            return replace(result, state=state or result.state)


async def charge_async(
    request: ChargeRequest,
    send: Callable[[Permission], object],
    look_up: Callable[[LookUp], object] | None,
) -> ChargeResult:
    """As `charge`, and awaits both functions."""
    asked: list[ChargeState] = []
    while True:
        call = Charge(request)
        result = await call.run_async(send)
        if look_up is None or not _needs_look_up(request, result, asked):
            return result
        asked.append(result.state)
        state = None
        with _logging_failed_check(result):
            found = look_up(_question(request, result))
            found = await found if inspect.isawaitable(found) else found
            if answer := _answer_of(found, call.asked_minor, result.state.key):
                state = await asyncio.to_thread(_send, request, result.state, answer)
        if state is None or _is_check(result) or not _may_be_free(request, state):
            return replace(result, state=state or result.state)


def _needs_look_up(request: ChargeRequest, result: ChargeResult, asked: list[ChargeState]) -> bool:
    state = result.state
    if not state._ticket:
        return False
    if result.outcome is not None:
        return not request.running.is_ending.is_set()
    # Under the caller's own lease, only the next Begin shows that an attempt is still open.
    if state.reason in _OPEN and any(old.reason in _OPEN and old.key == state.key for old in asked):
        return False
    return len(asked) < _LOOK_UPS_MAX


def _is_check(result: ChargeResult) -> bool:
    """Whether the ticket only checks a known payment, so that no attempt waits for the answer."""
    waits = result.state.reason in (ChargeReason.NOT_BEFORE, *_OPEN)
    return result.outcome is not None or not waits


@contextmanager
def _logging_failed_check(result: ChargeResult) -> Iterator[None]:
    """Keeps the exception of a check from the caller, who must still learn of the payment."""
    try:
        yield
    except Exception as error:
        if not _is_check(result):
            raise
        # Only the class's name, because an exception's text can contain a secret.
        message = "the check of attempt %s has failed with %s"
        _log.warning(message, result.state.key, type(error).__name__)


def _question(request: ChargeRequest, result: ChargeResult) -> LookUp:
    begin, state = request.begin, result.state
    # A check must show that the search works, so it gets no id to fetch the payment by.
    may_fetch = state.reason is ChargeReason.PENDING and not _is_check(result)
    return LookUp(
        state.reference if begin.sends_reference else state.key,
        begin.sends_reference,
        (state.payment_id or None) if may_fetch else None,
        invoice_id=begin.invoice_id,
        # A node of version 0.8 leaves these two empty.
        customer_id=state._customer_id or begin.customer_id,
        currency=state._currency or begin.currency,
        is_open=state.reason in _OPEN,
    )


def _answer_of(found: object, asked_minor: int, key: str) -> dict[str, Any] | None:
    """The answer in an `AnswerLookUpRequest`. `None`: the look-up has returned no answer."""
    match found:
        case list():
            entries = [_entry_of(entry, asked_minor, key) for entry in found]
            return None if None in entries else {"all": {"found": entries}}
        case NoPayment():
            return {"no_payment": {}}
        case Failed():
            payment_id = wire_text("payment_id", found.payment_id)
            return {"failed": {"payment_id": payment_id, **failure_to_wire(found)}}
        case Returned() | Refunded():
            kind = "returned" if isinstance(found, Returned) else "refunded"
            payment_id = required_id("payment_id", found.payment_id)
            return {kind: {"payment_id": payment_id, **money_back_to_wire(found)}}
        case Charged() | Pending():
            outcome = outcome_of(found, asked_minor)
            return None if isinstance(outcome, Unknown) else outcome_to_wire(outcome)
        case _:
            drop_later_work(found)
            _log_unusable(key, "{}", found)
            return None


def _entry_of(entry: object, asked_minor: int, key: str) -> dict[str, Any] | None:
    """An entry of a list. `None` spoils the whole list, because it may stand for a payment."""
    if not isinstance(entry, Found):
        _log_unusable(key, "a list with {} in place of Found", entry)
        return None
    status = entry.status
    if not isinstance(status, PaymentNews | Reversed):
        _log_unusable(key, "a Found with the status {}", status)
        return None
    if isinstance(status, Charged | Pending):
        outcome = outcome_of(status, asked_minor)
        if not isinstance(outcome, Charged | Pending):
            return None
        status = outcome
    customer = "" if entry.customer_id is None else checked_id("customer_id", entry.customer_id)
    return {"customer_id": customer, **payment_to_wire(status, entry.reference, entry.at)}


def _log_unusable(key: str, what: str, value: object) -> None:
    """Logs only the class's name, because a provider's response can contain a secret."""
    message = "the look-up of attempt %s has returned no usable answer, but %s"
    _log.warning(message, key, what.format(type(value).__name__))


def _send(request: ChargeRequest, asked: ChargeState, answer: dict[str, Any]) -> ChargeState:
    fields = {"key": asked.key, "ticket": asked._ticket, **answer}
    response = request.nodes.call("AnswerLookUp", now() + request.timeout, **fields)
    return state_from_wire(response.state)


def _may_be_free(request: ChargeRequest, state: ChargeState) -> bool:
    """Under the caller's own lease, the state is HELD, and only Begin can say more."""
    if request.lease and state.reason is ChargeReason.HELD:
        return True
    return state.reason is ChargeReason.NOT_BEFORE and state.wait == 0
