"""Runs the programs of the README and of the first guides, as a reader would copy them."""

import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import billingd
from billingd import ChargeReason
from charging import is_listed
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

PERIOD = datetime(2027, 1, 1, tzinfo=UTC)


def example(page: str, words: str) -> str:
    """Returns the page's Python block that has these words, for the test's nodes."""
    text = (Path(__file__).parents[3] / page).read_text()
    blocks = [block.split("```")[0] for block in text.split("```python\n")[1:]]
    (code,) = (block for block in blocks if words in block)
    return re.sub(r'Client\("[^"]*"', f'Client("{ENDPOINTS}", timeout={PATIENCE}', code)


def kill_with_children(process: "subprocess.Popen[str]") -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


SHOP = example("docs/clients/own-charge.md", "def collect(")
DEFINITIONS, MAIN = SHOP.split('if __name__ == "__main__":')


class Programs(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(billingd.Client(ENDPOINTS, timeout=PATIENCE))
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, *arguments: str) -> "subprocess.Popen[str]":
        process = subprocess.Popen(
            [sys.executable, "-B", "-u", *arguments],
            cwd=self.folder,
            env=os.environ | {"BROKER_URL": "filesystem://"},
            stdout=subprocess.PIPE,
            text=True,
            process_group=0,
        )
        self.enterContext(process)
        self.addCleanup(kill_with_children, process)
        return process

    def assert_prints(self, process: "subprocess.Popen[str]", lines: list[str]) -> None:
        assert process.stdout
        watchdog = threading.Timer(PATIENCE, process.kill)
        watchdog.start()
        self.addCleanup(watchdog.cancel)
        for line in lines:
            self.assertEqual(process.stdout.readline(), f"{line}\n")

    def is_paid(self, invoice_id: str) -> bool:
        return self.client.get_own_invoice(invoice_id).state.reason is ChargeReason.PAID

    def test_the_readmes_program_ends_by_itself_and_charges_only_the_first_time(self) -> None:
        self.client.submit_own_invoice(
            "another-application", total_minor=1, currency="EUR", customer_id="cus", provider="acme"
        )
        program = example("README.md", "def collect(") + "print(len(payments))"
        for payments in 1, 0:
            printed, _ = self.start("-c", program).communicate(timeout=PATIENCE)
            self.assertEqual(printed, f"the invoice is paid\n{payments}\n")
        self.assertFalse(self.is_paid("another-application"))

    def test_the_first_guide_charges_a_period_once_and_ends_on_ctrl_c(self) -> None:
        promised = re.findall(r"# Prints: (.*)", SHOP)
        for lines in promised, promised[-1:]:
            shop = self.start("-c", SHOP)
            self.assert_prints(shop, lines)
            shop.send_signal(signal.SIGINT)
            self.assertEqual(shop.communicate(timeout=PATIENCE), ("", None))
            self.assertEqual(shop.returncode, 0)

    def test_sigterm_leaves_no_running_charge_to_a_person(self) -> None:
        slow_provider = """
import os, time
def store(invoice_id, state): pass
def pay(pay_now=pay, **request):
    os.write(1, b"sending\\n")
    while not client.is_stopped:
        time.sleep(0.01)
    time.sleep(1)
    return pay_now(**request)
for number in range(7):
    bill(f"term-{number}", "cus_42", datetime(2027, 1, 1, tzinfo=UTC), 4900)
if True:"""
        shop = self.start("-c", DEFINITIONS + slow_provider + MAIN.replace("sub-", "term-"))
        self.assert_prints(shop, ["sending"] * 8)
        shop.terminate()
        self.assertEqual(shop.wait(PATIENCE), 0)
        for invoice_id in (f"term-{number}/2027-01" for number in range(8)):
            self.assertTrue(self.is_paid(invoice_id))
            self.assertFalse(is_listed(invoice_id))

    def test_celery_collects_each_invoice_once_and_gets_a_failed_job_again(self) -> None:
        # Celery forks its workers, so the provider's books are a file.
        shared_provider = """
import os
def pay(pay_in_memory=pay, **request):
    with open("books", "a") as books:
        books.write(request["invoice_id"] + "\\n")
    return pay_in_memory(**request)
def collect(invoice_id, collect_now=collect):
    if invoice_id == "job-0/2027-01" and not os.path.exists("failed"):
        open("failed", "w").close()
        raise ConnectionError("the database is down")
    collect_now(invoice_id)
for number in range(20):
    bill(f"job-{number}", "cus_42", datetime(2027, 1, 1, tzinfo=UTC), 4900)
"""
        tasks = example("docs/clients/own-charge.md", "celery").replace("sub-", "job-")
        tasks += 'app.conf.broker_transport_options = dict(data_folder_in="q", data_folder_out="q")'
        (self.folder / "q").mkdir()
        (self.folder / "shop.py").write_text(DEFINITIONS + shared_provider)
        (self.folder / "tasks.py").write_text(tasks)
        worker = self.start("-m", "celery", "--app", "tasks", "worker", "--beat", "--concurrency=2")
        ids = [f"job-{number}/2027-01" for number in range(20)]
        wait_until((self.folder / "failed").exists)
        wait_until(lambda: all(self.is_paid(invoice_id) for invoice_id in ids))
        worker.terminate()
        worker.communicate(timeout=PATIENCE)
        self.assertCountEqual((self.folder / "books").read_text().split(), ids)


