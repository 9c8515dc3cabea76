"""When the client runs the look-up, what it asks, and what it makes of each answer."""

import asyncio
import unittest
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

from billingd import (
    Charged,
    ChargeReason,
    ChargeResult,
    ClientStopped,
    Declined,
    Failed,
    Found,
    LookUp,
    NoAnswer,
    NoPayment,
    Pending,
    Permission,
    Refunded,
    Returned,
    Reversed,
    Unavailable,
)
from charging import at_first, is_listed, network, raising, returning
from shop import HOUR, AsyncShop, Shop
from support import wait_until

SECRET = "sk_live_1"


def minutes_ago(minutes: int) -> datetime:
    return datetime.now(UTC).replace(microsecond=0) - timedelta(minutes=minutes)


class BeforeAnAttempt(Shop):
    def test_the_look_up_is_asked_about_the_reference_that_send_then_gets(self) -> None:
        asked_before: list[LookUp] = []

        def send(permission: Permission) -> Charged:
            asked_before.extend(self.asked)
            return self.pay(permission)

        self.assertTrue(self.collect(send=send, currency="CHF", send_window=60).is_paid)
        (asked,), (payment,) = asked_before, self.books
        for named in asked, payment:
            invoice = named.invoice_id, named.customer_id, named.currency
            self.assertEqual(invoice, (self.name, self.customer, "CHF"))
        self.assertEqual(asked.reference, payment.reference)
        self.assertEqual((asked.is_open, asked.payment_id), (False, None))

    def test_no_payment_permits_the_first_attempt_too(self) -> None:
        self.assertTrue(self.attempt(look_up=returning(NoPayment())).is_paid)

    def test_the_callers_lease_covers_the_look_up_and_the_attempt(self) -> None:
        with self.client.lease(self.name) as lease:
            self.assertTrue(self.collect(lease=lease, send_window=60).is_paid)
        self.assertEqual(len(self.books), 1)

    def test_an_answer_that_frees_nothing_is_asked_once_under_the_callers_lease(self) -> None:
        self.attempt(send=returning(NoAnswer()), in_flight=HOUR)
        self.asked.clear()
        with self.client.lease(self.name) as lease:
            state = self.collect(lease=lease).state
        self.assertEqual((state.reason, len(self.asked)), (ChargeReason.OUTCOME_UNKNOWN, 1))

    def test_a_look_up_that_raises_charges_nothing(self) -> None:
        self.assertRaises(ConnectionError, self.collect, look_up=raising(ConnectionError()))
        self.assertEqual(self.books, [])
        self.assertEqual(self.client.get_own_invoice(self.name).due_minor, 4900)
        self.assertTrue(self.attempt().is_paid)

    def test_an_unusable_answer_charges_nothing_and_logs_no_secret(self) -> None:
        untyped: Any = Found
        paid = Found(Charged("PM"), reference=None)
        answers: list[object] = [None, SECRET, (), Reversed("PM", "RT"), paid]
        answers += [[paid, SECRET], [Charged("PM")], [NoPayment()]]
        answers += [[untyped(status, reference=None)] for status in (None, Declined(SECRET))]
        answers.append([Found(Charged("PM", amount_minor=0), reference=None)])
        with network(self.client, "AnswerLookUp", at_first()) as sent:
            for answer in answers:
                with self.subTest(answer), self.assertLogs("billingd") as logs:
                    result = self.collect(look_up=returning(answer))
                    self.assertIs(result.state.reason, ChargeReason.NOT_BEFORE)
                    self.assertTrue(result.call_again_in)
                    self.assertNotIn(SECRET, str(logs.output))
        self.assertFalse(sent or self.books)

    def test_a_wrong_field_in_a_list_raises_and_charges_nothing(self) -> None:
        untyped: Any = Found
        self.assertRaisesRegex(TypeError, "reference", untyped, Charged("PM"))
        entries = {
            "payment_id": Found(Charged(), reference=None),
            "time zone": Found(
                Charged("PM"), reference=None, at=minutes_ago(1).replace(tzinfo=None)
            ),
            "customer_id": untyped(Charged("PM"), reference=None, customer_id=4.2),
        }
        for field, entry in entries.items():
            with self.assertRaisesRegex((TypeError, ValueError), field):
                self.collect(look_up=returning([entry]))
        self.assertEqual(self.books, [])

    def test_a_call_that_could_get_no_permission_asks_nothing(self) -> None:
        self.attempt(send=returning(Declined("no_funds", retry_in=HOUR)))
        self.assertIs(self.collect().state.reason, ChargeReason.NOT_BEFORE)
        self.assertEqual(len(self.asked), 1)

    def test_a_stop_during_the_look_up_lets_no_attempt_begin(self) -> None:
        def look_up(_: LookUp) -> NoPayment:
            self.client.stop()
            return NoPayment()

        self.assertRaises(ClientStopped, self.collect, look_up=look_up)
        self.assertEqual(self.books, [])

    def test_a_call_ends_after_32_look_ups_that_bring_no_permission(self) -> None:
        free = self.collect(look_up=returning(None)).state
        # The ledger never sees these answers, so it asks again each time.
        with mock.patch("billingd._look_up._send", return_value=free):
            result = self.collect()
        self.assertEqual((result.outcome, len(self.asked)), (None, 32))

    def test_only_the_look_up_of_a_pending_payment_gets_its_id(self) -> None:
        self.attempt(send=returning(Pending(f"pay-{self.name}")), in_flight=HOUR)
        self.collect()
        asked = [(attempt.is_open, attempt.payment_id) for attempt in self.asked]
        self.assertEqual(asked, [(False, None), (True, None), (True, f"pay-{self.name}")])


