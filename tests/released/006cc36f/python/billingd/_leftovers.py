"""Decides whether the application's function has ended, so that nothing of it can still send.

After that report, a look-up that finds no payment lets the next attempt begin. A time-out stops
neither a thread nor a process, so a function that has given up waiting for one has not ended, and a
person must confirm its end.
"""

import asyncio
import inspect
import multiprocessing
import queue
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterator
from concurrent import futures
from types import FrameType

from ._outcomes import Charged, Outcome, Pending, Permission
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


def has_ended(permission: Permission, result: object) -> bool:
    """`result` is what the function has returned or raised. Call this in its thread or task."""
    if isinstance(result, Exception):
        return not any(map(_has_given_up, _chain(result))) and not _is_in_use(permission)
    if isinstance(result, Charged | Pending):
        return True  # The provider has answered the request.
    # Another outcome may follow a time-out that the function has caught. Any other value may stand
    # for work that goes on, as a future does.
    return isinstance(result, Outcome) and not _is_in_use(permission)


def has_running_call(permission: Permission) -> bool:
    """Whether another thread or task is still in a call that was given the permission, its key or
    its reference. Other variables do not count, because an idle worker keeps its last job in one."""
    return _is_held(permission, _arguments)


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


def _is_in_use(permission: Permission) -> bool:
    """Whether another thread or task has the permission, its key or its reference in a variable."""
    return _is_held(permission, _variables)


def _is_held(permission: Permission, values_of: Callable[[FrameType], list[object]]) -> bool:
    wanted = {id(value) for value in (permission, permission._key, permission._reference) if value}
    for stack in _stacks():
        # That leaves out this caller, the callers for other invoices, and the charges' own threads.
        if any(_module(frame) == f"{__package__}._charge" for frame in stack):
            continue
        for frame in stack:
            if any(_contains(value, wanted, _DICT_DEPTH_MAX) for value in values_of(frame)):
                return True
    return False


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
