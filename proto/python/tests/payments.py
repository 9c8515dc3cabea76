"""Payments that take time, come back or get lost: `Pending`, look-ups, news and the reference."""

import asyncio
import re
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta, timezone
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import billingd
from billingd import (
    Charged,
    ChargeReason,
    ChargeState,
    Declined,
    Failed,
    LookUp,
    NoAnswer,
    NoPayment,
    NotSent,
    Pending,
    Permission,
    Refunded,
    Returned,
    Unknown,
)
from charging import (
    DEBT,
    Charging,
    at_first,
    is_listed,
    lose_reply,
    network,
    prove_look_up,
    raising,
    returning,
    state_of,
)
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

DAY = 86400
# The shortest times, so that a look-up is decisive after a few seconds.
SHORT: dict[str, Any] = {"send_window": 3, "in_flight": 1}


class Payments(Charging):
    def begin(self, outcome: billingd.Outcome, **arguments: Any) -> ChargeState:
        """Makes an attempt with this outcome. A slow machine may need several permissions."""
        results = []

        def has_sent() -> bool:
            results.append(self.charge(returning(outcome), **arguments))
            return results[-1].outcome is outcome

        wait_until(has_sent)
        return results[-1].state

    def report(self, news: billingd.PaymentNews, **arguments: Any) -> ChargeState:
        return self.other.report_payment(self.name, news, **arguments)


class Debits(Payments):
    def test_a_running_debit_blocks_attempts_and_needs_no_person(self) -> None:
        self.begin(Pending("PM-running", expected_in=timedelta(days=5)))
        state = self.assert_is_refused(ChargeReason.PENDING)
        self.assertEqual(state.payment_id, "PM-running")
        self.assertIn(self.name, state.key)
        self.assertRegex(state.reference, "^[A-Z0-9]{20}$")
        self.assertFalse(is_listed(self.name))
        self.assertIs(self.report(Charged("PM-running")).reason, ChargeReason.PAID)

    def test_a_pending_payment_without_an_id_is_unknown(self) -> None:
        self.assertIs(self.begin(Pending("")).reason, ChargeReason.OUTCOME_UNKNOWN)

    def test_a_failure_waits_a_day_and_its_repeat_does_not_end_the_next_debit(self) -> None:
        self.begin(Pending("PM-first"))
        state = self.report(Failed("PM-first", "insufficient_funds"))
        self.assertIs(state.reason, ChargeReason.NOT_BEFORE)
        self.assertTrue(DAY - PATIENCE < state.wait <= DAY)
        billingctl("invoice", "retry", self.name)
        self.begin(Pending("PM-second"))
        state = self.report(Failed("PM-first", "insufficient_funds"))
        self.assertEqual((state.reason, state.payment_id), (ChargeReason.PENDING, "PM-second"))

    def test_a_closed_account_is_debited_three_times_and_then_listed(self) -> None:
        debits: list[str] = []

        def send(_: Permission) -> Pending:
            debits.append(f"PM-closed-{len(debits)}")
            return Pending(debits[-1])

        def needs_person() -> bool:
            state = self.charge(send).state
            if state.reason is ChargeReason.PENDING:
                self.report(Failed(state.payment_id, "account_closed", retry_in=1))
            return state.reason is ChargeReason.NEEDS_PERSON

        wait_until(needs_person)
        self.assertEqual(len(debits), 3)
        self.assertTrue(is_listed(self.name))

    def test_a_failure_after_a_clerks_charged_is_a_question(self) -> None:
        key = self.begin(Pending("PM-clerk")).key
        found = ("--charged=PM-clerk", "--evidence=dashboard")
        billingctl("charge", "resolve", self.name, f"--key={key}", *found)
        self.assertIs(self.report(Failed("PM-clerk", "no")).reason, ChargeReason.NEEDS_PERSON)
        self.assertTrue(is_listed(self.name))


