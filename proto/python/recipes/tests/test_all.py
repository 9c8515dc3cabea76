"""The cases that the recipes share. The provider's books judge each one."""

from dataclasses import replace
from typing import Any

import pytest
from billingd import ChargeReason, Declined, NoAnswer, NotSent

from .conftest import TOTAL, Shop
from .mock import PAGE_SIZE, Json, Mock, Status, new_id
from .providers import Adyen, GoCardless, Mollie, Stripe

everywhere = pytest.mark.parametrize("provider", [Stripe, Adyen, Mollie, GoCardless])
with_look_up = pytest.mark.parametrize("provider", [Stripe, Mollie, GoCardless])
in_any_order = pytest.mark.parametrize("is_shuffled", [False, True])


def stripe_error(status: int, **fields: str) -> tuple[int, Json]:
    return status, {"error": {"type": "invalid_request_error", "message": "refused", **fields}}


def adyen_error(status: int, code: str) -> tuple[int, Json]:
    return status, {"status": status, "errorCode": code, "message": "refused"}


def mollie_error(status: int) -> tuple[int, Json]:
    return status, {"status": status, "detail": "refused"}


def gocardless_error(status: int, kind: str, reason: str) -> tuple[int, Json]:
    errors = [{"reason": reason, "message": "refused"}]
    return status, {"error": {"type": kind, "code": status, "message": "refused", "errors": errors}}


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


@pytest.mark.parametrize(
    ("provider", "code", "is_final"),
    [
        (Stripe, "stolen_card", True),
        (Stripe, "expired_card", True),
        (Stripe, "authentication_required", True),
        (Stripe, "do_not_honor", False),
        (Adyen, "Blocked Card", True),
        (Adyen, "Expired Card", True),
        (Mollie, "inactive_card", True),
        (Mollie, "card_expired", True),
        (Mollie, "AC04", True),  # The bank account is closed.
        (Mollie, "AM04", False),
        (GoCardless, "bank_account_closed", True),
        (GoCardless, "refer_to_payer", False),
    ],
)
def test_only_a_dead_card_or_account_needs_a_person(shop: Shop, code: str, is_final: bool) -> None:
    shop.mock.next_status = "failed"
    shop.mock.decline_code = code
    shop.collect()
    shop.deliver()
    expected = ChargeReason.NEEDS_PERSON if is_final else ChargeReason.NOT_BEFORE
    assert shop.collect().state.reason is expected
    assert len(shop.mock.charge_requests) == 1
    shop.mock.next_status = "paid"
    shop.retry()
    assert shop.collect().is_paid


@pytest.mark.parametrize(
    ("provider", "error", "code"),
    [
        (Stripe, stripe_error(400, code="resource_missing"), "resource_missing"),
        (Stripe, stripe_error(400, code="amount_too_small"), "amount_too_small"),
        (Stripe, stripe_error(400, message="It may not be used again."), "payment_method_detached"),
        (Adyen, adyen_error(422, "800"), "contract_not_found"),
        (Adyen, adyen_error(422, "803"), "payment_detail_not_found"),
        (Mollie, mollie_error(410), "mandate_gone"),
        (
            GoCardless,
            gocardless_error(422, "invalid_state", "mandate_is_inactive"),
            "mandate_is_inactive",
        ),
        (GoCardless, gocardless_error(422, "validation_failed", "amount"), "validation_failed"),
    ],
)
def test_a_new_card_is_charged_at_once_after_a_refusal(
    shop: Shop, error: tuple[int, Json], code: str
) -> None:
    shop.mock.next_error = error
    result = shop.collect()
    assert result.outcome == Declined(code, never=True)
    assert result.needs_person
    shop.retry()
    assert shop.collect().is_paid
    assert (shop.mock.held, len(shop.mock.charge_requests)) == (TOTAL, 2)


@pytest.mark.parametrize(
    ("provider", "error"),
    [
        (Stripe, stripe_error(429, code="rate_limit")),
        (Mollie, mollie_error(429)),
        (GoCardless, gocardless_error(429, "invalid_api_usage", "rate_limit_exceeded")),
    ],
)
def test_a_rate_limit_delays_a_charge_by_a_minute_at_most(
    shop: Shop, error: tuple[int, Json]
) -> None:
    shop.mock.next_error = error
    result = shop.collect()
    assert isinstance(result.outcome, NotSent)
    assert result.state.reason is ChargeReason.NOT_BEFORE and result.state.wait <= 60
    assert len(shop.mock.charge_requests) == 1


