"""The cases that the recipes share. The provider's books judge each one."""

from dataclasses import replace
from typing import Any

import pytest
from billingd import ChargeReason

from .conftest import TOTAL, Shop
from .mock import PAGE_SIZE, Mock, Status, new_id
from .providers import Adyen, GoCardless, Mollie, Stripe

everywhere = pytest.mark.parametrize("provider", [Stripe, Adyen, Mollie, GoCardless])
with_look_up = pytest.mark.parametrize("provider", [Stripe, Mollie, GoCardless])
with_list = pytest.mark.parametrize("provider", [Mollie, GoCardless])
in_any_order = pytest.mark.parametrize("is_shuffled", [False, True])


@everywhere
def test_a_success_charges_once(shop: Shop) -> None:
    shop.collect()
    assert shop.collect().is_paid
    shop.mock.add(100, {}, "paid")  # Another sale of the same account.
    shop.deliver(is_shuffled=True)
    result = shop.collect()
    assert result.is_paid and not result.needs_person
    assert shop.booked.paid_minor == shop.mock.held - 100 == TOTAL
    [request] = shop.mock.charge_requests
    assert request.key == shop.mock.payments[0].metadata["reference"]


@everywhere
@in_any_order
def test_a_decline_waits_and_the_next_attempt_pays(shop: Shop, is_shuffled: bool) -> None:
    shop.mock.next_status = "failed"
    shop.collect()
    shop.deliver(is_shuffled)
    assert shop.collect().state.reason is ChargeReason.NOT_BEFORE
    assert (shop.mock.held, len(shop.mock.charge_requests)) == (0, 1)
    shop.mock.next_status = "paid"
    shop.retry()
    shop.deliver(is_shuffled)
    assert shop.booked.paid_minor == shop.mock.held == TOTAL
    assert not shop.booked.needs_person


@everywhere
def test_a_dead_card_or_mandate_needs_a_person(shop: Shop) -> None:
    shop.mock.next_status = "failed"
    shop.mock.is_card_stolen = True
    shop.collect()
    shop.deliver()
    assert shop.collect().state.reason is ChargeReason.NEEDS_PERSON
    assert len(shop.mock.charge_requests) == 1


@everywhere
@pytest.mark.parametrize("end", ["paid", "failed"])
def test_a_running_payment_blocks_attempts_until_it_ends(shop: Shop, end: Status) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    assert shop.retry().state.reason is ChargeReason.PENDING
    shop.mock.end(shop.mock.payments[0], end)
    if isinstance(shop.mock, Adyen):  # The others must find the end without a webhook.
        shop.deliver()
    expected = ChargeReason.PAID if end == "paid" else ChargeReason.NOT_BEFORE
    assert shop.collect().state.reason is expected
    assert shop.booked.paid_minor == shop.mock.held
    assert len(shop.mock.charge_requests) == 1


@everywhere
def test_a_payment_from_the_checkout_is_not_charged_again(shop: Shop) -> None:
    shop.check_out("paid")
    shop.deliver(is_shuffled=True)
    result = shop.collect()
    assert result.is_paid and not result.needs_person
    assert (shop.mock.held, len(shop.mock.charge_requests)) == (TOTAL, 0)


@everywhere
@pytest.mark.parametrize("end", ["paid", "failed"])
def test_a_debit_from_the_checkout_blocks_attempts_until_it_ends(shop: Shop, end: Status) -> None:
    payment = shop.check_out("running")
    shop.deliver()
    assert shop.collect().state.reason is ChargeReason.PENDING
    shop.mock.end(payment, end)
    shop.deliver(is_shuffled=True)
    shop.retry()
    shop.deliver()
    assert shop.booked.paid_minor == shop.mock.held == TOTAL
    assert not shop.booked.needs_person


@everywhere
@pytest.mark.parametrize("has_webhook", [False, True])
def test_a_lost_reply_charges_once(shop: Shop, has_webhook: bool) -> None:
    shop.recipe.collect(replace(shop.invoice, id=new_id("inv")))  # Opens the connection.
    shop.lose_reply()
    assert shop.mock.was_lost_on_reused_connection == shop.mock.keeps_connection
    assert len(shop.mock.charge_requests) == 2, "the library has repeated a request"
    if has_webhook:
        shop.deliver()
    result = shop.collect_when_due()
    assert result.is_paid and not result.needs_person
    assert shop.mock.held == 2 * TOTAL
    # Adyen has no search, so its recipe repeats the request with the same key.
    is_repeated = isinstance(shop.mock, Adyen) and not has_webhook
    assert len(shop.mock.charge_requests) == (3 if is_repeated else 2)


@with_look_up
@pytest.mark.parametrize("status", ["paid", "running"])
def test_a_payment_on_the_second_page_wins_over_failures(shop: Shop, status: Status) -> None:
    shop.mock.next_status = status
    payment = shop.lose_reply()
    for _ in range(PAGE_SIZE):  # A restore can give several attempts one reference.
        shop.mock.add(TOTAL, payment.metadata, "failed")
    state = shop.collect().state
    assert state.reason is (ChargeReason.PAID if status == "paid" else ChargeReason.PENDING)
    assert state.payment_id == payment.id
    assert shop.booked.paid_minor == shop.mock.held
    assert len(shop.mock.charge_requests) == 1


@with_look_up
def test_a_look_up_takes_no_other_payment(shop: Shop) -> None:
    payment = shop.lose_reply()
    shop.mock.payments.clear()  # The request has not arrived after all.
    shop.mock.add(TOTAL, {**payment.metadata, "reference": "OTHER"}, "paid")
    shop.mock.add(TOTAL, {}, "paid")
    assert shop.collect().state.reason is ChargeReason.OUTCOME_UNKNOWN


