"""Three nodes with different token files: node N reads `hashes-N` in the working directory."""

import os
import shutil
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import billingd
from charging import DEBT, Provider
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

NODES = ENDPOINTS.split(",")


def is_accepted(node: str, token: str) -> bool:
    with billingd.Client(node, token=token, timeout=PATIENCE) as client:
        try:
            client.holder("any")
        except billingd.Refused:
            return False
    return True


def distribute(token: str, numbers: list[int]) -> None:
    """Copies `hashes` to these nodes, and waits until they have read it."""
    for number in numbers:
        os.replace(shutil.copy("hashes", "copy"), f"hashes-{number}")
    wait_until(lambda: all(is_accepted(NODES[one - 1], token) for one in numbers))


def create_token(name: str, numbers: list[int], role: str = "worker") -> str:
    token = billingctl("token", "create", "--hashes=hashes", f"--name={name}", f"--roles={role}")
    distribute(token, numbers)
    return token


class Tokens(unittest.TestCase):
    def test_a_node_that_lacks_the_token_fails_no_call(self) -> None:
        token = create_token("app", [1, 2])
        for endpoints in (NODES, NODES[::-1]):
            with (
                billingd.Client(endpoints, token=token, timeout=PATIENCE) as client,
                ThreadPoolExecutor() as pool,
            ):
                with client.lease("job", ttl=8) as lease:
                    waiter = pool.submit(client.acquire, "job", wait=PATIENCE)
                    self.assertFalse(lease.wait_lost(3))
                waiter.result().release()

    def test_a_token_that_no_running_node_knows_is_refused_without_a_wait(self) -> None:
        for endpoints in (NODES, [os.environ["UNUSED_ADDRESS"], NODES[0]]):
            with billingd.Client(endpoints, token="wrong", timeout=3600) as client:
                self.assertRaisesRegex(billingd.Refused, "UNAUTHENTICATED", client.acquire, "job")

    def test_a_lease_outlasts_the_replacement_of_its_token(self) -> None:
        file = Path("app.token")
        old = create_token("shop", [1, 2, 3])
        file.write_text(old)
        with (
            billingd.Client(NODES, token_file=file, timeout=PATIENCE) as client,
            client.lease("renewed", ttl=20) as lease,
        ):
            with self.assertLogs("billingd") as logs:
                file.write_text("")
                wait_until(lambda: client.holder("renewed") and logs.output)
            billingctl("token", "revoke", "--hashes=hashes", "--name=shop")
            new = create_token("shop", [1, 2, 3])
            self.assertFalse(is_accepted(NODES[0], old))
            wait_until(lambda: lease.remaining < 13)  # The nodes have denied a renewal.
            file.write_text(new)
            wait_until(lambda: lease.lost or lease.remaining > 13)

    def test_charges_follow_a_replaced_and_a_revoked_token_despite_an_open_stream(self) -> None:
        def charge(invoice_id: str) -> bool:
            return client.charge_once(invoice_id, **DEBT, send=provider.charge).is_paid

        def is_denied() -> bool:
            try:
                return not charge("first")
            except billingd.Refused as refused:
                return refused.reason == "UNAUTHENTICATED"

        provider = Provider()
        file = Path("charger.token")
        file.write_text(create_token("till", [1, 2, 3], "charger"))
        self.enterContext(mock.patch("billingd._connection.THREAD_IDLE_S_MAX", 5 * PATIENCE))
        with billingd.Client(NODES, token_file=file, timeout=PATIENCE) as client:
            self.assertTrue(charge("first"))
            file.write_text("wrong")
            wait_until(is_denied)
            file.write_text(create_token("spare", [1, 2, 3], "charger"))
            wait_until(lambda: not is_denied())
            billingctl("token", "revoke", "--hashes=hashes", "--name=spare")
            new = create_token("spare", [1, 2, 3], "charger")
            self.assertTrue(is_denied())
            file.write_text(new)
            wait_until(lambda: not is_denied())
            self.assertTrue(charge("second"))
        self.assertEqual(len(provider.payments), 2)


unittest.main()
