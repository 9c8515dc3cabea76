"""Stops a client's charges for a deployment, and waits for those that run.

A signal handler can interrupt any line here, and call this file again. So it has no lock.
"""

import asyncio
import logging
import os
import threading
from collections.abc import Iterator
from concurrent import futures
from contextlib import contextmanager
from typing import Any, NamedTuple

from ._errors import ClientStopped
from ._runtime import now


class _Caller(NamedTuple):
    thread: int
    task: object
    """`None`: the call blocks its thread."""


class _Work(NamedTuple):
    pid: int
    caller: _Caller | None


class RunningCharges:
    """The calls of `charge_once` of one client, and their threads, which can outlast them."""

    def __init__(self) -> None:
        self.is_stopped = False
        self._work: dict[futures.Future[Any], _Work] = {}

    @contextmanager
    def call(self, is_async: bool) -> Iterator[None]:
        """Counts a call with its look-up as running."""
        ended: futures.Future[None] = futures.Future()
        ended.set_running_or_notify_cancel()  # A waiter cannot cancel a future that runs.
        task = asyncio.current_task() if is_async else None
        try:
            self._add(ended, _Caller(threading.get_ident(), task))
            yield
        finally:
            ended.set_result(None)

    def refuse_if_stopped(self) -> None:
        """Call it inside `call`. `drain` stops first and reads second, so one sees the other."""
        if self.is_stopped:
            raise ClientStopped("the client is stopped, and begins no charge")

    def add_thread(self, finished: "futures.Future[Any]") -> None:
        self._add(finished, None)

    def drain(self, timeout: float) -> bool:
        self.is_stopped = True
        until = now() + timeout
        if any(caller.thread == threading.get_ident() for caller in self._callers()):
            return _refuse_wait()
        while (running := self._running()) and now() < until:
            futures.wait(running, min(until - now(), threading.TIMEOUT_MAX / 2))
        return not running

    async def drain_async(self, timeout: float) -> bool:
        self.is_stopped = True
        until = now() + timeout
        thread = threading.get_ident()
        if {_Caller(thread, None), _Caller(thread, asyncio.current_task())} & self._callers():
            return _refuse_wait()
        while (running := self._running()) and now() < until:
            waits = [asyncio.wrap_future(future) for future in running]
            try:
                await asyncio.wait(waits, timeout=until - now())
            finally:
                for wait in waits:
                    wait.cancel()  # The event loop may be closed before the work has ended.
        return not running

    def _add(self, future: "futures.Future[Any]", caller: _Caller | None) -> None:
        self._work[future] = _Work(os.getpid(), caller)
        future.add_done_callback(self._work.pop)

    def _own_work(self) -> "dict[futures.Future[Any], _Work]":
        """Leaves out what a forked child has inherited."""
        work = self._work.copy()
        return {future: one for future, one in work.items() if one.pid == os.getpid()}

    def _running(self) -> "list[futures.Future[Any]]":
        """One snapshot, because a call adds its thread just before it ends."""
        return list(self._own_work())

    def _callers(self) -> set[_Caller]:
        return {work.caller for work in self._own_work().values() if work.caller}


def _refuse_wait() -> bool:
    """Raises nothing, because a signal handler's exception would interrupt a running `send`."""
    message = (
        "drain would block a charge that runs in the same thread, so it does not wait: call stop()"
        " in a signal handler, and drain() or drain_async() after the charge"
    )
    logging.getLogger("billingd").warning(message)
    return False
