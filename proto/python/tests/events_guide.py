"""Runs both loops of docs/clients/events.md on three nodes. One test kills the leader."""

import json
import os
import queue
import re
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import unittest
from contextlib import closing
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import billingd
import billingd.testing
from charging import DEBT, Charging, returning
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

PAGE = (Path(__file__).parents[3] / "docs/clients/events.md").read_text()
BLOCKS = "".join(block.split("```")[0] for block in PAGE.split("```python\n")[1:])
PROGRAM = re.sub(r'Client\("[^"]*"', f'Client("{ENDPOINTS}", timeout={PATIENCE}', BLOCKS)
(BEGIN_AGAIN,) = re.findall(r"`(UPDATE cursors [^`]*)`", PAGE)
ADMIN_QUERY = PAGE.split("```sql\n")[1].split("```")[0]
# Stands for a cluster that has dropped all its events.
DROP_EVENTS = """
from dataclasses import replace
read = client.read_events
def read_none(after, **rest):
    return replace(read(after, **rest), events=(), lacks_oldest=not after)
client.read_events = read_none
"""
STALL_AFTER_READING = """
def read_and_stall(after, read=client.read_events, **rest):
    page = read(after, **rest)
    open("has-read", "w").close()
    while os.path.exists("has-read"):
        time.sleep(0.02)
    return page
client.read_events = read_and_stall
"""

messages: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()


