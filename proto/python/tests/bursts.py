"""More callers make a run slower, and never make it fail: lanes, copies and back-off."""

import asyncio
import os
import socket
import threading
import time
import unittest
from collections import Counter
from collections.abc import Callable
from concurrent import futures
from itertools import pairwise
from typing import Any
from unittest import mock

import billingd
import grpc
from billingd import Charged, ClientStopped, Outcome, Permission, Unavailable
from billingd._channels import Channels
from billingd._copies import CopyBudget
from billingd._lanes import BEGINS_OPEN_MAX
from billingd._messages import CLASSES
from billingd._runtime import now
from billingd.testing import start_node
from charging import DEBT, BrokenCall, Charging, Deliver, at_first, lose_request, network
from support import ENDPOINTS, PATIENCE, frozen_node, wait_until

CROWD = 3 * BEGINS_OPEN_MAX
# Longer than the pause before a copy, and than the time in which the budget gains one.
SILENCE = 1


class FullNode(BrokenCall):
    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.RESOURCE_EXHAUSTED

    def trailing_metadata(self) -> Any:
        info = CLASSES["google.rpc.ErrorInfo"](reason="NOT_APPLIED")
        status = CLASSES["google.rpc.Status"]()
        status.details.add(
            type_url="type.googleapis.com/google.rpc.ErrorInfo", value=info.SerializeToString()
        )
        return [("grpc-status-details-bin", status.SerializeToString())]


def turn_away(_: Deliver) -> FullNode:
    return FullNode()


class Bursts(Charging):
    """The client has three endpoints, and all of them lead to the one node."""

    def setUp(self) -> None:
        super().setUp()
        self.pool = self.enterContext(futures.ThreadPoolExecutor(CROWD + 1))
        endpoints = [ENDPOINTS]
        for _ in range(2):
            unused = self.enterContext(socket.socket())
            unused.bind(("127.0.0.1", 0))
            endpoints.append(f"127.0.0.1:{unused.getsockname()[1]}")
        self.client = billingd.Client(endpoints, timeout=PATIENCE, max_sends=2 * CROWD)
        self.addCleanup(self.client.close)
        # The node, the method and the invoice of each request.
        self.requests: list[tuple[int, str, str]] = []
        self.is_frozen: Callable[[int, str], bool] = lambda node, method: False
        send = Channels.send

        def route(channels: Channels, node: int, path: str, request: bytes, timeout: float) -> Any:
            method = path.rpartition("/")[2]
            if method in ("Begin", "GiveBack"):
                invoice_id = CLASSES[f"{method}Request"].FromString(request).invoice_id
                self.requests.append((node, method, invoice_id))
            if self.is_frozen(node, method):
                return futures.Future()
            return send(channels, 0, path, request, timeout)

        self.enterContext(mock.patch.object(Channels, "send", route))
        self.addCleanup(self.client.drain, PATIENCE)
        self.client.holder(self.name)  # The client chooses its cluster.

    def start(self, count: int, first: int = 0) -> list[futures.Future[billingd.ChargeResult]]:
        charge, send = self.client.charge_once, self.provider.charge
        invoice_ids = [f"{self.name}-{n}" for n in range(first, first + count)]
        return [self.pool.submit(charge, one, **DEBT, send=send) for one in invoice_ids]

    def invoices_asked(self) -> set[str]:
        return {invoice_id for _node, _method, invoice_id in self.requests}

    def wait_for_waiters(self, count: int) -> None:
        wait_until(lambda: len(self.client._nodes.lanes.begins._waiting) == count)
        wait_until(lambda: len(self.invoices_asked()) >= BEGINS_OPEN_MAX)

    def assert_all_paid(self, charges: list[futures.Future[billingd.ChargeResult]]) -> None:
        self.assertTrue(all(charge.result(PATIENCE).is_paid for charge in charges))
        self.assertEqual(len(self.provider.payments), len(charges))


