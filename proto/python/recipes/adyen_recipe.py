"""Charges a stored card at Adyen, with automatic capture. It has never run against Adyen itself.

Adyen has no search, so there is no look-up. After a lost reply, the webhook brings the outcome, or
the next `collect` repeats the request with the same idempotency key.
"""

import json
import logging
import os
from datetime import datetime
from functools import partial
from typing import Any

import Adyen  # type: ignore[import-untyped]
import billingd

from .common import Invoice, News, billing

api = Adyen.Adyen(xapikey=os.environ["ADYEN_API_KEY"], platform="test")
PROVIDER = "adyen"
MERCHANT_ACCOUNT = os.environ["ADYEN_MERCHANT_ACCOUNT"]
HMAC_KEY = os.environ["ADYEN_HMAC_KEY"]
RETURN_URL = os.environ["ADYEN_RETURN_URL"]  # Required, although no customer is redirected.
FINAL_REASONS = {
    "Authentication required", "Blocked Card", "Expired Card", "Invalid Card Number",
    "Restricted Card", "Revocation Of Auth",
}  # fmt: skip
# The error codes with which Adyen refuses a card that is no longer stored.
REFUSALS = {"800": "contract_not_found", "803": "payment_detail_not_found"}
log = logging.getLogger(__name__)

# Replace this with a table that all instances share, and commit each write at once. It has the
# invoice's id and the reference, under the reference and under the payment's id. Your checkout
# must write `attempts[its_reference] = invoice_id, None` before its own request.
attempts: dict[str, tuple[str, str | None]] = {}


def collect(invoice: Invoice) -> billingd.ChargeResult:
    return billing.charge_once(
        invoice.id, total_minor=invoice.total_minor, currency=invoice.currency,
        customer_id=invoice.customer_id, version=invoice.version, send=partial(send, invoice),
        at_most_minor=invoice.rest_minor, provider=PROVIDER, sends_reference=True,
        keys_honoured=7 * 86400,  # Only if all instances use one region.
    )  # fmt: skip


def send(invoice: Invoice, permission: billingd.Permission) -> billingd.Outcome | billingd.Failed:
    attempts[permission.reference] = invoice.id, permission.reference
    request = {
        "merchantAccount": MERCHANT_ACCOUNT,
        "reference": permission.reference,
        "amount": {"value": permission.amount_minor, "currency": permission.currency},
        "shopperReference": permission.customer_id,
        "paymentMethod": {"type": "scheme", "storedPaymentMethodId": invoice.method_id},
        "shopperInteraction": "ContAuth",
        "recurringProcessingModel": "Subscription",
        "returnUrl": RETURN_URL,
    }
    try:
        reply = api.checkout.payments_api.payments(request, permission.reference).message
    except Adyen.AdyenError as error:
        if error.status_code == 422 and error.error_code in REFUSALS:
            return billingd.Declined(REFUSALS[error.error_code], never=True)
        return billingd.NoAnswer(f"status {error.status_code}, error {error.error_code}")
    except OSError as error:  # The library passes on the errors of `requests` or `urllib`.
        return billingd.NoAnswer(type(error).__name__)
    payment_id = reply["pspReference"]
    attempts[payment_id] = invoice.id, permission.reference
    match reply["resultCode"]:
        case "Authorised":
            return billingd.Charged(payment_id)
        case "Refused" | "Cancelled" | "Error" as result:
            reason = reply.get("refusalReason", result)
            return billingd.Failed(payment_id, reason, never=reason in FINAL_REASONS)
    return billingd.Pending(payment_id)  # The webhook brings the outcome.


def news_of(payment_id: str, item: dict[str, Any]) -> News | None:
    # All events of a dispute have one `pspReference`, and so have those of a refund.
    own_id, amount = item["pspReference"], item["amount"]["value"]
    attempt = attempts.get(payment_id) or attempts.get(item["merchantReference"])
    reference = attempt[1] if attempt else None
    # A payment at your checkout cannot run again once it has ended, so no attempt waits for it.
    retry_in = None if reference else 0
    match item["eventCode"], item["success"]:
        case "AUTHORISATION", "true":
            currency = item["amount"]["currency"]
            return billingd.Charged(payment_id, amount_minor=amount, currency=currency)
        case "AUTHORISATION", "false":
            reason = item.get("reason") or "Refused"
            # A card at your checkout says nothing about the stored one.
            never = reference is not None and reason in FINAL_REASONS
            return billingd.Failed(payment_id, reason, retry_in=retry_in, never=never)
        case "OFFER_CLOSED", "true":  # The customer has left your checkout.
            return billingd.Failed(payment_id, "OFFER_CLOSED", retry_in=retry_in)
        case "CAPTURE", "false":  # billingd asks a person about a failure after a success.
            return billingd.Failed(payment_id, "CAPTURE_FAILED")
        case "CAPTURE_FAILED", "true":
            return billingd.Failed(payment_id, "CAPTURE_FAILED")
        case "CANCELLATION" | "TECHNICAL_CANCEL" | "EXPIRE", "true":
            return billingd.Failed(payment_id, item["eventCode"], retry_in=retry_in)
        case "SETTLED_REVERSED", "true":  # The money has never reached Adyen.
            return billingd.Returned(payment_id, return_id=own_id, amount_minor=amount)
        case (
            "CHARGEBACK" | "SECOND_CHARGEBACK" | "PREARBITRATION_LOST" | "SCHEME_ARBITRATION_LOST",
            _,
        ):
            return billingd.Returned(payment_id, return_id=own_id, amount_minor=amount)
        case "REFUND" | "CANCEL_OR_REFUND", "true":
            return billingd.Refunded(payment_id, refund_id=own_id, amount_minor=amount)
        case "CHARGEBACK_REVERSED" | "REFUND_FAILED" | "REFUNDED_REVERSED", "true":
            return billingd.Reversed(payment_id, reversed_id=own_id)
    return None


def on_webhook(body: bytes) -> None:
    """Check the webhook's basic authentication first, because the signature omits `eventDate`."""
    for wrapper in json.loads(body)["notificationItems"]:
        item = wrapper["NotificationRequestItem"]
        # The library returns None without a signature, and checks only the first item of a list.
        if "notificationItems" in item or not Adyen.util.is_valid_hmac_notification(item, HMAC_KEY):
            raise PermissionError("the webhook's signature is wrong")
        payment_id = item.get("originalReference") or item["pspReference"]
        if not (news := news_of(payment_id, item)):
            continue
        # A refund can have a `merchantReference` of its own.
        if not (attempt := attempts.get(payment_id) or attempts.get(item["merchantReference"])):
            log.warning("%s of %s is for no invoice", item["eventCode"], payment_id)
            continue
        invoice_id, reference = attempts[payment_id] = attempt
        at = datetime.fromisoformat(item["eventDate"])
        billing.report_payment(invoice_id, news, reference=reference, at=at)