class Lists(Shop):
    def setUp(self) -> None:
        super().setUp()
        self.payment = f"pay-{self.name}"

    def find(self, *entries: tuple[Any, int]) -> ChargeResult:
        """Loses an attempt's reply, and finds these statuses, each so many minutes old."""

        def look_up(attempt: LookUp) -> list[Found]:
            name = attempt.reference
            return [Found(status, reference=name, at=minutes_ago(age)) for status, age in entries]

        self.attempt(send=returning(NoAnswer()), in_flight=HOUR)
        return self.collect(look_up=look_up)

    def test_each_field_reaches_the_node(self) -> None:
        at = minutes_ago(5)
        entries = [
            Found(Charged("A", amount_minor=1, currency="usd"), reference="R", customer_id="C"),
            Found(Pending("B", expected_in=2, currency="CHF"), reference=None, at=at),
            Found(Refunded("A", refund_id="RF", amount_minor=1, purpose="goodwill"), reference="R"),
        ]
        with network(self.client, "AnswerLookUp", at_first()) as answers:
            self.collect(look_up=returning(entries))
        paid, debit, refund = answers[0].all.found
        self.assertEqual((paid.payment_id, paid.reference, paid.customer_id), ("A", "R", "C"))
        self.assertEqual((paid.succeeded.amount_minor, paid.succeeded.currency), (1, "USD"))
        self.assertEqual((debit.pending.expected_in_ms, debit.pending.currency), (2000, "CHF"))
        self.assertEqual((debit.reference, debit.at_unix_ms), ("", at.timestamp() * 1000))
        self.assertEqual((refund.refunded.id, refund.purpose), ("RF", 1))

    def test_a_success_outranks_a_failure_that_comes_first(self) -> None:
        failed = Failed(f"other-{self.payment}", "no_funds")
        result = self.find((failed, 1), (Charged(self.payment), 2))
        self.assertEqual((result.is_paid, result.needs_person), (True, False))

    def test_a_won_chargeback_in_any_order_leaves_the_invoice_paid(self) -> None:
        back = Returned(self.payment, return_id="dp_1", amount_minor=4900)
        won = Reversed(self.payment, "dp_1")
        result = self.find((won, 1), (back, 2), (Charged(self.payment), 3))
        self.assertEqual((result.is_paid, result.needs_person), (True, False))

    def test_a_return_needs_a_person(self) -> None:
        back = Returned(self.payment, return_id="dp_1", amount_minor=4900)
        result = self.find((Charged(self.payment), 2), (back, 1))
        self.assertIs(result.state.reason, ChargeReason.NEEDS_PERSON)
        self.assertEqual(self.client.get_own_invoice(self.name).returned_minor, 4900)


