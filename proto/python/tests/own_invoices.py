"""An application changes its invoice: versions, cancellations, retries, transfers, credit notes."""

import asyncio
import dataclasses
import pickle
import unittest
import uuid
from datetime import UTC, datetime
from typing import Any
from unittest import mock

import billingd
from billingd import ChargeReason
from billingd._channels import Channels
from billingd._messages import CLASSES
from charging import (
    DEBT,
    Charging,
    at_first,
    is_listed,
    lose_reply,
    network,
    raising,
    returning,
    wait_until_free,
)
from support import billingctl

DECLINED_FOR_GOOD = returning(billingd.Declined("customer_not_found", never=True))


class Versions(Charging):
    def amounts(self) -> list[int]:
        return [permission.amount_minor for permission in self.provider.payments]

    def test_a_late_fee_is_one_argument(self) -> None:
        self.charge(returning(billingd.Declined("no_funds", retry_in=1)), version=0)
        self.charge(total_minor=5400, amount_minor=1, version=1)
        outdated = self.charge(version=0)
        self.assertEqual((outdated.outcome, outdated.state.reason), (None, ChargeReason.OUTDATED))
        with self.assertRaisesRegex(billingd.Refused, "total_minor must be 5400"):
            self.charge(total_minor=5500, version=1)
        self.client.retry_own_invoice(self.name, retry_id="fee")
        self.assertTrue(self.charge(total_minor=5400, version=1).is_paid)
        self.assertEqual(self.amounts(), [5400])

    def test_a_fee_after_the_payment_is_listed_and_not_charged(self) -> None:
        paid = self.charge(version=1).state
        state = self.charge(total_minor=5400, version=2).state
        self.assertEqual(
            (state.reason, state.payment_id, state.total_minor),
            (ChargeReason.PAID, paid.payment_id, 5400),
        )
        self.assertTrue(is_listed(self.name))
        self.assertTrue(self.client.get_own_invoice(self.name).needs_person)
        self.assertEqual(self.amounts(), [4900])

    def test_a_retry_with_its_amount_collects_a_fee_after_the_payment(self) -> None:
        self.charge(version=1)
        self.charge(total_minor=5400, version=2)
        retry = self.client.retry_own_invoice
        self.assertRaises(ValueError, retry, self.name, retry_id="fee", amount_minor=0)
        self.assertRaises(TypeError, retry, self.name, retry_id="fee", amount_minor=None)
        self.assertRaises(billingd.Refused, retry, self.name, retry_id="fee", amount_minor=400)
        awaited = self.client.retry_own_invoice_async(self.name, retry_id="fee", amount_minor=500)
        self.assertEqual(asyncio.run(awaited).due_minor, 500)
        result = self.charge(total_minor=5400, at_most_minor=5400, version=2)
        self.assertEqual((result.is_paid, result.needs_person), (True, False))
        self.assertEqual(self.amounts(), [4900, 500])

    def test_a_lower_total_after_the_payment_is_the_sum_to_refund(self) -> None:
        payment_id = self.charge(version=1, customer_id=self.name).state.payment_id
        self.assertEqual(self.client.get_own_invoice(self.name).to_refund_minor, 0)
        self.assertTrue(self.charge(total_minor=4000, version=2, customer_id=self.name).is_paid)
        invoice = self.client.get_own_invoice(self.name)
        self.assertEqual((invoice.to_refund_minor, invoice.needs_person), (900, True))
        self.assertEqual(dataclasses.asdict(invoice)["to_refund_minor"], 900)
        refund = billingd.Refunded(payment_id, refund_id=f"re-{self.name}", amount_minor=900)
        self.client.report_payment(self.name, refund, at=datetime.now(UTC))
        invoice = self.client.get_own_invoice(self.name)
        self.assertEqual((invoice.to_refund_minor, invoice.needs_person), (0, False))

    def test_a_higher_version_corrects_the_customer(self) -> None:
        self.charge(DECLINED_FOR_GOOD, customer_id=12, version=1)
        self.charge(customer_id=912, currency="USD", version=2)
        invoice = self.client.retry_own_invoice(self.name, retry_id=uuid.uuid4())  # type: ignore[arg-type]
        self.assertEqual((invoice.customer_id, invoice.currency), ("912", "USD"))
        self.assertTrue(self.charge(customer_id=912, currency="USD", version=2).is_paid)

    def test_a_paid_invoice_refuses_another_customer_or_currency(self) -> None:
        self.charge(version=1)
        self.assertRaises(billingd.Refused, self.charge, customer_id="cus_other", version=1)
        self.assertRaises(billingd.Refused, self.charge, currency="USD")
        self.assertEqual(self.amounts(), [4900])

    def test_the_error_for_another_total_has_the_key_and_then_the_payment(self) -> None:
        key = self.charge(self.charges_and_times_out).state.key
        state = self.state_in_error()
        self.assertEqual((state.reason, state.key), (ChargeReason.OUTCOME_UNKNOWN, key))
        self.client.report_charged(key, f"pay-{key}")
        state = self.state_in_error()
        self.assertEqual((state.payment_id, state.total_minor), (f"pay-{key}", 4900))

    def state_in_error(self) -> billingd.ChargeState:
        with self.assertRaises(billingd.Refused) as raised:
            self.charge(total_minor=5400)
        self.assertEqual(raised.exception.reason, "INVALID_ARGUMENT")
        # A job queue sends exceptions to other processes.
        state: billingd.ChargeState = pickle.loads(pickle.dumps(raised.exception)).state
        return state

    def test_a_wrong_version_raises_before_anything_is_sent(self) -> None:
        for version in (-1, 2**64, 1.0, "1", True, datetime.now(UTC)):
            with self.subTest(version), self.assertRaises((TypeError, ValueError)):
                self.charge(version=version)
        self.assertRaisesRegex(
            billingd.Refused, "NOT_FOUND", self.client.get_own_invoice, self.name
        )


