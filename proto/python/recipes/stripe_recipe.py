"""Charges a stored payment method at Stripe. It has never run against Stripe itself.

Stripe names each payment twice. This recipe always reports the intent's `pi_`, and never `ch_`.
"""

import os
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from typing import Any

import billingd
import stripe

from .common import MOMENT, Dated, Invoice, billing, is_asked_for

Json = dict[str, Any]

api = stripe.StripeClient(os.environ["STRIPE_API_KEY"])
PROVIDER = "stripe"
WEBHOOK_SECRET = os.environ["STRIPE_WEBHOOK_SECRET"]
# In these statuses, no money moves until somebody confirms the intent again.
AWAITS_CUSTOMER = ("requires_payment_method", "requires_confirmation", "requires_action")
FINAL_ADVICE = ("do_not_try_again", "confirm_card_data")
FINAL_CODES = {
    "authentication_required", "expired_card", "fraudulent", "incorrect_number", "invalid_account",
    "lost_card", "pickup_card", "requires_action", "restricted_card",
    "revocation_of_all_authorizations", "revocation_of_authorization", "stolen_card",
    "stop_payment_order",
}  # fmt: skip
# The codes with which Stripe refuses a request before it asks a bank.
REFUSALS = ("resource_missing", "amount_too_small", "amount_too_large")


def collect(invoice: Invoice) -> billingd.ChargeResult:
    result = billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        at_most_minor=invoice.rest_minor, provider=PROVIDER, sends_reference=True,
        look_up=partial(look_up, invoice), in_flight=2 * 3600, keys_honoured=24 * 3600,
    )  # fmt: skip
    if result.state.reason is billingd.ChargeReason.PENDING and not result.state.key:
        check_checkout(invoice.id, result.state.payment_id)
    return result


def check_checkout(invoice_id: str, intent_id: str) -> None:
    """Reports the end of a running payment from your checkout. It has no attempt, so no look-up
    runs, and its webhook does not say whether the try that has failed was running."""
    seen_at = datetime.now(UTC)
    status = status_of(api.v1.payment_intents.retrieve(intent_id).to_dict())
    if not isinstance(status, billingd.Pending):
        billing.report_payment(invoice_id, status, at=seen_at)


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome | billingd.Failed:
    try:
        intent = api.v1.payment_intents.create(
            {
                "amount": permission.amount_minor,
                "currency": permission.currency.lower(),
                "customer": permission.customer_id,
                "payment_method": invoice.method_id,
                "confirm": True,
                "off_session": True,
                "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
            },
            {"idempotency_key": permission.reference, "max_network_retries": 0},
        ).to_dict()
    except stripe.RateLimitError:
        return billingd.NotSent("Stripe's rate limit")
    except (stripe.CardError, stripe.InvalidRequestError) as refusal:
        error = error_of(refusal)
        if not error.get("payment_intent"):
            code = refusal_code(error)
            return billingd.Declined(code, never=True) if code else no_answer(refusal)
        intent = error["payment_intent"]
        intent["last_payment_error"] = intent.get("last_payment_error") or error
    except stripe.StripeError as failure:
        return no_answer(failure)
    try:
        return status_of(cancel_if_declined(intent))
    except stripe.StripeError as failure:  # The look-up will cancel it.
        return no_answer(failure)


def error_of(failure: stripe.StripeError) -> Json:
    return failure.error.to_dict() if failure.error else {}


def no_answer(failure: stripe.StripeError) -> billingd.NoAnswer:
    name, code = type(failure).__name__, error_of(failure).get("code")
    return billingd.NoAnswer(f"{name}, status {failure.http_status}, code {code}")


def refusal_code(error: Json) -> str | None:
    if "may not be used again" in (error.get("message") or ""):  # Stripe gives this one no code.
        return "payment_method_detached"
    return error["code"] if error.get("code") in REFUSALS else None