@with_look_up
def test_a_run_calls_again_after_an_error(
    shop: Shop, common: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(common, "WAIT_AFTER_ERROR_S", 0.1)
    invoices = {name: replace(shop.invoice, id=name) for name in (new_id("inv"), new_id("inv"))}
    shop.mock.loses_next_reply = True
    common.run(invoices, invoices.get, shop.recipe.collect)
    assert shop.mock.held == 2 * TOTAL
    assert [common.billing.get_own_invoice(name).due_minor for name in invoices] == [0, 0]


@with_look_up
def test_a_look_up_raises_while_the_provider_is_down(shop: Shop) -> None:
    shop.lose_reply()
    shop.mock.fails_reads = True
    with pytest.raises(Exception, match="down"):
        shop.collect()
    assert len(shop.mock.charge_requests) == 1


@with_list
def test_a_look_up_finds_a_chargeback(shop: Shop) -> None:
    payment = shop.lose_reply()
    chargeback = shop.mock.take_back(payment, "chargeback", TOTAL)
    result = shop.collect()
    assert result.needs_person and not result.is_paid
    assert shop.booked.paid_minor == shop.mock.held == 0
    shop.deliver()  # The news of the success comes late.
    assert shop.booked.paid_minor == 0
    shop.mock.reverse(payment, chargeback)
    shop.deliver()
    shop.retry()
    assert (shop.mock.held, len(shop.mock.charge_requests)) == (TOTAL, 1)


@with_look_up
def test_a_running_debit_hides_no_success_with_its_reference(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    shop.mock.add(TOTAL, shop.mock.payments[0].metadata, "paid")  # A restore has lost it.
    assert shop.collect().needs_person
    assert shop.booked.paid_minor == shop.mock.held == TOTAL


@with_look_up
@pytest.mark.parametrize("status", ["paid", "running"])
def test_a_second_payment_with_the_reference_needs_a_person(shop: Shop, status: Status) -> None:
    shop.mock.add(TOTAL, shop.lose_reply().metadata, status)  # A restore has lost it.
    assert shop.collect().needs_person
    assert len(shop.mock.charge_requests) == 1


@everywhere
def test_a_lost_chargeback_is_listed_and_a_retry_collects_it(shop: Shop) -> None:
    shop.mock.take_back(shop.pay(), "chargeback", TOTAL)
    shop.deliver(is_shuffled=True)
    result = shop.collect()
    assert result.needs_person and not result.is_paid
    assert shop.booked.paid_minor == shop.mock.held == 0
    shop.retry()
    shop.deliver()
    assert shop.booked.paid_minor == shop.mock.held == TOTAL


@everywhere
@in_any_order
def test_a_retry_after_a_won_chargeback_charges_nothing(shop: Shop, is_shuffled: bool) -> None:
    payment = shop.pay()
    chargeback = shop.mock.take_back(payment, "chargeback", TOTAL)
    if not is_shuffled:
        shop.deliver()
        assert shop.booked.paid_minor == 0
    shop.mock.reverse(payment, chargeback)
    shop.deliver(is_shuffled)
    result = shop.retry()
    assert result.is_paid and not result.needs_person
    assert shop.booked.paid_minor == shop.mock.held == TOTAL
    assert len(shop.mock.charge_requests) == 1


@everywhere
@in_any_order
def test_a_failed_refund_is_listed(shop: Shop, is_shuffled: bool) -> None:
    payment = shop.pay()
    refund = shop.mock.take_back(payment, "refund", 1000)
    for _ in range(PAGE_SIZE):
        shop.mock.take_back(payment, "refund", 100)
    if not is_shuffled:
        shop.deliver()
        assert TOTAL - shop.booked.refunded_minor == shop.mock.held
        assert not shop.booked.needs_person
    shop.mock.reverse(payment, refund)
    shop.deliver(is_shuffled)
    assert TOTAL - shop.booked.refunded_minor == shop.mock.held == TOTAL - PAGE_SIZE * 100
    assert shop.collect().needs_person
    assert len(shop.mock.charge_requests) == 1


@pytest.mark.parametrize("provider", [Stripe, Adyen, GoCardless])
def test_a_forged_webhook_is_refused(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    payment = shop.mock.payments[0]
    shop.mock.webhooks.clear()
    shop.mock.end(payment, "failed")
    [(body, *signature)] = shop.mock.webhooks
    true, false = {
        Stripe: (b"payment_failed", b"succeeded"),
        Adyen: (b'"false"', b'"true"'),
        GoCardless: (b'"failed"', b'"confirmed"'),
    }[type(shop.mock)]
    assert true in body
    with pytest.raises(Exception) as refusal:
        shop.recipe.on_webhook(body.replace(true, false), *signature)
    assert "signature" in repr(refusal.value).lower()
    assert shop.booked.state.reason is ChargeReason.PENDING


@pytest.mark.parametrize("provider", [Stripe])
def test_a_currency_with_an_unchecked_unit_is_refused(shop: Shop) -> None:
    with pytest.raises(ValueError, match="MGA"):
        replace(shop.invoice, currency="MGA")


@everywhere
def test_a_library_reaches_only_its_mock(shop: Shop, provider: type[Mock]) -> None:
    other = provider()
    with other.serving() as address:
        other.point(shop.recipe)
        with pytest.raises(Exception, match="is not the mock"):
            shop.collect()
    assert not other.charge_requests
    assert shop.refused.pop() == address
