"""`Failed` from `send`, and what a result says about the next call and about a person."""

import asyncio
import unittest
from datetime import timedelta
from typing import Any

from billingd import (
    ChargeReason,
    Declined,
    Failed,
    NotSent,
    PaymentStatus,
    Pending,
    Permission,
    Unknown,
)
from charging import DEBT, Charging, at_first, is_listed, network, returning
from support import wait_until

HOUR = 3600


def status_of(payment_id: str) -> PaymentStatus:
    return Failed(payment_id, "no_funds")


class Failures(Charging):
    def test_one_function_serves_send_the_look_up_and_news(self) -> None:
        """Mypy checks the three uses."""
        with network(self.client, "Finish", at_first()) as reports:
            result = self.client.charge_once(
                self.name,
                **DEBT,
                send=lambda permission: status_of("PM-mapped"),
                look_up=lambda attempt: status_of("PM-mapped"),
                in_flight=1,
            )
        self.assertEqual(result.outcome, Declined("no_funds"))
        declined = reports[0].declined
        self.assertEqual((declined.payment_id, declined.retry_in_ms), ("PM-mapped", 0))
        self.assertIs(result.state.reason, ChargeReason.NOT_BEFORE)
        self.assertAlmostEqual(result.state.wait, 24 * HOUR, delta=HOUR)
        state = self.client.report_payment(self.name, status_of("PM-mapped"))
        self.assertIs(state.reason, ChargeReason.NOT_BEFORE)
        self.assertLessEqual(state.wait, result.state.wait)

    def test_a_task_may_return_a_failure_with_its_wait(self) -> None:
        async def send(_: Permission) -> PaymentStatus:
            return Failed("PM-waits", "no_funds", retry_in=timedelta(hours=2))

        result = asyncio.run(self.client.charge_once_async(self.name, **DEBT, send=send))
        self.assertEqual(result.outcome, Declined("no_funds", retry_in=2 * HOUR))
        self.assertGreater(result.state.wait, HOUR)
        self.assertLessEqual(result.call_again_in or 0, HOUR)

    def test_a_failure_with_an_unusable_id_is_still_a_decline(self) -> None:
        ids: list[Any] = [None, "", object(), "x" * 5000, "two\nlines", "\ud800"]
        for number, payment_id in enumerate(ids):
            with self.subTest(number):
                send = returning(Failed(payment_id, "no_funds"))
                result = self.client.charge_once(f"{self.name}-{number}", **DEBT, send=send)
                self.assertIs(result.state.reason, ChargeReason.NOT_BEFORE)

    def test_a_failure_of_a_continued_attempt_does_not_end_it(self) -> None:
        self.charge(returning(Unknown()), keys_honoured=24 * HOUR)
        send = returning(Failed("PM-continued", "no"))
        wait_until(lambda: self.charge(send, keys_honoured=24 * HOUR).outcome == Declined("no"))
        self.assert_is_refused(ChargeReason.OUTCOME_UNKNOWN)


class NextCall(Charging):
    def test_an_unpaid_invoice_has_a_time_and_says_whether_it_is_listed(self) -> None:
        outcomes = [Pending("PM-runs"), Declined("no"), NotSent(), Unknown()]
        for number, outcome in enumerate([*outcomes, Failed("PM-stolen", "stolen", never=True)]):
            invoice_id = f"{self.name}-{number}"
            for _ in range(2):
                with self.subTest(outcome):
                    result = self.client.charge_once(invoice_id, **DEBT, send=returning(outcome))
                    self.assertTrue(0 < (result.call_again_in or 0) <= HOUR, result)
                    self.assertIs(result.needs_person, is_listed(invoice_id))

    def test_the_time_is_the_nodes(self) -> None:
        result = self.charge(returning(Declined("no", retry_in=1800)))
        self.assertAlmostEqual(result.call_again_in or 0, 1800, delta=60)

    def test_a_paid_invoice_has_no_time_and_may_need_a_person(self) -> None:
        result = self.charge(version=1)
        self.assertEqual((result.call_again_in, result.needs_person), (None, False))
        result = self.charge(version=2, total_minor=5400)
        self.assertEqual((result.is_paid, result.needs_person), (True, True))
        self.assertIsNone(result.call_again_in)

    def test_a_cancelled_invoice_has_no_time(self) -> None:
        self.client.cancel_own_invoice(self.name)
        self.assertIsNone(self.charge().call_again_in)


unittest.main()