class News(Payments):
    def test_returned_money_is_unpaid_listed_and_not_charged_again(self) -> None:
        self.begin(Charged("PM-back"))
        for _ in range(2):
            self.report(Returned("PM-back", return_id="RT-back", amount_minor=4900))
        self.assert_is_refused(ChargeReason.NEEDS_PERSON)
        self.assertTrue(is_listed(self.name))

    def test_refunded_money_is_not_owed_again(self) -> None:
        self.begin(Charged("PM-refund"))
        self.report(Refunded("PM-refund", refund_id="RF-1", amount_minor=1234))
        self.assert_is_refused(ChargeReason.PAID)
        self.assertIn("12.34", billingctl("invoice", "get", self.name))

    def test_news_with_the_reference_settles_an_unknown_outcome(self) -> None:
        reference = self.begin(Unknown(), sends_reference=True).reference
        news = self.other.report_payment_async(self.name, Charged("PM-news"), reference=reference)
        self.assertIs(asyncio.run(news).reason, ChargeReason.PAID)

    def test_dates_tell_late_news_from_a_second_presentation_in_any_time_zone(self) -> None:
        failed_at = datetime.now(UTC)
        east, west = timezone(timedelta(hours=9)), timezone(timedelta(hours=-9))
        minute = timedelta(minutes=1)
        self.begin(Pending("PM-dated"))
        self.report(Failed("PM-dated", "insufficient_funds"), at=failed_at)
        late = self.report(Pending("PM-dated"), at=(failed_at - minute).astimezone(east))
        self.assertIs(late.reason, ChargeReason.NOT_BEFORE)
        again = self.report(Pending("PM-dated"), at=(failed_at + minute).astimezone(west))
        self.assertIs(again.reason, ChargeReason.PENDING)

    def test_wrong_news_is_refused_before_it_is_sent(self) -> None:
        naive = datetime.now(UTC).replace(tzinfo=None)
        wrong: list[dict[str, Any]] = [
            {"news": news} for news in (None, "succeeded", Declined("no"), NoPayment(), Failed)
        ]
        wrong += [
            {"news": Charged("PM", amount_minor=0)},
            {"news": Returned("PM", return_id="RT", amount_minor=-4900)},
        ]
        wrong += [{"news": Charged("PM"), "at": at} for at in (naive, naive.date(), time.time())]
        wrong += [{"news": Charged("PM"), "reference": b"bytes"}]
        with network(self.other, "ReportPayment", at_first()) as reports:
            for arguments in wrong:
                with self.subTest(arguments):
                    self.assertRaises((TypeError, ValueError), self.report, **arguments)
        self.assertFalse(reports)

    def test_the_cluster_refuses_news_without_an_id(self) -> None:
        self.assertRaisesRegex(billingd.Refused, "payment_id", self.report, Charged(""))

    def test_the_cluster_refuses_seconds_that_were_taken_for_milliseconds(self) -> None:
        self.begin(Pending("PM-1970"))
        for seconds in time.time() / 1000, 0:
            with self.assertRaisesRegex(billingd.Refused, "at_unix_ms"):
                self.report(Failed("PM-1970", "no"), at=datetime.fromtimestamp(seconds, UTC))
        self.assert_is_refused(ChargeReason.PENDING)

    def test_a_wait_is_seconds_or_a_timedelta(self) -> None:
        self.begin(Pending("PM-wait"))
        with network(self.other, "ReportPayment", at_first()) as reports:
            self.report(Pending("PM-wait", expected_in=timedelta(days=2)))
            self.assertEqual(reports[-1].pending.expected_in_ms, 2 * DAY * 1000)
        state = self.report(Failed("PM-wait", "no", retry_in=timedelta(hours=1)))
        self.assertTrue(3600 - PATIENCE < state.wait <= 3600)
        waits: list[Any] = ["soon", True, float("nan"), datetime.now(UTC).date()]
        for wait in waits:
            with self.subTest(wait):
                news = Pending("PM", expected_in=wait)
                self.assertRaises((TypeError, ValueError), self.report, news)
                self.assertRaises((TypeError, ValueError), Failed, "PM", "no", retry_in=wait)