class Chat(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        messages.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.end_headers()


class Guide(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        chat = self.enterContext(HTTPServer(("127.0.0.1", 0), Chat))
        threading.Thread(target=chat.serve_forever).start()
        self.addCleanup(chat.shutdown)
        self.variables = {"CHAT_URL": f"http://127.0.0.1:{chat.server_port}", "no_proxy": "*"}
        self.assertEqual(self.start("").wait(), 0)
        self.db = self.enterContext(closing(sqlite3.connect(Path(self.folder, "shop.db"))))

    def start(self, last_lines: str) -> "subprocess.Popen[bytes]":
        command = [sys.executable, "-B", "-c", PROGRAM + last_lines]
        environment = os.environ | self.variables
        process = self.enterContext(subprocess.Popen(command, cwd=self.folder, env=environment))
        self.addCleanup(process.kill)
        return process

    def add_invoice(self, invoice_id: str) -> None:
        with self.db:
            self.db.execute("INSERT INTO invoices VALUES (?, 4900, 0, 4900, 0)", [invoice_id])

    def due_and_paid(self) -> Any:
        query = "SELECT due_minor, paid_minor FROM invoices WHERE id = ?"
        return self.db.execute(query, [self.name]).fetchone()

    def cursor(self, reader: str) -> Any:
        query = "SELECT cursor FROM cursors WHERE reader = ?"
        return self.db.execute(query, [reader]).fetchone()[0]

    def begin_now(self) -> None:
        with self.db:
            cursor = self.client.read_events("now").cursor
            self.db.execute("UPDATE cursors SET cursor = ?", [cursor])

    def store_gone_cursors(self) -> None:
        with billingd.testing.start_node() as node, self.db:
            self.db.execute("UPDATE cursors SET cursor = ?", [node.client.read_events().cursor])

    def run_billing_job(self, payment_id: str) -> billingd.ChargeResult:
        return self.charge(returning(billingd.Charged(payment_id)), at_most_minor=4000)

    def report_return(self, payment_id: str, amount_minor: int) -> None:
        back = billingd.Returned(payment_id, return_id=f"r{payment_id}", amount_minor=amount_minor)
        self.client.report_payment(self.name, back, at=datetime.now(UTC))

    def test_the_tables_follow_a_clerk_and_a_return_through_a_killed_leader(self) -> None:
        self.add_invoice(self.name)
        loop = self.start("follow(update_tables)")
        self.other.record_own_credit_note(self.name, id="CN-1", amount_minor=900, currency="EUR")
        wait_until(lambda: self.db.execute("SELECT * FROM entries WHERE id = 'CN-1'").fetchone())
        self.assertEqual(self.due_and_paid(), (4900, 0))
        self.client.submit_own_invoice(self.name, **DEBT)
        wait_until(lambda: self.due_and_paid() == (4000, 0))

        os.kill(int(os.environ["LEADER_PROCESS"]), signal.SIGKILL)
        billingctl("invoice", "paid", self.name, "--amount=15.00", "--reference=bank-1", "--yes")
        wait_until(lambda: self.due_and_paid() == (2500, 1500))
        self.assertTrue(self.run_billing_job("p1").is_paid)
        wait_until(lambda: self.due_and_paid() == (0, 4000))

        loop.kill()
        self.report_return("p1", 2500)
        self.start("follow(update_tables)")
        wait_until(lambda: self.due_and_paid() == (2500, 1500))
        self.assertTrue(self.run_billing_job("-").needs_person)
        self.other.retry_own_invoice(self.name, retry_id="new-card")
        self.assertTrue(self.run_billing_job("p2").is_paid)
        wait_until(lambda: self.due_and_paid() == (0, 4000))
        query = "SELECT id, kind, amount_minor FROM entries WHERE invoice_id = ?"
        books = [
            ("CN-1", "credit_note", 900),
            ("bank-1", "transfer", 1500),
            ("p1", "payment", 2500),
            ("rp1", "dispute", 2500),
            ("p2", "payment", 2500),
        ]
        self.assertCountEqual(self.db.execute(query, [self.name]).fetchall(), books)

    def test_the_admin_page_lists_an_invoice_until_its_problem_is_solved(self) -> None:
        def listed() -> list[Any]:
            self.assertEqual(self.start("update_tables(0)").wait(PATIENCE), 0)
            return [row for row in self.db.execute(ADMIN_QUERY) if row[0] == self.name]

        self.add_invoice(self.name)
        self.begin_now()
        self.charge(returning(billingd.Declined("stolen_card", never=True)))
        self.assertEqual(listed(), [(self.name, "failed", 4900)])
        self.other.retry_own_invoice(self.name, retry_id="new-card")
        self.assertEqual(listed(), [])

    def test_a_transfer_that_only_the_tables_have_is_not_charged(self) -> None:
        job = """
settings = dict(currency="EUR", customer_id="cus")
def send(permission):
    sys.exit("the customer is charged")
for _ in range(2):
    assert not charge({name!r}, send, **settings).is_paid
    update_tables(0)
"""
        name = self.name
        for booked in 2000, 4900, 5000:
            self.name = f"{name}-{booked}"
            self.add_invoice(self.name)
            with self.db:
                query = "UPDATE invoices SET booked_minor = ? WHERE id = ?"
                self.db.execute(query, [booked, self.name])
            self.begin_now()
            self.assertEqual(self.start(job.format(name=self.name)).wait(PATIENCE), 0)
            self.assertEqual(self.due_and_paid(), (4900, 0))

            bank = f"bank-{booked}"
            self.other.record_own_transfer(self.name, id=bank, amount_minor=booked, currency="EUR")
            self.assertEqual(self.start("update_tables(0)").wait(PATIENCE), 0)
            self.assertEqual(self.due_and_paid(), (max(4900 - booked, 0), booked))

    def test_a_fee_after_a_decline_is_collected(self) -> None:
        job = """
def job(version, send):
    result = charge({name!r}, send, currency="EUR", customer_id="cus", version=version)
    update_tables(0)
    return result
job(1, lambda _: billingd.Declined("insufficient_funds", retry_in=1))
with db:
    db.execute("UPDATE invoices SET total_minor = 5400")
while not job(2, lambda _: billingd.Charged("pay_fee")).is_paid:
    time.sleep(0.2)
"""
        self.add_invoice(self.name)
        self.begin_now()
        self.assertEqual(self.start(job.format(name=self.name)).wait(PATIENCE), 0)
        self.assertEqual(self.due_and_paid(), (0, 5400))

    def test_the_tables_learn_a_total_of_zero(self) -> None:
        self.add_invoice(self.name)
        self.begin_now()
        self.client.submit_own_invoice(self.name, **DEBT, version=1)
        nothing: dict[str, Any] = DEBT | {"total_minor": 0}
        self.client.submit_own_invoice(self.name, **nothing, version=2)
        self.assertEqual(self.start("update_tables(0)").wait(PATIENCE), 0)
        self.assertEqual(self.due_and_paid(), (0, 0))

    def test_a_slow_reader_does_not_store_an_older_state(self) -> None:
        self.add_invoice(self.name)
        self.begin_now()
        self.client.submit_own_invoice(self.name, **DEBT)
        slow = self.start(STALL_AFTER_READING + "update_tables(0)")
        wait_until(Path(self.folder, "has-read").exists)
        self.charge()
        self.assertEqual(self.start("update_tables(0)").wait(PATIENCE), 0)
        cursor = self.cursor("tables")
        Path(self.folder, "has-read").unlink()
        self.assertEqual(slow.wait(PATIENCE), 0)
        self.assertEqual((self.due_and_paid(), self.cursor("tables")), ((0, 4900), cursor))

    def test_a_gone_cursor_leaves_the_tables_alone_until_a_person_begins_again(self) -> None:
        self.add_invoice(self.name)
        self.add_invoice("never-charged")
        self.charge()
        for change in "", DROP_EVENTS:
            self.db.execute("UPDATE invoices SET due_minor = 4900, paid_minor = 0")
            self.store_gone_cursors()
            self.assertEqual(self.start("follow(update_tables)").wait(PATIENCE), 1)
            self.assertEqual(self.due_and_paid(), (4900, 0))
            with self.db:
                self.db.execute(BEGIN_AGAIN)
            loop = self.start(f"{change}\nfollow(update_tables)")
            wait_until(lambda: self.due_and_paid() == (0, 4900))
            loop.kill()
            loop.wait()

    def test_the_chat_gets_each_new_case_as_plain_text(self) -> None:
        self.charge(returning(billingd.Declined("before_the_start", never=True)))
        loop = self.start("follow(post_to_chat)")
        wait_until(lambda: self.cursor("chat") != "now")
        self.name = "<!channel>&<http://x|*y*>"
        self.charge(returning(billingd.Charged("p3")))
        self.report_return("p3", 4900)
        text = (
            "&lt;!channel&gt;&amp;&lt;http://x|*y*&gt; needs a person: money_returned."
            " 4900 minor units of EUR are due."
        )
        self.assertEqual(messages.get(timeout=PATIENCE), {"text": text, "mrkdwn": False})
        loop.kill()
        loop.wait()
        self.store_gone_cursors()
        self.assertEqual(self.start("post_to_chat(0)\npost_to_chat(0)").wait(), 0)
        self.assertIn("may be missing", messages.get(timeout=PATIENCE)["text"])
        self.assertTrue(messages.empty())


unittest.main()
