"""A client runs at most `max_sends` charges at once. Further callers wait before Begin."""

import asyncio
import os
import threading
import time
import unittest
from concurrent import futures
from typing import Any
from unittest import mock

import billingd
from billingd import ClientStopped, LookUp, NoPayment, Outcome, Permission, Refused, Unavailable
from charging import DEBT, Charging, raising
from support import ENDPOINTS, PATIENCE, wait_until

# A wait that must not end with success.
MOMENT = 0.3


class Burst(Charging):
    def test_a_burst_stays_within_the_applications_pool_of_connections(self) -> None:
        """The pool has 100 connections, and the provider answers only once 64 requests are open."""
        sending: set[str] = set()
        counts: list[int] = []

        async def main() -> list[billingd.ChargeResult]:
            provider_answers = asyncio.Event()

            async def send(permission: Permission) -> Outcome:
                if len(sending) == 100:
                    raise ConnectionError("no connection is free")
                sending.add(permission.invoice_id)
                counts.append(len(sending))
                if len(counts) == 64:
                    asyncio.get_running_loop().call_later(1, provider_answers.set)
                await asyncio.wait_for(provider_answers.wait(), PATIENCE)
                sending.remove(permission.invoice_id)
                return self.provider.charge(permission)

            charge = self.client.charge_once_async
            return await asyncio.gather(*(charge(f"b-{n}", **DEBT, send=send) for n in range(300)))

        self.assertTrue(all(result.is_paid for result in asyncio.run(main())))
        self.assertEqual((max(counts), len(self.provider.payments)), (64, 300))

    def test_a_wrong_setting_is_refused(self) -> None:
        for value in 0, -1, True, 1.0, None:
            self.assertRaises((TypeError, ValueError), billingd.Client, ENDPOINTS, max_sends=value)


