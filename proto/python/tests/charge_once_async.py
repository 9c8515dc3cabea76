"""`charge_once_async`: a cancellation before, during and after the function."""

import asyncio
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

import billingd
from billingd import ChargeReason, NotSent, Outcome, Permission
from charging import (
    DEBT,
    Provider,
    lose_reply,
    lose_request,
    network,
    state_of,
    wait_for,
    wait_until_free,
)
from support import ENDPOINTS, PATIENCE, wait_until


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(wait_until, condition)


async def cancel(task: "asyncio.Task[Any]") -> None:
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


class Tasks(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        self.other = await self.enterAsyncContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        self.name = self.id().rpartition(".")[2][:80]
        self.provider = Provider()

    def charge(self, send: Any = None, **arguments: Any) -> "asyncio.Task[billingd.ChargeResult]":
        """A lease that is left behind outlasts the patience of the tests."""
        send = send or self.provider.charge_async
        charge = self.client.charge_once_async(self.name, **DEBT, send=send, ttl=300, **arguments)
        return asyncio.create_task(charge)

    async def test_many_tasks_charge_once(self) -> None:
        results = await asyncio.gather(*(self.charge() for _ in range(40)))
        self.assertEqual([result.is_paid for result in results if result.outcome], [True])
        self.assertEqual(len(self.provider.payments), 1)

    async def test_a_forgotten_await_is_unknown_and_never_runs(self) -> None:
        async def send(permission: Permission) -> object:
            return asyncio.create_task(self.provider.charge_async(permission))

        self.assertIs((await self.charge(send)).state.reason, ChargeReason.OUTCOME_UNKNOWN)
        self.assertFalse(self.provider.payments)

    async def test_a_cancelled_begin_is_taken_back(self) -> None:
        with network(self.client, "Begin", lose_reply) as begins:
            task = self.charge()
            await until(lambda: len(begins) > 1)
            await cancel(task)
        wait_until_free(self.other, self.name)
        self.assertFalse(self.provider.payments)

    async def test_a_blocked_loop_does_not_start_the_function_late(self) -> None:
        task = self.charge(send_window=1)
        await asyncio.sleep(0)
        wait_until(lambda: self.other.holder(self.name))
        threading.Event().wait(1)
        self.assertIsInstance((await task).outcome, NotSent)
        self.assertFalse(self.provider.payments)

    async def test_a_time_out_around_a_thread_is_unknown(self) -> None:
        may_answer = threading.Event()
        self.addCleanup(may_answer.set)
        started: list[Permission] = []

        def blocking(permission: Permission) -> Outcome:
            started.append(permission)
            may_answer.wait()
            return self.provider.charge(permission)

        async def times_out(permission: Permission) -> Outcome:
            return await asyncio.wait_for(asyncio.to_thread(blocking, permission), 0.5)

        async def is_cancelled(permission: Permission) -> Outcome:
            return await asyncio.to_thread(blocking, permission)

        async def denies(permission: Permission) -> Outcome:
            try:
                return await is_cancelled(permission)
            except asyncio.CancelledError:
                return NotSent("cancelled")

        for send in (times_out, is_cancelled, denies):
            with self.subTest(send.__name__):
                self.name = send.__name__
                started.clear()
                task = self.charge(send)
                await until(lambda: started)
                if send is not times_out:
                    task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                wait_for(self.other, self.name, ChargeReason.OUTCOME_UNKNOWN)
                self.assertIsNone((await self.charge()).outcome)
                self.assertFalse(started[0].may_send)
        may_answer.set()
        state = await self.client.report_charged_async(started[0].key, "pay-late")
        self.assertIs(state.reason, ChargeReason.PAID)

    async def test_a_cancellation_during_the_report_keeps_the_payment(self) -> None:
        with network(self.client, "Finish", lose_request) as reports:
            task = self.charge()
            await until(lambda: reports)
            await cancel(task)
        wait_for(self.other, self.name, ChargeReason.PAID)

    async def test_a_cancellation_at_any_moment_records_what_has_happened(self) -> None:
        started = time.monotonic()
        await self.charge()
        whole = time.monotonic() - started
        was_charged = {}
        for step in range(40):
            self.name = f"moment-{step}"
            self.provider = Provider()
            task = self.charge()
            await asyncio.sleep(whole * step / 30)
            for _ in range(1 + step % 3):
                task.cancel()
                await asyncio.sleep(0)
            await asyncio.wait([task])
            was_charged[self.name] = bool(self.provider.payments)
        self.client.close()
        for name, is_paid in was_charged.items():
            wait_for(self.other, name, ChargeReason.PAID if is_paid else ChargeReason.OTHER_AMOUNT)

    async def test_a_program_that_ends_during_the_report_delivers_it_first(self) -> None:
        program = f"""
import asyncio, atexit, billingd, charging, threading
client = billingd.Client("{ENDPOINTS}", timeout={PATIENCE})
exits = threading.Event()
atexit.register(exits.set)
def carry(deliver):
    return deliver() if exits.is_set() else charging.BrokenCall()
network = charging.network(client, "Finish", carry)
reports = network.__enter__()
async def main():
    send = charging.Provider().charge_async
    task = asyncio.create_task(client.charge_once_async("{self.name}", **{DEBT}, send=send))
    while not reports:
        await asyncio.sleep(0.01)
asyncio.run(main())
"""
        program = f"import sys; sys.path.append({str(Path(__file__).parent)!r})\n{program}"
        await asyncio.to_thread(subprocess.run, [sys.executable, "-B", "-c", program], check=True)
        self.assertIs(state_of(self.other, self.name).reason, ChargeReason.PAID)


unittest.main()
