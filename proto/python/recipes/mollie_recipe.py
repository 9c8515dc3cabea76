"""Charges a mandate at Mollie. It has never run against Mollie itself."""

import os
import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any

import billingd
from mollie.api.client import Client

from .common import Invoice, News, Status, billing, winner

api = Client(retry=0)
api.set_api_key(os.environ["MOLLIE_API_KEY"])
WEBHOOK_URL = os.environ["MOLLIE_WEBHOOK_URL"]


def collect(invoice: Invoice) -> billingd.ChargeResult:
    return billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        provider="mollie", sends_reference=True, look_up=partial(look_up, invoice),
        in_flight=36 * 3600,
    )  # fmt: skip


def minor(subject: Any) -> int:
    return int(Decimal(subject.amount["value"]) * 100)


def all_of(resource: Any) -> Iterator[Any]:
    page = resource.list(limit=250)
    while page is not None:  # A loop over the list itself ends after one page.
        yield from page
        page = page.get_next()


def status_of(payment: Any) -> billingd.PaymentStatus:
    if payment.status == "paid":  # It stays so after a chargeback or a refund.
        return billingd.Charged(payment.id, amount_minor=minor(payment))
    if payment.status in ("failed", "canceled", "expired"):
        code = (payment.details or {}).get("failureReason") or payment.status
        # A card at your checkout says nothing about the mandate.
        never = "reference" in payment.metadata and code in ("inactive_card", "card_expired")
        return billingd.Failed(payment.id, code, never=never)
    return billingd.Pending(payment.id)


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.PaymentStatus:
    value = f"{Decimal(permission.amount_minor) / 100:.2f}"
    request = {
        "amount": {"value": value, "currency": invoice.currency},
        "description": f"Invoice {invoice.id}",
        "sequenceType": "recurring",
        "customerId": invoice.customer_id,
        "mandateId": invoice.method_id,
        "webhookUrl": WEBHOOK_URL,
        "metadata": {"invoice_id": invoice.id, "reference": permission.reference},
    }
    return status_of(api.payments.create(request, idempotency_key=permission.reference))


def payments_of(invoice: Invoice) -> Iterator[Any]:
    """Reads the account's list, newest first, because the invoice's customer may have changed."""
    for payment in all_of(api.payments):
        if datetime.fromisoformat(payment.created_at) < invoice.created_at - timedelta(days=1):
            return
        match payment.metadata:
            case {"invoice_id": invoice.id}:
                yield payment


def look_up(invoice: Invoice, attempt: billingd.LookUp) -> Status | billingd.NoPayment:
    found: list[Status] = []
    for payment in payments_of(invoice):
        if payment.metadata.get("reference") == attempt.reference:
            lost = [back for back in all_of(payment.chargebacks) if not back.reversed_at]
            if lost:  # An answer has no date, so report the dates first.
                on_webhook(payment.id)
            found.append(returned(lost[0]) if lost else status_of(payment))
    return winner(invoice, attempt, found)


def returned(back: Any) -> billingd.Returned:
    return billingd.Returned(back.payment_id, return_id=back.id, amount_minor=minor(back))


def history_of(payment: Any) -> Iterator[tuple[News, datetime]]:
    date = datetime.fromisoformat
    yield status_of(payment), date(payment.get(f"{payment.status}At") or payment.created_at)
    for back in all_of(payment.chargebacks):
        yield returned(back), date(back.created_at)
        if back.reversed_at:
            yield billingd.Reversed(payment.id, reversed_id=back.id), date(back.reversed_at)
    for refund in all_of(payment.refunds):
        at = date(refund.created_at)
        if refund.status in ("processing", "refunded", "failed"):  # Others can still be cancelled.
            yield billingd.Refunded(payment.id, refund_id=refund.id, amount_minor=minor(refund)), at
        if refund.status == "failed":  # Mollie gives no date, but the failure is final.
            yield billingd.Reversed(payment.id, reversed_id=refund.id), at + timedelta(seconds=1)


def on_webhook(payment_id: str) -> None:
    """Takes the form's field `id`. It has no signature, so only Mollie's own answer counts."""
    if not re.fullmatch(r"tr_\w+", payment_id):  # The library puts it into a URL as it is.
        raise ValueError("the webhook names no payment")
    payment = api.payments.get(payment_id)
    match payment.metadata:
        case {"invoice_id": invoice_id}:  # Other sales have none.
            reference = payment.metadata.get("reference")  # Your checkout writes none.
            for news, at in history_of(payment):
                billing.report_payment(invoice_id, news, reference=reference, at=at)


def retry(invoice: Invoice, retry_id: str) -> None:
    """Use this for `retry_own_invoice`, because Mollie promises no webhook for a won chargeback."""
    for payment in payments_of(invoice):
        on_webhook(payment.id)
    billing.retry_own_invoice(invoice.id, retry_id=retry_id)