class OnePlace(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.pool = self.enterContext(futures.ThreadPoolExecutor(4))
        self.client = self.enterContext(billingd.Client(ENDPOINTS, timeout=PATIENCE, max_sends=1))
        self.has_started, self.may_end = threading.Event(), threading.Event()
        self.addCleanup(self.may_end.set)

    def stall(self) -> None:
        self.has_started.set()
        self.may_end.wait(PATIENCE)

    def slow_send(self, permission: Permission) -> Outcome:
        self.stall()
        return self.provider.charge(permission)

    def charge_other(self, suffix: object = "other") -> billingd.ChargeResult:
        return self.client.charge_once(f"{self.name}-{suffix}", **DEBT, send=self.provider.charge)

    async def charge_other_async(self, suffix: object = "other") -> billingd.ChargeResult:
        send = self.provider.charge_async
        return await self.client.charge_once_async(f"{self.name}-{suffix}", **DEBT, send=send)

    def take_the_place(self, **arguments: Any) -> None:
        self.pool.submit(self.charge, self.slow_send, **arguments)
        self.assertTrue(self.has_started.wait(PATIENCE))

    def wait_for_waiters(self, count: int) -> None:
        wait_until(lambda: len(self.client._sends._lane(os.getpid())._waiting) == count)

    def assert_other_is_unknown_to_the_cluster(self) -> None:
        get = self.other.get_own_invoice
        self.assertRaisesRegex(Refused, "NOT_FOUND", get, f"{self.name}-other")

    def test_threads_and_tasks_wait_in_one_queue_and_in_order(self) -> None:
        self.take_the_place()
        waiting = [self.pool.submit(self.charge_other, 1)]
        self.wait_for_waiters(1)
        waiting.append(self.pool.submit(asyncio.run, self.charge_other_async(2)))
        self.wait_for_waiters(2)
        waiting.append(self.pool.submit(self.charge_other, 3))
        self.wait_for_waiters(3)
        self.may_end.set()
        self.assertTrue(all(charge.result(PATIENCE).is_paid for charge in waiting))
        order = [payment.invoice_id.removeprefix(self.name) for payment in self.provider.payments]
        self.assertEqual(order, ["", "-1", "-2", "-3"])

    def test_the_wait_does_not_count_towards_the_time_out(self) -> None:
        self.take_the_place()
        self.client._timeout = 3
        waiting = self.pool.submit(self.charge_other)
        self.assertRaises(TimeoutError, waiting.result, 3.5)
        self.assert_other_is_unknown_to_the_cluster()
        self.may_end.set()
        self.assertTrue(waiting.result(PATIENCE).is_paid)

    def test_a_look_up_has_the_place_too(self) -> None:
        def look_up(_: LookUp) -> NoPayment:
            self.stall()
            return NoPayment()

        self.take_the_place(look_up=look_up, in_flight=3600, provider="looked-up")
        self.assertRaises(TimeoutError, self.pool.submit(self.charge_other).result, MOMENT)

    def test_a_stop_ends_the_wait(self) -> None:
        self.take_the_place()
        waiting = [self.pool.submit(self.charge_other)]
        waiting.append(self.pool.submit(asyncio.run, self.charge_other_async()))
        self.wait_for_waiters(2)
        self.client.stop()
        for charge in waiting:
            self.assertRaises(ClientStopped, charge.result, PATIENCE / 2)
        self.assert_other_is_unknown_to_the_cluster()

    def test_closing_the_client_ends_the_wait(self) -> None:
        self.take_the_place()
        waiting = self.pool.submit(self.charge_other)
        self.wait_for_waiters(1)
        self.client.close()
        self.assertRaisesRegex(ValueError, "closed", waiting.result, PATIENCE / 2)

    def test_a_cancellation_and_an_exception_lose_no_place(self) -> None:
        self.take_the_place()
        cancelled = asyncio.wait_for(self.charge_other_async(), MOMENT)
        self.assertRaises(TimeoutError, asyncio.run, cancelled)
        self.assert_other_is_unknown_to_the_cluster()
        self.may_end.set()
        with self.assertRaises(KeyError):
            self.client.charge_once(f"{self.name}-raises", **DEBT, send=raising(KeyError()))
        self.assertTrue(self.pool.submit(self.charge_other).result(PATIENCE / 2).is_paid)

    def test_an_earlier_charge_of_the_caller_lifts_no_limit(self) -> None:
        self.charge_other("earlier")
        self.take_the_place()
        cancelled = asyncio.wait_for(self.charge_other_async(), MOMENT)
        self.assertRaises(TimeoutError, asyncio.run, cancelled)

    def test_a_function_may_charge_another_invoice(self) -> None:
        def send(permission: Permission) -> Outcome:
            self.charge_other()
            return self.provider.charge(permission)

        async def send_async(permission: Permission) -> Outcome:
            await asyncio.gather(
                self.charge_other_async(1), asyncio.to_thread(self.charge_other, 2)
            )
            return self.provider.charge(permission)

        self.pool.submit(self.charge, send).result(PATIENCE / 2)
        awaited = self.client.charge_once_async(f"{self.name}-0", **DEBT, send=send_async)
        self.pool.submit(asyncio.run, awaited).result(PATIENCE / 2)
        self.assertEqual(len(self.provider.payments), 5)

    def test_a_blocking_call_does_not_wait_for_its_own_event_loop(self) -> None:
        async def main() -> None:
            task = asyncio.create_task(self.charge_other_async())
            await asyncio.sleep(0)
            self.charge()
            await task

        self.pool.submit(asyncio.run, main()).result(PATIENCE / 2)
        self.assertEqual(len(self.provider.payments), 2)

    def test_a_function_that_waits_for_a_charge_in_another_thread_is_not_stuck(self) -> None:
        def send(permission: Permission) -> Outcome:
            inner = self.pool.submit(self.charge_other)
            self.assertRaisesRegex(Unavailable, "max_sends is 1", inner.result, PATIENCE / 2)
            return self.provider.charge(permission)

        with mock.patch("billingd._sends.STALL_S_MAX", 1):
            self.assertTrue(self.charge(send).is_paid)

    def test_a_queue_that_moves_fails_no_waiter(self) -> None:
        async def send(permission: Permission) -> Outcome:
            await asyncio.sleep(0.5)
            return self.provider.charge(permission)

        async def main() -> None:
            charge = self.client.charge_once_async
            await asyncio.gather(*(charge(f"moves-{n}", **DEBT, send=send) for n in range(10)))

        started = time.monotonic()
        with mock.patch("billingd._sends.STALL_S_MAX", 4):
            asyncio.run(main())
        self.assertGreater(time.monotonic() - started, 5)

    def test_a_forked_child_has_places_of_its_own(self) -> None:
        self.take_the_place()
        if not (child := os.fork()):
            try:
                with mock.patch("billingd._sends.STALL_S_MAX", 1):
                    os._exit(not self.charge_other().is_paid)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)


unittest.main()