class Copies(Bursts):
    def test_a_slow_cluster_gets_few_calls_and_few_copies(self) -> None:
        started = time.monotonic()
        with frozen_node():
            charges = self.start(CROWD)
            self.wait_for_waiters(CROWD - BEGINS_OPEN_MAX)
            time.sleep(SILENCE)
            copies = len(self.requests) - BEGINS_OPEN_MAX
            self.assertEqual(len(self.invoices_asked()), BEGINS_OPEN_MAX)
            # Two threads may race for the last copy.
            self.assertIn(copies, range(1, 12 + int(2 * (time.monotonic() - started))))
        self.assert_all_paid(charges)

    def test_one_copy_frees_all_calls_that_wait_for_a_frozen_node(self) -> None:
        self.client._nodes._first.index = 0
        self.is_frozen = lambda node, method: node == 0
        budget = self.client._nodes._traffic.budget
        # The budget is empty, and gains nothing before the test's patience ends.
        with mock.patch.multiple("billingd._copies", _COPIES_PER_S=1e-6, _COPIES_PER_ANSWER=0):
            budget._copies = 0
            charges = self.start(CROWD)
            self.wait_for_waiters(CROWD - BEGINS_OPEN_MAX)
            time.sleep(SILENCE)
            self.assertEqual(len(self.requests), BEGINS_OPEN_MAX)
            budget._copies = 1
            self.assertIsNone(self.client.holder(self.name))
            self.assert_all_paid(charges)

    def test_a_slow_answer_overtakes_only_a_node_that_stays_silent(self) -> None:
        with mock.patch("billingd._copies.now", return_value=100.0) as clock:
            budget = CopyBudget(3)
            clock.return_value = 101.0
            while budget.take_copy({0: 100}, mock.Mock()) == 0:
                pass
            budget.note_answer(2, sent_at=100.5)
            self.assertAlmostEqual(budget.take_copy({0: 100}, mock.Mock()), 0.2)
            budget.note_answer(1, sent_at=100)  # The same batch has this answer.
            clock.return_value = 101.25
            self.assertEqual(budget.take_copy({0: 100}, mock.Mock()), 0)
            self.assertGreater(budget.take_copy({1: 100}, mock.Mock()), 0)

    def test_a_retry_after_a_failure_needs_no_budget(self) -> None:
        replies = iter([BrokenCall()] * 5)
        with mock.patch("billingd._copies._COPIES_PER_S", 1e-6):
            self.client._nodes._traffic.budget._copies = 0
            with network(self.client, "Begin", lambda deliver: next(replies, None) or deliver()):
                self.assertTrue(self.charge().is_paid)


