"""Collects a debit at GoCardless. It has never run against GoCardless itself."""

import os
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from typing import Any

import billingd
from gocardless_pro import Client, errors, webhooks  # type: ignore[import-untyped]

from .common import MOMENT, Dated, Invoice, News, billing, is_asked_for

api = Client(os.environ["GOCARDLESS_ACCESS_TOKEN"], environment="sandbox")
PROVIDER = "gocardless"
WEBHOOK_SECRET = os.environ["GOCARDLESS_WEBHOOK_SECRET"]
RUNNING = ("pending_customer_approval", "pending_submission", "submitted")
LACK_OF_FUNDS = ("insufficient_funds", "refer_to_payer")
RATE_LIMIT_WINDOW_S = 60
# The library passes on the errors of `requests`, which are all of the class `OSError`.
LIBRARY_ERRORS = (errors.GoCardlessProError, OSError)


def collect(invoice: Invoice) -> billingd.ChargeResult:
    return billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        at_most_minor=invoice.rest_minor, provider=PROVIDER, sends_reference=True,
        look_up=partial(look_up, invoice), in_flight=36 * 3600,
    )  # fmt: skip


def check_mandate(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome | None:
    """Refuses a mandate of another customer. The request names only the mandate, so GoCardless
    would collect it, and the look-up would not find that payment."""
    try:
        mandate = api.mandates.get(invoice.method_id)
    except LIBRARY_ERRORS as error:
        if isinstance(error, errors.ApiError) and error.code == 404:
            return billingd.Declined("mandate_not_found", never=True)
        detail = f"could not read the mandate: {type(error).__name__}"
        return billingd.NotSent(detail, retry_in=RATE_LIMIT_WINDOW_S)
    if mandate.links.customer != permission.customer_id:
        return billingd.Declined("mandate_of_another_customer", never=True)
    if not permission.may_send:
        return billingd.NotSent("reading the mandate has taken too long")
    return None


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome:
    if refusal := check_mandate(invoice, permission):
        return refusal
    payments = api.payments  # Each access makes a new object, with three tries.
    payments.max_network_retries = 1  # This counts the first try too.
    # Otherwise the library reads the key's payment, and a 429 of that read would pass as NotSent.
    payments.raise_on_idempotency_conflict = True
    request = {
        "amount": permission.amount_minor,
        "currency": permission.currency,
        "links": {"mandate": invoice.method_id},
        "retry_if_possible": False,  # billingd decides about the next attempt.
        "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
    }
    try:
        payment = payments.create(request, headers={"Idempotency-Key": permission.reference})
    except errors.RateLimitError:
        return billingd.NotSent("GoCardless's rate limit", retry_in=RATE_LIMIT_WINDOW_S)
    except errors.ValidationFailedError:  # Such as an amount below the minimum.
        return billingd.Declined("validation_failed", never=True)
    except errors.ApiError as error:
        reasons = [one.get("reason") for one in error.errors or []]
        if "mandate_is_inactive" in reasons:
            return billingd.Declined("mandate_is_inactive", never=True)
        return billingd.NoAnswer(f"status {error.code}, reasons {reasons}")
    except LIBRARY_ERRORS as error:
        return billingd.NoAnswer(type(error).__name__)
    return pending(payment)


def pending(payment: Any) -> billingd.Pending:
    return billingd.Pending(payment.id, currency=payment.currency)


def charged(payment: Any) -> billingd.Charged:
    return billingd.Charged(payment.id, amount_minor=payment.amount, currency=payment.currency)


def date_of(subject: Any) -> datetime:
    return datetime.fromisoformat(subject.created_at)


def news_of(payment: Any, event: Any) -> News | None:
    returned = partial(billingd.Returned, payment.id, amount_minor=payment.amount)
    chargeback_id = f"{payment.id}-chargeback"  # GoCardless gives it no id.
    match event.action:
        case "created" | "resubmission_requested":
            return pending(payment)
        case "confirmed":
            return charged(payment)
        case "failed" if was_collected(payment, event):  # This can even follow `paid_out`.
            return returned(return_id=event.id)
        case "failed" if event.details.will_attempt_retry:
            return pending(payment)
        case "failed" | "cancelled" | "customer_approval_denied":
            cause = event.details.cause
            if "reference" in payment.metadata:
                return billingd.Failed(payment.id, cause, never=cause not in LACK_OF_FUNDS)
            # A failure at your checkout says nothing about the invoice's mandate. The next attempt
            # waits a day only after `failed`, because only that payment can be submitted again.
            retry_in = None if event.action == "failed" else 0
            return billingd.Failed(payment.id, cause, retry_in=retry_in)
        case "charged_back":
            return returned(return_id=chargeback_id)
        case "chargeback_cancelled":
            return billingd.Reversed(payment.id, reversed_id=chargeback_id)
    return None


def events_of(payment: Any) -> list[Any]:
    """Oldest first."""
    return sorted(api.events.all({"payment": payment.id}), key=date_of)


def was_collected(payment: Any, failure: Any) -> bool:
    for event in reversed(events_of(payment)):
        if event.created_at < failure.created_at and event.action in ("confirmed", "failed"):
            return bool(event.action == "confirmed")
    return False


def refunded(refund: Any) -> billingd.Refunded:
    return billingd.Refunded(refund.links.payment, refund_id=refund.id, amount_minor=refund.amount)


def history_of(payment: Any) -> Iterator[Dated]:
    """The payment's present status, and all money that has gone back. Only events have dates."""
    status: Dated = pending(payment), None
    for event in events_of(payment):
        match news_of(payment, event):
            case billingd.Returned() | billingd.Reversed() as back:
                yield back, date_of(event)
            case news if news:
                status = news, date_of(event)
    # The events may lag behind the payment.
    if payment.status in RUNNING and not isinstance(status[0], billingd.Pending):
        status = pending(payment), None
    if payment.status in ("confirmed", "paid_out") and not isinstance(status[0], billingd.Charged):
        status = charged(payment), None
    yield status
    if isinstance(status[0], billingd.Charged):
        for refund in api.refunds.all({"payment": payment.id}):
            yield refunded(refund), date_of(refund)
            if refund.status in ("cancelled", "bounced", "funds_returned"):
                yield billingd.Reversed(payment.id, reversed_id=refund.id), date_of(refund) + MOMENT


def found(payment: Any, customer_id: str | None) -> list[billingd.Found]:
    reference = payment.metadata.get("reference")  # Your checkout writes none.
    return [
        billingd.Found(news, reference=reference, at=at, customer_id=customer_id)
        for news, at in history_of(payment)
    ]


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> list[billingd.Found]:
    answer: dict[str, list[billingd.Found]] = {}
    if attempt.payment_id:
        known = api.payments.get(attempt.payment_id)
        if known.status in RUNNING:
            return [billingd.Found(pending(known), reference=known.metadata.get("reference"))]
        answer[known.id] = found(known, None)
    # Search by the customer, because the mandate may have changed. `list` has only one page.
    since = f"{invoice.search_since.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    query = {"customer": attempt.customer_id, "created_at[gte]": since, "limit": 500}
    for payment in api.payments.all(query):
        if is_asked_for(payment.metadata, attempt):
            answer[payment.id] = found(payment, attempt.customer_id)
    return [one for history in answer.values() for one in history]


def report(payment: Any, news: News | None, at: datetime) -> None:
    match payment.metadata:
        case {"invoice_id": invoice_id} if news:  # Other sales have none.
            reference = payment.metadata.get("reference")
            billing.report_payment(invoice_id, news, reference=reference, at=at)


def on_webhook(body: bytes, signature: str) -> None:
    """Takes the raw body and the header `Webhook-Signature`. An event has only ids."""
    for event in webhooks.parse(body, WEBHOOK_SECRET, signature):
        match event.resource_type, event.action:
            case "payments", _:
                payment = api.payments.get(event.links.payment)
                report(payment, news_of(payment, event), date_of(event))
            case "refunds", "created" | "failed" | "funds_returned":
                refund = api.refunds.get(event.links.refund)
                if not refund.links.payment:  # A refund to a mandate belongs to no invoice.
                    continue
                payment = api.payments.get(refund.links.payment)
                if event.action == "created":
                    report(payment, refunded(refund), date_of(refund))
                else:
                    reversal = billingd.Reversed(payment.id, reversed_id=refund.id)
                    report(payment, reversal, date_of(event))
