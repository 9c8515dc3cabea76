"""A lease from its request to its release, and until when this process may rely on it.

One thread for each lease makes all its calls. The program only waits for that thread, and tells it
to stop. So a cancelled task, Ctrl-C and a blocked event loop cannot cut a call short, and cannot
leave a lease behind.
"""

import asyncio
import atexit
import functools
import logging
import math
import os
import socket
import sys
import threading
import time
from collections.abc import Callable
from concurrent import futures
from contextlib import suppress
from dataclasses import dataclass

from ._ending import Ending, read_ending
from ._errors import Error, HeldByOther, LeaseLost, Refused, Unavailable
from ._flag import Flag
from ._nodes import DENIALS, SAME_NODE_AFTER_DENIAL_S, Nodes, Stopped
from ._runtime import now, prepare_green_threads, running_loop, thread_runs_other_tasks
from ._values import checked_seconds

# With four, the holder learns of a forced release within a third of the TTL.
_RENEWALS_PER_TTL = 4
# After a refused renewal, the report of a loss waits for the audit log for this share of the TTL.
_READ_ENDING_SHARE = 0.1
# The margin for clocks that run differently: see docs/internals/time.md.
_USABLE_SHARE, _MARGIN_S = 0.98, 0.1
# Timers stand still while the machine is suspended, so waits read the clock this often.
_CHECK_EVERY_S = 0.25
# The longest wait of one request. A longer wait joins the queue again.
_WAIT_S_MAX = 300
# The request was withdrawn when a connection broke, or its lease ended before we heard of it.
_REASONS_TO_ASK_AGAIN = ("LEASE_ENDED", "LEASE_EXPIRED", "STALE_TOKEN")
# The cluster may serve the same request later, so a wait goes on after a pause.
_REASONS_TO_PAUSE = ("NOT_BOOTSTRAPPED", "GRANTS_NOT_YET", "OVERLOADED")
_PAUSE_S = 0.5
_EXPIRED = "not renewed in time"


@dataclass(frozen=True)
class Request:
    """The arguments of `Client.lease`, and the settings of its client."""

    nodes: Nodes
    holder: str | None
    timeout: float
    invoice_id: str
    ttl: float
    wait: float
    on_lost: Callable[[], object] | None


@dataclass(frozen=True)
class OpenAttempt:
    """An attempt to charge the invoice that has no outcome. It may have charged the customer."""

    key: str
    number: int
    """Counts the attempts of the invoice from 1."""


def usable(seconds: float) -> float:
    """For how long this process may rely on a time that the cluster has granted."""
    return seconds * _USABLE_SHARE - _MARGIN_S


def default_holder() -> str:
    return _holder_of(os.getpid())


@functools.lru_cache(1)
def _holder_of(pid: int) -> str:
    return f"{pid}@{socket.gethostname()}"


# The leases whose threads run, here or in the parent of this process.
_running: set["Lease"] = set()


@atexit.register
def finish_releases(nodes: Nodes | None = None) -> None:
    """Waits for the releases that have begun at these nodes, or at any."""
    for lease in _running.copy():
        if lease._stop.is_set() and nodes in (None, lease._request.nodes):
            lease._give_up()


