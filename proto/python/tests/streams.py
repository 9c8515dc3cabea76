"""Begin and Finish share a stream, and each call outlasts what happens to that stream."""

import os
import socket
import subprocess
import sys
import threading
import unittest
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

import billingd
import grpc
from billingd._lanes import BEGINS_OPEN_MAX
from billingd._messages import CLASSES
from billingd._nodes import _REQUEST_BYTES_MAX
from billingd._stream import Stream, open_streams
from charging import DEBT, Charging, wait_until_free
from support import ENDPOINTS, PATIENCE, frozen_node, wait_until

CROWD = BEGINS_OPEN_MAX


class Relay:
    """A further address of the node. It can drop the node's replies, and break its connections."""

    def __init__(self) -> None:
        self.drops_replies = False
        self._sockets: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def break_connections(self) -> None:
        sockets = self._sockets
        self._sockets = []
        for one in sockets:
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
        self.drops_replies = False

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.break_connections()

    def _accept(self) -> None:
        host, _, port = ENDPOINTS.rpartition(":")
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                node = socket.create_connection((host, int(port)))
                self._sockets += [client, node]
                for way in (client, node, False), (node, client, True):
                    threading.Thread(target=self._copy, args=way, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket, is_reply: bool) -> None:
        with source, suppress(OSError):
            while data := source.recv(1 << 16):
                if not (is_reply and self.drops_replies):
                    target.sendall(data)


class PassOn(grpc.UnaryUnaryClientInterceptor):
    def intercept_unary_unary(
        self, continuation: Any, client_call_details: Any, request: Any
    ) -> Any:
        return continuation(client_call_details, request)


class Streams(Charging):
    def setUp(self) -> None:
        super().setUp()
        wait_until(lambda: not open_streams)
        self.pool = self.enterContext(ThreadPoolExecutor(CROWD))
        self.enterContext(mock.patch("billingd._connection.THREAD_IDLE_S_MAX", 5 * PATIENCE))
        self.sent = self.enterContext(
            mock.patch.object(Stream, "send", autospec=True, side_effect=Stream.send)
        )

    def connect(self, *endpoints: str) -> None:
        """Leaves the client with an open stream, which names the ledger."""
        self.client = self.enterContext(billingd.Client(endpoints, timeout=PATIENCE))
        self.client.charge_once(f"{self.name}-first", **DEBT, send=lambda _: billingd.Charged())
        self.sent.reset_mock()

    def start_crowd(self) -> list[Future[billingd.ChargeResult]]:
        charge, send = self.client.charge_once, self.provider.charge
        return [self.pool.submit(charge, one, **DEBT, send=send) for one in self.invoice_ids()]

    def invoice_ids(self) -> list[str]:
        return [f"{self.name}-{number}" for number in range(CROWD)]

    def assert_paid_once(self, charges: list[Future[billingd.ChargeResult]]) -> None:
        results = [charge.result(PATIENCE) for charge in charges]
        keys = {payment.invoice_id: payment.key for payment in self.provider.payments}
        self.assertEqual(len(self.provider.payments), CROWD)
        for invoice_id, result in zip(self.invoice_ids(), results, strict=True):
            self.assertEqual(result.state.payment_id, f"pay-{keys[invoice_id]}")

    def used_streams(self) -> set[Stream]:
        return {call.args[0] for call in self.sent.call_args_list}


class Sharing(Streams):
    def test_all_calls_of_a_crowd_are_open_on_one_stream(self) -> None:
        self.connect(ENDPOINTS)
        with frozen_node():
            charges = self.start_crowd()
            wait_until(lambda: len(self.sent.call_args_list) >= CROWD)
        self.assert_paid_once(charges)
        self.assertEqual({call.args[1] for call in self.sent.call_args_list}, {"Begin", "Finish"})
        self.assertEqual(len(self.used_streams()), 1)

    def test_the_largest_request_is_refused_and_the_stream_goes_on(self) -> None:
        self.connect(ENDPOINTS)
        # Each text has three bytes for its length, as the one in the largest request.
        length = 100_000
        self.assertRaises(billingd.Refused, self.charge, customer_id="x" * length)
        length += _REQUEST_BYTES_MAX - len(self.sent.call_args.args[2])
        self.assertRaises(billingd.Refused, self.charge, customer_id="x" * length)
        self.assertEqual(len(self.sent.call_args.args[2]), _REQUEST_BYTES_MAX)
        self.assertTrue(self.charge().is_paid)
        self.assertEqual(len(self.used_streams()), 1)

    def test_a_stream_that_ends_when_it_is_idle_loses_no_call(self) -> None:
        with mock.patch("billingd._connection.THREAD_IDLE_S_MAX", 0.001):
            self.assert_paid_once(self.start_crowd())
        wait_until(lambda: not open_streams)

    def test_a_call_that_meets_an_ended_stream_takes_a_new_one(self) -> None:
        self.connect(ENDPOINTS)
        (ended,) = open_streams
        ended.cancel()
        self.assert_paid_once(self.start_crowd())
        self.assertLess({ended}, self.used_streams())

    def test_a_channel_with_interceptors_has_a_stream_too(self) -> None:
        plain = grpc.insecure_channel

        def intercepted(*args: Any, **kwargs: Any) -> grpc.Channel:
            return grpc.intercept_channel(plain(*args, **kwargs), PassOn(), PassOn())

        with mock.patch("grpc.insecure_channel", side_effect=intercepted) as opened:
            self.connect(ENDPOINTS)
            self.assert_paid_once(self.start_crowd())
        opened.assert_called()


