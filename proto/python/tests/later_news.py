"""Reversals, news that comes before its invoice, and what else a look-up can find."""

import asyncio
import time
import unittest
import uuid
from datetime import UTC, datetime, timedelta
from typing import Any

import billingd
from billingd import Charged, ChargeReason, Failed, Pending, Refunded, Returned, Reversed, Unknown
from charging import DEBT, Charging, is_listed, returning, state_of
from support import PATIENCE, manuals_call, wait_until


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
            result = self.charge(returning(Unknown()), look_up=returning(None), **arguments)
            return isinstance(result.outcome, Unknown)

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


class KeptNews(LaterNews):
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
