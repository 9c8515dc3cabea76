"""The cases that only one provider has."""

import json
from typing import Any

import pytest
from billingd import ChargeReason, Declined, NoAnswer, NotSent

from .conftest import TOTAL, Shop
from .mock import MoneyBack, new_id
from .providers import Adyen, GoCardless, Mollie, Stripe

stripe = pytest.mark.parametrize("provider", [Stripe])
adyen = pytest.mark.parametrize("provider", [Adyen])
mollie = pytest.mark.parametrize("provider", [Mollie])
gocardless = pytest.mark.parametrize("provider", [GoCardless])


@stripe
@pytest.mark.parametrize("is_reply_lost", [False, True])
def test_a_declined_intent_is_cancelled(shop: Shop, is_reply_lost: bool) -> None:
    shop.mock.next_status = "failed"
    if is_reply_lost:
        shop.lose_reply()
    shop.collect()
    [payment] = shop.mock.payments
    assert shop.mock.cancelled == {payment.id}


@stripe
@pytest.mark.parametrize("metadata", [{}, {"reference": "of an old job"}])
def test_a_look_up_cancels_no_intent_of_others(shop: Shop, metadata: dict[str, str]) -> None:
    shop.mock.add(TOTAL, {"invoice_id": shop.invoice.id, **metadata}, "failed")
    assert shop.collect().is_paid
    assert not shop.mock.cancelled


@stripe
def test_a_lost_request_is_repeated_with_its_key(shop: Shop) -> None:
    shop.mock.next_error = 503, {"error": {"message": "down"}}
    assert isinstance(shop.collect().outcome, NoAnswer)
    assert shop.collect_again().is_paid
    first, second = shop.mock.charge_requests
    assert first.key == second.key


@stripe
def test_a_repeated_decline_finds_its_intent_cancelled(shop: Shop) -> None:
    shop.mock.next_status = "failed"
    shop.lose_reply()
    assert shop.collect_again().outcome == Declined("insufficient_funds")
    assert len(shop.mock.payments) == 1


@stripe
@pytest.mark.parametrize("code", ["insufficient_funds", "account_closed"])
def test_a_debit_is_repeated_only_for_lack_of_funds(shop: Shop, code: str) -> None:
    shop.mock.next_status = "running"
    shop.mock.method_type = "sepa_debit"
    shop.mock.decline_code = code
    shop.collect()
    shop.mock.end(shop.mock.payments[0], "failed")
    expected = ChargeReason.NEEDS_PERSON if code == "account_closed" else ChargeReason.NOT_BEFORE
    assert shop.collect().state.reason is expected


@stripe
@pytest.mark.parametrize("method", ["ideal", "sepa_debit"])
@pytest.mark.parametrize("is_known", [False, True])
def test_a_running_checkout_that_fails_frees_the_invoice(
    shop: Shop, method: str, is_known: bool
) -> None:
    shop.mock.method_type = method
    payment = shop.check_out("running")
    if is_known:
        shop.deliver()
        assert shop.collect().state.reason is ChargeReason.PENDING
    shop.mock.end(payment, "failed")
    shop.deliver(is_shuffled=True)
    shop.collect()
    assert shop.retry().is_paid
    assert shop.mock.held == TOTAL and not shop.mock.cancelled


@stripe
def test_a_call_frees_an_invoice_whose_checkout_has_failed(shop: Shop, common: Any) -> None:
    shop.mock.method_type = "ideal"
    payment = shop.check_out("running")
    shop.deliver()
    shop.mock.end(payment, "failed")
    shop.deliver()
    assert common.submit(shop.invoice, shop.recipe.PROVIDER).state.reason is ChargeReason.PENDING
    shop.collect()
    assert shop.booked.state.reason is ChargeReason.NOT_BEFORE


@stripe
@pytest.mark.parametrize("news", ["in order", "shuffled", "from the look-up"])
def test_a_dispute_that_is_lost_after_a_part_refund_stays_lost(shop: Shop, news: str) -> None:
    payment = shop.lose_reply() if news == "from the look-up" else shop.pay()
    shop.mock.take_back(payment, "refund", 500)
    dispute = shop.mock.take_back(payment, "chargeback", TOTAL)
    dispute.reinstated = 500
    shop.mock.announce(payment, dispute)
    if news != "from the look-up":
        shop.deliver(is_shuffled=news == "shuffled")
    result = shop.collect()
    assert result.needs_person and not result.is_paid
    assert shop.booked.paid_minor - shop.booked.refunded_minor == shop.mock.held == 0
    assert shop.booked.due_minor == TOTAL - 500


