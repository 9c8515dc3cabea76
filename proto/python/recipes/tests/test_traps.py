"""The cases that only one provider has."""

import json

import pytest
from billingd import ChargeReason

from .conftest import TOTAL, Shop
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
def test_a_failed_capture_needs_a_person(shop: Shop) -> None:
    shop.mock.queue("CAPTURE_FAILED", shop.pay())
    shop.deliver()
    assert shop.collect().needs_person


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
    with pytest.raises(ValueError):
        shop.recipe.on_webhook(f"{payment.id}/refunds")
    assert shop.mock.reads == 0
    shop.recipe.on_webhook(payment.id)
    assert shop.booked.state.reason is ChargeReason.PENDING


@mollie
def test_a_retry_finds_a_win_that_had_no_webhook(shop: Shop) -> None:
    payment = shop.pay()
    chargeback = shop.mock.take_back(payment, "chargeback", TOTAL)
    shop.deliver()
    shop.mock.reverse(payment, chargeback)
    shop.recipe.retry(shop.invoice, "new card")
    assert shop.collect().is_paid
    assert shop.mock.held == TOTAL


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
