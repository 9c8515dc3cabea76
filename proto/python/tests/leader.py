"""The client prefers the leader among its endpoints. These tests need three nodes."""

import itertools
import threading
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from subprocess import CalledProcessError
from typing import Any
from unittest import mock

import billingd
import grpc
from billingd._channels import Channels
from billingd._runtime import now
from charging import DEBT, Charging
from support import ENDPOINTS, PATIENCE, billingctl, frozen_node, wait_until

# The nodes state other addresses than these, as they do behind a proxy.
NODES = ENDPOINTS.replace("127.0.0.1", "localhost").split(",")
CALLERS = 8


def leader() -> int:
    """The leader's index in NODES. It is -1 during an election."""
    with billingd.Client(ENDPOINTS, timeout=PATIENCE) as client:
        return int(client._nodes.call("GetStatus", now() + PATIENCE).leader_id) - 1


def make_leader(node: int) -> None:
    def leads() -> bool:
        with suppress(CalledProcessError):  # An election can come between.
            billingctl("cluster", "transfer-leader", str(node + 1))
        return leader() == node

    wait_until(leads)


class Leader(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.client = self.enterContext(billingd.Client(NODES, timeout=PATIENCE))
        self.numbers = itertools.count()
        # The node and the method of each request.
        self.requests: list[tuple[int, str]] = []
        send = Channels.send

        def noted(channels: Channels, node: int, path: str, request: bytes, timeout: float) -> Any:
            if channels is self.client._nodes._channels:
                self.requests.append((node, path.rpartition("/")[2]))
            return send(channels, node, path, request, timeout)

        self.enterContext(mock.patch.object(Channels, "send", noted))

    def charge_next(self) -> billingd.ChargeResult:
        invoice_id = f"{self.name}-{next(self.numbers)}"
        return self.client.charge_once(invoice_id, **DEBT, send=self.provider.charge)

    def asks_only_the_leader(self, method: str) -> bool:
        """Makes one call. On a slow machine, a follower may get a copy or win an election."""
        self.requests.clear()
        if method == "Begin":
            self.assertTrue(self.charge_next().is_paid)
        else:
            self.client.holder(self.name)
        return {node for node, _method in self.requests} == {leader()}

    def test_charges_go_to_the_leader_also_after_a_change(self) -> None:
        for node in 2, 1, 0:
            make_leader(node)
            wait_until(lambda: self.asks_only_the_leader("Begin"))

    def test_plain_calls_go_to_the_leader_also_after_a_change(self) -> None:
        for node in 1, 2:
            make_leader(node)
            wait_until(lambda: self.asks_only_the_leader("GetLease"))

    def test_a_leader_that_is_not_listed_is_not_called_and_seldom_sought(self) -> None:
        make_leader(2)
        self.client = self.enterContext(billingd.Client(NODES[:2], timeout=PATIENCE))
        with (
            mock.patch("billingd._leader.now", return_value=1.0),
            mock.patch("grpc.insecure_channel", wraps=grpc.insecure_channel) as opened,
        ):
            self.charge_next()
            self.requests.clear()
            self.assertTrue(all(self.charge_next().is_paid for _ in range(10)))
        self.assertLessEqual(Counter(method for _, method in self.requests)["GetStatus"], 1)
        targets = [call.args[0] for call in opened.call_args_list]
        self.assertEqual(targets, [f"dns:///{node}" for node in NODES[:2]])

    def test_running_charges_outlast_a_frozen_leader_and_find_the_next_one(self) -> None:
        done = threading.Event()

        def charge_until_done() -> None:
            while not done.is_set():
                self.assertTrue(self.charge_next().is_paid)

        make_leader(0)  # The node that `frozen_node` stops.
        wait_until(lambda: self.asks_only_the_leader("Begin"))
        with ThreadPoolExecutor(CALLERS) as pool:
            callers = [pool.submit(charge_until_done) for _ in range(CALLERS)]
            try:
                self.wait_for_payments(2 * CALLERS)
                with frozen_node():
                    # The callers cannot have this many permissions from before the freeze.
                    self.wait_for_payments(3 * CALLERS)
                    done.set()
                    for caller in callers:
                        caller.result(PATIENCE)
                    wait_until(lambda: self.asks_only_the_leader("Begin"))
            finally:
                done.set()
        paid = [payment.invoice_id for payment in self.provider.payments]
        self.assertEqual(len(paid), len(set(paid)))

    def wait_for_payments(self, more: int) -> None:
        count = len(self.provider.payments) + more
        wait_until(lambda: len(self.provider.payments) >= count)


unittest.main()
