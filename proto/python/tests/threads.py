"""Leases as calls and as decorators, in threads and in forked processes."""

import functools
import math
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ContextDecorator, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import billingd
from support import ENDPOINTS, PATIENCE, force_release, wait_until, waiters


class Base(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        self.pool = self.enterContext(ThreadPoolExecutor(4))
        self.name = self.id().rpartition(".")[2]
        self.lease = self.client.lease(self.name, ttl=300, wait=math.inf)
        self.inside = threading.Lock()

    def work(self, number: int) -> int:
        self.assertTrue(self.inside.acquire(blocking=False))
        time.sleep(0.05)
        self.inside.release()
        return number

    def run_program(self, body: str, **variables: str) -> None:
        start = f"import billingd, os, sys\nclient = billingd.Client('{ENDPOINTS}', timeout=60)\n"
        subprocess.run(
            [sys.executable, "-c", start + body],
            env=os.environ | variables,
            cwd=Path(__file__).parent,
            check=True,
            timeout=PATIENCE,
        )


class Calls(Base):
    def test_acquire_holds_until_any_thread_releases(self) -> None:
        self.assertIsNone(self.client.holder(self.name))
        lease = self.enterContext(billingd.Client(ENDPOINTS, holder="ana")).acquire(self.name)
        holder = self.client.holder(self.name)
        assert holder
        self.assertEqual((holder.name, holder.token), ("ana", lease.token))
        self.assertTrue(0 < holder.expires_in <= 30)
        self.assertRaises(billingd.HeldByOther, self.client.acquire, self.name)
        self.pool.submit(lease.release).result()
        self.assertIsNone(self.client.holder(self.name))
        self.assertRaises(billingd.LeaseLost, lease.check)

    def test_a_second_release_leaves_the_next_holder_alone(self) -> None:
        first = self.client.acquire(self.name)
        first.release()
        with self.lease:
            first.release()

    def test_ctrl_c_during_the_wait_leaves_the_queue(self) -> None:
        def interrupt() -> None:
            wait_until(waiters)
            os.kill(os.getpid(), signal.SIGUSR1)

        signal.signal(signal.SIGUSR1, signal.default_int_handler)
        with self.lease:
            self.pool.submit(interrupt)
            self.assertRaises(KeyboardInterrupt, self.client.acquire, self.name, wait=PATIENCE)
            self.assertEqual(waiters(), 0)

    def test_closing_the_client_ends_a_wait(self) -> None:
        with self.lease:
            with billingd.Client(ENDPOINTS) as other:
                waiter = self.pool.submit(other.acquire, self.name, wait=math.inf)
                wait_until(waiters)
            self.assertRaises(ValueError, waiter.result, PATIENCE)
            wait_until(lambda: waiters() == 0)

    def test_a_program_ends_although_its_generator_is_in_a_block(self) -> None:
        self.run_program(f"""
def rows():
    with client.lease('{self.name}'):
        yield
suspended = rows()
next(suspended)
""")


class Sharing(Base):
    def test_threads_that_share_a_lease_object_run_one_at_a_time(self) -> None:
        def job(number: int) -> int:
            with self.lease:
                return self.work(number)

        self.assertEqual(list(self.pool.map(job, range(8))), list(range(8)))

    def test_a_block_may_end_in_another_thread(self) -> None:
        self.lease.__enter__()
        self.pool.submit(self.lease.__exit__, None, None, None).result()
        self.assertIsNone(self.client.holder(self.name))

    def test_entering_twice_is_refused(self) -> None:
        with self.lease as lease:
            self.assertRaisesRegex(RuntimeError, "not reentrant", self.lease.__enter__)
            lease.check()

    def test_no_block_begins_beside_one_that_has_lost_the_lease(self) -> None:
        with self.assertRaises(billingd.LeaseLost), self.lease:
            force_release(self.name)
            self.assertRaises(billingd.HeldByOther, self.pool.submit(self.lease.__enter__).result)
            self.assertIsNone(self.client.holder(self.name))


class Decorators(Base):
    def test_decorated_functions_run_one_at_a_time(self) -> None:
        work = self.work

        class Job:
            def __call__(self, number: int) -> int:
                return work(number)

        for function in (work, Job(), functools.partial(work)):
            with self.subTest(function=function):
                self.assertEqual(list(self.pool.map(self.lease(function), range(3))), [0, 1, 2])

    def test_a_finished_result_is_returned(self) -> None:
        class Stopwatch(ContextDecorator):
            pass

        future = self.pool.submit(int)
        future.result()
        for result in (Stopwatch(), future, iter([1])):
            self.assertIs(self.lease(lambda value: value)(result), result)

    def test_work_that_would_run_after_the_call_is_refused(self) -> None:
        def generator() -> Iterator[None]:
            yield

        async def async_generator() -> AsyncIterator[None]:
            yield

        async def coroutine() -> None:
            pass

        class Rows:
            def __call__(self) -> Iterator[None]:
                yield

            def __await__(self) -> Iterator[None]:
                yield

        known: list[Any] = [generator, async_generator, functools.partial(generator), Rows(), Rows]
        for function in known:
            with self.subTest(function=function):
                self.assertRaises(TypeError, self.lease, function)
        finish = threading.Event()
        self.addCleanup(finish.set)
        hidden: list[Callable[[], object]] = [
            lambda: generator(),
            lambda: async_generator(),
            lambda: coroutine(),
            lambda: Rows(),
            lambda: self.pool.submit(finish.wait),
            contextmanager(generator),
            asynccontextmanager(async_generator),
        ]
        for function in hidden:
            with self.subTest(function=function):
                self.assertRaises(TypeError, self.lease(function))
                self.assertIsNone(self.client.holder(self.name))


class Forks(Base):
    def test_a_child_neither_has_nor_releases_its_parents_lease(self) -> None:
        self.run_program(f"""
try:
    with client.lease('{self.name}', ttl=5) as lease:
        if child := os.fork():
            assert os.waitpid(child, 0)[1] == 0
            assert not lease.wait_lost(6)
        else:
            assert lease.lost and lease.wait_lost()
    assert child
except billingd.LeaseLost as lost:
    assert not child and 'parent' in str(lost)
    client.close()
""")

    def test_a_child_of_a_waiting_parent_works_unless_grpcs_support_for_forks_is_off(self) -> None:
        program = """
import concurrent.futures, unittest, support
lease = client.acquire('forked')
waiter = concurrent.futures.ThreadPoolExecutor().submit(client.acquire, 'forked', wait=60)
support.wait_until(support.waiters)
if not (child := os.fork()):
    if os.environ.get('GRPC_ENABLE_FORK_SUPPORT') == '0':
        unittest.TestCase().assertRaisesRegex(RuntimeError, 'forked', client.acquire, 'other')
    else:
        client.acquire('other').release()
    os._exit(0)
exit_code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
lease.release()
waiter.result().release()
assert exit_code == 0, exit_code
"""
        self.run_program(program)
        self.run_program(program, GRPC_ENABLE_FORK_SUPPORT="0")
        self.run_program(program, GRPC_ENABLE_FORK_SUPPORT="1")

    def test_a_fork_waits_for_a_short_call(self) -> None:
        self.run_program("""
import signal, threading, unittest.mock, support
from billingd import _channels
client.holder('short')
with unittest.mock.patch.object(_channels, '_FORK_WAITS_S_MAX', 60):
    with support.frozen_node():
        threading.Thread(target=client.holder, args=['short']).start()
        support.wait_until(lambda: _channels._process.calls)
        (call,) = _channels._process.calls
        os.register_at_fork(before=lambda: os.kill(int(os.environ['NODE_PROCESS']), signal.SIGCONT))
        if not (child := os.fork()):
            os._exit(_channels._process.is_grpc_broken)
assert os.waitpid(child, 0)[1] == 0
assert not call.future.cancelled()
""")

    def test_a_call_is_not_sent_during_a_fork(self) -> None:
        self.run_program("""
from billingd import _channels
_channels._process.before_fork()
assert client._nodes._channels.send(0, '/unsent', b'', 60).cancelled()
_channels._process.after_fork_in_parent()
assert client.holder('unsent') is None
""")

    def test_a_child_refuses_calls_if_the_fork_could_not_end_one(self) -> None:
        self.run_program("""
import unittest
from billingd import _channels
_channels._FORK_WAITS_S_MAX = _channels._FORK_CANCELS_S_MAX = 0
_channels._process.begin_call()
if not (child := os.fork()):
    unittest.TestCase().assertRaisesRegex(RuntimeError, 'forked', client.holder, 'other')
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
""")

    def test_children_exclude_each_other_with_an_inherited_client(self) -> None:
        fork = multiprocessing.get_context("fork")
        inside = fork.Lock()

        def job() -> None:
            with self.lease:
                self.assertTrue(inside.acquire(block=False))
                holder = self.client.holder(self.name)
                assert holder and holder.name.startswith(f"{os.getpid()}@")
                inside.release()

        children = [fork.Process(target=job, daemon=True) for _ in range(3)]
        with self.lease:
            for child in children:
                child.start()
            wait_until(lambda: waiters() == 3)
        for child in children:
            child.join(PATIENCE)
            self.assertEqual(child.exitcode, 0)


unittest.main()