class Faults(Streams):
    def setUp(self) -> None:
        super().setUp()
        self.relay = Relay()
        self.addCleanup(self.relay.close)

    def test_begins_on_a_broken_stream_are_repeated_with_their_ids(self) -> None:
        self.connect(self.relay.endpoint)
        self.relay.drops_replies = True
        charges = self.start_crowd()
        wait_until(lambda: all(map(self.other.holder, self.invoice_ids())))
        self.relay.break_connections()
        self.assert_paid_once(charges)
        requests = [call.args[2] for call in self.sent.call_args_list if call.args[1] == "Begin"]
        begins = [CLASSES["BeginRequest"].FromString(request) for request in requests]
        first_ids = [begin.request_id for begin in begins if not begin.repeat]
        self.assertEqual(len(first_ids), CROWD)
        self.assertEqual({begin.request_id for begin in begins if begin.repeat}, set(first_ids))

    def test_a_report_on_a_broken_stream_is_repeated(self) -> None:
        def send(permission: billingd.Permission) -> billingd.Outcome:
            self.relay.drops_replies = True
            return self.provider.charge(permission)

        self.connect(self.relay.endpoint)
        charge = self.pool.submit(self.charge, send)
        wait_until(lambda: self.provider.payments)
        wait_until(lambda: self.other.get_own_invoice(self.name).paid_minor)
        self.assertFalse(charge.done())
        self.relay.break_connections()
        self.assertTrue(charge.result(PATIENCE).is_paid)
        self.assertEqual(len(self.provider.payments), 1)

    def test_calls_leave_a_silent_node_and_its_stream_ends(self) -> None:
        self.connect(self.relay.endpoint, ENDPOINTS)
        self.client._nodes._first.index = 0
        self.relay.drops_replies = True
        self.assert_paid_once(self.start_crowd())
        silent = self.sent.call_args_list[0].args[0]
        wait_until(lambda: silent not in open_streams)

    def test_a_call_at_a_frozen_node_keeps_its_deadline_and_is_taken_back(self) -> None:
        self.connect(ENDPOINTS)
        self.client._timeout = 1
        with frozen_node():
            self.assertRaises(billingd.Unavailable, self.charge, ttl=300)
            self.assertTrue(all(stream.is_ended for stream in self.used_streams()))
        self.assertTrue(self.client.drain(PATIENCE))
        wait_until_free(self.other, self.name)
        self.assertFalse(self.provider.payments)

    def test_ctrl_c_in_the_middle_of_a_send_stops_no_later_call(self) -> None:
        self.connect(ENDPOINTS)
        key = self.charge(self.charges_and_times_out).state.key
        (stream,) = self.used_streams()
        # The caller sends for itself only if gRPC has reported the previous send.
        wait_until(lambda: self.charge() and not stream._is_sending)
        with mock.patch.object(stream, "_send_next", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, self.client.report_charged, key, "pay-found")
        self.assertEqual(self.client.report_charged(key, "pay-found").payment_id, "pay-found")


class Forks(unittest.TestCase):
    def test_a_fork_ends_the_streams_and_both_processes_charge(self) -> None:
        program = f"""
import os, threading, uuid, billingd, charging
from billingd import _connection, _stream
_connection.THREAD_IDLE_S_MAX = {5 * PATIENCE}
client = billingd.Client("{ENDPOINTS}", timeout={PATIENCE})
provider, results, done = charging.Provider(), [], threading.Event()
def charge():
    return client.charge_once(uuid.uuid4(), **charging.DEBT, send=provider.charge)
def fork():
    if not (child := os.fork()):
        try:
            os._exit(not charge().is_paid)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
def charge_until_done():
    while not done.is_set():
        results.append(charge())
results.append(charge())
assert _stream.open_streams
fork()
assert not _stream.open_streams
callers = [threading.Thread(target=charge_until_done, daemon=True) for _ in range(4)]
for caller in callers:
    caller.start()
fork()
done.set()
for caller in callers:
    caller.join()
assert all(result.is_paid for result in results) and len(results) == len(provider.payments)
"""
        for variables in {}, {"GRPC_ENABLE_FORK_SUPPORT": "1"}:
            with self.subTest(variables):
                subprocess.run(
                    [sys.executable, "-B", "-c", program],
                    env=os.environ | variables,
                    cwd=Path(__file__).parent,
                    check=True,
                    timeout=3 * PATIENCE,
                )


unittest.main()