class Changes(Charging):
    def entry(self, kind: str, amount_minor: int) -> dict[str, Any]:
        return {"id": f"{kind}-{self.name}", "amount_minor": amount_minor, "currency": "EUR"}

    def test_a_cancellation_before_the_first_charge_holds(self) -> None:
        for _ in range(2):
            invoice = self.client.cancel_own_invoice(self.name, reason="void")
            self.assertEqual(
                (invoice.state.reason, invoice.version), (ChargeReason.CANCELLED, None)
            )
        self.assert_is_refused(ChargeReason.CANCELLED)

    def test_a_paid_invoice_is_not_cancelled(self) -> None:
        self.charge()
        self.assertRaises(billingd.Refused, self.client.cancel_own_invoice, self.name)

    def test_entries_count_once_although_their_answers_are_lost(self) -> None:
        wait_until_free(self.client, self.name)
        with network(self.client, "RecordOwnTransfer", at_first(lose_reply)) as sent:
            self.client.record_own_transfer(self.name, **self.entry("bank", 2000))
        self.assertEqual(len(sent), 2)
        for _ in range(2):
            note = self.entry("note", 900)
            invoice = self.client.record_own_credit_note(self.name, **note, at=datetime.now(UTC))
        sums = invoice.total_minor, invoice.paid_minor, invoice.credited_minor, invoice.due_minor
        self.assertEqual(sums, (4900, 2000, 900, 2000))
        self.assertEqual(self.assert_is_refused(ChargeReason.OTHER_AMOUNT).due_minor, 2000)
        self.assertTrue(self.charge(amount_minor=2000).is_paid)

    def test_a_late_repeat_of_a_retry_charges_no_returned_money(self) -> None:
        self.charge(DECLINED_FOR_GOOD)
        self.client.retry_own_invoice(self.name, retry_id="card-2")
        payment_id = self.charge().state.payment_id
        returned = billingd.Returned(payment_id, return_id=f"back-{self.name}", amount_minor=4900)
        self.client.report_payment(self.name, returned)
        invoice = self.client.retry_own_invoice(self.name, retry_id="card-2")
        self.assertEqual((invoice.returned_minor, invoice.needs_person), (4900, True))
        self.assert_is_refused(ChargeReason.NEEDS_PERSON)

    def test_each_call_can_be_awaited(self) -> None:
        async def change() -> billingd.OwnInvoice:
            client = self.client
            await client.record_own_credit_note_async(self.name, **self.entry("note", 900))
            await client.retry_own_invoice_async(self.name, retry_id="card-2")
            await client.record_own_transfer_async(self.name, **self.entry("bank", 2000))
            self.assertEqual((await client.get_own_invoice_async(self.name)).due_minor, 2000)
            return await client.cancel_own_invoice_async(self.name)

        self.charge(DECLINED_FOR_GOOD, version=0)
        invoice = asyncio.run(change())
        self.assertEqual((invoice.due_minor, invoice.version), (0, 0))


