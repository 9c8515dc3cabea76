"""What the client needs to know about its process: the clock, event loops and green threads."""

import asyncio
import functools
import sys
import time

# gRPC's adapter for gevent occupies a thread of the hub's pool for each channel with a call. With
# the default of ten, waiters would delay renewals. The pool starts its threads on demand.
_GEVENT_THREADS_MAX = 1000
# How long a thread waits for more work before it exits.
THREAD_IDLE_S_MAX = 1


def now() -> float:
    """Seconds on a clock that, on Linux and macOS, also counts while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        # Apple's clock_gettime(3) says that this clock goes on during sleep. time.monotonic() reads
        # mach_absolute_time(), which stands still.
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def thread_runs_other_tasks() -> bool:
    """Whether a blocking wait here also stops other coroutines or greenlets."""
    greenlet = sys.modules.get("greenlet")
    is_greenlet = greenlet is not None and greenlet.getcurrent().parent is not None
    return running_loop() is not None or (is_greenlet and not _gevent_has_patched_threads())


def prepare_green_threads(wait: float = 0) -> None:
    """Keeps a wait at a node from stopping all green threads, or raises `RuntimeError`."""
    if wait > 0 and _eventlet_has_patched_threads():
        raise RuntimeError(
            "under eventlet, a wait would block all green threads and their renewals:"
            " retry with wait=0, or use threads, asyncio or gevent"
        )
    if _gevent_has_patched_threads():
        _adapt_grpc_to_gevent()


def may_reuse_threads() -> bool:
    """False for green threads, which start cheaply and which a fork copies. Also false once Python
    is finalizing, because it has then stopped the idle threads."""
    is_green = _gevent_has_patched_threads() or _eventlet_has_patched_threads()
    return not is_green and not sys.is_finalizing()


def can_poll_in_background() -> bool:
    """False under eventlet, where a wait for gRPC blocks all green threads, and once Python is
    finalizing."""
    return not _eventlet_has_patched_threads() and not sys.is_finalizing()


def _eventlet_has_patched_threads() -> bool:
    patcher = sys.modules.get("eventlet.patcher")
    return patcher is not None and bool(patcher.is_monkey_patched("thread"))


def _gevent_has_patched_threads() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


@functools.cache
def _adapt_grpc_to_gevent() -> None:
    from grpc.experimental.gevent import init_gevent

    init_gevent()
    pool = sys.modules["gevent"].get_hub().threadpool
    pool.maxsize = max(pool.maxsize, _GEVENT_THREADS_MAX)