class Shop(unittest.TestCase):
    """The first guide's program with the handlers of the second, at a provider with a checkout."""

    def setUp(self) -> None:
        self.shop: dict[str, Any] = {}
        page = "docs/clients/webhooks.md"
        program = DEFINITIONS + example(page, "def on_webhook(") + example(page, "def checkout(")
        exec(program, self.shop)  # noqa: S102, the pages are the subject of the test.
        self.shop["print"] = lambda *_: None
        self.shop["create_payment"] = self.create_payment
        self.shop["expire_payment"] = lambda payment_id: self.change(payment_id, "expired")
        self.client: billingd.Client = self.enterContext(self.shop["client"])
        self.payments: list[dict[str, Any]] = self.shop["payments"]
        self.name = self.id().rpartition(".")[2][:80]
        self.invoice_id = f"{self.name}/2027-01"
        self.shop["bill"](self.name, self.name, PERIOD, 4900)

    def create_payment(
        self, invoice_id: str, customer: str, amount: int, currency: str, expires_in: int
    ) -> dict[str, Any]:
        payment = {
            "id": f"form_{os.urandom(8).hex()}",
            "status": "pending",
            "status_at": datetime.now(UTC),
            "invoice_id": invoice_id,
            "customer": customer,
            "amount": amount,
            "currency": currency,
        }
        self.payments.append(payment)
        return payment

    def change(self, payment_id: str, status: str) -> dict[str, Any]:
        (payment,) = (payment for payment in self.payments if payment["id"] == payment_id)
        payment.update(status=status, status_at=datetime.now(UTC))
        return payment

    def post_webhook(self, payment: dict[str, Any]) -> None:
        at = payment["status_at"].isoformat()
        self.shop["on_webhook"]({"type": "payment_changed", "payment": payment, "happened_at": at})

    def click(self) -> Any:
        return self.shop["checkout"](self.invoice_id)

    def collect(self, **changes: str) -> None:
        """The provider's payment has these fields, if `send` makes one."""
        pay = self.shop["pay"]

        def pay_with_changes(**request: Any) -> Any:
            payment = pay(**request)
            payment.update(changes)
            return payment

        self.shop["pay"] = pay_with_changes
        try:
            self.shop["collect"](self.invoice_id)
        finally:
            self.shop["pay"] = pay

    def is_due(self) -> bool:
        return self.invoice_id in self.client.due_invoices(prefix=self.invoice_id)

    def assert_books(self, reason: ChargeReason, statuses: list[str]) -> None:
        invoice = self.client.get_own_invoice(self.invoice_id)
        self.assertEqual((invoice.state.reason, invoice.needs_person), (reason, False))
        self.assertCountEqual([payment["status"] for payment in self.payments], statuses)


class DailyJob(Shop):
    def test_a_repeat_lifts_no_wait(self) -> None:
        self.collect(status="failed", code="insufficient_funds")
        self.shop["bill"](self.name, self.name, PERIOD, 4900)
        self.assertFalse(self.is_due())
        self.collect()
        self.assert_books(ChargeReason.NOT_BEFORE, ["failed"])

    def test_a_repeat_marks_an_invoice_whose_instance_has_crashed(self) -> None:
        self.collect()
        invoice = self.shop["invoices"][self.invoice_id]
        invoice["is_paid"] = False
        self.shop["submit"](self.invoice_id)
        self.assertTrue(invoice["is_paid"])

    def test_a_later_period_is_not_charged_yet(self) -> None:
        period = datetime.now(UTC) + timedelta(days=40)
        self.shop["bill"](self.name, self.name, period, 4900)
        self.invoice_id = f"{self.name}/{period:%Y-%m}"
        self.assertFalse(self.is_due())
        self.collect()
        self.assert_books(ChargeReason.NOT_BEFORE, [])


