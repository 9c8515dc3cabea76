"""An own charge from its Begin to its Finish: see docs/internals/own-charge.md.

Once it has its turn, a charge has a thread to itself for all its calls. The program waits for the
permission, runs the user's function, and leaves the outcome to that thread. So a cancelled task,
Ctrl-C and a blocked event loop cannot cut a call short. A lost lease does not stop the function,
because its request may be on its way, and its outcome still counts.
"""

import asyncio
import atexit
import inspect
import logging
import math
import os
import sys
import time
from collections.abc import Callable
from concurrent import futures
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from ._errors import ClientStopped, NotReported, Refused, Unavailable
from ._flag import CANCELLED_WAIT_S, Flag
from ._lanes import Turn
from ._lease import Lease, usable
from ._messages import CLASSES
from ._news import Failed, as_decline
from ._nodes import DENIALS, SAME_NODE_AFTER_DENIAL_S, Nodes, Stopped, WaitForRoom
from ._outcomes import (
    Charged,
    ChargeReason,
    ChargeResult,
    ChargeState,
    NoAnswer,
    NotSent,
    Pending,
    Permission,
    Unknown,
    outcome_of,
    outcome_to_wire,
    state_from_wire,
)
from ._runtime import now, prepare_green_threads
from ._stopping import RunningCharges
from ._threads import Threads

_Answer = TypeVar("_Answer")

_RENEWALS_PER_TTL = 3
# The shortest pause between two renewals, also after a failed one.
_RENEWAL_PAUSE_S_MIN = 0.1
# How long a permission keeps its place in the lane until its task takes it. A busy event loop then
# collects few permissions, whose send windows would run out. A blocked one stops no other caller.
_AWAIT_TASK_S_MAX = 1
# How often Begin is asked under a new id because its lease had ended before the answer came.
_REISSUES_MAX = 3
# For how long the client tries to take back a Begin without an answer: the default TTL.
_TAKE_BACK_FOR_S = 30
# The function has not started, so the next attempt has the shortest wait.
_NOT_STARTED = NotSent("the permission came too late", retry_in=1)
_STOPPED = NotSent("the client was stopped", retry_in=1)
_TOO_MUCH = NotSent("the permission was for more than at_most_minor")
_INTERRUPTED = Unknown("the function was interrupted")
# After these refusals, the invoice has no open attempt.
_CLOSED = (ChargeReason.PAID, ChargeReason.CANCELLED)

_log = logging.getLogger("billingd")


@dataclass(frozen=True)
class ChargeRequest:
    """The arguments of `Client.charge_once`, and the settings of its client."""

    nodes: Nodes
    timeout: float
    report_for: float
    lease: Lease | None
    begin: Any
    """The `BeginRequest`, without its id."""
    running: RunningCharges
    threads: Threads


# The charges whose threads run, here or in the parent of this process.
_running: set["Charge"] = set()


@atexit.register
def finish_reports(nodes: Nodes | None = None) -> None:
    """Waits for the reports that have begun at these nodes, or at any."""
    started = now()
    for charge in _running.copy():
        request = charge._request
        if charge._left.is_set() and nodes in (None, request.nodes) and charge._can_wait():
            # A Begin without an answer has moved no money, so it holds the program up less.
            limit = request.report_for if charge._permission else request.timeout
            charge._finished.wait(started + limit + CANCELLED_WAIT_S - now())


