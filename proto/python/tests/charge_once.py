"""`charge_once` in threads: outcomes, refusals, and requests and replies that are lost."""

import pickle
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from functools import partial
from typing import Any

import billingd
from billingd import Charged, ChargeReason, Declined, NotSent, Permission, Unknown
from charging import (
    BrokenCall,
    Charging,
    Deliver,
    at_first,
    lose_reply,
    lose_request,
    network,
    raising,
    returning,
    state_of,
    wait_for,
    wait_until_free,
)
from support import ENDPOINTS, billingctl, force_release, wait_until


class Outcomes(Charging):
    def test_many_callers_charge_once(self) -> None:
        with ThreadPoolExecutor(8) as pool:
            results = list(pool.map(lambda _: self.charge(), range(16)))
        (payment,) = self.provider.payments
        self.assertEqual(payment.amount_minor, 4900)
        self.assertFalse(payment.may_send)
        self.assertEqual([result.is_paid for result in results if result.outcome], [True])
        self.assertEqual(self.assert_is_refused(ChargeReason.PAID).payment_id, f"pay-{payment.key}")

    def test_a_decline_makes_all_callers_wait(self) -> None:
        self.charge(returning(Declined("insufficient_funds", retry_in=3600)))
        self.assertTrue(3000 < self.assert_is_refused(ChargeReason.NOT_BEFORE).wait <= 3600)

    def test_a_decline_for_good_needs_a_person(self) -> None:
        self.charge(returning(Declined("stolen_card", never=True)))
        self.assert_is_refused(ChargeReason.NEEDS_PERSON)

    def test_not_sent_allows_a_new_attempt(self) -> None:
        self.charge(returning(NotSent("no card yet", retry_in=0)))
        wait_until(lambda: self.charge().is_paid)

    def test_any_other_value_is_unknown(self) -> None:
        coroutine = self.provider.charge_async(None)  # type: ignore[arg-type]
        generator = (number for number in range(3))
        amounts: list[Any] = [0, -1, 49.0, Decimal(49), 2**63]
        values: list[object] = [
            None,
            True,
            False,
            "pay-1",
            Declined,
            coroutine,
            generator,
            Unknown("time-out"),
        ]
        values += [Charged("pay-1", amount_minor=amount) for amount in amounts]
        for number, value in enumerate(values):
            with self.subTest(value=value):
                self.name = f"value-{number}"
                # With one provider, these outcomes would pause the later charges.
                result = self.charge(returning(value), provider=self.name)
                self.assertIsInstance(result.outcome, Unknown)
                self.assertEqual(self.assert_is_refused(ChargeReason.OUTCOME_UNKNOWN).holder, "ana")
        self.assertRaises(RuntimeError, coroutine.send, None)
        self.assertEqual(list(generator), [])

    def test_an_exception_is_unknown_and_only_its_class_is_sent(self) -> None:
        for kind in (OSError, KeyboardInterrupt, SystemExit):
            with self.subTest(kind), network(self.client, "Finish", at_first()) as reports:
                self.name = kind.__name__
                self.assertRaises(kind, self.charge, raising(kind("sk_live_1")))
                wait_for(self.other, self.name, ChargeReason.OUTCOME_UNKNOWN)
                self.assertEqual(reports[0].unknown.detail, f"the function has raised {self.name}")

    def test_a_payment_with_an_odd_id_is_a_payment(self) -> None:
        ids: list[Any] = [None, "", 4711, "a\nb", "\ud800", "x" * 10_000_000, object()]
        for number, payment_id in enumerate(ids):
            with self.subTest(number):
                self.name = f"odd-{number}"
                self.assertTrue(self.charge(returning(Charged(payment_id))).is_paid)
        self.assertEqual(state_of(self.client, "odd-2").payment_id, "4711")

    def test_another_amount_taken_needs_a_person(self) -> None:
        self.charge(returning(Charged("pay-more", amount_minor=5000)))
        self.assert_is_refused(ChargeReason.PAID)
        self.assertTrue(self.charge().needs_person)

    def test_with_keys_the_next_caller_continues(self) -> None:
        self.charge(self.charges_and_times_out, keys_honoured=86400)
        wait_until(lambda: self.charge(keys_honoured=86400).is_paid)
        first, second = self.provider.payments
        self.assertEqual((first.continued, second.continued, second.key), (False, True, first.key))

    def test_a_payment_that_was_looked_up_is_recorded(self) -> None:
        key = self.charge(returning(Unknown())).state.key
        self.assertIs(self.other.report_charged(key, "pay-found").reason, ChargeReason.PAID)

    def test_not_charged_waits_and_names_the_holder(self) -> None:
        state = self.charge(returning(Unknown()), send_window=5, in_flight=1).state
        report = partial(self.other.report_not_charged, state.key, evidence="the provider's list")
        self.assertRaisesRegex(billingd.Refused, "TOO_EARLY", report, stopped_holder="ana")
        wait_until(lambda: state_of(self.other, self.name).wait == 0)
        self.assertRaisesRegex(billingd.Refused, "ana", report, stopped_holder="ben")
        report(stopped_holder="ana")
        wait_until(lambda: self.charge().is_paid)


