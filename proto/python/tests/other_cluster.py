"""usage: other_cluster.py STRANGER

A client's endpoints also name STRANGER, a node of another cluster.
"""

import sys
import unittest

import billingd
from support import ENDPOINTS, PATIENCE

NODES = ENDPOINTS.split(",")
STRANGER = sys.argv.pop(1)


class OtherCluster(unittest.TestCase):
    def test_a_waiter_gets_no_lease_from_it(self) -> None:
        self.enterContext(self.enterContext(billingd.Client(NODES)).lease("job"))
        for endpoints in ([*NODES, STRANGER], [STRANGER, *NODES], [NODES[2], STRANGER, NODES[1]]):
            with self.subTest(endpoints), billingd.Client(endpoints, timeout=PATIENCE) as client:
                self.assertRaises(billingd.HeldByOther, client.acquire, "job", wait=2)

    def test_without_a_majority_the_client_uses_neither_cluster(self) -> None:
        for endpoints in ([NODES[0], STRANGER], [STRANGER, NODES[1]]):
            with self.subTest(endpoints), billingd.Client(endpoints, timeout=5) as client:
                self.assertRaisesRegex(
                    billingd.Unavailable, "another cluster", client.holder, "job"
                )


unittest.main()