def cancel_if_declined(intent: Json) -> Json:
    """Cancels a declined intent that `send` has made, because it could still succeed."""
    if intent["status"] not in AWAITS_CUSTOMER:
        return intent
    try:
        api.v1.payment_intents.cancel(intent["id"])
    except stripe.InvalidRequestError:
        # A repeated request gets the first one's reply, so the intent may be cancelled or paid.
        present = api.v1.payment_intents.retrieve(intent["id"]).to_dict()
        if present["status"] in AWAITS_CUSTOMER:
            raise
        if present["status"] != "canceled":
            return present
    return intent  # A cancelled intent no longer says why it was declined.


def is_debit(intent: Json) -> bool:
    """Whether the intent's last failure was that of a bank debit."""
    error = intent.get("last_payment_error") or {}
    method: str = (error.get("payment_method") or {}).get("type", "")
    return method.endswith(("_debit", "_bank_account"))


def status_of(intent: Json) -> billingd.PaymentStatus:
    currency = intent["currency"].upper()
    if intent["status"] == "succeeded":
        amount = intent["amount_received"]
        return billingd.Charged(intent["id"], amount_minor=amount, currency=currency)
    if intent["status"] not in (*AWAITS_CUSTOMER, "canceled"):
        return billingd.Pending(intent["id"], currency=currency)
    error = intent.get("last_payment_error") or {}
    codes = [error.get("decline_code"), error.get("code")]
    refusal = refusal_code(error)
    code = refusal or codes[0] or codes[1] or intent["status"]
    if is_debit(intent):
        is_final = "insufficient_funds" not in codes
    else:
        is_final = bool(refusal) or code in FINAL_CODES or error.get("advice_code") in FINAL_ADVICE
    if "reference" in intent["metadata"]:
        return billingd.Failed(intent["id"], code, never=is_final)
    # A failure at your checkout says nothing about the stored method. The next attempt waits a day
    # unless the intent is cancelled, because the customer can confirm it again.
    return billingd.Failed(
        intent["id"], code, retry_in=0 if intent["status"] == "canceled" else None
    )


def date_of(subject: Json) -> datetime:
    return datetime.fromtimestamp(subject["created"], UTC)


def moves_of(dispute: Json) -> list[Json]:
    """What a dispute has taken and given back, without fees. An inquiry moves no money."""
    moves = dispute["balance_transactions"]
    return [move for move in moves if not move.get("reporting_category", "").endswith("fee")]


def withdrawal(dispute: Json) -> billingd.Returned:
    amount = dispute["amount"]
    return billingd.Returned(
        dispute["payment_intent"], return_id=dispute["id"], amount_minor=amount
    )


def reinstatement(dispute: Json, at: datetime) -> Iterator[Dated]:
    """Reverses a dispute, and returns again what the customer keeps of it.

    For example, 5.00 of 49.00 are refunded, and the customer disputes 49.00 and wins. Stripe gives
    5.00 back, so 44.00 stay returned. If the account has another currency, Stripe does not name
    that part, so all stays returned unless the dispute is won.
    """
    intent_id, moves = dispute["payment_intent"], moves_of(dispute)
    is_won = dispute["status"] == "won"
    if not is_won and any(move["currency"] != dispute["currency"] for move in moves):
        return
    yield billingd.Reversed(intent_id, reversed_id=dispute["id"]), at
    kept = -sum(move["amount"] for move in moves)
    if not is_won and kept > 0:
        rest = billingd.Returned(intent_id, return_id=f"{dispute['id']}-rest", amount_minor=kept)
        yield rest, at + MOMENT


def refunded(refund: Json) -> Dated:
    intent_id, amount = refund["payment_intent"], refund["amount"]
    news = billingd.Refunded(intent_id, refund_id=refund["id"], amount_minor=amount)
    return news, date_of(refund)


def all_of(page: stripe.ListObject[Any]) -> Iterator[Json]:
    return (entry.to_dict() for entry in page.auto_paging_iter())