class LookUps(Payments):
    def setUp(self) -> None:
        """Gives the test its own provider, whose look-up has found a payment."""
        super().setUp()
        client = billingd.Client(ENDPOINTS, holder="ana", timeout=PATIENCE, provider=str(uuid4()))
        self.client = self.enterContext(client)
        prove_look_up(self.client)

    def lose_outcome(self) -> ChargeState:
        """Leaves an attempt without an answer whose time in flight is over."""
        state = self.begin(NoAnswer(), look_up=returning(NoPayment()), **SHORT)
        wait_until(lambda: state_of(self.other, self.name).wait == 0)
        return state

    def look_up(self, look_up: Any, **arguments: Any) -> billingd.ChargeResult:
        return self.charge(look_up=look_up, in_flight=1, **arguments)

    def test_a_found_payment_pays_the_invoice(self) -> None:
        state = self.begin(Unknown())
        asked: list[LookUp] = []

        def look_up(attempt: LookUp) -> Charged:
            asked.append(attempt)
            return Charged("PM-found")

        result = self.look_up(look_up)
        self.assertEqual((result.is_paid, result.outcome), (True, None))
        self.assertEqual([(it.key, it.payment_id) for it in asked], [(state.key, None)])
        self.assertFalse(self.provider.payments)

    def test_a_search_for_the_reference_needs_its_setting(self) -> None:
        self.begin(Unknown())
        with self.assertRaisesRegex(ValueError, "search for the key"):
            self.look_up(lambda attempt: Charged(attempt.reference))

    def test_a_caller_that_sends_the_reference_cannot_search_for_the_key(self) -> None:
        self.begin(Unknown(), sends_reference=True)
        with self.assertRaisesRegex(ValueError, "search for the reference"):
            self.look_up(lambda attempt: Charged(attempt.key), sends_reference=True)

    def test_no_payment_needs_a_person_if_the_function_has_sent_the_other_name(self) -> None:
        for sends_reference, name in (True, "key"), (False, "reference"):
            self.name = f"{self.name}-{name}"

            def send(permission: Permission, name: str = name) -> NoAnswer:
                return NoAnswer(getattr(permission, name))

            charge = partial(self.charge, send, sends_reference=sends_reference, **SHORT)

            def has_sent(charge: Any = charge) -> bool:
                return isinstance(charge().outcome, Unknown)

            with self.assertLogs("billingd", "WARNING"):
                wait_until(has_sent)
            wait_until(lambda: state_of(self.other, self.name).wait == 0)
            self.look_up(returning(NoPayment()), sends_reference=sends_reference)
            self.assertTrue(is_listed(self.name))
        self.assertFalse(self.provider.payments)

    def test_a_look_up_follows_a_debit_to_its_failure(self) -> None:
        self.begin(Unknown())
        state = self.look_up(returning(Pending("PM-polled"))).state
        self.assertIs(state.reason, ChargeReason.PENDING)
        self.assertIs(self.look_up(returning(NoPayment())).state.reason, ChargeReason.PENDING)
        state = self.look_up(lambda attempt: Failed(attempt.payment_id, "closed", never=True)).state
        self.assertIs(state.reason, ChargeReason.NEEDS_PERSON)
        self.assertFalse(self.provider.payments)

    def test_no_payment_does_not_count_during_the_time_in_flight(self) -> None:
        self.begin(NoAnswer(), look_up=returning(NoPayment()), in_flight=3600)
        with network(self.client, "AnswerLookUp", at_first()) as answers:
            state = self.look_up(returning(NoPayment())).state
        self.assertIs(state.reason, ChargeReason.OUTCOME_UNKNOWN)
        self.assertEqual(len({answer.ticket for answer in answers}), 1)
        self.assertFalse(self.provider.payments or is_listed(self.name))

    def test_after_no_payment_the_same_call_charges_under_a_new_key(self) -> None:
        key = self.lose_outcome().key
        with network(self.client, "AnswerLookUp", at_first(lose_reply)):
            self.assertTrue(self.look_up(returning(NoPayment())).is_paid)
        (payment,) = self.provider.payments
        self.assertNotEqual(payment.key, key)

    def test_the_same_call_charges_under_the_callers_lease_too(self) -> None:
        self.lose_outcome()
        with self.client.lease(self.name) as lease:
            self.assertTrue(self.look_up(returning(NoPayment()), lease=lease).is_paid)

    def test_callers_that_all_find_no_payment_charge_once(self) -> None:
        self.lose_outcome()

        def look_up(_: LookUp) -> NoPayment:
            time.sleep(0.1)
            return NoPayment()

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: self.look_up(look_up), range(8)))
        self.assertEqual(len(self.provider.payments), 1)

    def test_an_exception_or_another_value_changes_nothing(self) -> None:
        self.lose_outcome()
        coroutine = asyncio.sleep(0, NoPayment())
        values: list[object] = [None, False, [None], "", NoPayment, coroutine]
        values += [Declined("no"), NotSent(), Unknown(), Charged("PM", amount_minor=0)]
        with network(self.client, "AnswerLookUp", at_first()) as answers:
            self.assertRaises(KeyError, self.look_up, raising(KeyError()))
            for value in values:
                with self.subTest(value=value), self.assertLogs("billingd"):
                    state = self.look_up(returning(value)).state
                    self.assertIs(state.reason, ChargeReason.OUTCOME_UNKNOWN)
        self.assertFalse(answers or self.provider.payments)

    def test_a_task_awaits_its_look_up_and_a_cancelled_one_changes_nothing(self) -> None:
        self.lose_outcome()
        send = self.provider.charge_async
        charge = partial(self.client.charge_once_async, self.name, **DEBT, send=send, in_flight=1)

        async def hangs(_: LookUp) -> NoPayment:
            task = asyncio.current_task()
            assert task
            task.cancel()
            return await asyncio.sleep(PATIENCE, NoPayment())

        self.assertRaises(asyncio.CancelledError, asyncio.run, charge(look_up=hangs))
        self.assert_is_refused(ChargeReason.OUTCOME_UNKNOWN)
        self.assertTrue(
            asyncio.run(charge(look_up=lambda _: asyncio.sleep(0, NoPayment()))).is_paid
        )

    def test_an_interrupted_function_needs_a_person_despite_no_payment(self) -> None:
        with self.assertRaises(KeyboardInterrupt):
            wait_until(lambda: self.charge(raising(KeyboardInterrupt()), **SHORT) is None)
        wait_until(lambda: state_of(self.other, self.name).wait == 0)
        self.assertIs(
            self.look_up(returning(NoPayment())).state.reason, ChargeReason.OUTCOME_UNKNOWN
        )
        self.assertTrue(is_listed(self.name))
        self.assertFalse(self.provider.payments)

    def test_wrong_arguments_are_refused_before_begin(self) -> None:
        def generator(_: LookUp) -> Any:
            yield NoPayment()

        wrong: list[dict[str, Any]] = [{"look_up": returning(None)}, {"sends_reference": "no"}]
        functions = (self.provider.charge_async, generator, NoPayment(), False)
        wrong += [{"look_up": function, "in_flight": 1} for function in functions]
        with network(self.client, "Begin", at_first()) as begins:
            for arguments in wrong:
                with self.subTest(arguments):
                    self.assertRaises(TypeError, self.charge, **arguments)
        self.assertFalse(begins)