class Lanes(Bursts):
    def fill_the_lane(self) -> list[futures.Future[billingd.ChargeResult]]:
        """Returns the open calls. They stay open until `is_frozen` changes."""
        self.is_frozen = lambda node, method: method == "Begin" and node == 0
        self.client._nodes._first.index = 0
        self.enterContext(mock.patch("billingd._nodes.CopyBudget.take_copy", self.refuse_copy))
        self.may_copy = threading.Event()
        self.addCleanup(self.may_copy.set)
        charges = self.start(BEGINS_OPEN_MAX)
        self.wait_for_waiters(0)
        return charges

    def refuse_copy(self, *_: object) -> float:
        return 0 if self.may_copy.is_set() else 0.05

    def assert_sent_nothing(self) -> None:
        self.may_copy.set()
        self.assertTrue(self.client.drain(PATIENCE))
        self.assertNotIn(self.name, self.invoices_asked())

    def test_many_tasks_are_all_charged_without_a_thread_for_each(self) -> None:
        async def main() -> list[billingd.ChargeResult]:
            charge, send = self.other.charge_once_async, self.provider.charge_async
            with frozen_node():
                charges = [charge(f"{self.name}-{n}", **DEBT, send=send) for n in range(200)]
                results = asyncio.gather(*charges)
                await asyncio.sleep(0)
                self.assertLess(threading.active_count(), threads + 2 * BEGINS_OPEN_MAX)
            return await results

        threads = threading.active_count()
        self.assertTrue(all(result.is_paid for result in asyncio.run(main())))
        self.assertEqual(len(self.provider.payments), 200)

    def test_a_blocked_event_loop_collects_few_permissions_and_stops_no_other_caller(self) -> None:
        async def main() -> list[billingd.ChargeResult]:
            charge, send = self.other.charge_once_async, self.provider.charge_async
            charges = [charge(f"{self.name}-{n}", **DEBT, send=send) for n in range(CROWD)]
            results = asyncio.gather(*charges)
            started = time.monotonic()
            await asyncio.sleep(0)
            self.assertTrue(self.other.charge_once(self.name, **DEBT, send=blocking).is_paid)
            # Each of the three rounds before it has kept its places for a second.
            self.assertGreaterEqual(time.monotonic() - started, 3)
            return await results

        self.other = self.enterContext(
            billingd.Client(ENDPOINTS, timeout=PATIENCE, max_sends=CROWD)
        )
        blocking = self.provider.charge
        self.assertTrue(all(result.is_paid for result in asyncio.run(main())))

    def test_a_report_and_a_renewal_do_not_wait_behind_begins(self) -> None:
        def send(_: Permission) -> Outcome:
            self.fill_the_lane()
            renewals.clear()
            wait_until(lambda: renewals)
            return Charged()

        with network(self.client, "RenewLease", lambda deliver: deliver()) as renewals:
            self.assertTrue(self.charge(send, ttl=3).is_paid)

    def test_a_wait_outlasts_the_time_out_and_the_send_window_while_nodes_answer(self) -> None:
        self.fill_the_lane()
        self.client._timeout = 3
        charge = self.pool.submit(self.charge, send_window=3)
        until = time.monotonic() + 4
        while time.monotonic() < until:
            self.client.holder(self.name)
            self.assertRaises(TimeoutError, charge.result, 0.1)
        self.may_copy.set()
        self.assertTrue(charge.result().is_paid)

    def test_a_wait_fails_unsent_if_no_node_answers(self) -> None:
        self.fill_the_lane()
        self.client._timeout = 0.3
        self.assertRaisesRegex(Unavailable, "nothing was sent", self.charge)
        charge = self.client.charge_once_async(self.name, **DEBT, send=self.provider.charge_async)
        self.assertRaisesRegex(Unavailable, "nothing was sent", asyncio.run, charge)
        self.assert_sent_nothing()

    def test_a_dead_cluster_costs_a_crowd_one_time_out_and_the_waiters_send_nothing(self) -> None:
        self.client._timeout = 4
        with frozen_node():
            started = now()
            # The waiters get their places 0.1 seconds before their time is over.
            with mock.patch("billingd._charge.now", return_value=started) as clock:
                charges = self.start(BEGINS_OPEN_MAX)
                self.wait_for_waiters(0)
                clock.return_value += 0.1
                charges += self.start(CROWD - BEGINS_OPEN_MAX, first=BEGINS_OPEN_MAX)
                self.wait_for_waiters(CROWD - BEGINS_OPEN_MAX)
            errors = Counter(type(charge.exception()) for charge in charges)
            self.assertLess(now() - started, 2 * 4)
        self.assertEqual(errors, {Unavailable: CROWD})
        self.assertEqual(len(self.invoices_asked()), BEGINS_OPEN_MAX)

    def test_a_stop_ends_the_wait(self) -> None:
        self.fill_the_lane()
        charge = self.pool.submit(self.charge)
        self.wait_for_waiters(1)
        self.client.stop()
        self.assertRaises(ClientStopped, charge.result, PATIENCE / 2)
        self.assert_sent_nothing()

    def test_closing_the_client_ends_the_wait(self) -> None:
        self.fill_the_lane()
        charge = self.pool.submit(self.charge)
        self.wait_for_waiters(1)
        self.client.close()
        self.assertRaisesRegex(ValueError, "closed", charge.result, PATIENCE / 2)
        self.assert_sent_nothing()

    def test_a_cancellation_ends_the_wait(self) -> None:
        self.fill_the_lane()
        charge = self.client.charge_once_async(self.name, **DEBT, send=self.provider.charge_async)
        self.assertRaises(TimeoutError, asyncio.run, asyncio.wait_for(charge, 0.1))
        self.wait_for_waiters(0)
        self.assert_sent_nothing()

    def test_a_shortage_of_threads_fails_the_waiters_and_loses_no_place(self) -> None:
        self.fill_the_lane()
        waiting = [self.pool.submit(self.charge) for _ in range(2 * BEGINS_OPEN_MAX)]
        self.wait_for_waiters(len(waiting))
        with mock.patch.object(self.client._threads, "run", side_effect=RuntimeError("no thread")):
            self.may_copy.set()
            for charge in waiting:
                self.assertRaisesRegex(Unavailable, "nothing was sent", charge.result, PATIENCE)
        wait_until(lambda: not self.client._nodes.lanes.begins._open)

    def test_a_forked_child_has_places_of_its_own(self) -> None:
        self.fill_the_lane()
        if not (child := os.fork()):
            os._exit(len(self.client._nodes.lanes.begins._open))
        self.assertEqual(os.waitpid(child, 0)[1], 0)


