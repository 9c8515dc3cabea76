"""usage: same_ledger.py LEDGER STAGING

Charges at the ledger with the name LEDGER. STAGING is a node of another one. At each line "ready",
tests/process/lease/python.rs replaces the nodes, and creates the file that the line names: first by
a restore, and then by an empty cluster with the same ledger id.
"""

import sys
import unittest
from pathlib import Path

import billingd
from charging import DEBT, Provider
from support import ENDPOINTS, PATIENCE, wait_until

STAGING = sys.argv.pop()
LEDGER = sys.argv.pop()
# Long enough for a node's refusal to arrive.
SHORT_TIMEOUT = 5


def wait_for_cluster(name: str) -> None:
    print(f"ready for {name}", flush=True)
    wait_until(Path(name).exists)


class SameLedger(unittest.TestCase):
    def setUp(self) -> None:
        self.provider = Provider()

    def charge(self, client: billingd.Client, invoice_id: str) -> billingd.ChargeResult:
        return client.charge_once(invoice_id, **DEBT, send=self.provider.charge)

    def test_1_the_setting_keeps_a_client_off_another_ledger(self) -> None:
        for endpoints in (ENDPOINTS, f"{STAGING},{ENDPOINTS}", f"{ENDPOINTS},{STAGING}"):
            with billingd.Client(endpoints, ledger=LEDGER, timeout=PATIENCE) as client:
                self.assertTrue(self.charge(client, "inv-1").is_paid)
        with billingd.Client(STAGING, ledger=LEDGER, timeout=SHORT_TIMEOUT) as client:
            words = f"the call is meant for {LEDGER}"
            self.assertRaisesRegex(billingd.Unavailable, words, client.acquire, "job")
            self.assertRaisesRegex(billingd.Unavailable, words, self.charge, client, "inv-1")
        self.assertEqual(len(self.provider.payments), 1)
        with billingd.Client(STAGING, timeout=PATIENCE) as client:
            self.assertRaisesRegex(billingd.Refused, "NOT_FOUND", client.get_own_invoice, "inv-1")

    def test_2_an_empty_setting_is_no_missing_one(self) -> None:
        self.assertRaises(ValueError, billingd.Client, ENDPOINTS, ledger="")

    def test_3_a_client_follows_a_restore_and_no_empty_cluster(self) -> None:
        client = self.enterContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        named = self.enterContext(billingd.Client(ENDPOINTS, ledger=LEDGER, timeout=PATIENCE))
        self.assertTrue(self.charge(client, "inv-2").is_paid)
        wait_for_cluster("restored")
        for one in (client, named):
            self.assertTrue(self.charge(one, "inv-2").is_paid)
        wait_for_cluster("wiped")
        client.acquire("job").release()
        for one in (client, named):
            one._timeout = SHORT_TIMEOUT
            self.assertRaisesRegex(billingd.Unavailable, "meant for", self.charge, one, "inv-2")
        self.assertEqual(len(self.provider.payments), 1)


unittest.main()
