"""Charges a mandate at Mollie. It has never run against Mollie itself."""

import os
import re
from collections.abc import Iterator
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any
from urllib.parse import quote

import billingd
from mollie.api.client import Client
from mollie.api.error import Error, ResponseError
from mollie.api.objects.customer import Customer

from .common import DECIMALS, MOMENT, Dated, Invoice, billing, is_asked_for

api = Client(retry=0)
api.set_api_key(os.environ["MOLLIE_API_KEY"])
PROVIDER = "mollie"
WEBHOOK_URL = os.environ["MOLLIE_WEBHOOK_URL"]
FINAL_CARD_REASONS = {
    "authentication_required", "card_expired", "inactive_card", "invalid_account",
    "invalid_card_number", "shopper_blocked_card",
}  # fmt: skip
SEPA_LACK_OF_FUNDS = "AM04"


def collect(invoice: Invoice) -> billingd.ChargeResult:
    result = billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        at_most_minor=invoice.rest_minor, provider=PROVIDER, sends_reference=True,
        look_up=partial(look_up, invoice), in_flight=36 * 3600,
    )  # fmt: skip
    # No look-up runs for a payment without an attempt, and an old job's has another `webhookUrl`.
    if result.state.reason is billingd.ChargeReason.PENDING and not result.state.key:
        on_webhook(result.state.payment_id)
    return result


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome | billingd.Failed:
    value = Decimal(permission.amount_minor).scaleb(-DECIMALS[permission.currency])
    request = {
        "amount": {"value": f"{value:f}", "currency": permission.currency},
        "description": f"Invoice {invoice.id}",
        "sequenceType": "recurring",
        "customerId": permission.customer_id,
        "mandateId": invoice.method_id,
        "webhookUrl": WEBHOOK_URL,
        "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
    }
    try:
        payment = api.payments.create(request, idempotency_key=permission.reference)
    except ResponseError as error:
        if error.status == 410:  # The mandate is revoked, or the customer is deleted.
            return billingd.Declined("mandate_gone", never=True)
        if error.status == 429:
            return billingd.NotSent("Mollie's rate limit")
        # A 422 is no proof either, because Mollie does not rule out that it has made a payment.
        return billingd.NoAnswer(f"status {error.status}, field {error.field}")
    except Error as error:
        return billingd.NoAnswer(type(error).__name__)
    return status_of(payment)


def minor(subject: Any) -> int:
    """Mollie writes exactly the currency's decimals: "49.00" for EUR, and "4900" for JPY."""
    return int(subject.amount["value"].replace(".", ""))


def reference_of(payment: Any) -> str | None:
    """Your checkout writes none."""
    reference: str | None = (payment.metadata or {}).get("reference")
    return reference


def status_of(payment: Any) -> billingd.PaymentStatus:
    currency = payment.amount["currency"]
    if payment.status == "paid":  # It stays so after a chargeback or a refund.
        return billingd.Charged(payment.id, amount_minor=minor(payment), currency=currency)
    if payment.status not in ("failed", "canceled", "expired"):
        return billingd.Pending(payment.id, currency=currency)
    details = payment.details or {}
    if code := details.get("bankReasonCode"):
        is_final = code != SEPA_LACK_OF_FUNDS
    else:
        code = details.get("failureReason") or payment.status
        is_final = code in FINAL_CARD_REASONS
    if reference_of(payment):
        return billingd.Failed(payment.id, code, never=is_final)
    # A failure at your checkout says nothing about the mandate, and that payment cannot run again.
    return billingd.Failed(payment.id, code, retry_in=0)


def all_of(resource: Any) -> Iterator[Any]:
    page = resource.list(limit=250)
    while page is not None:  # A loop over the list itself ends after one page.
        yield from page
        page = page.get_next()


def history_of(payment: Any) -> Iterator[Dated]:
    date = datetime.fromisoformat
    yield status_of(payment), date(payment.get(f"{payment.status}At") or payment.created_at)
    if payment.status != "paid":
        return
    for back in all_of(payment.chargebacks):
        returned = billingd.Returned(payment.id, return_id=back.id, amount_minor=minor(back))
        yield returned, date(back.created_at)
        if back.reversed_at:
            yield billingd.Reversed(payment.id, reversed_id=back.id), date(back.reversed_at)
    for refund in all_of(payment.refunds):
        at = date(refund.created_at)
        if refund.status in ("processing", "refunded", "failed"):  # Others can still be cancelled.
            yield billingd.Refunded(payment.id, refund_id=refund.id, amount_minor=minor(refund)), at
        if refund.status == "failed":  # Mollie gives no date, but the failure is final.
            yield billingd.Reversed(payment.id, reversed_id=refund.id), at + MOMENT


def payments_of(invoice: Invoice, attempt: billingd.LookUp) -> Iterator[Any]:
    """Fetches a running payment by its id. Otherwise reads the customer's list, newest first."""
    if attempt.payment_id:
        known = api.payments.get(attempt.payment_id)
        yield known
        if isinstance(status_of(known), billingd.Pending):
            return
    customer_id = quote(attempt.customer_id, safe="")  # The library puts it into a URL as it is.
    customer = Customer({"id": customer_id}, api)  # type: ignore[no-untyped-call]
    for payment in all_of(customer.payments):
        if datetime.fromisoformat(payment.created_at) < invoice.search_since:
            return
        if is_asked_for(payment.metadata, attempt) and payment.id != attempt.payment_id:
            yield payment


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> list[billingd.Found]:
    return [
        billingd.Found(
            news, reference=reference_of(payment), at=at, customer_id=payment.customer_id
        )
        for payment in payments_of(invoice, attempt)
        for news, at in history_of(payment)
    ]


def on_webhook(payment_id: str) -> None:
    """Takes the form's field `id`. It has no signature, so only Mollie's own answer counts."""
    if not re.fullmatch(r"tr_\w+", payment_id):  # The library puts it into a URL as it is.
        raise ValueError("the webhook names no payment")
    payment = api.payments.get(payment_id)
    match payment.metadata:
        case {"invoice_id": invoice_id}:  # Other sales have none.
            for news, at in history_of(payment):
                billing.report_payment(invoice_id, news, reference=reference_of(payment), at=at)