class Keys(Payments):
    def test_a_provider_that_cuts_keys_gets_a_reference_for_each_invoice(self) -> None:
        for month in "2027-01", "2027-02":
            self.name = f"3f2b8c1e-9d4a-4f6b-8a7c-5e1d2c3b4a59-{month}"
            self.charge(sends_reference=True, keys_honoured=DAY)
        january, february = self.provider.payments
        self.assertEqual((len(january.reference), len(february.reference)), (20, 20))
        self.assertNotEqual(january.reference, february.reference)

    def test_a_caller_with_the_other_setting_neither_continues_nor_looks_up(self) -> None:
        self.begin(Unknown(), sends_reference=True, keys_honoured=DAY)
        look_up = raising(AssertionError("ran"))
        self.assertIsNone(self.charge(keys_honoured=DAY, look_up=look_up, in_flight=1).outcome)

    def test_a_library_that_raises_only_its_last_error_gets_the_same_key_again(self) -> None:
        def charges_and_cannot_connect(permission: Permission) -> NotSent:
            self.provider.charge(permission)
            return NotSent("could not connect", retry_in=1)

        self.charge(charges_and_cannot_connect, keys_honoured=30 * DAY)
        wait_until(lambda: self.charge(keys_honoured=30 * DAY).is_paid)
        first, second = self.provider.payments
        self.assertEqual(first.key, second.key)


def first_program(guide: str) -> str:
    page = (Path(__file__).parents[3] / "docs/clients" / guide).read_text()
    return page.split("```python\n")[1].split("```")[0]


