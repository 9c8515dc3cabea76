"""The client uses no cluster before release 8, and goes on once that cluster is upgraded."""

import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

import billingd
from billingd._messages import path_of, response_class
from charging import Charging, Deliver, at_first, network
from support import ENDPOINTS, PATIENCE

# Long enough for a node's status to arrive.
SHORT_TIMEOUT = 3


def status_with(**fields: object) -> Callable[[Deliver], Any]:
    """Changes these fields of the node's status. Asks the node once, so no later copy times out."""
    calls: list[Any] = []

    def carry(deliver: Deliver) -> Any:
        if not calls:
            call = deliver()
            status = response_class("GetStatus").FromString(call.result())
            for name, value in fields.items():
                setattr(status, name, value)
            call.result = status.SerializeToString
            calls.append(call)
        return calls[0]

    return carry


class OldNodes(Charging):
    def test_an_old_node_gets_no_call_until_it_is_upgraded(self) -> None:
        old = status_with(release=7, release_in_use=7, version="0.7.0")
        with network(self.client, "GetStatus", old):
            for call in self.charge, lambda: self.client.acquire(self.name):
                words = "UNIMPLEMENTED: .*upgrade all its nodes.*0.7.0"
                self.assertRaisesRegex(billingd.Refused, words, call)
        self.assertRaisesRegex(billingd.Refused, "NOT_FOUND", self.other.get_own_invoice, self.name)
        self.assertTrue(self.charge().is_paid)

    def test_an_unfinished_upgrade_is_named_and_not_remembered(self) -> None:
        self.client._timeout = SHORT_TIMEOUT
        with network(self.client, "GetStatus", status_with(release_in_use=7)):
            self.assertRaisesRegex(billingd.Unavailable, "upgrade is not finished", self.charge)
        self.assertRaisesRegex(billingd.Refused, "NOT_FOUND", self.other.get_own_invoice, self.name)
        self.client._timeout = PATIENCE
        self.assertTrue(self.charge().is_paid)

    def test_a_call_waits_for_the_upgrade_and_later_ones_do_not_check_again(self) -> None:
        with network(self.client, "GetStatus", at_first(status_with(release_in_use=7))) as asked:
            self.assertTrue(self.charge().is_paid)
            checks = len(asked)
            self.assertTrue(self.charge().is_paid)
        self.assertGreater(checks, 1)
        self.assertEqual(len(asked), checks)

    def test_a_method_that_the_node_lacks_is_refused(self) -> None:
        def future_path(method: str) -> str:
            return path_of(method).replace("Begin", "BeginInTheFuture")

        # With two endpoints, each path has a folder, which a node refuses with the same code.
        for endpoints in [ENDPOINTS], [ENDPOINTS, ENDPOINTS.replace("127.0.0.1", "localhost")]:
            self.client = self.enterContext(billingd.Client(endpoints, timeout=PATIENCE))
            with self.subTest(endpoints), mock.patch("billingd._nodes.path_of", future_path):
                words = "UNIMPLEMENTED: .*has changed nothing"
                self.assertRaisesRegex(billingd.Refused, words, self.charge)
        self.assertFalse(self.provider.payments)


unittest.main()