@stripe
@pytest.mark.parametrize(("status", "paid"), [("won", TOTAL), ("lost", 0)])
def test_in_another_currency_only_a_won_dispute_is_reversed(
    shop: Shop, status: str, paid: int
) -> None:
    payment = shop.pay()
    dispute = shop.mock.shown_back(payment, shop.mock.take_back(payment, "chargeback", TOTAL))
    moves = [{"amount": -7000, "currency": "cad"}, {"amount": 6900, "currency": "cad"}]
    dispute.update(status=status, balance_transactions=moves)
    shop.mock.queue("charge.dispute.funds_reinstated", dispute)
    shop.deliver()
    assert shop.booked.paid_minor == paid


@stripe
@pytest.mark.parametrize("method", ["card", "ideal"])
def test_a_second_try_at_the_checkout_needs_no_person(shop: Shop, method: str) -> None:
    payment = shop.check_out("failed")
    shop.mock.webhooks.clear()
    error = {"last_payment_error": {"payment_method": {"type": method}}}
    shop.mock.queue("payment_intent.payment_failed", {**shop.mock.intent(payment), **error})
    shop.mock.end(payment, "paid")
    shop.deliver()
    result = shop.collect()
    assert result.is_paid and not result.needs_person


@stripe
def test_an_inquiry_moves_no_money(shop: Shop) -> None:
    inquiry = {"id": "du_inquiry", "payment_intent": shop.pay().id, "amount": TOTAL}
    shop.mock.queue("charge.dispute.created", inquiry)
    shop.deliver()
    assert shop.retry().is_paid
    assert shop.mock.held == TOTAL


@adyen
def test_a_repeated_request_that_is_declined_begins_no_attempt(shop: Shop) -> None:
    shop.mock.next_status = "failed"
    shop.lose_reply()
    shop.collect_when_due()
    shop.deliver()
    assert shop.retry().state.reason is ChargeReason.OUTCOME_UNKNOWN
    assert len(shop.mock.charge_requests) == 2
    assert len(shop.mock.payments) == 1


@adyen
@pytest.mark.parametrize("is_shuffled", [False, True])
def test_a_second_chargeback_has_the_first_ones_id(shop: Shop, is_shuffled: bool) -> None:
    payment = shop.pay()
    chargeback = shop.mock.take_back(payment, "chargeback", TOTAL)
    shop.mock.reverse(payment, chargeback)
    chargeback.reversed_at = None
    shop.mock.queue("SECOND_CHARGEBACK", payment, chargeback)
    shop.deliver(is_shuffled)
    assert shop.booked.paid_minor == shop.mock.held == 0
    assert shop.collect().needs_person


@adyen
@pytest.mark.parametrize("code", ["CAPTURE_FAILED", "CAPTURE"])
def test_a_failed_capture_needs_a_person(shop: Shop, code: str) -> None:
    payment = shop.pay()
    shop.mock.queue("CAPTURE", payment)
    shop.deliver()
    assert not shop.collect().needs_person
    payment.status = "failed"
    shop.mock.queue(code, payment)
    shop.deliver()
    assert shop.collect().needs_person


@adyen
@pytest.mark.parametrize(
    "code", ["SETTLED_REVERSED", "PREARBITRATION_LOST", "SCHEME_ARBITRATION_LOST"]
)
def test_money_that_adyen_takes_back_is_due_again(shop: Shop, code: str) -> None:
    back = MoneyBack("chargeback", new_id("77"), TOTAL, shop.mock.now())
    shop.mock.queue(code, shop.pay(), back)
    shop.deliver(is_shuffled=True)
    assert shop.collect().needs_person
    assert shop.booked.due_minor == TOTAL


@adyen
def test_a_request_has_each_field_that_adyen_requires(shop: Shop) -> None:
    shop.collect()
    fields = json.loads(shop.mock.charge_requests[0].body)
    required = "amount", "merchantAccount", "paymentMethod", "reference", "returnUrl"
    assert all(fields.get(name) for name in required)


