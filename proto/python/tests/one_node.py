"""The client against one real node.

tests/process/lease/python.rs starts it, and sets the variables.
"""

import math
import os
import signal
import subprocess
import threading
import time
import unittest

import billingd

ENDPOINT = os.environ["BILLINGCTL_ENDPOINTS"]
NODE = int(os.environ["NODE_PROCESS"])
PATIENCE = 60


def billingctl(*arguments: str) -> str:
    return subprocess.check_output([os.environ["BILLINGCTL"], *arguments], text=True)


class Leases(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(billingd.Client(ENDPOINT, holder="ana", timeout=PATIENCE))
        self.lost = threading.Event()

    def test_a_block_excludes_others_and_releases_even_after_an_exception(self) -> None:
        with self.assertRaises(KeyError), self.client.lease("a", on_lost=self.lost.set) as first:
            self.assertIn(str(first.token), billingctl("lease", "get", "a"))
            with self.assertRaisesRegex(billingd.HeldByOther, "ana"):
                self.enterContext(self.client.lease("a", wait=0.5))
            raise KeyError
        self.assertTrue(first.lost)
        with self.client.lease("a") as second:
            self.assertGreater(second.token, first.token)
        self.assertFalse(self.lost.is_set())

    def test_a_lease_is_valid_after_a_wait_that_was_longer_than_its_ttl(self) -> None:
        billingctl("lease", "acquire", "b", "--ttl=7s")
        with self.client.lease("b", ttl=5, wait=math.inf) as lease:
            self.assertTrue(0 < lease.remaining <= 4.8)

    def test_a_forced_release_is_reported_by_the_cluster(self) -> None:
        with (
            self.assertRaisesRegex(billingd.LeaseLost, "LEASE_ENDED"),
            self.client.lease("c", ttl=18, on_lost=self.lost.set) as lease,
        ):
            billingctl("lease", "force-release", "c", "--reason=test")
            self.assertTrue(lease.wait_lost(18 / 3))
        self.assertTrue(self.lost.wait(PATIENCE))

    def test_without_a_node_the_lease_is_lost_before_its_ttl_ends(self) -> None:
        with (
            self.assertRaisesRegex(billingd.LeaseLost, "not renewed in time"),
            self.client.lease("d", ttl=5, on_lost=self.lost.set) as lease,
        ):
            os.kill(NODE, signal.SIGSTOP)
            try:
                time.sleep(5)
                self.assertTrue(lease.lost)
                self.assertTrue(self.lost.wait(PATIENCE))
                with billingd.Client(ENDPOINT, timeout=0.5) as hasty, self.assertLogs("billingd"):
                    self.assertRaises(billingd.Unavailable, self.enterContext, hasty.lease("e"))
            finally:
                os.kill(NODE, signal.SIGCONT)

    def test_a_refusal_has_its_reason(self) -> None:
        with self.assertRaises(billingd.Refused) as raised:
            self.enterContext(self.client.lease("f", ttl=301))
        self.assertEqual(raised.exception.reason, "INVALID_ARGUMENT")

    def test_bad_settings_are_refused_before_any_connection(self) -> None:
        self.assertRaises(ValueError, billingd.Client, [])
        self.assertRaises(ValueError, billingd.Client, f"https://{ENDPOINT}")
        self.assertRaises(ValueError, billingd.Client, ENDPOINT, cert="a.crt", key="a.key")
        self.assertRaises(ValueError, billingd.Client, ENDPOINT, token="two\nlines")
        self.assertRaises(ValueError, billingd.Client, "billingd.invalid:7101", token="secret")


unittest.main()
