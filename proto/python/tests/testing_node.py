"""`billingd.testing`.

tests/process/lease/python.rs names the node's program in BILLINGD_PROGRAM.
"""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import billingd
from billingd.testing import NodeNotStarted, start_node

PROGRAM = Path(os.environ["BILLINGD_PROGRAM"])


def charge(client: billingd.Client) -> billingd.ChargeResult:
    return client.charge_once(
        "inv-1", total_minor=4900, currency="EUR", customer_id="cus_42", send=send
    )


def send(_: billingd.Permission) -> billingd.Outcome:
    return billingd.Charged("pay-1")


class Nodes(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(tempfile, "tempdir", str(self.folder)))
        self.enterContext(mock.patch.dict(os.environ))

    def assert_left_nothing(self) -> None:
        self.assertEqual(list(self.folder.iterdir()), [])
        self.assertRaises(ChildProcessError, os.waitpid, -1, os.WNOHANG)

    def test_two_nodes_have_their_own_ledgers_and_each_charges_once(self) -> None:
        with start_node() as first, start_node() as second:
            for node in first, second:
                self.assertRegex(node.endpoint, r"^127\.0\.0\.1:")
                self.assertEqual(charge(node.client).outcome, billingd.Charged("pay-1"))
                with billingd.Client(node.endpoint) as client:
                    again = charge(client)
                self.assertEqual((again.is_paid, again.outcome), (True, None))
        self.assert_left_nothing()

    def test_a_failed_test_leaves_nothing(self) -> None:
        with self.assertRaises(KeyError), start_node() as node:
            self.assertTrue(node.log.is_relative_to(self.folder) and node.log.exists())
            raise KeyError
        self.assert_left_nothing()

    def test_a_node_that_exits_says_why_and_leaves_nothing(self) -> None:
        with self.assertRaisesRegex(NodeNotStarted, "(?s)code 2.*--no-such-flag"):
            self.enterContext(start_node("--no-such-flag"))
        self.assert_left_nothing()

    def test_a_node_that_does_not_serve_in_time_is_ended(self) -> None:
        with (
            mock.patch("billingd.testing._START_S_MAX", 0.5),
            self.assertRaisesRegex(NodeNotStarted, "does not serve"),
        ):
            self.enterContext(start_node("--log=error"))
        self.assert_left_nothing()

    def test_the_program_is_found_on_the_path_or_named_as_missing(self) -> None:
        os.environ["BILLINGD_PROGRAM"] = str(self.folder / "missing")
        os.environ["PATH"] = str(PROGRAM.parent)
        self.assertRaisesRegex(NodeNotStarted, "missing", self.enterContext, start_node())
        del os.environ["BILLINGD_PROGRAM"]
        with start_node() as node:
            self.assertTrue(charge(node.client).is_paid)
        os.environ["PATH"] = str(self.folder)
        advice = "PATH.*BILLINGD_PROGRAM"
        self.assertRaisesRegex(NodeNotStarted, advice, self.enterContext, start_node())

    def test_the_settings_of_a_real_node_do_not_count(self) -> None:
        os.environ["BILLINGD_LEDGER_ID"] = "production"
        with start_node() as node:
            self.assertNotIn("production", node.log.read_text())

    def test_it_needs_no_pytest(self) -> None:
        program = "import sys; sys.modules['pytest'] = None; import billingd.testing"
        subprocess.run([sys.executable, "-B", "-c", program], check=True)

    def test_the_manuals_test_passes_twice_with_the_fixture(self) -> None:
        page = (Path(__file__).parents[3] / "docs/clients/testing.md").read_text()
        blocks = [block.split("```")[0] for block in page.split("```python\n")[1:]]
        (example,) = (block for block in blocks if "billingd_node" in block)
        for name in "test_first.py", "test_second.py":
            (self.folder / name).write_text(example)
        (self.folder / "conftest.py").write_text('pytest_plugins = ["billingd.testing"]')
        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        command = [sys.executable, "-B", "-m", "pytest", "-W", "error::pytest.PytestWarning"]
        self.assertIn("2 passed", subprocess.check_output(command, cwd=self.folder, text=True))


unittest.main()
