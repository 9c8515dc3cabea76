"""Leases under asyncio: exclusion, cancellation, and a loop that is blocked."""

import asyncio
import functools
import math
import subprocess
import sys
import time
import unittest
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

import billingd
from support import ENDPOINTS, PATIENCE, force_release, frozen_node, wait_until, waiters


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(wait_until, condition)


class EventLoop(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        self.name = self.id().rpartition(".")[2]
        # A lease that is left behind outlasts the patience of the tests.
        self.lease = self.client.lease(self.name, ttl=300, wait=math.inf)
        self.inside = 0

    async def work(self, number: int = 0) -> int:
        self.inside += 1
        await asyncio.sleep(0.05)
        self.assertEqual(self.inside, 1)
        self.assertIsNotNone(await self.client.holder_async(self.name))
        self.inside -= 1
        return number

    async def hold(self, seconds: float = math.inf) -> None:
        async with self.lease:
            await asyncio.sleep(seconds)

    async def assert_nothing_is_left(self) -> None:
        await until(lambda: waiters() == 0 and self.client.holder(self.name) is None)

    async def test_tasks_that_share_a_lease_object_run_one_at_a_time(self) -> None:
        async def job() -> None:
            async with self.lease:
                await self.work()

        # More waiters than the loop's default executor has threads.
        await asyncio.gather(*(job() for _ in range(40)))

    async def test_decorated_coroutines_run_one_at_a_time(self) -> None:
        work = self.work

        class Job:
            async def __call__(self, number: int) -> int:
                return await work(number)

        for function in (work, Job(), functools.partial(work), functools.partial(Job())):
            with self.subTest(function=function):
                job = self.lease(function)
                self.assertEqual(await asyncio.gather(job(0), job(1), job(2)), [0, 1, 2])

    async def test_a_returned_task_or_coroutine_is_refused_and_never_runs(self) -> None:
        async def forgets_to_await() -> object:
            return self.work()

        with self.assertRaises(TypeError):
            await self.lease(forgets_to_await)()
        self.assertRaises(TypeError, self.lease(lambda: asyncio.create_task(self.work())))
        await asyncio.sleep(0)
        self.assertEqual(self.inside, 0)

    async def test_cancellation_at_any_moment_leaves_no_lease(self) -> None:
        started = time.monotonic()
        await self.hold(0)
        whole = time.monotonic() - started
        for step in range(60):
            task = asyncio.create_task(self.hold(0))
            await asyncio.sleep(whole * step / 50)
            for _ in range(1 + step % 3):
                task.cancel()
                await asyncio.sleep(0)
            await asyncio.wait([task])
            self.assertTrue(task.cancelled() or task.result() is None)
            await self.assert_nothing_is_left()

    async def test_cancellation_at_each_await_leaves_no_lease(self) -> None:
        awaits = 0
        while True:
            block = self.hold(0)
            try:
                for _ in range(awaits):
                    if future := block.send(None):
                        await asyncio.wait([future])
                awaited = block.send(None)
            except StopIteration:
                break
            if awaited:
                awaited.cancel()
            # The coroutine is cancelled again at each further await.
            with self.assertRaises(asyncio.CancelledError):
                while True:
                    block.throw(asyncio.CancelledError())
                    await asyncio.sleep(0.01)
            await self.assert_nothing_is_left()
            awaits += 1
        self.assertGreaterEqual(awaits, 3)

    async def test_a_cancelled_waiter_leaves_the_queue(self) -> None:
        first = await self.client.acquire_async(self.name)
        waiter = asyncio.create_task(self.hold())
        await until(waiters)
        waiter.cancel()
        await asyncio.wait([waiter])
        await until(lambda: waiters() == 0)
        await first.release_async()
        self.assertIsNone(self.client.holder(self.name))

    async def test_a_grant_that_the_cancelled_task_never_saw_is_released(self) -> None:
        first = await self.client.acquire_async(self.name)
        waiter = asyncio.create_task(self.hold())
        await until(waiters)
        first.release()
        wait_until(lambda: self.client.holder(self.name))  # The loop does not run meanwhile.
        waiter.cancel()
        await asyncio.wait([waiter])
        await self.assert_nothing_is_left()

    async def test_a_silent_node_does_not_hold_a_cancelled_task_up(self) -> None:
        holder = asyncio.create_task(self.hold())
        await until(lambda: self.client.holder(self.name))
        waiter = asyncio.create_task(self.hold())
        await until(waiters)
        with frozen_node():
            holder.cancel()
            waiter.cancel()
            _, pending = await asyncio.wait([holder, waiter], timeout=PATIENCE / 4)
        self.assertFalse(pending)
        await self.assert_nothing_is_left()

    async def test_a_program_that_ends_after_a_cancellation_releases_first(self) -> None:
        program = f"""
import asyncio, billingd
async def hold():
    async with billingd.Client("{ENDPOINTS}", timeout={PATIENCE}).lease("{self.name}", ttl=300):
        print("holding", flush=True)
        input()
        await asyncio.sleep({PATIENCE})
async def main():
    task = asyncio.create_task(hold())
    await asyncio.wait([task], timeout=5)
asyncio.run(main())
print("ending", flush=True)
"""
        pipe = subprocess.PIPE
        child = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, stdin=pipe, stdout=pipe
        )
        assert child.stdin and child.stdout
        self.assertEqual(await child.stdout.readline(), b"holding\n")
        with frozen_node():
            child.stdin.write(b"\n")
            self.assertEqual(await child.stdout.readline(), b"ending\n")
        self.assertEqual(await child.wait(), 0)
        self.assertIsNone(self.client.holder(self.name))

    async def test_a_closed_async_generator_releases(self) -> None:
        async def rows() -> AsyncGenerator[int, None]:
            async with self.lease:
                yield 1

        async with aclosing(rows()) as numbers:
            self.assertEqual(await anext(numbers), 1)
        self.assertIsNone(self.client.holder(self.name))

    async def test_a_blocked_loop_keeps_its_lease(self) -> None:
        async with self.client.lease(self.name, ttl=5) as lease:
            self.assertFalse(lease.wait_lost(6))

    async def test_a_blocking_wait_for_a_task_of_the_same_loop_is_refused(self) -> None:
        async with self.lease:
            with self.assertRaisesRegex(RuntimeError, "async with"):
                self.client.acquire(self.name, wait=math.inf)

    async def test_entering_twice_is_refused(self) -> None:
        async with self.lease as lease:
            with self.assertRaisesRegex(RuntimeError, "not reentrant"):
                await self.hold(0)
            lease.check()

    async def test_on_lost_can_cancel_the_task(self) -> None:
        async def job() -> None:
            task = asyncio.current_task()
            assert task
            async with self.client.lease(self.name, ttl=8, on_lost=task.cancel):
                force_release(self.name)
                await asyncio.sleep(math.inf)

        task = asyncio.create_task(job())
        await asyncio.wait([task], timeout=PATIENCE)
        self.assertTrue(task.cancelled())
        self.assertRaises(TypeError, self.client.lease, self.name, on_lost=job)


unittest.main()
