"""Leases under gevent and eventlet. Each program has a process, since a patch cannot be undone."""

import subprocess
import sys
import unittest

from support import ENDPOINTS, PATIENCE

CLIENT = f"""
import billingd, math, time
def connect():
    return billingd.Client("{ENDPOINTS}", timeout={PATIENCE})
client = connect()
"""
PATCH = "import gevent.monkey; gevent.monkey.patch_all()\n"
ADAPTER = "import grpc.experimental.gevent; grpc.experimental.gevent.init_gevent()\n"
TAKE_TURNS = """
inside = []
def task(client, seconds):
    with client.lease("job", ttl=5, wait=math.inf):
        inside.append(client)
        time.sleep(seconds)
        assert inside.pop() is client and not inside
tasks = [gevent.spawn(task, client, 0.2) for _ in range(3)]
gevent.joinall(tasks, raise_error=True)
"""


def run(program: str) -> None:
    subprocess.run([sys.executable, "-c", program], check=True, timeout=PATIENCE)


class GreenThreads(unittest.TestCase):
    def test_greenlets_take_turns(self) -> None:
        for start in (PATCH + CLIENT, PATCH + ADAPTER + CLIENT, CLIENT + PATCH):
            with self.subTest(start):
                run(start + TAKE_TURNS)

    def test_many_waiting_clients_do_not_delay_the_renewals(self) -> None:
        program = """
with client.lease("job", ttl=5) as lease:
    tasks = [gevent.spawn(task, connect(), 0) for _ in range(40)]
    assert not lease.wait_lost(7)
gevent.joinall(tasks, raise_error=True)
"""
        run(PATCH + CLIENT + TAKE_TURNS + program)

    def test_a_time_out_or_a_kill_leaves_no_lease(self) -> None:
        program = """
def hold():
    with client.lease("killed", ttl=300, wait=math.inf):
        time.sleep(300)
holder = gevent.spawn(hold)
while not client.holder("killed"):
    pass
with gevent.Timeout(0.5, False):
    hold()
holder.kill()
assert not client.holder("killed")
"""
        run(PATCH + CLIENT + program)

    def test_a_waiter_that_a_fork_has_copied_never_releases_for_the_parent(self) -> None:
        program = """
import os, unittest.mock
sent, parent = [], os.getpid()
def unanswered(method, *args, **fields):
    sent.append(method)
    while os.getpid() == parent:
        time.sleep(0.01)
    raise billingd.Unavailable("the answer went to the parent")
def wait():
    unittest.TestCase().assertRaises(billingd.Unavailable, client.acquire, "copied")
with unittest.mock.patch.object(client._nodes, "call", unanswered):
    waiter = gevent.spawn(wait)
    while not sent:
        time.sleep(0.01)
    if not (child := os.fork()):
        waiter.get()
        os._exit(sent != ["AcquireLease"])
    assert os.waitpid(child, 0)[1] == 0
"""
        run(PATCH + CLIENT + program)

    def test_without_the_patch_a_wait_for_another_greenlet_is_refused(self) -> None:
        program = """
import gevent
def wait():
    try:
        client.acquire("unpatched", wait=math.inf)
    except RuntimeError as error:
        return str(error)
with client.lease("unpatched"):
    assert "gevent" in gevent.spawn(wait).get()
"""
        run(CLIENT + program)

    def test_eventlet_works_without_a_wait(self) -> None:
        patch = """
import warnings; warnings.simplefilter("ignore")
import eventlet; eventlet.monkey_patch()
"""
        program = """
import unittest
test = unittest.TestCase()
test.assertRaisesRegex(RuntimeError, "eventlet", client.acquire, "green", wait=1)
with client.lease("green", ttl=5) as lease:
    eventlet.spawn(test.assertRaises, billingd.HeldByOther, client.acquire, "green").wait()
    assert not lease.wait_lost(6)
assert not client.holder("green")
"""
        run(patch + CLIENT + program)


unittest.main()
