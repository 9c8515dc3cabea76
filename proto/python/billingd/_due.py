"""Asks the cluster which invoices are due, and runs the application's handler for each.

The ids are only advice: `charge_once` alone permits a charge, and the cluster hands an id out again
if no call follows. So this file may drop an id at any point, and keeps no queue.
"""

import asyncio
import inspect
import logging
import math
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from ._errors import ClientStopped, Error, Refused, Unavailable
from ._flag import Flag
from ._messages import CLASSES
from ._nodes import Nodes, OtherLedger, Stopped
from ._runtime import now, prepare_green_threads
from ._stopping import RunningCharges
from ._threads import Threads
from ._values import checked_count, checked_wait

_IDS_PER_CALL_MAX = 1000
# How long a node may stay silent after the wait before the next node gets a copy.
_SILENCE_S_MAX = 1
# How long each call of `run` waits. A node that is cut off delays the run by at most this time.
_RUN_WAIT_S = 10
# The first and the longest pause of `run` after a failure. It doubles in between.
_PAUSE_S_MIN, _PAUSE_S_MAX = 0.25, 10
# No wait cures these refusals, so they end `run`.
_FINAL_REASONS = ("UNAUTHENTICATED", "PERMISSION_DENIED", "INVALID_ARGUMENT")

Handler = Callable[[str], object]

_log = logging.getLogger("billingd")


@dataclass(frozen=True)
class DueQuery:
    """Which invoices to ask for, and the settings of the client."""

    nodes: Nodes
    timeout: float
    provider: str | None
    prefix: str

    def read(self, limit: int, wait: float, stop: Flag) -> list[str]:
        """Checks the arguments of `Client.due_invoices`, and asks once. `stop` ends the call."""
        limit = checked_count("limit", limit, _IDS_PER_CALL_MAX)
        wait = checked_wait(wait)
        prepare_green_threads(wait)
        wait_until = now() + wait

        def next_copy() -> bytes:
            """Asks only for the rest of the wait, so that a retry ends within the call's time."""
            request = CLASSES["GetDueInvoicesRequest"](
                provider=self.provider,
                prefix=self.prefix,
                limit=limit,
                wait_ms=max(0, math.floor((wait_until - now()) * 1000)),
            )
            return bytes(request.SerializeToString())

        copy_at = wait_until + min(_SILENCE_S_MAX, self.timeout / 2)
        until = wait_until + self.timeout
        return list(self.nodes.poll("GetDueInvoices", next_copy, copy_at, until, stop).invoice_ids)