class Lease:
    """The exclusive right to work on one invoice. A `Client` makes it. A loss is final."""

    invoice_id: str
    token: int
    """The fencing token. Send it with each write; the receiver refuses any below its highest."""
    open_attempt: OpenAttempt | None
    """The invoice's attempt without an outcome when the lease was granted. `None` is no permission
    to charge: only `Client.charge_once` gives one."""

    def __init__(self, request: Request) -> None:
        self.invoice_id = request.invoice_id
        self._request = request
        self._pid = os.getpid()
        self._caller = threading.get_ident()
        self._caller_runs_tasks = thread_runs_other_tasks()
        self._loop: asyncio.AbstractEventLoop | None = None
        # The id of the request that the cluster may have granted.
        self._request_id: bytes | None = None
        # When the request that last granted or renewed the lease was sent, or an earlier time.
        self._sent_at = math.inf
        # Why the lease is no longer valid, and whether that is a loss. A release is none.
        self._why = ""
        self._is_loss = False
        self._ended = threading.Event()
        # The first reason takes this lock for good. No reader waits for a lock, so a signal handler
        # may release the lease while the program checks it.
        self._first_end = threading.Lock()
        self._stop = Flag()
        self._granted: futures.Future[None] = futures.Future()
        # A cancelled task cannot cancel a future that runs.
        self._granted.set_running_or_notify_cancel()
        self._finished = Flag()
        name = f"lease {self.invoice_id}"
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    @property
    def remaining(self) -> float:
        """Seconds for which the lease is valid without a further renewal. Zero: it has ended."""
        if self._is_inherited:
            return 0
        left = self._deadline - now()
        if left <= 0:
            self._end(_EXPIRED, is_loss=True)
        return 0 if self._first_end.locked() else left

    @property
    def lost(self) -> bool:
        """Needs no network, and is right even after the process was stopped for a while."""
        return self.remaining == 0

    def check(self) -> None:
        """Raises `LeaseLost` if the lease has ended. Call it before each step of the work."""
        if self.lost:
            why = "it belongs to the parent of this process" if self._is_inherited else self._why
            raise LeaseLost(f"the lease on {self.invoice_id} is lost: {why}")

    def wait_lost(self, timeout: float = math.inf) -> bool:
        """Waits until the lease is lost or released. False: `timeout` seconds passed first."""
        until = now() + checked_seconds("timeout", timeout)
        while not self.lost and now() < until:
            self._ended.wait(min(until - now(), self.remaining, _CHECK_EVERY_S))
        return self.lost

    def release(self) -> None:
        """Ends the lease. Raises `LeaseLost` if it was lost before.

        Any thread may call it, and a second call changes nothing. If no node answers within the
        client's `timeout`, the lease ends with its TTL.
        """
        self._give_up()
        self._report_loss()

    async def release_async(self) -> None:
        """As `release`, without blocking the event loop. A cancellation does not stop it."""
        await self._give_up_async()
        self._report_loss()

    # The program's side.

    @property
    def _is_inherited(self) -> bool:
        return os.getpid() != self._pid

    @property
    def _deadline(self) -> float:
        return self._sent_at + usable(self._request.ttl)

    def _acquire(self) -> "Lease":
        self._refuse_deadlock()
        try:
            self._start()
            self._granted.result()
            self.check()
        except BaseException:
            self._give_up()
            raise
        return self

    async def _acquire_async(self) -> "Lease":
        self._loop = asyncio.get_running_loop()
        try:
            self._start()
            await asyncio.wrap_future(self._granted)
            self.check()
        except BaseException as error:
            await self._give_up_async(is_cancelled=isinstance(error, asyncio.CancelledError))
            raise
        return self

    def _refuse_deadlock(self) -> None:
        """Raises if a blocking wait would stop the task that has to release the lease first."""
        if self._request.wait <= 0:
            return
        for other in _running.copy():
            if (
                (other.invoice_id, other._caller) == (self.invoice_id, self._caller)
                and (other._caller_runs_tasks or self._caller_runs_tasks)
                and set(other._request.nodes.endpoints) & set(self._request.nodes.endpoints)
                and not other.lost
            ):
                advice = "use `async with`" if running_loop() else "call gevent.monkey.patch_all()"
                raise RuntimeError(
                    f"a wait for the lease on {self.invoice_id} would block its holder, which runs"
                    f" in this thread too: {advice}"
                )

    def _start(self) -> None:
        prepare_green_threads(self._request.wait)
        _running.add(self)
        try:
            self._thread.start()
        except RuntimeError as error:
            raise Unavailable(f"nothing was sent: {error}") from error

    def _end_work(self) -> bool:
        """Tells the thread to release the lease. Returns whether the caller can wait for that."""
        if self._is_inherited:
            return False
        if not self.lost:
            self._end("released by this process", is_loss=False)
        self._stop.set()
        if self._thread.ident is None:
            _running.discard(self)
        # The garbage collector ends a dropped generator's block in any thread, or at the exit.
        return self._thread.ident not in (None, threading.get_ident()) and not sys.is_finalizing()

    def _give_up(self) -> None:
        if self._end_work():
            self._finished.wait()

    async def _give_up_async(self, is_cancelled: bool = False) -> None:
        """As `_give_up`. A cancellation shortens the wait, and is raised after it."""
        if self._end_work() and running_loop():
            await self._finished.wait_despite_cancellation(is_cancelled)

    def _report_loss(self) -> None:
        if self._is_loss or self._is_inherited:
            self.check()

    def _end(self, why: str, is_loss: bool) -> bool:
        """Makes the lease invalid. False: it had ended before, and keeps its first reason."""
        if not self._first_end.acquire(blocking=False):
            return False
        self._why = why
        self._is_loss = is_loss
        self._ended.set()
        return True

    # The thread's side.

    def _run(self) -> None:
        try:
            try:
                self._wait_for_grant()
            except Exception as error:  # noqa: BLE001, the waiting caller raises it.
                self._granted.set_exception(error)
                self._release()
            else:
                self._granted.set_result(None)
                self._hold()
        finally:
            _running.discard(self)
            self._finished.set()

    def _wait_for_grant(self) -> None:
        wait_until = now() + self._request.wait
        while True:
            wait = max(0, wait_until - now())
            try:
                return self._ask(min(wait, _WAIT_S_MAX))
            except HeldByOther:
                if wait <= _WAIT_S_MAX:
                    raise
            except Refused as refused:
                overdue = now() > wait_until + self._request.timeout
                if refused.reason in _REASONS_TO_PAUSE and now() < wait_until:
                    self._stop.wait(min(_PAUSE_S, wait_until - now()))
                elif overdue or refused.reason not in _REASONS_TO_ASK_AGAIN:
                    raise
            except Unavailable:
                if now() >= wait_until:
                    raise
                self._release()

    def _ask(self, wait: float) -> None:
        request = self._request
        request_id = os.urandom(16)
        sent_at = now()
        try:
            granted = request.nodes.call(
                "AcquireLease",
                sent_at + wait + request.timeout,
                self._stop,
                invoice_id=self.invoice_id,
                holder=request.holder or default_holder(),
                ttl_ms=round(request.ttl * 1000),
                request_id=request_id,
                wait_ms=round(wait * 1000),
            )
        except (Unavailable, Stopped):
            self._request_id = request_id  # It may have been granted unseen.
            raise
        self._request_id = request_id
        self.token = granted.lease.token
        attempt = granted.open_attempt
        is_open = granted.HasField("open_attempt")
        self.open_attempt = (
            OpenAttempt(attempt.idempotency_key, attempt.number) if is_open else None
        )
        # The instant of the grant is unknown, so after a wait only a renewal gives a deadline.
        if now() - sent_at > request.ttl / _RENEWALS_PER_TTL:
            sent_at = self._renew(now() + request.timeout)
        self._sent_at = sent_at

    def _hold(self) -> None:
        self._renew_until_ended()
        self._ended.wait(_CHECK_EVERY_S)  # Another thread may be recording the reason.
        was_lost = self._is_loss
        if was_lost:
            self._call_on_lost()
        # The work may still run, so only the program ends a lease that the cluster still counts.
        if not self._stop.wait(self._request.ttl):
            return
        if self._release() and not was_lost:
            until = min(self._deadline, now() + self._request.timeout)
            if self._read_ending(until) is Ending.REVOKED:
                self._why = "the cluster had ended it before its release"
                self._is_loss = True
                self._call_on_lost()

    def _renew(self, until: float) -> float:
        """Returns when the answered request left. Repeats a denied renewal, because new credentials
        may arrive in time."""
        while True:
            try:
                return self._request.nodes.renew(self.invoice_id, self.token, until, self._stop)[1]
            except Refused as refused:
                if refused.reason not in DENIALS or now() + SAME_NODE_AFTER_DENIAL_S >= until:
                    raise
            self._stop.wait(SAME_NODE_AFTER_DENIAL_S)

    def _renew_until_ended(self) -> None:
        ttl = self._request.ttl
        while not self.wait_lost(self._sent_at + ttl / _RENEWALS_PER_TTL - now()):
            try:
                sent_at = self._renew(self._deadline)
            except Stopped:
                return
            except Unavailable as error:
                self._end(f"{_EXPIRED}: {error}", is_loss=True)
            except ValueError as error:  # The client is closed.
                self._end(str(error), is_loss=True)
            except Refused as refused:
                if self._end(str(refused), is_loss=True):
                    until = min(self._deadline, now() + ttl * _READ_ENDING_SHARE)
                    self._is_loss = self._read_ending(until) is not Ending.SETTLED
            else:
                if not self.lost:
                    self._sent_at = sent_at

    def _release(self) -> bool:
        """Ends what the request was granted, and makes the cluster refuse late copies of it.

        Returns whether the cluster says that the lease had ended before.
        """
        # Under gevent this thread is a greenlet, and so it goes on in a forked child too.
        if self._request_id is None or self._is_inherited:
            return False
        until = now() + self._request.timeout
        try:
            reply = self._request.nodes.call(
                "ReleaseLease", until, session_id=self._request_id, seq=1
            )
        except (Error, ValueError) as error:  # ValueError: the client is closed.
            message = "a lease on %s may stand until its TTL ends: %s"
            logging.getLogger("billingd").warning(message, self.invoice_id, error)
            return False
        return not reply.was_current

    def _read_ending(self, until: float) -> Ending | None:
        return read_ending(self._request.nodes, self.invoice_id, self.token, until)

    def _call_on_lost(self) -> None:
        """Calls it outside this thread, so that it may block, or release the lease."""
        on_lost = self._request.on_lost
        if on_lost and self._loop:
            with suppress(RuntimeError):  # The loop is closed, and the work has ended with it.
                self._loop.call_soon_threadsafe(on_lost)
        elif on_lost:
            self._call_in_new_thread(on_lost)

    def _call_in_new_thread(self, function: Callable[[], object]) -> None:
        """Outlasts a shortage of threads for the client's `timeout`."""
        until = now() + self._request.timeout
        while True:
            try:
                threading.Thread(target=function, name=self._thread.name, daemon=True).start()
                return
            except RuntimeError:
                if now() >= until:
                    raise
            time.sleep(_CHECK_EVERY_S)
