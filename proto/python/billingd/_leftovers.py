"""Decides whether the application's function has ended, so that nothing of it can still send.

After that report, a look-up that finds no payment lets the next attempt begin. A time-out stops
neither a thread nor a process, so a function that has given up waiting for one has not ended, and a
person must confirm its end.
"""

import asyncio
import gc
import inspect
import multiprocessing
import queue
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent import futures
from types import FrameType

from ._news import Failed
from ._outcomes import Charged, Declined, Outcome, Pending, Permission
from ._runtime import running_loop

# The errors of a wait that was given up. A socket raises the same `TimeoutError` as a future.
_GIVEN_UP = (
    TimeoutError,
    futures.CancelledError,
    multiprocessing.TimeoutError,
    queue.Empty,
    subprocess.TimeoutExpired,
)
# The packages that wait for other threads, tasks or processes.
_WAITERS = {"anyio", "async_timeout", "asyncio", "concurrent", "gevent", "multiprocessing"}
# A time-out inside one of these packages ends the request itself, even if they use a waiter for it.
_NETWORK = {"aiohttp", "http", "httpcore", "httpx", "socket", "ssl", "urllib3"}
# How deep and how wide the search looks into dicts, such as `kwargs["json"]["metadata"]`.
_DICT_DEPTH_MAX = 3
_DICT_LENGTH_MAX = 64
# A pool's thread drops its job just after it has delivered the result. These pauses let it run.
_PAUSES_FOR_POOLS_S = (0.0002, 0.001, 0.002)


class Leftovers:
    """Watches one run of the function. Use it only in the function's thread or task.

    `result` is always what the function has returned or raised.
    """

    def __init__(self, permission: Permission) -> None:
        self.permission = permission
        self._names = [name for name in (permission._key, permission._reference) if name]
        self._references_before: dict[int, int] = {}

    def start(self) -> None:
        """Call it just before the function. The constructor would also count its own argument."""
        self._references_before = self._references()

    def has_ended(self, result: object) -> bool:
        if isinstance(result, Exception):
            return not any(map(_has_given_up, _chain(result))) and not self.is_in_use(result)
        if isinstance(result, Charged | Pending):
            return True  # The provider has answered the request.
        if isinstance(result, Declined | Failed) and not self.permission.continued:
            # This decline ends its attempt, so a needless "no" costs nothing, and saves the search.
            return not self._is_kept(result)
        # Another outcome may follow a time-out that the function has caught. Any other value may
        # stand for work that goes on, as a future does.
        return isinstance(result, Outcome | Failed) and not self.is_in_use(result)

    def is_in_use(self, result: object) -> bool:
        """Whether another thread or task has the permission, its key or its reference in a
        variable."""
        return self._is_kept(result) and self._is_held(_variables)

    def has_running_call(self, result: object) -> bool:
        """As `is_in_use`, but only for arguments and closures, because an idle worker keeps its
        last job in a variable."""
        return self._is_kept(result) and self._is_held(_arguments)

    def _references(self) -> dict[int, int]:
        return {id(value): sys.getrefcount(value) for value in (self.permission, *self._names)}

    def _is_kept(self, result: object) -> bool:
        """Whether anything but the result has got a new reference to the permission or a name.
        Usually nothing has, and then we need not search all threads and tasks."""
        for pause in _PAUSES_FOR_POOLS_S:
            if not self._has_new_reference(result):
                return False
            time.sleep(pause)
        return self._has_new_reference(result)

    def _has_new_reference(self, result: object) -> bool:
        owned = _references_within(_chain(result) if isinstance(result, Exception) else [result])
        return any(
            count - owned[value] != self._references_before[value]
            for value, count in self._references().items()
        )

    def _is_held(self, values_of: Callable[[FrameType], list[object]]) -> bool:
        wanted = set(self._references_before)
        for stack in _stacks():
            # That leaves out this caller, the callers for other invoices, and the charges' threads.
            if any(_module(frame) == f"{__package__}._charge" for frame in stack):
                continue
            for frame in stack:
                if any(_contains(value, wanted, _DICT_DEPTH_MAX) for value in values_of(frame)):
                    return True
        return False


def _references_within(roots: Iterable[object]) -> Counter[int]:
    """Counts, by id, the references from the roots and from all that only they keep alive, such as
    the frames of an exception's traceback and the request in their variables."""
    counts: Counter[int] = Counter()
    owners = list(roots)
    while owners:
        counts.update(map(id, gc.get_referents(*owners)))
        found = {id(value): value for value in gc.get_referents(*owners)}
        # `found` and the argument of `getrefcount` are two further references.
        owners = [found[key] for key in found if sys.getrefcount(found[key]) == counts[key] + 2]
    return counts


def _chain(error: BaseException) -> Iterator[BaseException]:
    """The error, and all that have led to it."""
    seen = set()
    left = [error]
    while left:
        error = left.pop()
        if id(error) not in seen:
            seen.add(id(error))
            yield error
            left += [cause for cause in (error.__cause__, error.__context__) if cause is not None]
            if isinstance(error, BaseExceptionGroup):
                left += error.exceptions


def _has_given_up(error: BaseException) -> bool:
    """Whether the error has cut short a wait for anything but the network."""
    if isinstance(error, Exception) and not isinstance(error, _GIVEN_UP):
        return False
    modules = {_module(frame) for frame, _ in traceback.walk_tb(error.__traceback__)}
    # `asyncio.to_thread` passes a socket's time-out on with its text, and without its traceback.
    if "asyncio.threads" in modules and str(error).endswith("timed out"):
        return False
    packages = {module.partition(".")[0] for module in modules}
    # Only a `TimeoutError` can also come from the function itself, or from a provider's library.
    has_waited = not isinstance(error, TimeoutError) or bool(packages & _WAITERS)
    return has_waited and not packages & _NETWORK


def _variables(frame: FrameType) -> list[object]:
    is_function = frame.f_code.co_name != "<module>"
    return list(frame.f_locals.values()) if is_function else []


def _arguments(frame: FrameType) -> list[object]:
    """What a call was given, as an argument or in a closure."""
    # A pool's thread may still be delivering the result of a job that has ended.
    if _module(frame) == futures.Future.__module__:
        return []
    call = inspect.getargvalues(frame)
    names = [*call.args, call.keywords, *frame.f_code.co_freevars]
    return [call.locals.get(name) for name in names if name]


def _stacks() -> Iterator[list[FrameType]]:
    """The frames of each thread, and of each other task of this thread."""
    for innermost in sys._current_frames().values():
        yield [frame for frame, _ in traceback.walk_stack(innermost)]
    if running_loop():
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            stack = []
            awaited: object = task.get_coro()
            while frame := getattr(awaited, "cr_frame", None):
                stack.append(frame)
                awaited = getattr(awaited, "cr_await", None)
            yield stack


def _contains(value: object, wanted: set[int], depth: int) -> bool:
    if type(value) is dict and depth > 0 and len(value) <= _DICT_LENGTH_MAX:
        return any(_contains(inner, wanted, depth - 1) for inner in list(value.values()))
    return id(value) in wanted


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))