class FullNodes(Charging):
    def test_the_pause_before_a_full_node_doubles(self) -> None:
        asked_at: list[float] = []

        def is_full_at_first(deliver: Callable[[], Any]) -> Any:
            asked_at.append(time.monotonic())
            return FullNode() if len(asked_at) <= 5 else deliver()

        with network(self.client, "Begin", is_full_at_first):
            self.assertTrue(self.charge().is_paid)
        pauses = [later - earlier for earlier, later in pairwise(asked_at[:6])]
        for pause, shortest in zip(pauses, [0.05, 0.1, 0.2, 0.4, 0.8], strict=True):
            self.assertGreaterEqual(pause, shortest)

    def test_a_full_node_has_granted_nothing_so_nothing_is_given_back(self) -> None:
        self.client._timeout = 0.5
        with (
            network(self.client, "Begin", turn_away),
            network(self.client, "GiveBack", at_first()) as given_back,
        ):
            self.assertRaises(Unavailable, self.charge)
            self.assertTrue(self.client.drain(PATIENCE))
        self.assertEqual(given_back, [])

    def test_a_stop_ends_the_wait_at_a_full_node_and_a_lost_copy_is_given_back(self) -> None:
        def stop(_: Deliver) -> FullNode:
            self.client.stop()
            return FullNode()

        with (
            network(self.client, "Begin", at_first(lose_request, stop)),
            network(self.client, "GiveBack", at_first()) as given_back,
        ):
            self.assertRaises(ClientStopped, self.charge)
            self.assertTrue(self.client.drain(PATIENCE))
        self.assertTrue(given_back)

    def test_a_cancellation_ends_the_wait_at_a_full_node(self) -> None:
        async def main() -> None:
            send = self.provider.charge_async
            task = asyncio.create_task(self.client.charge_once_async(self.name, **DEBT, send=send))
            await asyncio.to_thread(wait_until, lambda: begins)
            task.cancel()
            await asyncio.wait([task])

        with network(self.client, "Begin", turn_away) as begins:
            asyncio.run(main())
            wait_until(lambda: not self.client._nodes.lanes.begins._open)
            self.assertLess(len(begins), 10)

    def test_a_node_with_room_for_few_calls_charges_a_crowd(self) -> None:
        async def main() -> list[billingd.ChargeResult]:
            charge, send = node.client.charge_once_async, self.provider.charge_async
            return await asyncio.gather(*(charge(f"{n}", **DEBT, send=send) for n in range(CROWD)))

        with start_node("--calls-max=8") as node:
            self.assertTrue(all(result.is_paid for result in asyncio.run(main())))


unittest.main()
