"""Tells a cancellation of the application's task from what a `TaskGroup` inside it does.

When a child fails, a group cancels the task that runs the group, and takes that back later. Before
Python 3.13, a group that already waits at the end of its block does not take it back, so
`Task.cancelling()` looks as if the application had cancelled the task.
"""

import asyncio
import inspect
import sys
from contextlib import suppress
from typing import Any, Self

_EXITING_GROUP_LEAKS_CANCELLATION = sys.version_info < (3, 13)


class TaskGroupWatch:
    """During its block, stands in for the current task's `cancel`, and sees who calls it."""

    has_failed: bool
    """A group has cancelled its children. A thread that one of them has awaited may still run."""

    def __init__(self) -> None:
        self.has_failed = False
        self._task: Any = asyncio.current_task()
        self._cancel_task: Any = None

    def __enter__(self) -> Self:
        # Without a task, or with one that takes no attribute, each cancellation counts.
        with suppress(AttributeError):
            cancel = self._task.cancel
            self._task.cancel = self._cancel
            self._cancel_task = cancel
        return self

    def __exit__(self, *_: object) -> None:
        if self._cancel_task:
            del self._task.cancel
            if self._task.cancel != self._cancel_task:  # An outer charge watches this task too.
                self._task.cancel = self._cancel_task

    def _cancel(self, msg: object = None) -> bool:
        frame = inspect.currentframe()
        caller = frame.f_back.f_locals.get("self") if frame and frame.f_back else None
        if isinstance(caller, asyncio.TaskGroup):
            self.has_failed = True
            # The group would swallow this cancellation, and go on waiting for its children.
            if _EXITING_GROUP_LEAKS_CANCELLATION and getattr(caller, "_exiting", False):
                return False
        return bool(self._cancel_task(msg))