class Checks(Shop):
    def failing_after_the_payment(self, error: BaseException) -> Any:
        def look_up(attempt: LookUp) -> list[Found]:
            if found := self.search(attempt):
                raise error
            return found

        return look_up

    def test_a_charge_asks_again_only_until_the_look_up_has_found_a_payment(self) -> None:
        result = self.collect(in_flight=HOUR, send_window=60)
        self.assertEqual((result.is_paid, result.outcome), (True, self.books[0].status))
        asked = [(attempt.reference, attempt.payment_id) for attempt in self.asked]
        self.assertEqual(asked, [(self.books[0].reference, None)] * 2)
        self.collect(invoice_id=f"next-{self.name}", send_window=60)
        self.assertEqual((len(self.books), len(self.asked)), (2, 3))

    def test_a_look_up_that_finds_nothing_is_asked_after_each_charge(self) -> None:
        for number in range(2):
            blind = {"look_up": self.search_the_wrong_field, "in_flight": HOUR, "send_window": 60}
            self.assertTrue(self.collect(invoice_id=f"{self.name}-{number}", **blind).is_paid)
        self.assertEqual(len(self.asked), 4)

    def test_a_payment_is_checked_once_after_its_time_in_flight(self) -> None:
        self.prove_the_look_up()
        self.attempt()
        self.asked.clear()
        wait_until(lambda: self.collect().is_paid and self.asked)
        self.collect()
        (asked,) = self.asked
        expected = (self.books[-1].reference, None, False)
        self.assertEqual((asked.reference, asked.payment_id, asked.is_open), expected)

    def test_an_exception_in_a_check_leaves_the_result_and_logs_only_its_class(self) -> None:
        look_up = self.failing_after_the_payment(ConnectionError(SECRET))
        with self.assertLogs("billingd", "WARNING") as logs:
            result = self.attempt(look_up=look_up)
            self.asked.clear()
            wait_until(lambda: self.collect(look_up=look_up).is_paid and self.asked)
        self.assertEqual((result.is_paid, result.outcome), (True, self.books[0].status))
        self.assertEqual(["ConnectionError" in line for line in logs.output], [True, True])
        self.assertNotIn(SECRET, str(logs.output))

    def test_a_check_whose_answer_reaches_no_node_leaves_the_result(self) -> None:
        def send(permission: Permission) -> Charged:
            self.enterContext(mock.patch("billingd._look_up._send", side_effect=Unavailable))
            return self.pay(permission)

        with self.assertLogs("billingd", "WARNING"):
            self.assertTrue(self.attempt(send=send).is_paid)

    def test_an_interruption_of_a_check_passes(self) -> None:
        for error in KeyboardInterrupt, asyncio.CancelledError:
            self.name = f"{self.name}-{error.__name__}"
            look_up = self.failing_after_the_payment(error())
            self.assertRaises(error, self.attempt, look_up=look_up)
            self.assertEqual(self.client.get_own_invoice(self.name).paid_minor, 4900)

    def test_a_stopped_client_checks_nothing_after_its_charge(self) -> None:
        def send(permission: Permission) -> Charged:
            self.client.stop()
            return self.pay(permission)

        self.assertTrue(self.collect(send=send, send_window=60).is_paid)
        self.assertEqual(len(self.asked), 1)


class Currencies(Shop):
    def test_a_charge_in_another_currency_is_listed(self) -> None:
        self.attempt(send=returning(Charged(f"pay-{self.name}", currency="USD")))
        self.assertTrue(is_listed(self.name))

    def test_the_invoices_currency_may_be_in_lower_case(self) -> None:
        result = self.attempt(send=returning(Charged(f"pay-{self.name}", currency="eur")))
        self.assertEqual((result.is_paid, result.needs_person), (True, False))

    def test_a_debit_in_another_currency_is_listed_once_it_succeeds(self) -> None:
        debit = Pending(f"pay-{self.name}", currency="USD")
        self.attempt(send=returning(debit))
        self.client.report_payment(self.name, Charged(debit.payment_id))
        self.assertTrue(is_listed(self.name))

    def test_a_found_payment_in_another_currency_is_listed(self) -> None:
        self.attempt(send=returning(NoAnswer()), in_flight=HOUR)
        self.collect(look_up=returning(Charged(f"pay-{self.name}", currency="USD")))
        self.assertTrue(is_listed(self.name))

    def test_a_currency_that_is_no_text_makes_the_outcome_unknown(self) -> None:
        number: Any = 840
        with self.assertLogs("billingd", "WARNING"):
            result = self.attempt(send=returning(Charged("PM-numeric", currency=number)))
        self.assertIs(result.state.reason, ChargeReason.OUTCOME_UNKNOWN)
        self.assertIn("PM-numeric", repr(result.outcome))


class BeforeATasksAttempt(BeforeAnAttempt, AsyncShop):
    pass


class ChecksOfATask(Checks, AsyncShop):
    pass


unittest.main()
