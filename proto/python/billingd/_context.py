"""A lease for a `with` block, an `async with` block, or each call of a decorated function."""

import asyncio
import functools
import inspect
import threading
from collections.abc import Callable
from concurrent import futures
from contextlib import _GeneratorContextManagerBase
from typing import Any, TypeVar, cast

from ._errors import HeldByOther
from ._lease import Lease, Request
from ._runtime import running_loop

_Function = TypeVar("_Function", bound=Callable[..., Any])

_ADVICE = "put `with client.lease(...)` or `async with` around the work itself"


class LeaseContext:
    """What `Client.lease` returns. Each block acquires a lease of its own, so threads and tasks may
    share this object. It is not reentrant."""

    def __init__(self, request: Request) -> None:
        self._request = request
        # The lease of the block that runs, and its thread or task. The end of a block takes this
        # lease in any thread, because some frameworks move a block between threads.
        self._block: tuple[Lease, object] | None = None
        self._entering = threading.Lock()

    def __enter__(self) -> Lease:
        self._refuse_reentry()
        lease = Lease(self._request)._acquire()
        if not self._begin_block(lease):
            lease._give_up()
            raise self._occupied()
        return lease

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        lease = self._end_block()
        lease._give_up()
        if error is None:
            lease._report_loss()

    async def __aenter__(self) -> Lease:
        self._refuse_reentry()
        lease = await Lease(self._request)._acquire_async()
        if not self._begin_block(lease):
            await lease._give_up_async()
            raise self._occupied()
        return lease

    async def __aexit__(
        self, _type: object, error: BaseException | None, _traceback: object
    ) -> None:
        lease = self._end_block()
        await lease._give_up_async(is_cancelled=isinstance(error, asyncio.CancelledError))
        if error is None:
            lease._report_loss()

    def __call__(self, function: _Function) -> _Function:
        """Holds a lease during each call of a function or a coroutine function.

        Raises `TypeError` for a function whose work would run after the call, without the lease.
        """
        if is_generator(function) or inspect.isclass(function):
            raise TypeError(f"{function!r} would do its work without the lease: {_ADVICE}")

        @functools.wraps(function)
        def call(*args: object, **kwargs: object) -> object:
            with LeaseContext(self._request):
                result = function(*args, **kwargs)
                _refuse_later_work(function, result, may_be_awaitable=False)
                return result

        @functools.wraps(function)
        async def call_async(*args: object, **kwargs: object) -> object:
            async with LeaseContext(self._request):
                result = await function(*args, **kwargs)
                # The finished result of a coroutine may be awaitable too, as some ORMs' rows are.
                _refuse_later_work(function, result, may_be_awaitable=True)
                return result

        return cast(_Function, call_async if is_async(function) else call)

    def _running_block(self) -> tuple[Lease, object] | None:
        block = self._block
        return None if block is None or block[0]._is_inherited else block

    def _refuse_reentry(self) -> None:
        block = self._running_block()
        if block and block[1] == _thread_or_task():
            invoice_id = self._request.invoice_id
            raise RuntimeError(
                f"the lease on {invoice_id} is held here already: it is not reentrant"
            )

    def _begin_block(self, lease: Lease) -> bool:
        """False: an earlier block has lost its lease, and still runs."""
        with self._entering:
            if self._running_block():
                return False
            self._block = (lease, _thread_or_task())
            return True

    def _end_block(self) -> Lease:
        block = self._block
        if block is None:
            raise RuntimeError(f"no block holds the lease on {self._request.invoice_id}")
        self._block = None
        return block[0]

    def _occupied(self) -> HeldByOther:
        message = f"a block that has lost its lease on {self._request.invoice_id} still runs"
        return HeldByOther("HELD_BY_OTHER", message)


def is_async(function: Callable[..., object]) -> bool:
    if inspect.iscoroutinefunction(function):
        return True
    code = _code_of(function)
    return code is not function and inspect.iscoroutinefunction(code)


def is_generator(function: Callable[..., object]) -> bool:
    code = _code_of(function)
    return inspect.isgeneratorfunction(code) or inspect.isasyncgenfunction(code)


def _code_of(function: Callable[..., object]) -> object:
    """The function that runs when a function, a partial or an object with `__call__` is called."""
    if inspect.isfunction(function):
        return function
    while isinstance(function, functools.partial):
        function = function.func
    return function if inspect.isroutine(function) else type(function).__call__


def _thread_or_task() -> object:
    return asyncio.current_task() if running_loop() else threading.get_ident()


def _refuse_later_work(function: object, result: object, may_be_awaitable: bool) -> None:
    """Raises `TypeError` if the result is work that has not run yet, and keeps it from running."""
    if isinstance(result, asyncio.Future | futures.Future):
        is_later_work = not result.done()
        result.cancel()
    elif inspect.iscoroutine(result) or inspect.isgenerator(result):
        is_later_work = True
        result.close()
    else:
        is_later_work = (
            inspect.isasyncgen(result)
            or isinstance(result, _GeneratorContextManagerBase)  # From `@contextmanager`.
            or (inspect.isawaitable(result) and not may_be_awaitable)
        )
    if is_later_work:
        raise TypeError(
            f"{function!r} has run, but the {type(result).__name__} that it returned would run"
            f" without the lease: {_ADVICE}"
        )
