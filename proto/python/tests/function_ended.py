"""When a report says that the function has ended. After it, "no payment" allows a second request."""

import asyncio
import queue
import socket
import subprocess
import sys
import threading
import unittest
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any
from unittest import mock

import aiohttp
import requests
from billingd import Charged, Declined, Failed, NotSent, Pending, Permission, Unknown
from charging import DEBT, Charging, at_first, network, raising, returning
from support import PATIENCE, wait_until

TIME_OUT = 0.2


class Functions(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.pool = self.enterContext(ThreadPoolExecutor(16))
        self.may_end = threading.Event()
        self.addCleanup(self.may_end.set)
        self.has_started = threading.Event()
        # One port takes connections and never answers. The other refuses them.
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        self.urls = [f"http://127.0.0.1:{port.getsockname()[1]}" for port in (silent, closed)]

    def stalls(self, *_: object, **__: object) -> Unknown:
        self.may_end.wait(PATIENCE)
        return Unknown()

    def stalls_with(self, body: object) -> None:
        self.has_started.set()
        self.stalls()

    def check(self, has_ended: bool, *functions: Callable[[Permission], Any]) -> None:
        for number, send in enumerate(functions):
            with self.subTest(number=number, function=send.__name__):
                self.assertIs(
                    self.report_of(f"{self.name}-{number}", send).function_ended, has_ended
                )

    def check_outcome(self, outcome: str, *functions: Callable[[Permission], Any]) -> None:
        for number, send in enumerate(functions):
            with self.subTest(function=send.__name__):
                report = self.report_of(f"{self.name}-{number}", send)
                self.assertTrue(report.HasField(outcome), report)

    def report_of(self, name: str, send: Callable[[Permission], Any]) -> Any:
        self.has_started.clear()
        with network(self.client, "Finish", at_first()) as reports:
            with suppress(BaseException):
                self.run_charge(name, send)
            wait_until(lambda: reports and not self.other.holder(name))
        return reports[0]

    def run_charge(self, name: str, send: Any) -> None:
        self.client.charge_once(name, **DEBT, send=send)


class Threads(Functions):
    def test_an_outcome_or_an_ordinary_exception_is_the_end(self) -> None:
        outcomes: list[object] = [
            Charged(),
            Pending("PM"),
            Declined("no"),
            NotSent(),
            Unknown("HTTP 500"),
        ]
        outcomes.append(Failed("PM", "no"))
        errors = [KeyError(), ConnectionResetError(), TimeoutError("no reply")]
        self.check(True, *map(returning, outcomes), *map(raising, errors))

    def test_the_time_out_or_connection_error_of_an_http_library_is_the_end(self) -> None:
        session = self.enterContext(requests.Session())
        session.trust_env = False
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def by_urllib(url: str) -> Callable[[Permission], object]:
            return lambda permission: opener.open(url, permission.key.encode(), TIME_OUT)

        def by_requests(url: str) -> Callable[[Permission], object]:
            return lambda permission: session.post(url, permission.key, timeout=TIME_OUT)

        def in_a_thread(permission: Permission) -> object:
            return self.pool.submit(by_urllib(self.urls[0]), permission).result()

        self.check(True, *map(by_urllib, self.urls), *map(by_requests, self.urls), in_a_thread)

    def test_an_interruption_is_no_end(self) -> None:
        self.check(False, *map(raising, [KeyboardInterrupt(), SystemExit(), GeneratorExit()]))

    def test_a_value_that_is_no_outcome_is_no_end(self) -> None:
        values = [None, self.pool.submit(self.stalls), asyncio.sleep(0), (n for n in range(3))]
        self.check(False, *map(returning, values))

    def test_a_wait_that_is_given_up_is_no_end(self) -> None:
        def times_out(_: Permission) -> object:
            return self.pool.submit(self.stalls).result(TIME_OUT)

        def raises_another_error(permission: Permission) -> object:
            try:
                return times_out(permission)
            except TimeoutError:
                raise OSError("the provider is slow") from None

        def waits_for_a_process(_: Permission) -> object:
            command = [sys.executable, "-c", "import time; time.sleep(60)"]
            return subprocess.run(command, timeout=TIME_OUT, check=True)

        def grouped(permission: Permission) -> object:
            errors = []
            try:
                return times_out(permission)
            except TimeoutError as error:
                errors.append(error)
            raise ExceptionGroup("", errors)

        self.check(False, times_out, raises_another_error, waits_for_a_process, grouped)

    def test_a_caught_time_out_is_no_end_while_a_thread_has_the_attempt(self) -> None:
        def joins(permission: Permission) -> Unknown:
            threading.Thread(target=self.stalls_with, args=[permission]).start()
            self.has_started.wait(PATIENCE)
            return Unknown("time-out")

        def passes_only_the_reference(permission: Permission) -> NotSent:
            self.pool.submit(self.stalls_with, {"metadata": {"order": permission.reference}})
            self.has_started.wait(PATIENCE)
            return NotSent("time-out")

        def raises_its_own(permission: Permission) -> None:
            joins(permission)
            raise TimeoutError

        self.check(False, joins, passes_only_the_reference, raises_its_own)

    def test_not_sent_is_unknown_while_a_thread_works_on_the_attempt(self) -> None:
        def leaves_a_job(argument: object) -> NotSent:
            self.pool.submit(self.stalls_with, argument)
            self.has_started.wait(PATIENCE)
            return NotSent("time-out")

        def passes_only_the_key(permission: Permission) -> NotSent:
            return leaves_a_job({"metadata": {"order": permission.key}})

        self.check_outcome("unknown", leaves_a_job, passes_only_the_key)

    def test_not_sent_counts_after_a_worker_has_finished_its_job(self) -> None:
        jobs: queue.SimpleQueue[Permission | None] = queue.SimpleQueue()
        outcomes: queue.SimpleQueue[NotSent] = queue.SimpleQueue()

        def work() -> None:
            while _last_job := jobs.get():
                outcomes.put(NotSent("no card"))

        def by_its_own_worker(permission: Permission) -> NotSent:
            jobs.put(permission)
            return outcomes.get(timeout=PATIENCE)

        def by_a_pool(permission: Permission) -> NotSent:
            return self.pool.submit(lambda _: NotSent("no card"), permission).result()

        def by_a_pool_that_still_delivers(permission: Permission) -> NotSent:
            def prepare() -> dict[str, str]:
                self.has_started.wait(PATIENCE)
                return {"order": permission.key}

            body = self.pool.submit(prepare)
            body.add_done_callback(self.stalls)
            self.has_started.set()
            body.result()
            return NotSent("too late")

        self.pool.submit(work)
        self.addCleanup(jobs.put, None)
        self.check_outcome("not_sent", by_its_own_worker, by_a_pool, by_a_pool_that_still_delivers)

    def test_a_decline_counts_while_a_thread_tells_the_customer(self) -> None:
        def send(permission: Permission) -> Declined:
            self.pool.submit(self.stalls_with, permission)
            self.has_started.wait(PATIENCE)
            return Declined("insufficient_funds")

        self.check_outcome("declined", send)

    def test_a_decline_or_a_failure_is_no_end_while_a_thread_has_the_attempt(self) -> None:
        def leaves_a_job(outcome: object) -> Callable[[Permission], object]:
            def send(permission: Permission) -> object:
                self.pool.submit(self.stalls_with, permission)
                self.has_started.wait(PATIENCE)
                return outcome

            return send

        self.check(False, leaves_a_job(Declined("no")), leaves_a_job(Failed("PM", "no")))

    def test_a_request_that_a_traceback_shares_with_a_thread_is_no_end(self) -> None:
        def shares_a_dict(permission: Permission) -> None:
            body = {"metadata": {"order": permission.key}}
            self.pool.submit(self.stalls_with, body["metadata"])
            self.has_started.wait(PATIENCE)
            raise OSError(body)

        def shares_a_closure(permission: Permission) -> None:
            def sends_later() -> str:
                self.stalls_with(None)
                return permission.key

            self.pool.submit(sends_later)
            self.has_started.wait(PATIENCE)
            raise OSError

        self.check(False, shares_a_dict, shares_a_closure)

    def test_a_stored_permission_is_the_end(self) -> None:
        def raises(permission: Permission) -> None:
            self.provider.charge(permission)
            raise OSError

        self.check(True, self.charges_and_times_out, raises)

    def test_the_threads_of_other_invoices_do_not_count(self) -> None:
        def stalls(permission: Permission) -> Unknown:
            self.stalls_with(permission)
            return Unknown()

        self.pool.submit(self.other.charge_once, self.name, **DEBT, send=stalls)
        self.has_started.wait(PATIENCE)
        self.check(True, returning(Unknown()), raising(OSError()))


class Tasks(Functions):
    def setUp(self) -> None:
        super().setUp()
        self.runner = self.enterContext(asyncio.Runner())
        self.addCleanup(self.may_end.set)  # The runner's end waits for the threads that stall.

    def run_charge(self, name: str, send: Any) -> None:
        self.runner.run(self.client.charge_once_async(name, **DEBT, send=send))

    def test_a_task_has_ended_after_an_outcome_or_an_error_of_its_http_library(self) -> None:
        def by_aiohttp(url: str) -> Callable[[Permission], object]:
            async def send(permission: Permission) -> object:
                timeout = aiohttp.ClientTimeout(total=TIME_OUT)
                async with aiohttp.ClientSession(timeout=timeout) as session:
                    return await session.post(url, data=permission.key)

            return send

        async def in_a_thread(permission: Permission) -> object:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            body = permission.key.encode()
            return await asyncio.to_thread(opener.open, self.urls[0], body, TIME_OUT)

        async def returns(_: Permission) -> Unknown:
            return Unknown("HTTP 500")

        self.check(True, *map(by_aiohttp, self.urls), in_a_thread, returns)

    def test_a_task_that_has_timed_out_has_not_ended(self) -> None:
        async def waits_for(_: Permission) -> object:
            return await asyncio.wait_for(asyncio.to_thread(self.stalls), TIME_OUT)

        async def has_a_time_out(_: Permission) -> object:
            async with asyncio.timeout(TIME_OUT):
                return await asyncio.get_running_loop().run_in_executor(self.pool, self.stalls)

        async def catches_it(permission: Permission) -> Unknown:
            thread = asyncio.create_task(asyncio.to_thread(self.stalls_with, permission))
            await asyncio.to_thread(self.has_started.wait, PATIENCE)
            with suppress(TimeoutError):
                await asyncio.wait_for(thread, TIME_OUT)
            return Unknown("time-out")

        async def leaves_a_task(permission: Permission) -> Unknown:
            async def sends_later() -> str:
                await asyncio.to_thread(self.stalls)
                return permission.key

            await asyncio.wait([asyncio.create_task(sends_later())], timeout=TIME_OUT)
            return Unknown("time-out")

        self.check(False, waits_for, has_a_time_out, catches_it, leaves_a_task)

    def test_not_sent_is_unknown_while_a_task_works_on_the_attempt(self) -> None:
        async def send(permission: Permission) -> NotSent:
            async def sends_later() -> str:
                await asyncio.to_thread(self.stalls)
                return permission.key

            await asyncio.wait([asyncio.create_task(sends_later())], timeout=TIME_OUT)
            return NotSent("time-out")

        self.check_outcome("unknown", send)

    def test_a_cancelled_task_has_not_ended_whatever_it_does_next(self) -> None:
        async def is_cancelled(_: Permission) -> None:
            task = asyncio.current_task()
            assert task
            task.cancel()
            await asyncio.sleep(PATIENCE)

        async def returns(permission: Permission) -> Pending:
            with suppress(asyncio.CancelledError):
                await is_cancelled(permission)
            return Pending("PM")

        async def raises(permission: Permission) -> None:
            await returns(permission)
            raise OSError

        self.check(False, is_cancelled, returns, raises)


class Cost(Functions):
    """The search of all threads and tasks is slow, so an ordinary end must do without it."""

    def run_charge(self, name: str, send: Any) -> None:
        asyncio.run(self.client.charge_once_async(name, **DEBT, send=send))

    def test_no_outcome_and_no_error_of_an_http_library_starts_the_search(self) -> None:
        session = self.enterContext(requests.Session())
        session.trust_env = False
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def body_of(permission: Permission) -> dict[str, Any]:
            return {"metadata": {"order": permission.key}}

        async def by_aiohttp(permission: Permission) -> object:
            async with aiohttp.ClientSession() as session:
                headers = {"Idempotency-Key": permission.key}
                return await session.post(self.urls[1], json=body_of(permission), headers=headers)

        def by_requests(permission: Permission) -> object:
            headers = {"Idempotency-Key": permission.key}
            return session.post(self.urls[1], json=body_of(permission), headers=headers)

        def by_urllib(permission: Permission) -> object:
            headers = {"Idempotency-Key": permission.key}
            return opener.open(urllib.request.Request(self.urls[1], b"", headers))

        async def in_a_thread(permission: Permission) -> object:
            return await asyncio.to_thread(by_requests, permission)

        def names_its_key(permission: Permission) -> object:
            raise OSError(permission.key)

        def stores_and_declines(permission: Permission) -> object:
            self.provider.charge(permission)
            return Declined("no")

        # On a busy machine, a pool's thread can take long to drop its job.
        self.enterContext(mock.patch("billingd._leftovers._PAUSES_FOR_POOLS_S", [0.02] * 50))
        outcomes = [Declined("no"), Failed("PM", "no"), NotSent(), Unknown()]
        errors = [by_aiohttp, by_requests, by_urllib, in_a_thread, names_its_key]
        for number, send in enumerate([*map(returning, outcomes), *errors, stores_and_declines]):
            with self.subTest(send.__name__), mock.patch("billingd._leftovers._stacks") as search:
                self.report_of(f"{self.name}-{number}", send)
                search.assert_not_called()


unittest.main()
