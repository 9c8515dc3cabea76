"""A flag that is set once, and for which threads and tasks wait.

A charge needs four. `threading.Event` and `concurrent.futures.Future` would cost several times as
much, because each has a `Condition`. A flag shares no lock, so a signal handler may use it.
"""

import asyncio
import math
import threading
from collections.abc import Callable
from contextlib import suppress

from ._runtime import now

# How long a cancelled task waits for its release or report. Their thread goes on afterwards.
CANCELLED_WAIT_S = 1
_WAIT_S_MAX = threading.TIMEOUT_MAX / 2

_Listener = Callable[[], object]


class Flag:
    def __init__(self) -> None:
        self._is_set = False
        self._listeners: set[_Listener] = set()

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        # We set first and read second, as `add_listener` does, so one of us sees the other.
        self._is_set = True
        for listener in self._listeners.copy():
            listener()
        self._listeners.clear()

    def add_listener(self, listener: _Listener) -> None:
        """Calls it once the flag is set, in any thread and perhaps more than once."""
        self._listeners.add(listener)
        if self._is_set:
            self._listeners.discard(listener)
            listener()

    def remove_listener(self, listener: _Listener) -> None:
        self._listeners.discard(listener)

    def wait(self, timeout: float = math.inf) -> bool:
        """Returns whether the flag is set."""
        if self._is_set or timeout <= 0:
            return self._is_set
        # gevent and eventlet both patch this lock, and eventlet does not patch `SimpleQueue`.
        asleep = threading.Lock()
        asleep.acquire()

        def wake() -> None:
            try:
                asleep.release()
            except RuntimeError:  # This is the second call.
                pass

        try:
            self.add_listener(wake)
            asleep.acquire(timeout=-1 if timeout == math.inf else min(timeout, _WAIT_S_MAX))
        finally:
            self.remove_listener(wake)
        return self._is_set

    async def wait_async(self, timeout: float = math.inf) -> None:
        """Yields even if the flag is set, so that other tasks run and a cancellation arrives."""
        if self._is_set:
            await asyncio.sleep(0)
            return
        loop = asyncio.get_running_loop()
        asleep = loop.create_future()

        def wake() -> None:
            if not asleep.done():
                asleep.set_result(None)

        def wake_from_thread() -> None:
            with suppress(RuntimeError):  # The event loop is closed.
                loop.call_soon_threadsafe(wake)

        timer = None if timeout == math.inf else loop.call_later(timeout, wake)
        try:
            self.add_listener(wake_from_thread)
            await asleep
        finally:
            self.remove_listener(wake_from_thread)
            if timer:
                timer.cancel()

    async def wait_despite_cancellation(self, is_cancelled: bool) -> None:
        """A cancellation shortens the wait, and is raised after it."""
        until = now() + CANCELLED_WAIT_S if is_cancelled else math.inf
        cancellation = None
        while True:
            try:
                await self.wait_async(until - now())
            except asyncio.CancelledError as error:
                cancellation = error
                until = min(until, now() + CANCELLED_WAIT_S)
            if self._is_set or now() >= until:
                break
        if cancellation:
            raise cancellation
