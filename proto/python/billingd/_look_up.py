"""Lets the application look up an attempt that is pending or unknown, and reports what it finds.

The cluster decides when to ask, and what the answer proves: see docs/internals/own-payments.md.
"""

import asyncio
import inspect
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._charge import Charge, ChargeRequest, drop_later_work
from ._news import Failed, Refunded, Returned, failure_to_wire, money_back_to_wire, required_id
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

_log = logging.getLogger("billingd")


@dataclass(frozen=True)
class LookUp:
    """The attempt that your look-up is to find at the provider.

    It has only the name that `sends_reference` says you send. A search for the other one would find
    no payment, and the customer would pay again.
    """

    _name: str
    _is_reference: bool
    payment_id: str | None
    """The provider's id of the pending payment, or its hash if it has over 128 bytes or a control
    character. `None`: the outcome is unknown."""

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


LookUpOutcome = Charged | Pending | Failed | Returned | Refunded | NoPayment


def charge(
    request: ChargeRequest,
    send: Callable[[Permission], object],
    look_up: Callable[[LookUp], object] | None,
) -> ChargeResult:
    """Charges, after one look-up if the cluster asks for it."""
    first = Charge(request)
    result = first.run(send)
    if look_up is None or not first.look_up_ticket:
        return result
    found = look_up(_question(request, result.state))
    answer = _answer_of(request, found, result.state.key)
    if answer is None:
        return result
    state = _send(request, result.state.key, first.look_up_ticket, answer)
    return Charge(request).run(send) if _may_be_free(request, state) else ChargeResult(None, state)


async def charge_async(
    request: ChargeRequest,
    send: Callable[[Permission], object],
    look_up: Callable[[LookUp], object] | None,
) -> ChargeResult:
    """As `charge`, and awaits both functions."""
    first = Charge(request)
    result = await first.run_async(send)
    if look_up is None or not first.look_up_ticket:
        return result
    found = look_up(_question(request, result.state))
    found = await found if inspect.isawaitable(found) else found
    answer = _answer_of(request, found, result.state.key)
    if answer is None:
        return result
    state = await asyncio.to_thread(_send, request, result.state.key, first.look_up_ticket, answer)
    if _may_be_free(request, state):
        return await Charge(request).run_async(send)
    return ChargeResult(None, state)


def _question(request: ChargeRequest, state: ChargeState) -> LookUp:
    is_reference = request.begin.sends_reference
    name = state.reference if is_reference else state.key
    return LookUp(name, is_reference, state.payment_id or None)


def _answer_of(request: ChargeRequest, found: object, key: str) -> dict[str, Any] | None:
    """The answer in an `AnswerLookUpRequest`. `None`: the look-up has returned no answer."""
    asked_minor = request.begin.amount_minor or request.begin.total_minor
    match found:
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
            # Only the class's name, because a provider's response can contain a secret.
            message = "the look-up of attempt %s has returned no usable answer, but %s"
            _log.warning(message, key, type(found).__name__)
            return None


def _send(request: ChargeRequest, key: str, ticket: str, answer: dict[str, Any]) -> ChargeState:
    until = now() + request.timeout
    response = request.nodes.call("AnswerLookUp", until, key=key, ticket=ticket, **answer)
    return state_from_wire(response.state)


def _may_be_free(request: ChargeRequest, state: ChargeState) -> bool:
    """Under the caller's own lease, the state is HELD, and only Begin can say more."""
    if request.lease and state.reason is ChargeReason.HELD:
        return True
    return state.reason is ChargeReason.NOT_BEFORE and state.wait == 0
