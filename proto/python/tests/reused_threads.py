"""Charges share the threads of their client, and no charge waits for another's thread."""

import asyncio
import os
import threading
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest import mock

from billingd import Outcome, Permission
from charging import DEBT, Charging, at_first, network
from support import PATIENCE, wait_until

CHARGES = 40


@contextmanager
def started_threads() -> Iterator[list[threading.Thread]]:
    """Yields the threads that have started so far."""
    start = threading.Thread.start
    started: list[threading.Thread] = []

    def counted(thread: threading.Thread) -> None:
        started.append(thread)
        start(thread)

    with mock.patch.object(threading.Thread, "start", counted):
        yield started


@contextmanager
def endless_idling() -> Iterator[None]:
    """Lets idle threads outlast the patience of the tests."""
    with (
        mock.patch("billingd._threads.THREAD_IDLE_S_MAX", 5 * PATIENCE),
        mock.patch("billingd._connection.THREAD_IDLE_S_MAX", 5 * PATIENCE),
    ):
        yield


def wait_for_exit(threads: list[threading.Thread]) -> None:
    assert threads
    wait_until(lambda: not any(thread.is_alive() for thread in threads))


class Reuse(Charging):
    def charge_number(self, number: int) -> None:
        result = self.client.charge_once(f"{self.name}-{number}", **DEBT, send=self.provider.charge)
        self.assertTrue(result.is_paid)

    def assert_are_few(self, threads: list[threading.Thread]) -> None:
        """Four are needed: one for the charges, one for plain calls, and one for each stream. The
        first stream does not know the ledger's name yet."""
        self.assertLess(len(threads), CHARGES / 2)

    def test_a_run_of_charges_starts_no_thread_for_each(self) -> None:
        with started_threads() as started:
            for number in range(CHARGES):
                self.charge_number(number)
        self.assert_are_few(started)

    def test_a_run_of_awaited_charges_starts_no_thread_for_each(self) -> None:
        async def main() -> None:
            for number in range(CHARGES):
                send = self.provider.charge_async
                await self.client.charge_once_async(f"{self.name}-{number}", **DEBT, send=send)

        with started_threads() as started:
            asyncio.run(main())
        self.assertEqual(len(self.provider.payments), CHARGES)
        self.assert_are_few(started)

    def test_all_functions_run_at_once(self) -> None:
        everybody = threading.Barrier(CHARGES, timeout=PATIENCE)

        def is_charged(number: int) -> bool:
            def send(permission: Permission) -> Outcome:
                everybody.wait()
                return self.provider.charge(permission)

            return self.client.charge_once(f"{self.name}-{number}", **DEBT, send=send).is_paid

        self.charge()
        with ThreadPoolExecutor(CHARGES) as pool:
            self.assertTrue(all(pool.map(is_charged, range(CHARGES))))

    def test_an_idle_thread_delays_no_answer(self) -> None:
        started = time.monotonic()
        with endless_idling(), ThreadPoolExecutor(3) as pool:
            list(pool.map(self.charge_number, range(CHARGES)))
        self.assertLess(time.monotonic() - started, PATIENCE)

    def test_a_thread_that_is_about_to_exit_loses_no_charge(self) -> None:
        with mock.patch("billingd._threads.THREAD_IDLE_S_MAX", 0), ThreadPoolExecutor(8) as pool:
            list(pool.map(self.charge_number, range(CHARGES), timeout=PATIENCE))

    def test_idle_threads_exit(self) -> None:
        with started_threads() as started:
            self.charge()
        wait_for_exit(started)
        self.charge_number(1)

    def test_closing_the_client_ends_its_idle_threads(self) -> None:
        with endless_idling(), started_threads() as started:
            self.charge()
            wait_until(lambda: self.client._threads._idle)
            self.client.close()
            wait_for_exit(started)

    def test_a_forked_child_charges_without_its_parents_idle_threads(self) -> None:
        with endless_idling():
            self.charge()
            wait_until(lambda: self.client._threads._idle)
            if not (child := os.fork()):
                try:
                    self.charge_number(1)
                    os._exit(0)
                finally:
                    os._exit(1)
            self.charge_number(2)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_charge_that_is_cancelled_before_its_thread_runs_sends_nothing(self) -> None:
        async def main() -> None:
            send = self.provider.charge_async
            task = asyncio.create_task(self.client.charge_once_async(self.name, **DEBT, send=send))
            await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])

        with mock.patch.object(self.client._threads, "run") as run:
            asyncio.run(main())
        self.assertTrue(self.client.drain(0))
        _name, job = run.call_args.args
        with network(self.client, "Begin", at_first()) as begins:
            job()
        self.assertFalse(begins)


unittest.main()
