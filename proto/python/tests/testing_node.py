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
# Replaces the manual's `pay` with one that behaves as Go's `net/http` and Deno's `fetch` can.
RESENDS_ON_A_REUSED_CONNECTION = """
pay_once = pay

def pay(connection, body):
    is_reused = connection.sock is not None
    try:
        return pay_once(connection, body)
    except ConnectionError:
        if not is_reused:
            raise
        connection.close()
        return pay_once(connection, body)
"""


def manuals_tests() -> list[str]:
    page = (Path(__file__).parents[3] / "docs/clients/testing.md").read_text()
    return [block.split("```")[0] for block in page.split("```python\n")[1:]]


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
                with billingd.Client(node.endpoint, ledger=node.ledger) as client:
                    again = charge(client)
                self.assertEqual((again.is_paid, again.outcome), (True, None))
            self.assertNotEqual(first.ledger, second.ledger)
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
        advice = "missing.*pip install ./billingd_bin-"
        self.assertRaisesRegex(NodeNotStarted, advice, self.enterContext, start_node())
        del os.environ["BILLINGD_PROGRAM"]
        with start_node() as node:
            self.assertTrue(charge(node.client).is_paid)
        os.environ["PATH"] = str(self.folder)
        advice = "PATH.*release.*pip install ./billingd_bin-.*CI.*BILLINGD_PROGRAM"
        self.assertRaisesRegex(NodeNotStarted, advice, self.enterContext, start_node())

    def write_exiting_program(self, path: str, code: int) -> Path:
        program = self.folder / path
        program.parent.mkdir(parents=True)
        program.write_text(f"#!/bin/sh\nexit {code}\n")
        program.chmod(0o755)
        return program

    def test_the_variable_wins_over_the_package_and_the_package_over_the_path(self) -> None:
        info = self.folder / "lib/billingd_bin-1.0.0.dist-info"
        info.mkdir(parents=True)
        (info / "METADATA").write_text("Name: billingd-bin\nVersion: 1.0.0\n")
        (info / "RECORD").write_text("../bin/billingd,,\n")
        self.enterContext(mock.patch.object(sys, "path", [str(info.parent), *sys.path]))
        os.environ["BILLINGD_PROGRAM"] = str(self.write_exiting_program("named/billingd", 11))
        packaged = self.write_exiting_program("bin/billingd", 12)
        os.environ["PATH"] = str(self.write_exiting_program("path/billingd", 13).parent)

        self.assertRaisesRegex(NodeNotStarted, "code 11", self.enterContext, start_node())
        del os.environ["BILLINGD_PROGRAM"]
        self.assertRaisesRegex(NodeNotStarted, "code 12", self.enterContext, start_node())
        packaged.unlink()
        self.assertRaisesRegex(NodeNotStarted, "code 13", self.enterContext, start_node())
        self.write_exiting_program("lib/bin/billingd", 14)  # As `pip install --target lib` does.
        self.assertRaisesRegex(NodeNotStarted, "code 14", self.enterContext, start_node())

    def test_the_settings_of_a_real_node_do_not_count(self) -> None:
        os.environ["BILLINGD_LEDGER_ID"] = "production"
        with start_node() as node:
            self.assertNotIn("production", node.log.read_text())

    def test_it_needs_no_pytest(self) -> None:
        program = "import sys; sys.modules['pytest'] = None; import billingd.testing"
        subprocess.run([sys.executable, "-B", "-c", program], check=True)

    def run_pytest(self, *files: str) -> str:
        """Returns what pytest prints for files with these texts."""
        for number, text in enumerate(files):
            (self.folder / f"test_{number}.py").write_text(text)
        (self.folder / "conftest.py").write_text('pytest_plugins = ["billingd.testing"]')
        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        command = [sys.executable, "-B", "-m", "pytest", "-W", "error::pytest.PytestWarning"]
        return subprocess.run(
            command, cwd=self.folder, text=True, stdout=subprocess.PIPE, check=False
        ).stdout

    def test_the_manuals_tests_pass_with_a_node_for_each(self) -> None:
        self.assertRegex(self.run_pytest(*manuals_tests()), "= 2 passed in")

    def test_the_manuals_lost_reply_shows_a_resend_on_a_reused_connection(self) -> None:
        _first, lost_reply = manuals_tests()
        printed = self.run_pytest(lost_reply + RESENDS_ON_A_REUSED_CONNECTION)
        self.assertIn("AssertionError: the HTTP library has repeated a request", printed)
        self.assertIn("assert 3 == 2", printed)


unittest.main()
