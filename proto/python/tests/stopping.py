"""A client that is stopped for a deployment begins no charge, and waits for those that run."""

import asyncio
import os
import signal
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from billingd import Charged, ChargeReason, ClientStopped, LookUp, NotSent, Outcome, Permission
from charging import (
    DEBT,
    Charging,
    Deliver,
    at_first,
    lose_request,
    network,
    state_of,
    wait_until_free,
)
from support import PATIENCE

# A wait that must not end with success.
MOMENT = 0.2


class Stopping(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.pool = self.enterContext(ThreadPoolExecutor(2))
        self.has_started, self.may_end = threading.Event(), threading.Event()
        self.addCleanup(self.may_end.set)

    def stall(self) -> None:
        self.has_started.set()
        self.may_end.wait(PATIENCE)

    def slow_send(self, permission: Permission) -> Outcome:
        self.stall()
        return self.provider.charge(permission)

    def slow_call(self, deliver: Deliver) -> Any:
        self.stall()
        return deliver()

    def assert_drain_waits_for_the_stall(self) -> None:
        self.assertTrue(self.has_started.wait(PATIENCE))
        self.assertFalse(self.client.drain(MOMENT))
        self.may_end.set()
        self.assertTrue(self.client.drain())

    def assert_is_paid(self) -> None:
        self.assertIs(state_of(self.other, self.name).reason, ChargeReason.PAID)


class Threads(Stopping):
    def test_a_stopped_client_begins_no_charge_and_still_takes_news(self) -> None:
        key = self.charge(self.charges_and_times_out).state.key
        self.assertFalse(self.client.is_stopped)
        self.client.stop()
        self.assertTrue(self.client.is_stopped)
        with network(self.client, "Begin", at_first()) as begins:
            self.assertRaises(ClientStopped, self.charge)
            charge = self.client.charge_once_async("new", **DEBT, send=self.provider.charge_async)
            self.assertRaises(ClientStopped, asyncio.run, charge)
        self.assertFalse(begins)
        self.assertTrue(self.client.drain(0))
        self.client.report_payment(self.name, Charged("pay-news"), reference=key)
        self.assert_is_paid()

    def test_drain_waits_for_the_function(self) -> None:
        self.pool.submit(self.charge, self.slow_send)
        self.assert_drain_waits_for_the_stall()
        self.assert_is_paid()
        self.assertRaises(ClientStopped, self.charge)

    def test_drain_waits_for_the_report(self) -> None:
        with network(self.client, "Finish", at_first(lose_request, self.slow_call)):
            self.pool.submit(self.charge)
            self.assert_drain_waits_for_the_stall()
        self.assert_is_paid()

    def test_drain_waits_for_a_look_up_and_its_report(self) -> None:
        def look_up(_: LookUp) -> Charged:
            self.stall()
            return Charged("pay-looked-up")

        self.charge(self.charges_and_times_out)
        self.pool.submit(self.charge, look_up=look_up, in_flight=1)
        self.assert_drain_waits_for_the_stall()
        self.assert_is_paid()

    def test_a_permission_that_arrives_after_the_stop_is_given_back(self) -> None:
        with network(self.client, "Begin", self.slow_call):
            charge = self.pool.submit(self.charge)
            self.assert_drain_waits_for_the_stall()
        self.assertIsInstance(charge.result().outcome, NotSent)
        self.assertFalse(self.provider.payments)
        wait_until_free(self.other, self.name)

    def test_a_handler_that_interrupts_the_function_neither_blocks_nor_ends_it(self) -> None:
        def send(permission: Permission) -> Outcome:
            signal.raise_signal(signal.SIGTERM)
            return self.provider.charge(permission)

        drained: list[bool] = []
        previous = signal.signal(signal.SIGTERM, lambda *_: drained.append(self.client.drain()))
        self.addCleanup(signal.signal, signal.SIGTERM, previous)
        with self.assertLogs("billingd", "WARNING"):
            self.assertTrue(self.charge(send).is_paid)
        self.assertEqual(drained, [False])

    def test_a_forked_child_does_not_wait_for_its_parents_charge(self) -> None:
        self.pool.submit(self.charge, self.slow_send)
        self.has_started.wait(PATIENCE)
        if not (child := os.fork()):
            os._exit(not self.client.drain(MOMENT))
        self.assertEqual(os.waitpid(child, 0)[1], 0)


class Tasks(Stopping):
    def charge_async(self, send: Any) -> "asyncio.Task[Any]":
        return asyncio.create_task(self.client.charge_once_async(self.name, **DEBT, send=send))

    def test_drain_waits_for_a_task_and_its_cancellation_ends_no_charge(self) -> None:
        async def main() -> None:
            charge = self.charge_async(lambda given: asyncio.to_thread(self.slow_send, given))
            await asyncio.to_thread(self.has_started.wait, PATIENCE)
            self.assertFalse(await self.client.drain_async(MOMENT))
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(self.client.drain_async(), MOMENT)
            with self.assertLogs("billingd", "WARNING"):
                self.assertFalse(self.client.drain())
            self.may_end.set()
            self.assertTrue(await self.client.drain_async())
            self.assertTrue(charge.result().is_paid)

        asyncio.run(main())

    def test_drain_waits_for_the_report_of_a_cancelled_task(self) -> None:
        async def main() -> None:
            charge = self.charge_async(self.provider.charge_async)
            await asyncio.to_thread(self.has_started.wait, PATIENCE)
            charge.cancel()
            await asyncio.wait([charge])

        with network(self.client, "Finish", self.slow_call):
            asyncio.run(main())
            self.assert_drain_waits_for_the_stall()
        self.assert_is_paid()

    def test_a_function_does_not_wait_for_itself(self) -> None:
        async def send(permission: Permission) -> Outcome:
            self.assertFalse(await self.client.drain_async())
            return self.provider.charge(permission)

        with self.assertLogs("billingd", "WARNING"):
            asyncio.run(self.client.charge_once_async(self.name, **DEBT, send=send))
        self.assert_is_paid()


unittest.main()
