"""The client under gevent and eventlet. Each program has a process: a patch cannot be undone."""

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
CHARGE = """
from functools import partial
sent = []
def send(permission, seconds=0):
    sent.append(permission)
    time.sleep(seconds)
    return billingd.Charged()
charge = partial(client.charge_once, total_minor=4900, currency="EUR", customer_id="cus_42")
"""
EVENTLET = """
import warnings; warnings.simplefilter("ignore")
import eventlet; eventlet.monkey_patch()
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

    def test_a_wait_that_a_fork_interrupts_goes_on_only_in_the_parent(self) -> None:
        program = """
import os
from billingd import _channels
def wait():
    try:
        return client.acquire("interrupted", wait=60)
    except RuntimeError as error:
        return error
lease = client.acquire("interrupted")
waiter = gevent.spawn(wait)
while not _channels._process.calls:
    time.sleep(0.01)
if not (child := os.fork()):
    os._exit("parent" not in str(waiter.get()))
assert os.waitpid(child, 0)[1] == 0
lease.release()
waiter.get().release()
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
        program = """
import unittest
test = unittest.TestCase()
test.assertRaisesRegex(RuntimeError, "eventlet", client.acquire, "green", wait=1)
with client.lease("green", ttl=5) as lease:
    eventlet.spawn(test.assertRaises, billingd.HeldByOther, client.acquire, "green").wait()
    assert not lease.wait_lost(6)
assert not client.holder("green")
"""
        run(EVENTLET + CLIENT + program)

    def test_green_threads_charge_once_and_renew(self) -> None:
        program = """
def slow(permission):
    outcome = send(permission, 6)
    assert charge(green.__name__, send=send).state.reason is billingd.ChargeReason.HELD
    return outcome
assert charge(green.__name__, send=slow, ttl=5).is_paid and len(sent) == 1
"""
        for patch in (PATCH + "green = gevent", EVENTLET + "green = eventlet"):
            with self.subTest(patch):
                run(patch + CLIENT + CHARGE + program)

    def test_a_crowd_of_greenlets_waits_its_turn(self) -> None:
        program = """
tasks = [gevent.spawn(charge, f"crowd-{number}", send=send) for number in range(200)]
gevent.joinall(tasks, raise_error=True)
assert all(task.value.is_paid for task in tasks) and len(sent) == 200
"""
        for start in (PATCH + CLIENT, CLIENT + PATCH):
            with self.subTest(start):
                run(start + CHARGE + program.replace("crowd", f"crowd-{start.index('gevent')}"))

    def test_a_run_handles_its_invoices_in_greenlets(self) -> None:
        program = """
def collect(invoice_id):
    charge(invoice_id, send=partial(send, seconds=0.1))
    if len(sent) == 20:
        client.stop()
task = gevent.spawn(client.run, collect, prefix="run-", max_handlers=4)
for number in range(20):
    client.submit_own_invoice(f"run-{number}", **charge.keywords)
task.get()
assert len({permission.invoice_id for permission in sent}) == 20
"""
        run(PATCH + CLIENT + CHARGE + program)

    def test_a_killed_greenlet_reports_unknown(self) -> None:
        program = """
import unittest.mock
calls = client._nodes.call = unittest.mock.Mock(wraps=client._nodes.call)
task = gevent.spawn(charge, "killed-charge", send=partial(send, seconds=300), ttl=300)
while not sent:
    time.sleep(0.01)
task.kill()
while charge("killed-charge", send=send).state.reason is not billingd.ChargeReason.OUTCOME_UNKNOWN:
    assert len(sent) == 1
assert [call.kwargs["function_ended"] for call in calls.mock_calls if "Finish" in call.args] == [False]
"""
        run(PATCH + CLIENT + CHARGE + program)

    def test_a_charge_that_a_fork_has_copied_runs_only_in_the_parent(self) -> None:
        program = """
import os, unittest.mock
from billingd._messages import CLASSES
from billingd._runtime import now
asked, forked = gevent.event.Event(), gevent.event.Event()
granted = {"key": "k", "send_within_ms": 60000, "expires_in_ms": 60000}
def answer_both(method, *args):
    asked.set()
    forked.wait()
    fields = {"permission": granted} if method == "Begin" else {}
    return CLASSES[method + "Response"](**fields), now()
with unittest.mock.patch.object(client._nodes, "call_with", answer_both):
    task = gevent.spawn(charge, "copied-charge", send=send)
    asked.wait()
    child = os.fork()
    forked.set()
    if not child:
        gevent.get_hub().exception_stream = None
        task.join()
        os._exit(len(sent))
    assert task.get().outcome == billingd.Charged() and os.waitpid(child, 0)[1] == 0
"""
        run(PATCH + "import gevent.event" + CLIENT + CHARGE + program)


unittest.main()