@pytest.mark.parametrize(
    ("provider", "reply"),
    [
        (Stripe, stripe_error(500, type="api_error")),
        (Stripe, stripe_error(400, code="a_new_code")),
        (Adyen, adyen_error(500, "803")),
        (Adyen, adyen_error(429, "000")),
        (Mollie, mollie_error(503)),
        (Mollie, mollie_error(422)),
        (Mollie, (502, {})),
        (GoCardless, gocardless_error(500, "gocardless", "internal_server_error")),
        (GoCardless, gocardless_error(409, "invalid_state", "idempotent_creation_conflict")),
        (GoCardless, (502, {})),
    ],
)
def test_any_other_error_may_have_charged(shop: Shop, reply: tuple[int, Json]) -> None:
    shop.mock.next_reply = reply
    assert isinstance(shop.collect().outcome, NoAnswer)
    result = shop.collect_when_due()
    assert result.is_paid and not result.needs_person
    assert shop.mock.held == TOTAL


@with_look_up
def test_a_running_debit_costs_one_request(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    for _ in range(2 * PAGE_SIZE):
        shop.mock.add(TOTAL, {"invoice_id": new_id("inv")})
    shop.mock.reads = 0
    assert shop.collect().state.reason is ChargeReason.PENDING
    assert shop.mock.reads == 1


@with_look_up
def test_a_look_up_reads_no_other_customers_payments(shop: Shop) -> None:
    shop.mock.customer = "another"
    for _ in range(20 * PAGE_SIZE):
        shop.mock.add(100, {"invoice_id": new_id("inv")})
    shop.collect()
    assert len(shop.mock.charge_requests) == 1
    assert shop.mock.reads <= 6


@with_look_up
@pytest.mark.parametrize("status", ["paid", "running"])
def test_a_payment_without_a_webhook_stops_the_first_charge(shop: Shop, status: Status) -> None:
    shop.mock.add(TOTAL, {"invoice_id": shop.invoice.id}, status)
    result = shop.collect()
    assert result.state.reason is (ChargeReason.PAID if status == "paid" else ChargeReason.PENDING)
    assert not result.needs_person and not shop.mock.charge_requests


@pytest.mark.parametrize("provider", [Stripe, Mollie])
@pytest.mark.parametrize("end", ["paid", "failed"])
def test_an_old_jobs_debit_ends_without_a_webhook(shop: Shop, end: Status) -> None:
    payment = shop.mock.add(TOTAL, {"invoice_id": shop.invoice.id}, "running")
    assert shop.collect().state.reason is ChargeReason.PENDING
    shop.mock.end(payment, end)
    shop.collect()
    result = shop.retry()
    assert result.is_paid and not result.needs_person
    assert shop.mock.held == TOTAL


@with_look_up
def test_a_failure_at_the_checkout_does_not_stop_the_first_charge(shop: Shop) -> None:
    shop.mock.add(TOTAL, {"invoice_id": shop.invoice.id}, "failed")
    shop.collect()
    shop.deliver()
    result = shop.collect()
    assert result.is_paid and not result.needs_person


@everywhere
@pytest.mark.parametrize("has_webhook", [False, True])
def test_a_payment_in_another_currency_needs_a_person(shop: Shop, has_webhook: bool) -> None:
    shop.mock.currency = "USD"
    if has_webhook or isinstance(shop.mock, Adyen):
        shop.check_out("paid")
        shop.deliver()
    else:
        shop.mock.add(TOTAL, {"invoice_id": shop.invoice.id}, "paid")
    result = shop.collect()
    assert result.needs_person and not result.is_paid
    assert not shop.mock.charge_requests


@pytest.mark.parametrize("provider", [Stripe, Adyen, Mollie])
def test_yen_have_no_decimals(shop: Shop) -> None:
    shop.invoice = replace(shop.invoice, currency="JPY")
    assert shop.pay().currency == "JPY"
    assert not shop.booked.needs_person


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
    shop.collect()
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
def test_a_look_up_takes_no_other_invoices_payment(shop: Shop) -> None:
    shop.mock.add(TOTAL, {"invoice_id": f"{shop.invoice.id}0", "reference": "OTHER"}, "paid")
    shop.mock.add(TOTAL, {}, "paid")
    shop.collect()
    assert shop.collect().state.payment_id == shop.mock.payments[2].id


@with_look_up
def test_a_look_up_finds_the_attempt_by_its_reference_alone(shop: Shop) -> None:
    del shop.lose_reply().metadata["invoice_id"]
    assert shop.collect().is_paid
    assert len(shop.mock.charge_requests) == 1


@with_look_up
def test_a_look_up_finds_a_payment_from_an_earlier_card(shop: Shop) -> None:
    shop.lose_reply()
    assert shop.retry().is_paid
    assert len(shop.mock.charge_requests) == 1


@everywhere
def test_a_run_pays_a_submitted_invoice_once_through_a_lost_reply(shop: Shop, common: Any) -> None:
    shop.mock.loses_next_reply = True
    common.submit(shop.invoice, shop.recipe.PROVIDER)
    shop.run_until_paid()
    assert shop.booked.paid_minor == shop.mock.held == TOTAL


@everywhere
def test_a_booked_transfer_lowers_the_charge_once_billingd_knows_it(shop: Shop) -> None:
    shop.invoice = replace(shop.invoice, booked_minor=2000)
    assert shop.collect().state.reason is ChargeReason.OTHER_AMOUNT
    billing = shop.recipe.billing
    billing.record_own_transfer(
        shop.invoice.id, id=new_id("bank"), amount_minor=2000, currency="EUR"
    )
    shop.collect()
    assert shop.collect().is_paid
    assert shop.mock.held == TOTAL - 2000


@pytest.mark.parametrize(
    ("provider", "event", "can_run_again"),
    [
        (Stripe, "payment_intent.canceled", False),
        (Stripe, "payment_intent.payment_failed", True),
        (Adyen, "OFFER_CLOSED", False),
        (Adyen, "AUTHORISATION", False),
        (Mollie, "any", False),
        (GoCardless, "cancelled", False),
        (GoCardless, "failed", True),
    ],
)
def test_an_ended_checkout_delays_the_charge_only_if_it_can_run_again(
    shop: Shop, event: str, can_run_again: bool
) -> None:
    mock = shop.mock
    payment = shop.check_out("running")
    shop.deliver()
    assert shop.collect().state.reason is ChargeReason.PENDING
    payment.status, payment.changed_at = "failed", mock.now()
    match mock:
        case Stripe():
            mock.method_type = "sepa_debit"
            if not can_run_again:
                mock.cancelled.add(payment.id)
            mock.queue(event, mock.intent(payment))
        case Adyen():
            mock.queue(event, payment)
        case Mollie():
            mock.announce(payment, None)
        case GoCardless():
            mock.queue("payment", payment.id, event)
    shop.deliver()
    if can_run_again:
        assert shop.collect().state.wait > 12 * 3600
    else:
        shop.collect_when_due()
    assert mock.held == (0 if can_run_again else TOTAL)


@pytest.mark.parametrize("provider", [Adyen, Mollie])
def test_an_ended_checkout_does_not_shorten_the_wait_after_a_decline(shop: Shop) -> None:
    shop.mock.next_status = "failed"
    shop.collect()
    shop.mock.end(shop.check_out("running"), "failed")
    shop.deliver()
    assert shop.booked.state.wait > 12 * 3600


@with_look_up
@pytest.mark.parametrize("is_open", [False, True])
def test_a_look_up_raises_while_the_provider_is_down(shop: Shop, is_open: bool) -> None:
    if is_open:
        shop.lose_reply()
    shop.mock.fails_reads = True
    with pytest.raises(Exception, match="down"):
        shop.collect()
    assert len(shop.mock.charge_requests) == is_open


@with_look_up
def test_a_look_up_finds_refunds_and_their_failures(shop: Shop) -> None:
    payment = shop.lose_reply()
    failed = shop.mock.take_back(payment, "refund", 1000)
    for _ in range(PAGE_SIZE):
        shop.mock.take_back(payment, "refund", 100)
    shop.mock.reverse(payment, failed)
    shop.collect()
    assert TOTAL - shop.booked.refunded_minor == shop.mock.held == TOTAL - PAGE_SIZE * 100
    shop.deliver()
    assert TOTAL - shop.booked.refunded_minor == shop.mock.held


@with_look_up
def test_a_retry_finds_a_win_that_had_no_webhook(shop: Shop) -> None:
    payment = shop.pay()
    chargeback = shop.mock.take_back(payment, "chargeback", TOTAL)
    shop.deliver()
    shop.mock.reverse(payment, chargeback)
    result = shop.retry()
    assert result.is_paid and not result.needs_person
    assert (shop.mock.held, len(shop.mock.charge_requests)) == (TOTAL, 1)


@with_look_up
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
def test_a_failed_debit_hides_no_success_with_its_reference(shop: Shop) -> None:
    shop.mock.next_status = "running"
    shop.collect()
    shop.mock.add(TOTAL, shop.mock.payments[0].metadata, "paid")  # A restore has lost it.
    shop.mock.end(shop.mock.payments[0], "failed")
    shop.collect()
    assert shop.booked.paid_minor == shop.mock.held == TOTAL
    assert len(shop.mock.charge_requests) == 1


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
        if provider is Adyen:  # It has no look-up, so its first request is that of `send`.
            assert isinstance(shop.collect().outcome, NoAnswer)
        else:
            with pytest.raises(Exception, match="is not the mock"):
                shop.collect()
    assert not other.charge_requests and not other.reads
    assert set(shop.refused) == {address}
    shop.refused.clear()
