"""Charges a stored payment method at Stripe. It has never run against Stripe itself.

Stripe names each payment twice. This recipe always reports the intent's `pi_`, and never `ch_`.
"""

import os
from datetime import UTC, datetime
from functools import partial

import billingd
import stripe

from .common import Invoice, News, Status, billing, winner

api = stripe.StripeClient(os.environ["STRIPE_API_KEY"])
WEBHOOK_SECRET = os.environ["STRIPE_WEBHOOK_SECRET"]


def collect(invoice: Invoice) -> billingd.ChargeResult:
    return billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        provider="stripe", sends_reference=True, look_up=partial(look_up, invoice),
        in_flight=2 * 3600,  # The search can lag by an hour.
    )  # fmt: skip


def settle(intent: stripe.PaymentIntent) -> billingd.PaymentStatus:
    """Returns the intent's status. Cancels a declined one, because it could still succeed."""
    if intent.status == "succeeded":
        return billingd.Charged(intent.id, amount_minor=intent.amount_received)
    if intent.status not in ("requires_payment_method", "requires_action", "canceled"):
        return billingd.Pending(intent.id)
    if intent.status != "canceled":
        api.v1.payment_intents.cancel(intent.id)  # Raises if the customer has just paid it.
    error = intent.last_payment_error.to_dict() if intent.last_payment_error else {}
    code = error.get("decline_code") or error.get("code") or intent.status
    never = error.get("advice_code") == "do_not_try_again" or code in ("lost_card", "stolen_card")
    return billingd.Failed(intent.id, code, never=never)


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.PaymentStatus:
    try:
        intent = api.v1.payment_intents.create(
            {
                "amount": permission.amount_minor,
                "currency": invoice.currency.lower(),
                "customer": invoice.customer_id,
                "payment_method": invoice.method_id,
                "confirm": True,
                "off_session": True,
                "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
            },
            {"idempotency_key": permission.reference, "max_network_retries": 0},
        )
    except stripe.CardError as decline:  # The only exception that is an answer.
        if decline.error is None or decline.error.payment_intent is None:
            raise
        intent = decline.error.payment_intent
    return settle(intent)


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> Status | billingd.NoPayment:
    # A reference has only letters and digits. Any other text would need escaping here.
    page = api.v1.payment_intents.search({"query": f"metadata['reference']:'{attempt.reference}'"})
    return winner(invoice, attempt, [settle(intent) for intent in page.auto_paging_iter()])


def on_webhook(body: bytes, signature: str) -> None:
    """Takes the raw body and the header `Stripe-Signature`."""
    event = api.construct_event(body, signature, WEBHOOK_SECRET)
    subject = event.data.object
    news: News
    match event.type, subject.to_dict():
        case "payment_intent.succeeded", {"id": intent_id, "amount_received": amount}:
            news = billingd.Charged(intent_id, amount_minor=amount)
        case "payment_intent.processing", {"id": intent_id}:
            news = billingd.Pending(intent_id)
        # At your checkout, the customer may try another method on the same intent.
        case "payment_intent.payment_failed", {
            "last_payment_error": {"payment_method": {"type": method}}
        } if not method.endswith(("_debit", "_bank_account")):
            return
        case "payment_intent.payment_failed" | "payment_intent.canceled", {"id": intent_id}:
            if "reference" in subject["metadata"]:
                return  # `settle` must cancel our own intent before it counts as failed.
            news = billingd.Failed(intent_id, event.type.removeprefix("payment_intent."))
        # An inquiry is a dispute too, but moves no money.
        case "charge.dispute.funds_withdrawn", {"payment_intent": str(intent_id), "amount": amount}:
            news = billingd.Returned(intent_id, return_id=subject["id"], amount_minor=amount)
        case "charge.dispute.funds_reinstated", {"payment_intent": str(intent_id)}:
            news = billingd.Reversed(intent_id, reversed_id=subject["id"])
        case "refund.created", {"payment_intent": str(intent_id), "amount": amount}:
            news = billingd.Refunded(intent_id, refund_id=subject["id"], amount_minor=amount)
        case (
            "refund.failed" | "refund.updated",
            {"payment_intent": str(intent_id), "status": "failed" | "canceled"},
        ):
            news = billingd.Reversed(intent_id, reversed_id=subject["id"])
        case _:
            return
    metadata = api.v1.payment_intents.retrieve(intent_id).to_dict()["metadata"]
    if invoice_id := metadata.get("invoice_id"):  # Other sales have none.
        reference = metadata.get("reference")  # Your checkout writes none.
        at = datetime.fromtimestamp(event.created, UTC)
        billing.report_payment(invoice_id, news, reference=reference, at=at)