class Amounts(Charging):
    def transfer(self, amount_minor: int) -> None:
        self.client.record_own_transfer(
            self.name, id=self.name, amount_minor=amount_minor, currency="EUR"
        )

    def test_a_total_of_zero_is_paid_and_sends_nothing(self) -> None:
        for _ in range(2):
            result = self.charge(total_minor=0, at_most_minor=0)
            self.assertEqual((result.is_paid, result.call_again_in), (True, None))
            self.assertFalse(result.needs_person)
        self.assertFalse(self.provider.payments)
        free: dict[str, Any] = DEBT | {"total_minor": 0}
        invoice = self.client.submit_own_invoice(f"{self.name}-submitted", **free)
        self.assertIs(invoice.state.reason, ChargeReason.PAID)

    def test_an_overpaid_invoice_is_paid(self) -> None:
        self.charge(customer_id=self.name)
        self.transfer(4900)
        self.assertTrue(self.charge(customer_id=self.name).is_paid)

    def test_the_permission_is_for_what_is_due_if_that_is_no_more(self) -> None:
        self.transfer(2000)
        for at_most_minor in 2899, 0, -100:
            state = self.charge(at_most_minor=at_most_minor).state
            self.assertEqual((state.reason, state.due_minor), (ChargeReason.OTHER_AMOUNT, 2900))
        send = self.provider.charge_async
        charge = self.client.charge_once_async(self.name, **DEBT, at_most_minor=4900, send=send)
        self.assertTrue(asyncio.run(charge).is_paid)
        self.assertEqual([payment.amount_minor for payment in self.provider.payments], [2900])

    def test_a_check_compares_a_spelled_amount_with_that_of_the_permission(self) -> None:
        paid = billingd.Charged("pay-spelled", amount_minor="2900")  # type: ignore[arg-type]
        answers = iter([billingd.NoPayment(), paid])
        self.transfer(2000)
        look_up = {"look_up": lambda _: next(answers), "in_flight": 3600, "provider": "spells"}
        with self.assertNoLogs("billingd"):
            self.assertTrue(self.charge(returning(paid), at_most_minor=4900, **look_up).is_paid)
        self.assertEqual(list(answers), [])

    def test_a_bound_of_none_does_not_stand_for_the_total(self) -> None:
        self.assertRaisesRegex(TypeError, "at_most_minor", self.charge, at_most_minor=None)
        self.assertFalse(self.provider.payments)

    def test_a_node_that_ignores_at_most_minor_charges_nothing(self) -> None:
        send = Channels.send

        def forget(channels: Channels, node: int, path: str, request: bytes, timeout: float) -> Any:
            if path.endswith("/Begin"):
                begin = CLASSES["BeginRequest"].FromString(request)
                begin.ClearField("at_most_minor")
                request = begin.SerializeToString()
            return send(channels, node, path, request, timeout)

        with mock.patch.object(Channels, "send", forget):
            self.assertRaisesRegex(billingd.Refused, "Upgrade", self.charge, at_most_minor=0)
        self.assertFalse(self.provider.payments)
        self.assert_is_refused(ChargeReason.NOT_BEFORE)


class Instalments(Charging):
    """The steps of "Split into instalments" in docs/clients/invoice-changes.md."""

    def charge(self, send: Any = None, **arguments: Any) -> billingd.ChargeResult:
        # With one customer, an excess could be meant for another test's invoice.
        return super().charge(send, customer_id=self.name, **arguments)

    def credit_the_rest(self) -> None:
        invoice = self.client.get_own_invoice(self.name)
        self.paid_minor = invoice.paid_minor
        self.client.record_own_credit_note(
            self.name, id="rest", amount_minor=invoice.due_minor, currency="EUR"
        )

    def may_split(self, **arguments: Any) -> bool:
        result = self.charge(raising(AssertionError("charged")), **arguments)
        invoice = self.client.get_own_invoice(self.name)
        is_unchanged = invoice.paid_minor == self.paid_minor and not invoice.needs_person
        return result.call_again_in is None and is_unchanged

    def test_a_running_debit_must_fail_first(self) -> None:
        self.charge(returning(billingd.Pending(self.name)))
        self.credit_the_rest()
        self.assertFalse(self.may_split())
        self.client.report_payment(self.name, billingd.Failed(self.name, "no_funds"))
        self.assertTrue(self.may_split())

    def test_a_debit_that_a_person_keeps_stops_the_split(self) -> None:
        self.charge(returning(billingd.Pending(self.name)))
        self.credit_the_rest()
        self.client.report_payment(self.name, billingd.Charged(self.name))
        self.assertTrue(is_listed(self.name))
        billingctl("invoice", "answer", self.name, "--keep", self.name, "49.00")
        self.assertFalse(is_listed(self.name))
        self.assertFalse(self.may_split())

    def test_a_payment_whose_reply_was_lost_stops_the_split(self) -> None:
        look_up = {"look_up": returning(billingd.Charged(self.name)), "in_flight": 1}
        self.charge(self.charges_and_times_out)
        self.credit_the_rest()
        self.assertFalse(self.may_split(**look_up))
        self.assertEqual(self.client.get_own_invoice(self.name).to_refund_minor, 4900)

    def test_a_transfer_after_the_note_stops_the_split(self) -> None:
        self.charge(DECLINED_FOR_GOOD)
        self.credit_the_rest()
        self.client.record_own_transfer(self.name, id=self.name, amount_minor=100, currency="EUR")
        self.assertFalse(self.may_split())
        self.assertTrue(is_listed(self.name))

    def test_a_later_return_is_due_on_the_old_invoice(self) -> None:
        self.charge(returning(billingd.Charged(self.name)))
        first = billingd.Returned(self.name, return_id="back-1", amount_minor=3000)
        self.client.report_payment(self.name, first)
        self.credit_the_rest()
        self.assertTrue(self.may_split())
        second = billingd.Returned(self.name, return_id="back-2", amount_minor=1900)
        self.client.report_payment(self.name, second)
        invoice = self.client.get_own_invoice(self.name)
        self.assertEqual((invoice.due_minor, invoice.needs_person), (1900, True))


unittest.main()