class Guide(unittest.TestCase):
    """The program of the two guides, with a provider in the place of `pay` and `search`."""

    def setUp(self) -> None:
        program = first_program("own-charge.md")
        program = re.sub(r'Client\("[^"]*"', f'Client("{ENDPOINTS}", timeout={PATIENCE}', program)
        program = program.replace("in_flight=36 * 3600", "in_flight=1, send_window=3")
        program = program.replace('provider="acme"', f'provider="acme-{uuid4()}"')
        self.program: dict[str, Any] = {"__name__": "shop", "print": lambda *_: None}
        program += first_program("webhooks.md")
        exec(program, self.program)  # noqa: S102, the page is the subject of the test.
        self.enterContext(self.program["client"])
        self.program.update(pay=self.pay, search=self.search)
        self.books: dict[str, dict[str, Any]] = {}
        self.is_down = False
        self.refused = 0

    def pay(self, **request: Any) -> dict[str, Any]:
        if self.is_down:
            self.refused += 1
            raise ConnectionRefusedError
        at = datetime.now(UTC) - timedelta(minutes=5)  # The webhooks' dates are later.
        payment: dict[str, Any] = {"id": f"PM-{uuid4()}", "status": "succeeded", "status_at": at}
        payment |= request
        self.books[payment["id"]] = payment
        return payment

    def search(self, invoice_id: str) -> list[dict[str, Any]]:
        return [row for row in self.books.values() if row["invoice_id"] == invoice_id]

    def add(self, invoice_id: str) -> None:
        row = {"debt": DEBT | {"version": 1}, "due_at": None, "is_paid": False}
        self.program["invoices"].setdefault(invoice_id, row)

    def collect(self, invoice_id: str) -> None:
        self.add(invoice_id)
        self.program["collect"](invoice_id)

    def has_charged(self, invoices: list[str]) -> bool:
        for invoice_id in invoices:
            self.collect(invoice_id)
        return all(self.program["invoices"][invoice_id]["is_paid"] for invoice_id in invoices)

    def test_an_unexpected_answer_is_looked_up_and_not_charged_again(self) -> None:
        self.program["pay"] = lambda **request: self.pay(**request) | {"status": "server_error"}
        self.assertRaises(ValueError, self.collect, "unexpected")
        self.collect("unexpected")
        self.assertTrue(self.program["invoices"]["unexpected"]["is_paid"])
        self.assertEqual(len(self.books), 1)

    def test_the_look_up_finds_a_payment_from_the_checkout(self) -> None:
        self.pay(invoice_id="checkout", amount=4900, currency="EUR", customer="cus_42")
        wait_until(lambda: self.has_charged(["checkout"]))
        self.assertEqual(len(self.books), 1)
        self.assertFalse(is_listed("checkout"))

    def test_nothing_is_charged_while_the_search_fails(self) -> None:
        self.program["search"] = raising(ConnectionRefusedError())
        self.assertRaises(ConnectionRefusedError, self.collect, "unsearched")
        self.assertFalse(self.books)

    def test_the_run_goes_on_by_itself_after_an_outage(self) -> None:
        invoices = [f"down-{number}" for number in range(60)]
        client = self.program["client"]
        for invoice_id in invoices:
            self.add(invoice_id)
            self.program["submit"](invoice_id)
        self.is_down = True
        with ThreadPoolExecutor(1) as pool:
            run = pool.submit(client.run, self.program["collect"], max_handlers=1)
            try:
                wait_until(lambda: self.refused >= 10)
                self.is_down = False
                wait_until(lambda: all(row["is_paid"] for row in self.program["invoices"].values()))
            finally:
                client.stop()
            run.result()
        self.assertCountEqual([payment["invoice_id"] for payment in self.books.values()], invoices)
        self.assertNotIn("down-", billingctl("invoice", "list", "--needs-person", "-o", "name"))

    def send_webhook(self, kind: str, minutes_ago: int, details: dict[str, Any]) -> None:
        """Sends an event about the only payment."""
        (payment,) = self.books.values()
        at = datetime.now(UTC) - timedelta(minutes=minutes_ago)
        event = {"type": kind, "payment": payment}
        self.program["on_webhook"](event | details | {"happened_at": at.isoformat()})

    def test_the_webhook_handler_reports_a_refund_and_its_failure(self) -> None:
        wait_until(lambda: self.has_charged(["refunded"]))
        refund = {"refund": {"id": "RF", "amount": 900}}
        self.send_webhook("payment_changed", 3, {})
        for kind, minutes_ago, refunded in ("refund", 2, 900), ("refund_failed", 1, 0):
            self.send_webhook(kind, minutes_ago, refund)
            invoice = self.program["client"].get_own_invoice("refunded")
            self.assertEqual(invoice.refunded_minor, refunded)
            self.assertEqual(is_listed("refunded"), kind == "refund_failed")

    def test_the_webhook_handler_reports_a_chargeback_and_its_win(self) -> None:
        wait_until(lambda: self.has_charged(["disputed"]))
        client = self.program["client"]
        chargeback = {"return": {"id": "RT", "amount": 4900}}
        for kind, minutes_ago, lost in ("chargeback", 2, 4900), ("chargeback_won", 1, 0):
            self.send_webhook(kind, minutes_ago, chargeback)
            invoice = client.get_own_invoice("disputed")
            self.assertEqual((invoice.returned_minor, invoice.due_minor), (lost, lost))
            self.assertEqual(is_listed("disputed"), kind == "chargeback")
        client.retry_own_invoice("disputed", retry_id="card_2")
        self.assertTrue(self.has_charged(["disputed"]))
        self.assertEqual(len(self.books), 1)

    def test_a_failed_debit_that_the_provider_will_retry_is_pending(self) -> None:
        payment = {"id": "PM-retried", "status": "failed", "code": "funds", "currency": "EUR"}
        retried = self.program["status_of"](payment | {"will_retry": True})
        self.assertEqual(retried, Pending("PM-retried", currency="EUR"))
        final = self.program["status_of"](payment | {"will_retry": False})
        self.assertEqual(final, Failed("PM-retried", "funds"))


unittest.main()