class Refusals(Charging):
    def test_another_total_is_an_error_and_another_amount_a_reason(self) -> None:
        state = self.charge(amount_minor=100).state
        self.assertEqual((state.reason, state.due_minor), (ChargeReason.OTHER_AMOUNT, 4900))
        with self.assertRaisesRegex(billingd.Refused, "4900, as recorded"):
            self.charge(total_minor=5400)
        self.assertFalse(self.provider.payments)

    def test_a_cancelled_invoice_is_not_charged(self) -> None:
        state_of(self.client, self.name)
        billingctl("invoice", "cancel", self.name, "--reason=test")
        self.assert_is_refused(ChargeReason.CANCELLED)

    def test_wrong_arguments_are_refused_before_begin(self) -> None:
        def generator(_: Permission) -> Any:
            yield Charged()

        wrong: list[dict[str, Any]] = [
            {name: value}
            for name in ("total_minor", "amount_minor")
            for value in (49.0, Decimal(49), True, "49", -1, 2**63)
        ]
        wrong += [{"at_most_minor": value} for value in (49.0, True, "49", 2**63)]
        wrong += [{"amount_minor": 0}, {"amount_minor": 4900, "at_most_minor": 4900}]
        wrong += [{"send": send} for send in (self.provider.charge_async, generator, Charged())]
        wrong += [{"keys_honoured": True}, {"ttl": 0}, {"report_for": None}, {"request_id": b"1"}]
        with network(self.client, "Begin", at_first()) as begins:
            for arguments in wrong:
                with self.subTest(arguments):
                    self.assertRaises((TypeError, ValueError), self.charge, **arguments)
        self.assertFalse(begins)


class Leases(Charging):
    def test_a_charge_ends_the_callers_lease_without_a_loss(self) -> None:
        for number, outcome in enumerate([Charged(), Declined("no"), NotSent(), Unknown()]):
            self.name = f"leased-{number}"
            with self.subTest(outcome), self.client.lease(self.name) as lease:
                self.assertIsNone(lease.open_attempt)
                self.assertEqual(self.charge(returning(outcome), lease=lease).outcome, outcome)
                self.assertRaises(billingd.LeaseLost, self.charge, lease=lease)

    def test_the_lease_of_another_invoice_is_refused(self) -> None:
        with self.client.lease("another") as lease:
            self.assertRaisesRegex(ValueError, "another", self.charge, lease=lease)

    def test_a_plain_lease_shows_the_open_attempt(self) -> None:
        self.charge(self.charges_and_times_out, keys_honoured=86400)
        with self.other.lease(self.name) as lease:
            key = self.provider.payments[0].key
            self.assertEqual(lease.open_attempt, billingd.OpenAttempt(key, 1))

    def test_the_outcome_counts_after_the_lease_is_lost(self) -> None:
        def send(permission: Permission) -> billingd.Outcome:
            force_release(self.name)
            self.assert_is_refused(ChargeReason.OUTCOME_UNKNOWN)
            return self.provider.charge(permission)

        self.assertTrue(self.charge(send).is_paid)