def history_of(intent: Json) -> Iterator[Dated]:
    status, charge = status_of(intent), intent.get("latest_charge")
    if not isinstance(status, billingd.Charged):
        yield status, None
        return
    yield status, date_of(charge) if isinstance(charge, dict) else None
    for dispute in all_of(api.v1.disputes.list({"payment_intent": intent["id"]})):
        moves = sorted(moves_of(dispute), key=date_of)
        if taken := [move for move in moves if move["amount"] < 0]:
            yield withdrawal(dispute), date_of(taken[-1])
            if moves[-1]["amount"] > 0:
                yield from reinstatement(dispute, date_of(moves[-1]))
    for refund in all_of(api.v1.refunds.list({"payment_intent": intent["id"], "limit": 100})):
        yield refunded(refund)
        if refund["status"] in ("failed", "canceled"):
            reversal = billingd.Reversed(intent["id"], reversed_id=refund["id"])
            yield reversal, date_of(refund) + MOMENT


def intents_of(invoice: Invoice, attempt: billingd.LookUp) -> Iterator[Json]:
    """Fetches a running payment by its id. Otherwise reads the customer's list, which unlike
    Stripe's search shows a new intent at once."""
    if attempt.payment_id:
        known = api.v1.payment_intents.retrieve(attempt.payment_id, {"expand": ["latest_charge"]})
        yield known.to_dict()
        if known.status == "processing":
            return
    page = api.v1.payment_intents.list(
        {
            "customer": attempt.customer_id,
            "created": {"gte": int(invoice.search_since.timestamp())},
            "expand": ["data.latest_charge"],
            "limit": 100,
        }
    )
    for intent in all_of(page):
        if is_asked_for(intent["metadata"], attempt) and intent["id"] != attempt.payment_id:
            yield intent


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> list[billingd.Found]:
    answer = []
    for intent in intents_of(invoice, attempt):
        reference = intent["metadata"].get("reference")  # Your checkout writes none.
        if reference == attempt.reference:
            intent = cancel_if_declined(intent)
        elif intent["status"] in AWAITS_CUSTOMER and intent["id"] != attempt.payment_id:
            continue  # It has not failed for good, because the customer may try again.
        answer += [
            billingd.Found(news, reference=reference, at=at, customer_id=intent["customer"])
            for news, at in history_of(intent)
        ]
    return answer


def news_of(kind: str, subject: Json, at: datetime) -> Iterator[Dated]:
    match kind, subject:
        case "payment_intent.succeeded" | "payment_intent.processing", _:
            yield status_of(subject), at
        case _, {"object": "payment_intent", "metadata": {"reference": _}}:
            pass  # Our own intent counts as failed only after `send` or the look-up has cancelled it.
        case "payment_intent.canceled", _:
            yield status_of(subject), at
        # After any other failure at your checkout, the customer may try again on the same intent.
        case "payment_intent.payment_failed", _ if is_debit(subject):
            yield status_of(subject), at
        case "charge.dispute.funds_withdrawn", {"payment_intent": str()}:
            yield withdrawal(subject), at
        case "charge.dispute.funds_reinstated", {"payment_intent": str()}:
            yield from reinstatement(subject, at)
        case "refund.created", {"payment_intent": str()}:
            yield refunded(subject)
        case (
            "refund.failed" | "refund.updated",
            {"payment_intent": str(intent_id), "status": "failed" | "canceled"},
        ):
            yield billingd.Reversed(intent_id, reversed_id=subject["id"]), at


def on_webhook(body: bytes, signature: str) -> None:
    """Takes the raw body and the header `Stripe-Signature`."""
    event = api.construct_event(body, signature, WEBHOOK_SECRET).to_dict()
    for news, at in news_of(event["type"], event["data"]["object"], date_of(event)):
        metadata = api.v1.payment_intents.retrieve(str(news.payment_id)).to_dict()["metadata"]
        if invoice_id := metadata.get("invoice_id"):  # Other sales have none.
            billing.report_payment(invoice_id, news, reference=metadata.get("reference"), at=at)
