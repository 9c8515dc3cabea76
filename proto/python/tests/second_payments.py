"""Ordinary accidents and mistakes after which a customer must not pay twice unseen."""

import unittest
from contextlib import suppress

from billingd import Charged, ChargeReason, LookUp, NoAnswer, NoPayment, NotSent, Permission
from billingd.testing import start_node
from charging import is_listed, raising, returning
from shop import Shop
from support import wait_until


class PaymentsThatTheLedgerLacks(Shop):
    def test_a_new_cluster_finds_what_the_lost_one_has_charged(self) -> None:
        for _ in range(2):
            with start_node("--ledger-id=shop") as node:
                self.client = node.client
                self.assertTrue(self.collect(send_window=60).is_paid)
        self.assertEqual(len(self.books), 1)

    def test_a_search_by_reference_finds_that_too(self) -> None:
        for _ in range(2):
            with start_node("--ledger-id=shop") as node:
                self.client = node.client
                self.assertTrue(self.collect(look_up=self.by_reference, send_window=60).is_paid)
        self.assertEqual(len(self.books), 1)

    def by_reference(self, attempt: LookUp) -> Charged | NoPayment:
        found = (one.status for one in self.books if one.reference == attempt.reference)
        return next(found, NoPayment())

    def test_a_payment_at_the_checkout_counts_before_its_webhook(self) -> None:
        self.pay_at_the_checkout()
        result = self.collect()
        self.assertEqual((result.is_paid, result.needs_person, len(self.books)), (True, False, 1))

    def test_another_customer_currency_or_amount_at_the_checkout_needs_a_person(self) -> None:
        for field, value in ("customer_id", "cus-other"), ("currency", "USD"), ("amount_minor", 49):
            with self.subTest(field):
                self.name = f"{self.name}-{field}"
                self.pay_at_the_checkout(**{field: value})
                self.assertTrue(self.collect().needs_person)
                self.assertEqual(len(self.payments()), 1)

    def test_a_webhook_about_dollars_pays_no_invoice_in_euros_unseen(self) -> None:
        self.client.report_payment(self.name, self.pay_at_the_checkout(currency="USD").status)
        self.assertIsNone(self.collect().outcome)
        self.assertTrue(is_listed(self.name))

    def test_the_check_lists_a_request_that_the_http_library_has_repeated(self) -> None:
        def pays_twice(permission: Permission) -> Charged:
            self.pay(permission)
            return self.pay(permission)

        self.prove_the_look_up()
        self.assertFalse(self.attempt(send=pays_twice).needs_person)
        wait_until(lambda: self.collect().needs_person)
        self.assertTrue(is_listed(self.name))

    def test_a_payment_that_send_has_called_not_sent_is_found_before_the_retry(self) -> None:
        def denies_its_payment(permission: Permission) -> NotSent:
            self.pay(permission)
            return NotSent("the connection broke", retry_in=1)

        self.attempt(send=denies_its_payment, look_up=self.by_reference, in_flight=36 * 3600)
        wait_until(lambda: self.collect(look_up=self.by_reference).needs_person)
        self.assertEqual(self.client.get_own_invoice(self.name).paid_minor, 4900)
        self.assertEqual(len(self.books), 1)


class LostRequests(Shop):
    def test_after_no_answer_a_proven_look_up_permits_the_next_attempt(self) -> None:
        self.prove_the_look_up()
        lost = self.attempt(send=returning(NoAnswer("status 503")))
        self.assertEqual(lost.outcome, NoAnswer("status 503"))
        wait_until(lambda: self.collect().is_paid)
        (payment,) = self.payments()
        self.assertNotEqual(payment.reference, lost.state.reference)
        self.assertFalse(is_listed(self.name))

    def test_after_a_job_queues_time_out_the_late_job_is_the_only_payment(self) -> None:
        class JobTimeout(Exception):
            pass

        jobs: list[Permission] = []

        def hands_over(permission: Permission) -> None:
            jobs.append(permission)
            raise JobTimeout

        self.prove_the_look_up()
        self.assertRaises(JobTimeout, self.attempt, send=hands_over)
        wait_until(lambda: self.collect(send=hands_over).needs_person)
        (job,) = jobs
        self.pay(job)
        wait_until(lambda: self.collect().is_paid)
        self.assertEqual(len(self.payments()), 1)

    def test_a_look_up_that_has_never_found_a_payment_ends_no_attempt(self) -> None:
        def pays_and_raises(permission: Permission) -> None:
            self.pay(permission)
            raise ConnectionResetError

        blind = self.search_the_wrong_field
        for number in range(3):
            self.attempt(invoice_id=f"paid-{number}-{self.name}", look_up=blind)
        for send in self.pay_and_lose_the_reply, pays_and_raises:
            with self.subTest(send.__name__):
                self.name = f"{self.name}-{send.__name__}"
                with suppress(ConnectionResetError):
                    self.attempt(send=send, look_up=blind)
                self.wait_out_the_flight()
                state = self.collect(look_up=blind).state
                self.assertIs(state.reason, ChargeReason.OUTCOME_UNKNOWN)
                self.assertTrue(self.asked[-1].is_open)
                self.assertEqual(len(self.payments()), 1)

    def test_the_proof_of_another_provider_ends_no_attempt(self) -> None:
        other = f"other-{self.name}"
        self.prove_the_look_up()
        self.attempt(send=returning(NoAnswer()), provider=other)
        self.wait_out_the_flight()
        for provider in other, None:
            result = self.collect(send=raising(AssertionError("ran")), provider=provider)
            self.assertIs(result.state.reason, ChargeReason.OUTCOME_UNKNOWN)

    def test_a_missed_check_withdraws_the_proof_until_that_payment_is_found(self) -> None:
        paid = f"paid-{self.name}"
        blind = self.search_the_wrong_field
        self.prove_the_look_up()
        self.attempt(invoice_id=paid)
        self.asked.clear()
        wait_until(lambda: self.collect(invoice_id=paid, look_up=blind).is_paid and self.asked)
        self.attempt(send=returning(NoAnswer()))
        self.wait_out_the_flight()
        self.assertIs(self.collect().state.reason, ChargeReason.OUTCOME_UNKNOWN)
        self.collect(invoice_id=paid)
        wait_until(lambda: self.collect().is_paid)


unittest.main()