class Run:
    """One call of `Client.run` or `Client.run_async`."""

    def __init__(
        self, query: DueQuery, running: RunningCharges, handler: Handler, max_handlers: int
    ) -> None:
        self._query = query
        self._running = running
        self._handler = handler
        self._max_handlers = max_handlers
        # The invoices whose handlers run in threads. Only the thread of `run` adds one.
        self._handled: set[str] = set()
        self._handler_ended = Flag()
        self._pause = _PAUSE_S_MIN
        # The causes of the failures since the last success. Each is logged once.
        self._causes: set[str] = set()
        self._has_answer = False

    def in_threads(self) -> None:
        ending = self._running.is_ending
        threads = Threads()
        try:
            while not ending.is_set():
                self._wait_for_fewer_than(self._max_handlers)
                for invoice_id in self._next_ids(self._max_handlers - len(self._handled), ending):
                    if invoice_id not in self._handled:
                        self._start(threads, invoice_id)
        finally:
            # Also after Ctrl-C, because the program's exit would end a handler inside `send`.
            threads.close()
            self._wait_for_fewer_than(1)

    async def in_tasks(self) -> None:
        tasks: dict[str, asyncio.Task[None]] = {}
        stop = Flag()
        loop = asyncio.get_running_loop()
        # The loop's own executor has only a few threads, and a poll would always hold one.
        poller = ThreadPoolExecutor(1, "billingd run")

        def forget(invoice_id: str, _task: object) -> None:
            del tasks[invoice_id]

        try:
            self._running.is_ending.add_listener(stop.set)
            while not stop.is_set():
                if len(tasks) >= self._max_handlers:
                    await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
                    continue
                free = self._max_handlers - len(tasks)
                for invoice_id in await loop.run_in_executor(poller, self._next_ids, free, stop):
                    if invoice_id not in tasks:
                        tasks[invoice_id] = asyncio.create_task(self._handle_async(invoice_id))
                        tasks[invoice_id].add_done_callback(partial(forget, invoice_id))
        except asyncio.CancelledError:
            for task in tasks.values():
                task.cancel()
            raise
        finally:
            stop.set()
            poller.shutdown(wait=False)
            self._running.is_ending.remove_listener(stop.set)
            # A cancellation of this wait reaches the handlers too.
            await asyncio.gather(*tasks.values(), return_exceptions=True)

    def _next_ids(self, free: int, stop: Flag) -> list[str]:
        """Returns none after a stop, and after a failure that may pass."""
        # A call without a wait reports a cluster that is down sooner.
        wait = _RUN_WAIT_S if self._has_answer else 0
        try:
            invoice_ids = self._query.read(min(free, _IDS_PER_CALL_MAX), wait, stop)
        except Stopped:
            return []
        except ValueError:
            if not self._query.nodes.closed:
                raise
            return []
        except OtherLedger:
            raise
        except (Refused, Unavailable) as error:
            cause = error.reason if isinstance(error, Refused) else "UNAVAILABLE"
            if cause in _FINAL_REASONS:
                raise
            self._back_off(cause, f"cannot ask which invoices are due: {error}", stop)
            return []
        self._has_answer = True
        self._pause = _PAUSE_S_MIN
        self._causes.clear()
        return invoice_ids

    def _back_off(self, cause: str, message: str, stop: Flag) -> None:
        if cause not in self._causes:
            _log.warning("run goes on, but %s", message)
        self._causes.add(cause)
        self._has_answer = False
        stop.wait(self._pause)
        self._pause = min(2 * self._pause, _PAUSE_S_MAX)

    def _start(self, threads: Threads, invoice_id: str) -> None:
        try:
            self._handled.add(invoice_id)
            threads.run(f"handler {invoice_id}", partial(self._handle, invoice_id))
        except RuntimeError as error:
            self._handled.discard(invoice_id)
            self._back_off("THREADS", f"cannot start a handler: {error}", self._running.is_ending)
        except BaseException:  # After Ctrl-C, the thread may never start.
            self._handled.discard(invoice_id)
            raise

    def _wait_for_fewer_than(self, handlers: int) -> None:
        while True:
            # We set first and check second, as `_handle` does, so one of us sees the other.
            self._handler_ended = ended = Flag()
            if len(self._handled) < handlers:
                return
            ended.wait()

    def _handle(self, invoice_id: str) -> None:
        try:
            with self._running.call(is_async=False), _logging_failure(invoice_id):
                if self._running.is_ending.is_set():
                    return
                returned = self._handler(invoice_id)
                if inspect.iscoroutine(returned):
                    returned.close()
                    _log.error(
                        "the handler of %s has returned a coroutine: use run_async", invoice_id
                    )
        finally:
            self._handled.discard(invoice_id)
            self._handler_ended.set()

    async def _handle_async(self, invoice_id: str) -> None:
        with self._running.call(is_async=True), _logging_failure(invoice_id):
            if self._running.is_ending.is_set():
                return
            returned = self._handler(invoice_id)
            if inspect.isawaitable(returned):
                await returned


@contextmanager
def _logging_failure(invoice_id: str) -> Iterator[None]:
    """Logs only the class and the place of an application's exception, because its text can contain
    a secret."""
    try:
        yield
    except ClientStopped:
        pass  # Another instance gets the invoice.
    except Error as error:
        _log.error("the handler of %s has raised %s: %s", invoice_id, type(error).__name__, error)
    except Exception as error:  # noqa: BLE001, the run must go on.
        *_, (frame, line) = traceback.walk_tb(error.__traceback__)
        message = "the handler of %s has raised %s at %s:%s"
        _log.error(message, invoice_id, type(error).__name__, frame.f_code.co_filename, line)