class Charge:
    """One Begin, and the attempt that it permits."""

    def __init__(self, request: ChargeRequest) -> None:
        self._request = request
        self._nodes = request.nodes
        self._pid = os.getpid()
        self._turn = Turn(self._nodes.lanes.begins, now() + request.timeout)
        self._is_awaited = False
        self._request_id = b""
        self._copies_sent = 0
        # A copy of the request may have got a permission that has not reached this process.
        self._may_hide_permission = False
        self._permission: Permission | None = None
        self._lease_until = -math.inf
        # What the function has returned. It is right at every instant at which the program can be
        # interrupted.
        self._returned: object = _NOT_STARTED
        # Whether a thread has begun to work for this charge.
        self._has_thread = False
        # Set once the function has ended, or will never start.
        self._left = Flag()
        # The permission, the refusal or the error of Begin.
        self._answer: Permission | ChargeState | Exception
        self._answered = Flag()
        # The result or the error of the report. None: nothing was reported.
        self._reported: ChargeResult | NotReported | None = None
        self._finished = Flag()

    # The program's side.

    @property
    def asked_minor(self) -> int:
        """The amount of the permission. Without one, the most that this call would charge."""
        if self._permission:
            return self._permission.amount_minor
        begin = self._request.begin
        if begin.HasField("at_most_minor"):
            return int(min(begin.at_most_minor, begin.total_minor))
        return int(begin.amount_minor or begin.total_minor)

    def run(self, send: Callable[[Permission], object]) -> ChargeResult:
        try:
            try:
                self._start()
                self._turn.wait(self._request.running.is_ending)
                self._check_turn()
                self._answered.wait()
                answer = self._checked_answer()
                if isinstance(answer, ChargeState):
                    return ChargeResult(None, answer)
                if self._may_start(answer):
                    self._send(send, answer)
            except BaseException as error:
                self._note_exception(error)
                raise
            finally:
                self._leave()
        except BaseException as error:
            if self._permission and self._can_wait():
                self._finished.wait(math.inf if isinstance(error, Exception) else CANCELLED_WAIT_S)
                self._note_failed_report(error)
            raise
        return self._result()

    async def run_async(self, send: Callable[[Permission], object]) -> ChargeResult:
        self._is_awaited = True
        try:
            try:
                self._start()
                await self._turn.wait_async(self._request.running.is_ending)
                self._check_turn()
                await self._answered.wait_async()
                self._turn.leave()
                answer = self._checked_answer()
                if isinstance(answer, ChargeState):
                    return ChargeResult(None, answer)
                if self._may_start(answer):
                    await self._send_async(send, answer)
            except BaseException as error:
                self._note_exception(error)
                raise
            finally:
                self._leave()
        except BaseException as error:
            # A coroutine that is being closed must not await.
            if self._permission and self._can_wait() and not isinstance(error, GeneratorExit):
                await self._finished.wait_despite_cancellation(not isinstance(error, Exception))
                self._note_failed_report(error)
            raise
        self._refuse_child()
        await self._finished.wait_despite_cancellation(is_cancelled=False)
        return self._result()

    def _send(self, send: Callable[[Permission], object], given: Permission) -> None:
        self._returned = _INTERRUPTED
        self._returned = send(given)
        drop_later_work(self._returned)

    async def _send_async(self, send: Callable[[Permission], object], given: Permission) -> None:
        cancellations = _cancellations()
        self._returned = _INTERRUPTED
        returned = send(given)
        returned = await returned if inspect.isawaitable(returned) else returned
        # If the function has caught a cancellation, a thread that it has awaited may still send.
        counts = isinstance(returned, Charged | Pending) or _cancellations() <= cancellations
        self._returned = returned if counts else Unknown("the function was cancelled")
        drop_later_work(returned)

    def _start(self) -> None:
        self._request.running.refuse_if_ending()
        prepare_green_threads()
        _running.add(self)
        self._answered.add_listener(self._turn.wake)
        self._turn.join(self._start_thread)

    def _start_thread(self) -> bool:
        """Runs in any thread once the charge has its turn. False: the caller gets an error."""
        try:
            self._request.running.refuse_if_ending()
            self._request.threads.run(f"charge {self._request.begin.invoice_id}", self._run)
            return True
        except RuntimeError as error:
            self._answer = Unavailable(f"nothing was sent: {error}")
        except (ClientStopped, ValueError) as error:  # ValueError: the client is closed.
            self._answer = error
        self._answered.set()
        return False

    def _check_turn(self) -> None:
        try:
            self._turn.check()
        except Unavailable:
            self._request.running.refuse_if_ending()
            raise

    def _checked_answer(self) -> Permission | ChargeState:
        if isinstance(self._answer, Exception):
            raise self._answer
        return self._answer

    def _may_start(self, permission: Permission) -> bool:
        self._refuse_child()
        if self._request.running.is_stopped:
            self._returned = _STOPPED
            return False
        begin = self._request.begin
        if begin.HasField("at_most_minor") and permission.amount_minor > begin.at_most_minor:
            self._returned = _TOO_MUCH
            message = (
                f"nothing was sent: the cluster has permitted {permission.amount_minor}, and"
                f" at_most_minor is {begin.at_most_minor}. Upgrade all nodes to version 0.9 or later"
            )
            raise Refused("UNIMPLEMENTED", message)
        lease = self._request.lease
        return permission.may_send and now() < self._lease_until and not (lease and lease.lost)

    def _note_exception(self, error: BaseException) -> None:
        """Keeps only the class's name, because an exception's text can contain a secret."""
        if self._returned is _INTERRUPTED:
            self._returned = Unknown(f"the function has raised {type(error).__name__}")

    def _leave(self) -> None:
        self._left.set()
        if self._permission:
            self._permission._end()
        if self._has_thread:
            self._request.running.add_thread(self._finished)
        else:
            self._turn.leave()
            _running.discard(self)

    def _can_wait(self) -> bool:
        return os.getpid() == self._pid and not sys.is_finalizing()

    def _refuse_child(self) -> None:
        """Under gevent, a fork copies the caller and this charge's thread. Both must stop."""
        if os.getpid() != self._pid:
            raise RuntimeError("this charge belongs to the parent of this process")

    def _note_failed_report(self, error: BaseException) -> None:
        if isinstance(self._reported, NotReported):
            error.add_note(f"billingd: {self._reported}")

    def _result(self) -> ChargeResult:
        self._refuse_child()
        self._finished.wait()
        if isinstance(self._reported, ChargeResult):
            return self._reported
        raise self._reported or RuntimeError("the thread of this charge has failed")

    # The thread's side.

    def _run(self) -> None:
        try:
            # We set first and check second, as `_leave` does, so one of us sees the other. Nobody
            # would wait for the calls of a thread that `_leave` has missed.
            self._has_thread = True
            if self._left.is_set():
                self._turn.leave()
                return
            try:
                answer = self._begin()
            except Exception as error:  # noqa: BLE001, the waiting caller raises it.
                self._answer = error
                self._answered.set()
            else:
                self._answer = answer
                self._answered.set()
                if isinstance(answer, Permission):
                    try:
                        self._renew_until_left(answer.token)
                    finally:
                        self._turn.leave()
                        self._left.wait()
                        if os.getpid() == self._pid:
                            self._reported = self._report(answer, self._returned)
            if self._may_hide_permission:
                self._take_back()
        finally:
            if self._nodes is not self._request.nodes:
                self._nodes.close()
            _running.discard(self)
            self._finished.set()

    def _begin(self) -> Permission | ChargeState:
        reissues = 0
        until = self._turn.until
        try:
            while True:
                self._request_id = os.urandom(16)
                self._copies_sent = 0
                try:
                    return self._begin_once(until)
                except Refused as refused:
                    is_used_up = refused.reason == "LEASE_ENDED" and not self._request.lease
                    must_stop = self._left.is_set() or self._may_hide_permission
                    if not is_used_up or reissues == _REISSUES_MAX or must_stop:
                        raise
                reissues += 1
                until = now() + self._request.timeout
        finally:
            if not (self._is_awaited and self._permission):
                self._turn.leave()

    def _begin_once(self, until: float) -> Permission | ChargeState:
        is_ending = self._request.running.is_ending
        wait = WaitForRoom(is_wanted=lambda: not (is_ending.is_set() or self._left.is_set()))
        try:
            answer = self._ask(until, wait)
        except (Stopped, Unavailable) as error:
            self._may_hide_permission = self._copies_sent > wait.copies_refused
            if isinstance(error, Stopped):
                self._request.running.refuse_if_ending()
            raise
        except Refused as refused:
            if refused.reason not in DENIALS and (refusal := self._after_refusal()):
                return refusal
            raise
        if isinstance(answer, Permission) or answer.reason in _CLOSED:
            self._may_hide_permission = False
            return answer
        return self._after_refusal() or answer

    def _after_refusal(self) -> ChargeState | None:
        """Gives back the permission of another copy than the refused one, and returns the invoice's
        new state. The lease or the send window of that permission can have ended since."""
        state = None
        if self._copies_sent > 1:
            try:
                state = self._give_back(now() + self._request.timeout)
            except (Unavailable, ValueError):  # ValueError: the client is closed.
                return None
        self._may_hide_permission = False
        return state

    def _give_back(self, until: float) -> ChargeState | None:
        """Returns `None` if no copy has got a permission, or the cluster refuses the call."""
        self._refuse_child()
        fields = {"invoice_id": self._request.begin.invoice_id, "request_id": self._request_id}
        try:
            response = self._nodes.call("GiveBack", until, **fields)
        except Refused:
            return None
        if not response.HasField("state"):
            return None
        self._end_callers_lease()
        return state_from_wire(response.state)

    def _ask(self, until: float, wait: WaitForRoom) -> Permission | ChargeState:
        self._refuse_child()
        response, sent_at = self._nodes.call_with("Begin", self._next_copy, until, None, wait)
        if response.refusal.reason == ChargeReason.HELD.value and self._copies_sent > 1:
            # A repeat may have overtaken the first copy, which then found this request's own lease.
            until = max(until, now() + self._request.timeout)
            response, sent_at = self._nodes.call_with("Begin", self._next_copy, until, None, wait)
        if not response.HasField("permission"):
            return state_from_wire(response.refusal)
        # The cluster has measured both times when it applied the copy that was answered.
        granted = response.permission
        self._lease_until = sent_at + usable(granted.expires_in_ms / 1000)
        send_until = sent_at + usable(granted.send_within_ms / 1000)
        self._permission = Permission(granted, self._request.begin, send_until)
        return self._permission

    def _next_copy(self) -> bytes:
        """Marks every copy after the first as a repeat."""
        begin = CLASSES["BeginRequest"]()
        begin.CopyFrom(self._request.begin)
        begin.request_id = self._request_id
        begin.repeat = self._copies_sent > 0
        self._copies_sent += 1
        self._may_hide_permission = True
        return bytes(begin.SerializeToString())

    def _take_back(self) -> None:
        """Gives back the permission that a Begin without an answer may have caused. The invoice
        would otherwise need a person."""
        until = now() + _TAKE_BACK_FOR_S
        try:
            self._even_if_closed(lambda: self._give_back(until))
        except RuntimeError:  # This is a forked child.
            return
        except Unavailable as error:
            message = "nothing was sent for %s, but it may be listed with an unknown outcome: %s"
            _log.warning(message, self._request.begin.invoice_id, error)

    def _renew_until_left(self, token: int) -> None:
        """Renews the lease with the TTL that it has, until the function ends or the cluster
        refuses."""
        invoice_id = self._request.begin.invoice_id
        while os.getpid() == self._pid:
            pause = max((self._lease_until - now()) / _RENEWALS_PER_TTL, _RENEWAL_PAUSE_S_MIN)
            if self._wait_until_left(pause):
                return
            until = now() + self._request.timeout
            try:
                lease, sent_at = self._nodes.renew(invoice_id, token, until, self._left)
                self._lease_until = sent_at + usable(lease.expires_in_ms / 1000)
            except (Stopped, ValueError):  # ValueError: the client is closed.
                return
            except Unavailable:
                continue
            except Refused as refused:
                if refused.reason not in DENIALS:
                    self._lease_until = -math.inf
                    return

    def _wait_until_left(self, seconds: float) -> bool:
        """Returns whether the function has ended in this time. Frees the place meanwhile."""
        until = now() + seconds
        self._left.wait(min(seconds, _AWAIT_TASK_S_MAX))
        self._turn.leave()
        return self._left.wait(until - now())

    def _end_callers_lease(self) -> None:
        lease = self._request.lease
        if lease and not lease.lost:
            lease._end("the report of its charge has ended it", is_loss=False)

    def _report(self, permission: Permission, returned: object) -> ChargeResult | NotReported:
        request = self._request
        failed_payment = None
        if isinstance(returned, Failed):
            failed_payment = returned.payment_id
            returned = as_decline(returned)
        outcome = outcome_of(returned, permission.amount_minor)
        self._end_callers_lease()
        has_wrong_name = self._has_sent_wrong_name(permission)
        if has_wrong_name and isinstance(outcome, NoAnswer):
            outcome = Unknown(outcome.detail)
        until = now() + request.report_for
        try:
            fields = outcome_to_wire(outcome, failed_payment)
            fields["function_ended"] = not (has_wrong_name or isinstance(outcome, Unknown))
            with suppress(Unavailable):
                first_until = min(until, now() + request.timeout)
                return ChargeResult(outcome, self._finish(permission, fields, first_until))
            # If the process is killed meanwhile, this line is all that is left of the outcome.
            _log.warning("no node has taken %r for attempt %s yet", outcome, permission.key)
            return ChargeResult(outcome, self._finish(permission, fields, until))
        except Exception as error:  # noqa: BLE001, the caller must get the key and the outcome.
            failure = NotReported(permission.key, outcome, str(error))
            failure.__cause__ = error
            _log.error("%s", failure)
            return failure

    def _has_sent_wrong_name(self, permission: Permission) -> bool:
        """If the function has sent the other name than its setting says, a look-up searches in
        vain. Its "no payment" then needs a person, as if the function still ran."""
        other = "key" if self._request.begin.sends_reference else "reference"
        if permission._names_read != {other}:
            return False
        message = (
            "no look-up can find attempt %s: send the reference with sends_reference=True, "
            "and the key without it"
        )
        _log.warning(message, permission._key)
        return True

    def _finish(self, permission: Permission, outcome: dict[str, Any], until: float) -> ChargeState:
        """Repeats a denied report, because new credentials may arrive in time."""
        fields = {"key": permission.key, "token": permission.token, **outcome}
        while True:
            self._refuse_child()
            try:
                return self._even_if_closed(lambda: finish(self._nodes, until, fields))
            except Refused as refused:
                if refused.reason not in DENIALS:
                    raise
                if now() + SAME_NODE_AFTER_DENIAL_S >= until:
                    raise Unavailable(str(refused)) from refused
            time.sleep(SAME_NODE_AFTER_DENIAL_S)

    def _even_if_closed(self, call: Callable[[], _Answer]) -> _Answer:
        """Makes the call over connections of its own if the program has closed the client."""
        try:
            return call()
        except ValueError:
            if not self._nodes.closed:
                raise
        self._nodes = self._nodes.reopened()
        return call()


def finish(nodes: Nodes, until: float, fields: dict[str, Any]) -> ChargeState:
    """Calls Finish with these fields until it is answered."""
    return state_from_wire(nodes.call("Finish", until, **fields).state)


def _cancellations() -> int:
    task = asyncio.current_task()
    return task.cancelling() if task else 0


def drop_later_work(returned: object) -> None:
    """Keeps work that the function has returned, and not done, from starting after the report."""
    if isinstance(returned, asyncio.Future | futures.Future):
        returned.cancel()
    elif inspect.iscoroutine(returned) or inspect.isgenerator(returned):
        returned.close()
