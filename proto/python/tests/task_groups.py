"""A `TaskGroup` inside `send` changes no outcome, and hides no cancellation."""

import asyncio
import threading
import unittest
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from billingd import Charged, Declined, NotSent, Outcome, Pending, Permission, Unknown
from charging import DEBT, Charging, at_first, network
from support import PATIENCE

CANCELLED = Unknown("the function was cancelled")


async def fails() -> None:
    raise KeyError


async def fails_at_the_end() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(fails())
        group.create_task(asyncio.sleep(PATIENCE))


async def fails_in_the_block() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(fails())
        await asyncio.sleep(PATIENCE)


async def fails_in_a_library() -> None:
    @asynccontextmanager
    async def session() -> AsyncIterator[asyncio.TaskGroup]:
        async with asyncio.TaskGroup() as group:
            yield group

    async with session() as group:
        group.create_task(fails())


GROUPS = (fails_at_the_end, fails_in_the_block, fails_in_a_library)


class TaskGroups(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.runner = self.enterContext(asyncio.Runner())
        self.invoices = 0

    def outcome_of(self, send: Callable[[Permission], Awaitable[Any]]) -> Outcome | None:
        self.invoices += 1
        charge = self.client.charge_once_async(f"{self.name}-{self.invoices}", **DEBT, send=send)
        return self.runner.run(charge).outcome

    def test_a_failed_child_changes_no_outcome(self) -> None:
        async def send(group: Any, outcome: Outcome, _: Permission) -> Outcome:
            for _round in range(2):
                with self.assertRaises(ExceptionGroup):
                    await group()
            return outcome

        for group in GROUPS:
            for outcome in NotSent("no card"), Declined("no"), Charged(), Pending("PM"), Unknown():
                with self.subTest(group=group.__name__, outcome=outcome):
                    self.assertIs(self.outcome_of(partial(send, group, outcome)), outcome)

    def test_a_function_that_raises_its_groups_error_has_ended(self) -> None:
        with network(self.client, "Finish", at_first()) as reports:
            self.assertRaises(ExceptionGroup, self.outcome_of, lambda _: fails_at_the_end())
        self.assertTrue(reports[0].function_ended)

    def test_a_cancellation_counts_although_the_group_swallows_it(self) -> None:
        async def send(fails_first: bool, _: Permission) -> Outcome:
            task = asyncio.current_task()
            assert task

            async def cancels_and_fails() -> None:
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(PATIENCE if fails_first else 0)
                task.cancel()
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(0 if fails_first else PATIENCE)
                raise KeyError

            with suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(cancels_and_fails())
                    if fails_first:
                        group.create_task(fails())
            with suppress(asyncio.CancelledError):  # Python 3.13 delivers it once more.
                await asyncio.sleep(0)
            return NotSent("the group has failed")

        for fails_first in True, False:
            with self.subTest(fails_first=fails_first):
                self.assertEqual(self.outcome_of(partial(send, fails_first)), CANCELLED)

    def test_a_child_that_the_group_cancels_may_still_send_from_its_thread(self) -> None:
        has_started, may_end = threading.Event(), threading.Event()
        self.addCleanup(may_end.set)

        def pay(permission: Permission) -> None:
            has_started.set()
            may_end.wait(PATIENCE)

        async def fails_later() -> None:
            await asyncio.to_thread(has_started.wait, PATIENCE)
            raise KeyError

        async def send(permission: Permission) -> Outcome:
            with suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(asyncio.to_thread(pay, permission))
                    group.create_task(fails_later())
            return NotSent("the group has failed")

        self.assertEqual(self.outcome_of(send), CANCELLED)

    def test_the_callers_task_is_as_before(self) -> None:
        async def charge() -> None:
            task = asyncio.current_task()
            assert task
            cancel = task.cancel
            with self.assertRaises(ExceptionGroup):
                send: Any = lambda _: fails_at_the_end()
                await self.client.charge_once_async(self.name, **DEBT, send=send)
            self.assertEqual((task.cancel, task.cancelling()), (cancel, 0))

        self.runner.run(charge())


unittest.main()
