"""Collects a debit at GoCardless. It has never run against GoCardless itself."""

import os
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import billingd
from gocardless_pro import Client, errors, webhooks  # type: ignore[import-untyped]

from .common import Invoice, News, Status, billing, winner

api = Client(os.environ["GOCARDLESS_ACCESS_TOKEN"], environment="sandbox")
WEBHOOK_SECRET = os.environ["GOCARDLESS_WEBHOOK_SECRET"]
RUNNING = ("pending_customer_approval", "pending_submission", "submitted")


def collect(invoice: Invoice) -> billingd.ChargeResult:
    return billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        provider="gocardless", sends_reference=True, look_up=partial(look_up, invoice),
        in_flight=36 * 3600,
    )  # fmt: skip


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome:
    payments = api.payments  # Each access makes a new object, with three tries.
    payments.max_network_retries = 1  # This counts the first try too.
    request = {
        "amount": permission.amount_minor,
        "currency": invoice.currency,
        "links": {"mandate": invoice.method_id},
        "retry_if_possible": False,  # billingd decides about the next attempt.
        "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
    }
    try:
        payment = payments.create(request, headers={"Idempotency-Key": permission.reference})
    except errors.InvalidStateError as refusal:
        if any(error.get("reason") == "mandate_is_inactive" for error in refusal.errors):
            return billingd.Declined("mandate_is_inactive", never=True)
        raise
    return billingd.Pending(payment.id)


def news_of(payment: Any, event: Any) -> News | None:
    returned = partial(billingd.Returned, payment.id, amount_minor=payment.amount)
    chargeback_id = f"{payment.id}-chargeback"  # GoCardless gives it no id.
    match event.action:
        case "created" | "resubmission_requested":
            return billingd.Pending(payment.id)
        case "confirmed":
            return billingd.Charged(payment.id, amount_minor=payment.amount)
        case "failed" if was_collected(payment, event):  # This can even follow `paid_out`.
            return returned(return_id=event.id)
        case "failed" if event.details.will_attempt_retry:
            return billingd.Pending(payment.id)
        case "failed" | "cancelled" | "customer_approval_denied":
            return billingd.Failed(payment.id, event.details.cause)
        case "charged_back":
            return returned(return_id=chargeback_id)
        case "chargeback_cancelled":
            return billingd.Reversed(payment.id, reversed_id=chargeback_id)
    return None


def events_of(payment: Any) -> list[Any]:
    """Newest first."""
    events = api.events.all({"payment": payment.id})
    return sorted(events, key=lambda event: event.created_at, reverse=True)


def was_collected(payment: Any, failure: Any) -> bool:
    for event in events_of(payment):
        if event.created_at < failure.created_at and event.action in ("confirmed", "failed"):
            return bool(event.action == "confirmed")
    return False


def report(payment: Any, event: Any, news: News | None) -> None:
    match payment.metadata:
        case {"invoice_id": invoice_id} if news:  # Other sales have none.
            reference = payment.metadata.get("reference")  # Your checkout writes none.
            at = datetime.fromisoformat(event.created_at)
            billing.report_payment(invoice_id, news, reference=reference, at=at)


def status_of(payment: Any) -> Status:
    if payment.status in ("confirmed", "paid_out"):
        return billingd.Charged(payment.id, amount_minor=payment.amount)
    if payment.status not in RUNNING:
        for event in events_of(payment):
            news = news_of(payment, event)
            if isinstance(news, billingd.Failed | billingd.Returned):
                report(payment, event, news)  # An answer has no date, so report the date first.
                return news
            if news:
                break
    return billingd.Pending(payment.id)


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> Status | billingd.NoPayment:
    # The invoice's mandate may have changed, so read the account's list. `list` has only one page.
    since = (invoice.created_at - timedelta(days=1)).astimezone(UTC)
    payments = api.payments.all({"created_at[gte]": f"{since:%Y-%m-%dT%H:%M:%SZ}", "limit": 500})
    ours = (one for one in payments if one.metadata.get("reference") == attempt.reference)
    return winner(invoice, attempt, [status_of(payment) for payment in ours])


def on_webhook(body: bytes, signature: str) -> None:
    """Takes the raw body and the header `Webhook-Signature`. An event has only ids."""
    for event in webhooks.parse(body, WEBHOOK_SECRET, signature):
        match event.resource_type, event.action:
            case "payments", _:
                payment = api.payments.get(event.links.payment)
                report(payment, event, news_of(payment, event))
            case "refunds", "created" | "failed" | "funds_returned":
                refund = api.refunds.get(event.links.refund)
                if not refund.links.payment:  # A refund to a mandate belongs to no invoice.
                    continue
                payment = api.payments.get(refund.links.payment)
                news: News = billingd.Reversed(payment.id, reversed_id=refund.id)
                if event.action == "created":
                    amount = refund.amount
                    news = billingd.Refunded(payment.id, refund_id=refund.id, amount_minor=amount)
                report(payment, event, news)