class Checkout(Shop):
    def test_a_second_click_gets_the_same_payment_and_the_card_is_not_charged(self) -> None:
        form = self.click()
        self.assertEqual([self.click(), self.click()], [form, form])
        self.assertFalse(self.is_due())
        self.collect()
        self.assert_books(ChargeReason.PENDING, ["pending", "expired", "expired"])

        self.post_webhook(self.change(form, "succeeded"))
        self.collect()
        self.assertIsNone(self.click())
        self.assert_books(ChargeReason.PAID, ["succeeded", "expired", "expired"])

    def test_clicks_at_the_same_time_leave_one_form(self) -> None:
        with ThreadPoolExecutor(4) as pool:
            forms = {click.result() for click in [pool.submit(self.click) for _ in range(4)]}
        self.assert_books(ChargeReason.PENDING, ["pending"] + ["expired"] * 3)
        self.assertEqual(forms, {row["id"] for row in self.payments if row["status"] == "pending"})

    def test_a_third_click_gets_the_first_payment_while_the_second_is_open(self) -> None:
        form = self.click()
        for second in "a", "z":
            self.client.report_payment(self.invoice_id, billingd.Pending(f"{second}_{self.name}"))
            self.assertEqual(self.click(), form)

    def test_a_running_charge_gets_no_form_beside_it(self) -> None:
        pay, forms = self.shop["pay"], []

        def click_and_pay(**request: Any) -> Any:
            forms.append(self.click())
            return pay(**request)

        self.shop["pay"] = click_and_pay
        self.collect()
        self.assertEqual(forms, [None])
        self.assert_books(ChargeReason.PAID, ["expired", "succeeded"])

    def test_an_unknown_attempt_gets_no_form_beside_it(self) -> None:
        pay = self.shop["pay"]

        def lose_reply(**request: Any) -> None:
            pay(**request)
            raise ConnectionError

        self.shop["pay"] = lose_reply
        self.collect()
        self.assertIsNone(self.click())
        self.assert_books(ChargeReason.OUTCOME_UNKNOWN, ["succeeded", "expired"])
        self.collect()
        self.assert_books(ChargeReason.PAID, ["succeeded", "expired"])

    def test_a_running_debit_gets_no_form_beside_it(self) -> None:
        self.collect(status="pending")
        self.assertIsNone(self.click())
        self.collect()
        self.assert_books(ChargeReason.PENDING, ["pending", "expired"])

    def test_a_crashed_click_gives_the_next_no_form_beside_a_debit(self) -> None:
        self.collect(status="pending")
        self.client.report_payment(self.invoice_id, billingd.Pending(f"a_form_{self.name}"))
        self.assertIsNone(self.click())

    def test_ten_expiries_free_the_invoice_and_use_up_no_retry(self) -> None:
        for _ in range(10):
            self.post_webhook(self.change(self.click(), "expired"))
        wait_until(self.is_due)
        self.collect(status="failed", code="insufficient_funds")
        self.assert_books(ChargeReason.NOT_BEFORE, ["expired"] * 10 + ["failed"])
        wait = self.client.get_own_invoice(self.invoice_id).state.wait
        self.assertAlmostEqual(wait, timedelta(days=1).total_seconds(), delta=PATIENCE)

    def test_an_expiry_lifts_no_wait_after_a_decline(self) -> None:
        self.collect(status="failed", code="insufficient_funds")
        self.post_webhook(self.change(self.click(), "expired"))
        self.assertGreater(self.client.get_own_invoice(self.invoice_id).state.wait, 3600)

    def test_an_expiry_lifts_no_deferral(self) -> None:
        until = datetime.now(UTC).date() + timedelta(days=9)
        billingctl("invoice", "defer", self.invoice_id, f"--until={until}", "--note=a transfer")
        self.post_webhook(self.change(self.click(), "expired"))
        self.assertGreater(self.client.get_own_invoice(self.invoice_id).state.wait, 3600)

    def test_a_customer_pays_after_a_final_decline(self) -> None:
        debt = self.shop["invoices"][self.invoice_id]["debt"]
        stolen = billingd.Declined("stolen_card", never=True)
        self.client.charge_once(self.invoice_id, **debt, send=lambda _: stolen)
        self.post_webhook(self.change(self.click(), "expired"))
        self.collect()
        self.post_webhook(self.change(self.click(), "succeeded"))
        self.assert_books(ChargeReason.PAID, ["expired", "succeeded"])

    def test_a_payment_just_before_the_report_gets_no_form_beside_it(self) -> None:
        def collect_and_create(*arguments: Any, **named: Any) -> dict[str, Any]:
            self.collect()
            return self.create_payment(*arguments, **named)

        self.shop["create_payment"] = collect_and_create
        self.assertIsNone(self.click())
        self.assert_books(ChargeReason.PAID, ["succeeded", "expired"])

    def test_a_cancelled_invoice_gets_no_form(self) -> None:
        self.client.cancel_own_invoice(self.invoice_id)
        self.assertIsNone(self.click())
        self.assert_books(ChargeReason.CANCELLED, [])


unittest.main()
