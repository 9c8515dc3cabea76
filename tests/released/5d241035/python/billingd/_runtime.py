"""What the client needs to know about its process: the clock, event loops and green threads."""

import asyncio
import functools
import math
import sys
import time
from concurrent import futures
from typing import Any

# gRPC's adapter for gevent occupies a thread of the hub's pool for each channel with a call. With
# the default of ten, waiters would delay renewals. The pool starts its threads on demand.
_GEVENT_THREADS_MAX = 1000
# How long a cancelled task waits for its release or report. Their thread goes on afterwards.
CANCELLED_WAIT_S = 1


def now() -> float:
    """Seconds on a clock that, on Linux, also counts while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


async def wait_despite_cancellation(future: "futures.Future[Any]", is_cancelled: bool) -> None:
    """Waits for a thread's running future. A cancellation shortens the wait, and is raised after
    it."""
    finished = asyncio.wrap_future(future)
    until = now() + CANCELLED_WAIT_S if is_cancelled else math.inf
    cancellation = None
    while not finished.done() and now() < until:
        try:
            await asyncio.wait([finished], timeout=min(until - now(), CANCELLED_WAIT_S))
        except asyncio.CancelledError as error:
            cancellation = error
            until = min(until, now() + CANCELLED_WAIT_S)
    finished.cancel()  # The event loop may be closed before the thread has finished.
    if cancellation:
        raise cancellation


def thread_runs_other_tasks() -> bool:
    """Whether a blocking wait here also stops other coroutines or greenlets."""
    greenlet = sys.modules.get("greenlet")
    is_greenlet = greenlet is not None and greenlet.getcurrent().parent is not None
    return running_loop() is not None or (is_greenlet and not _gevent_has_patched_threads())


def prepare_green_threads(wait: float = 0) -> None:
    """Keeps a wait for a lease from stopping all green threads, or raises `RuntimeError`."""
    eventlet = sys.modules.get("eventlet.patcher")
    if wait > 0 and eventlet and eventlet.is_monkey_patched("thread"):
        raise RuntimeError(
            "under eventlet, a wait for a lease would block all green threads and their renewals:"
            " retry with wait=0, or use threads, asyncio or gevent"
        )
    if _gevent_has_patched_threads():
        _adapt_grpc_to_gevent()


def _gevent_has_patched_threads() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


@functools.cache
def _adapt_grpc_to_gevent() -> None:
    from grpc.experimental.gevent import init_gevent

    init_gevent()
    pool = sys.modules["gevent"].get_hub().threadpool
    pool.maxsize = max(pool.maxsize, _GEVENT_THREADS_MAX)