class Faults(Charging):
    def test_a_lost_reply_to_begin_is_asked_for_as_a_repeat(self) -> None:
        with network(self.client, "Begin", at_first(lose_reply)) as begins:
            self.assertTrue(self.charge().is_paid)
            self.charge()
        self.assertEqual([begin.repeat for begin in begins], [False, True, False])
        first, repeat, next_call = (begin.request_id for begin in begins)
        self.assertTrue(first == repeat != next_call)
        self.assertEqual(len(self.provider.payments), 1)

    def test_a_repeat_that_overtakes_the_first_copy_gets_its_permission(self) -> None:
        delayed: list[Deliver] = []

        def delay(deliver: Deliver) -> BrokenCall:
            delayed.append(deliver)
            return BrokenCall()

        def overtake(deliver: Deliver) -> Any:
            deliver()
            return delayed[0]()

        with network(self.client, "Begin", at_first(delay, overtake)):
            self.assertTrue(self.charge().is_paid)

    def test_a_begin_without_an_answer_is_taken_back(self) -> None:
        self.client = self.enterContext(billingd.Client(ENDPOINTS, timeout=2))
        with network(self.client, "Begin", lose_reply):
            self.assertRaises(billingd.Unavailable, self.charge, ttl=300)
            wait_until_free(self.other, self.name)
        self.assertFalse(self.provider.payments)

    def test_a_permission_whose_lease_ends_before_the_repeat_is_given_back(self) -> None:
        def lose_reply_and_lease(deliver: Deliver) -> BrokenCall:
            deliver()
            force_release(self.name)
            return BrokenCall()

        with network(self.client, "Begin", at_first(lose_reply_and_lease)):
            self.assertIs(self.charge().state.reason, ChargeReason.NOT_BEFORE)
        wait_until(lambda: self.charge().is_paid)
        self.assertEqual(len(self.provider.payments), 1)

    def test_a_late_copy_of_a_refused_begin_opens_no_attempt(self) -> None:
        delayed: list[Deliver] = []

        def delay(deliver: Deliver) -> BrokenCall:
            delayed.append(deliver)
            return BrokenCall()

        self.charge(returning(Declined("no_funds", retry_in=3600)))
        with network(self.client, "Begin", at_first(delay)):
            self.assertIs(self.charge().state.reason, ChargeReason.NOT_BEFORE)
        billingctl("invoice", "retry", self.name)
        delayed[0]()
        self.assertTrue(self.charge().is_paid)

    def test_a_late_permission_is_reported_as_not_sent(self) -> None:
        def slow_reply(deliver: Deliver) -> Any:
            call = deliver()
            time.sleep(1)
            return call

        with network(self.client, "Begin", slow_reply):
            self.assertIsInstance(self.charge(send_window=1).outcome, NotSent)
        self.assertFalse(self.provider.payments)
        wait_until_free(self.other, self.name)

    def test_an_undelivered_report_has_its_key_and_outcome(self) -> None:
        with (
            network(self.client, "Finish", lose_request),
            self.assertLogs("billingd"),
            self.assertRaises(billingd.NotReported) as raised,
        ):
            self.charge(returning(Charged("pay-kept")), report_for=0.5)
        error = pickle.loads(pickle.dumps(raised.exception))
        self.assertEqual(error.outcome, Charged("pay-kept"))
        self.assertIs(self.other.report_charged(error.key, "pay-kept").reason, ChargeReason.PAID)

    def test_an_undelivered_report_does_not_replace_the_functions_exception(self) -> None:
        with (
            network(self.client, "Finish", lose_request) as reports,
            self.assertLogs("billingd"),
            self.assertRaises(KeyError) as raised,
        ):
            self.charge(raising(KeyError()), report_for=0.5)
        self.assertIn(reports[0].key, raised.exception.__notes__[0])

    def test_a_client_that_is_closed_during_the_function_still_reports(self) -> None:
        def send(permission: Permission) -> billingd.Outcome:
            self.client.close()
            return self.provider.charge(permission)

        self.assertTrue(self.charge(send).is_paid)
        self.assertRaisesRegex(ValueError, "closed", self.charge)


unittest.main()