@adyen
def test_the_result_error_is_a_decline(shop: Shop) -> None:
    shop.mock.next_status = "failed"
    shop.mock.failure_result = "Error"
    assert shop.collect().state.reason is ChargeReason.NOT_BEFORE


@adyen
def test_a_closed_offer_frees_the_invoice(shop: Shop) -> None:
    payment = shop.check_out("running")
    assert shop.collect().state.reason is ChargeReason.PENDING
    payment.status = "failed"
    shop.mock.queue("OFFER_CLOSED", payment)
    shop.deliver()
    assert shop.retry().is_paid
    assert shop.mock.held == TOTAL


@adyen
def test_an_offer_that_closes_after_the_charge_needs_no_person(shop: Shop) -> None:
    shop.pay()
    payment = shop.check_out("failed")
    shop.mock.webhooks.clear()
    shop.mock.queue("OFFER_CLOSED", payment)
    shop.deliver()
    result = shop.collect()
    assert result.is_paid and not result.needs_person


@adyen
@pytest.mark.parametrize("forgery", ["unsigned", "behind a true item", "around a true item"])
def test_each_item_needs_its_own_signature(shop: Shop, forgery: str) -> None:
    shop.collect()
    [(body,)] = shop.mock.webhooks
    [true] = json.loads(body)["notificationItems"]
    item = {**true["NotificationRequestItem"], "eventCode": "CHARGEBACK"}
    item.update(originalReference=item["pspReference"], pspReference="forged")
    items = [{"NotificationRequestItem": item}]
    if forgery == "unsigned":
        del item["additionalData"]
    elif forgery == "behind a true item":
        items.insert(0, true)
    else:
        item["notificationItems"] = [true]
    with pytest.raises(PermissionError):
        shop.recipe.on_webhook(json.dumps({"notificationItems": items}).encode())
    assert shop.retry().is_paid
    assert shop.mock.held == TOTAL


@mollie
def test_a_forged_webhook_only_reads_the_payment(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    payment = shop.mock.payments[0]
    shop.mock.reads = 0
    with pytest.raises(ValueError):
        shop.recipe.on_webhook(f"{payment.id}/refunds")
    assert shop.mock.reads == 0
    shop.recipe.on_webhook(payment.id)
    assert shop.booked.state.reason is ChargeReason.PENDING


@gocardless
def test_a_mandate_of_another_customer_is_not_charged(shop: Shop) -> None:
    shop.mock.mandate_owner = "another"
    assert shop.collect().outcome == Declined("mandate_of_another_customer", never=True)
    assert not shop.mock.charge_requests


@gocardless
def test_a_mandate_that_cannot_be_read_is_not_charged(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shop.recipe, "look_up", lambda *_: [])
    shop.mock.fails_reads = True
    assert isinstance(shop.collect().outcome, NotSent)
    assert not shop.mock.charge_requests


@gocardless
def test_a_retry_finds_a_returned_debit_that_runs_again(shop: Shop) -> None:
    payment = shop.pay()
    shop.mock.end(payment, "failed")
    shop.deliver()
    payment.status = "running"
    shop.mock.queue("payment", payment.id, "resubmission_requested")
    assert not shop.retry().is_paid
    assert len(shop.mock.charge_requests) == 1


@gocardless
@pytest.mark.parametrize("is_shuffled", [False, True])
def test_a_failure_after_the_payout_is_a_return(shop: Shop, is_shuffled: bool) -> None:
    shop.collect()
    if not is_shuffled:
        shop.deliver()
    shop.mock.end(shop.mock.payments[0], "failed")
    shop.deliver(is_shuffled)
    assert shop.booked.paid_minor == shop.mock.held == 0
    assert shop.collect().needs_person
    shop.retry()
    shop.deliver()
    assert shop.booked.paid_minor == shop.mock.held == TOTAL


@gocardless
def test_a_failure_that_gocardless_retries_is_pending(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    [payment] = shop.mock.payments
    payment.status = "failed"
    shop.mock.queue("payment", payment.id, "failed", will_retry=True)
    assert shop.collect().state.reason is ChargeReason.PENDING
    shop.deliver()
    assert shop.retry().state.reason is ChargeReason.PENDING
    shop.mock.queue("payment", payment.id, "resubmission_requested")
    shop.mock.end(payment, "paid")
    shop.deliver(is_shuffled=True)
    assert shop.booked.paid_minor == shop.mock.held == TOTAL
    assert not shop.booked.needs_person
