"""Stops a client's charges for a deployment, and waits for those that run.

A signal handler can interrupt any line here, and call this file again. So it has no lock.
"""

import asyncio
import logging
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from ._errors import ClientStopped
from ._flag import Flag
from ._runtime import now


class _Caller(NamedTuple):
    thread: int
    task: object
    """`None`: the call blocks its thread."""


class _Work(NamedTuple):
    pid: int
    caller: _Caller | None


class RunningCharges:
    """One client's handlers, its calls of `charge_once`, and their threads, which can outlast
    the calls."""

    def __init__(self) -> None:
        self.is_stopped = False
        # Set by a stop and by `Client.close`. It wakes the charges that wait for their turn.
        self.is_ending = Flag()
        self._work: dict[Flag, _Work] = {}

    def stop(self) -> None:
        self.is_stopped = True
        self.is_ending.set()

    @contextmanager
    def call(self, is_async: bool) -> Iterator[None]:
        """Counts a handler, or a call with its look-up, as running."""
        ended = Flag()
        task = asyncio.current_task() if is_async else None
        try:
            self._add(ended, _Caller(threading.get_ident(), task))
            yield
        finally:
            ended.set()

    def refuse_if_ending(self) -> None:
        """Call it inside `call`. `drain` stops first and reads second, so one sees the other."""
        if self.is_stopped:
            raise ClientStopped("the client is stopped, and begins no charge")
        if self.is_ending.is_set():
            raise ValueError("the client is closed")

    def add_thread(self, finished: Flag) -> None:
        self._add(finished, None)

    def drain(self, timeout: float) -> bool:
        self.stop()
        until = now() + timeout
        if any(caller.thread == threading.get_ident() for caller in self._callers()):
            return _refuse_wait()
        while (running := self._running()) and now() < until:
            for ended in running:
                ended.wait(until - now())
        return not running

    async def drain_async(self, timeout: float) -> bool:
        self.stop()
        until = now() + timeout
        thread = threading.get_ident()
        if {_Caller(thread, None), _Caller(thread, asyncio.current_task())} & self._callers():
            return _refuse_wait()
        while (running := self._running()) and now() < until:
            for ended in running:
                if not ended.is_set() and now() < until:
                    await ended.wait_async(until - now())
        return not running

    def _add(self, ended: Flag, caller: _Caller | None) -> None:
        self._work[ended] = _Work(os.getpid(), caller)
        ended.add_listener(lambda: self._work.pop(ended, None))

    def _own_work(self) -> dict[Flag, _Work]:
        """Leaves out what a forked child has inherited, and what has just ended."""
        work = self._work.copy()
        return {
            ended: one
            for ended, one in work.items()
            if one.pid == os.getpid() and not ended.is_set()
        }

    def _running(self) -> list[Flag]:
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
