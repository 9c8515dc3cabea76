"""Reversals, news that comes before its invoice, and what else a look-up can find."""

import asyncio
import time
import unittest
import uuid
from datetime import UTC, datetime, timedelta
from typing import Any

import billingd
from billingd import (
    Charged,
    ChargeReason,
    Failed,
    NoAnswer,
    Pending,
    Refunded,
    Returned,
    Reversed,
)
from charging import DEBT, Charging, is_listed, prove_look_up, returning, state_of
from support import PATIENCE, billingctl, manuals_call, wait_until


class LaterNews(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.payment = f"pay-{self.name}"
        self.chargeback = Returned(self.payment, return_id="dp_1", amount_minor=4900)
        self.won = Reversed(self.payment, "dp_1")

    def pay(self) -> None:
        wait_until(lambda: self.charge(returning(Charged(self.payment))).is_paid)

    def lose_outcome(self, **arguments: Any) -> None:
        def has_sent() -> bool:
            result = self.charge(returning(NoAnswer()), look_up=returning([]), **arguments)
            return isinstance(result.outcome, NoAnswer)

        wait_until(has_sent)

    def report(self, news: billingd.PaymentNews | Reversed, minutes_ago: int) -> ChargeReason:
        at = datetime.now(UTC) - timedelta(minutes=minutes_ago)
        return self.other.report_payment(self.name, news, at=at).reason


class Reversals(LaterNews):
    def test_a_new_card_is_not_charged_after_a_won_chargeback(self) -> None:
        self.pay()
        self.report(self.chargeback, 2)
        self.assertIs(self.report(self.won, 1), ChargeReason.PAID)
        self.client.retry_own_invoice(self.name, retry_id="card_2")
        self.assertTrue(self.charge().is_paid)
        self.assertFalse(self.provider.payments or is_listed(self.name))

    def test_a_win_after_the_new_cards_payment_is_listed(self) -> None:
        self.pay()
        self.report(self.chargeback, 2)
        self.client.retry_own_invoice(self.name, retry_id="card_2")
        wait_until(lambda: self.charge().is_paid)
        self.report(self.won, 1)
        self.assertEqual(self.client.get_own_invoice(self.name).paid_minor, 9800)
        self.assertTrue(is_listed(self.name))

    def test_the_same_chargeback_takes_the_money_again_after_its_win(self) -> None:
        self.pay()
        self.report(self.chargeback, 3)
        self.assertIs(self.report(self.won, 2), ChargeReason.PAID)
        self.assertIs(self.report(self.chargeback, 1), ChargeReason.NEEDS_PERSON)
        self.assertEqual(self.client.get_own_invoice(self.name).due_minor, 4900)
        self.assertTrue(is_listed(self.name))

    def test_a_chargeback_that_has_only_the_day_of_the_win_is_listed(self) -> None:
        midnight = datetime(2026, 1, 9, tzinfo=UTC)
        day = (midnight, midnight + timedelta(days=1, milliseconds=-1))
        self.pay()
        self.other.report_payment(self.name, self.chargeback, at=midnight - timedelta(days=7))
        self.other.report_payment(self.name, self.won, at=midnight + timedelta(hours=10))
        self.assertFalse(is_listed(self.name))
        report = self.other.report_payment_async(self.name, self.chargeback, at=midnight, day=day)
        asyncio.run(report)
        self.assertTrue(is_listed(self.name))

    def test_a_reversal_without_a_date_is_listed(self) -> None:
        self.pay()
        self.report(self.chargeback, 1)
        asyncio.run(self.other.report_payment_async(self.name, self.won))
        self.assertTrue(is_listed(self.name))


class Purposes(LaterNews):
    def refund(self, purpose: billingd.RefundPurpose | None) -> Refunded:
        return Refunded(self.payment, refund_id="re_1", amount_minor=900, purpose=purpose)

    def pay_lowered_invoice(self) -> None:
        self.client.record_own_credit_note(self.name, id="note", amount_minor=500, currency="EUR")
        send = returning(Charged(self.payment))
        wait_until(lambda: self.charge(send, amount_minor=4400).is_paid)

    def test_a_refund_of_an_overpayment_waits_for_the_lower_total(self) -> None:
        self.pay()
        self.report(self.refund("overpayment"), 0)
        self.assertTrue(is_listed(self.name))
        self.assertTrue(self.charge(total_minor=4000, version=2).is_paid)
        self.assertFalse(is_listed(self.name))

    def test_goodwill_on_a_lowered_invoice_needs_no_person(self) -> None:
        self.pay_lowered_invoice()
        self.report(self.refund("goodwill"), 0)
        self.assertFalse(is_listed(self.name))

    def test_a_refund_without_a_purpose_on_a_lowered_invoice_is_listed(self) -> None:
        self.pay_lowered_invoice()
        self.report(self.refund(None), 0)
        self.assertTrue(is_listed(self.name))

    def test_the_purpose_in_a_look_ups_single_answer_is_ignored(self) -> None:
        self.lose_outcome(in_flight=60)
        result = self.charge(look_up=returning(self.refund("overpayment")), in_flight=60)
        self.assertEqual((result.is_paid, result.needs_person), (True, False))

    def test_a_wrong_purpose_raises_where_it_is_given(self) -> None:
        wrong: list[tuple[Any, type[Exception]]] = [("gift", ValueError), (1, TypeError)]
        for purpose, error in wrong:
            self.assertRaisesRegex(error, '"goodwill", "overpayment" or None', self.refund, purpose)


class Ids(LaterNews):
    def test_each_id_from_send_names_the_same_payment_in_news_and_in_a_look_up(self) -> None:
        ids: list[Any] = [0, 4711.0, 2**70, uuid.uuid4(), b"bytes"]
        ids += ["x" * 200, "x" * 300_000, "a\nb", "half \ud800"]
        for number, payment_id in enumerate(ids):
            with self.subTest(number):
                self.name = f"odd-id-{number}"
                self.charge(returning(Pending(payment_id)))
                result = self.charge(look_up=returning(Charged(payment_id)), in_flight=60)
                self.assertTrue(result.is_paid)
                self.report(Charged(payment_id), 0)
                self.report(Refunded(payment_id, refund_id=f"re{payment_id}", amount_minor=900), 0)
                invoice = self.client.get_own_invoice(self.name)
                sums = invoice.paid_minor, invoice.refunded_minor, invoice.needs_person
                self.assertEqual(sums, (4900, 900, False))

    def test_a_possible_second_id_shows_no_sum_to_refund_until_it_stands(self) -> None:
        self.pay()
        second = f"second-{self.name}"
        self.report(Charged(second, amount_minor=4900), 0)
        invoice = self.client.get_own_invoice(self.name)
        self.assertEqual((invoice.to_refund_minor, invoice.needs_person), (0, True))
        billingctl("invoice", "answer", self.name, "--stands", second)
        self.assertEqual(self.client.get_own_invoice(self.name).to_refund_minor, 4900)

    def test_news_with_the_payment_of_another_invoice_lists_both(self) -> None:
        self.pay()
        first, self.name = self.name, f"other-{self.name}"
        wait_until(lambda: self.charge().is_paid)
        self.report(Refunded(self.payment, refund_id="re_1", amount_minor=900), 0)
        self.assertTrue(is_listed(first) and is_listed(self.name))


class KeptNews(LaterNews):
    def test_a_return_before_the_first_charge_is_listed(self) -> None:
        self.report(self.chargeback, 1)
        self.assertTrue(is_listed(self.name))

    def test_a_debit_from_the_checkout_stops_the_first_charge(self) -> None:
        self.report(Pending(self.payment), 2)
        self.assertIs(self.charge().state.reason, ChargeReason.PENDING)
        self.report(Charged(self.payment, amount_minor=4900), 1)
        self.assertTrue(self.charge().is_paid)
        self.assertFalse(self.provider.payments)

    def test_the_refund_of_an_old_invoice_needs_no_person(self) -> None:
        self.report(Refunded(self.payment, refund_id="re_1", amount_minor=900), 1)
        self.assertFalse(is_listed(self.name))

    def test_a_return_with_the_id_of_its_payment_is_listed(self) -> None:
        self.pay()
        self.report(Returned(self.payment, return_id=self.payment, amount_minor=4900), 1)
        self.assertTrue(is_listed(self.name))


class LookUps(LaterNews):
    def test_a_found_return_ends_the_attempt_and_needs_a_person(self) -> None:
        self.lose_outcome(in_flight=60, sends_reference=True)
        look_up = returning(self.chargeback)
        result = self.charge(look_up=look_up, in_flight=60, sends_reference=True)
        self.assertIs(result.state.reason, ChargeReason.NEEDS_PERSON)
        self.assertEqual(self.client.get_own_invoice(self.name).returned_minor, 4900)
        self.assertFalse(self.provider.payments)

    def test_a_task_finds_a_refund_and_the_invoice_is_paid(self) -> None:
        self.lose_outcome(in_flight=60)
        refund = Refunded(self.payment, refund_id="re_1", amount_minor=900)
        charge = self.client.charge_once_async(
            self.name,
            **DEBT,
            send=self.provider.charge_async,
            look_up=lambda _: asyncio.sleep(0, refund),
            in_flight=60,
        )
        self.assertTrue(asyncio.run(charge).is_paid)
        self.assertEqual(self.client.get_own_invoice(self.name).refunded_minor, 900)
        self.assertFalse(self.provider.payments)

    def test_a_stolen_card_that_a_look_up_has_found_gets_no_second_request(self) -> None:
        prove_look_up(self.client)
        self.lose_outcome(in_flight=1, send_window=3)
        wait_until(lambda: state_of(self.other, self.name).wait == 0)
        stolen = returning(Failed(self.payment, "stolen_card", never=True))
        for _ in range(2):
            state = self.charge(look_up=stolen, in_flight=1).state
            self.assertIs(state.reason, ChargeReason.NEEDS_PERSON)
        self.assertFalse(self.provider.payments)


class PlainGrpc(LaterNews):
    """The calls of a program that has only the node's description of its messages."""

    def reason_after(self, method: str, **fields: Any) -> ChargeReason:
        response = manuals_call()("OwnPaymentService", method, timeout=PATIENCE, **fields)
        return ChargeReason(response.state.reason)

    def test_a_reversal_pays_the_invoice(self) -> None:
        self.pay()
        self.report(self.chargeback, 1)
        reason = self.reason_after(
            "ReportPayment",
            invoice_id=self.name,
            payment_id=self.payment,
            at_unix_ms=round(time.time() * 1000),
            reversed={"id": "dp_1"},
        )
        self.assertIs(reason, ChargeReason.PAID)
        self.assertFalse(is_listed(self.name))

    def test_a_look_up_answers_that_the_payment_was_returned(self) -> None:
        self.lose_outcome(in_flight=60)
        asked = manuals_call()(
            "OwnChargeService",
            "Begin",
            timeout=PATIENCE,
            invoice_id=self.name,
            **DEBT,
            holder="grpc",
            request_id=uuid.uuid4().bytes,
            has_look_up=True,
            in_flight_ms=60_000,
        ).refusal
        returned = {"payment_id": self.payment, "id": "dp_1", "amount_minor": 4900}
        reason = self.reason_after(
            "AnswerLookUp", key=asked.key, ticket=asked.look_up_ticket, returned=returned
        )
        self.assertIs(reason, ChargeReason.NEEDS_PERSON)
        self.assertEqual(self.client.get_own_invoice(self.name).returned_minor, 4900)


unittest.main()
