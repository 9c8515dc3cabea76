"""The four mocks. They have only what the recipes use, and sign webhooks without the libraries."""

import base64
import hmac
import json
import re
import time
from typing import Any
from urllib.parse import parse_qsl

import gocardless_pro  # type: ignore[import-untyped]
import stripe

from .mock import SECRET, Json, Mock, MoneyBack, Payment, Request, iso, new_id, page_of


class Stripe(Mock):
    charge_path = "/v1/payment_intents"
    keeps_connection = True

    def __init__(self) -> None:
        super().__init__()
        self.prefixes = {"payment": "pi_", "chargeback": "du_", "refund": "re_"}
        self.cancelled: set[str] = set()

    def point(self, recipe: Any) -> None:
        # With retries on, as an application may have them for its other calls.
        addresses: Any = {"api": self.url}
        recipe.api = stripe.StripeClient("sk_test", base_addresses=addresses, max_network_retries=1)

    def intent(self, payment: Payment) -> Json:
        statuses = {
            "running": "processing",
            "paid": "succeeded",
            "failed": "requires_payment_method",
        }
        is_cancelled = payment.id in self.cancelled
        code = "stolen_card" if payment.is_stolen else "insufficient_funds"
        has_error = payment.status == "failed" and not is_cancelled
        return {
            "object": "payment_intent",
            "id": payment.id,
            "status": "canceled" if is_cancelled else statuses[payment.status],
            "amount_received": payment.amount if payment.status == "paid" else 0,
            "metadata": payment.metadata,
            "last_payment_error": {"decline_code": code} if has_error else None,
        }

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[2:]:
            case "POST", ["payment_intents"]:
                form = dict(parse_qsl(request.body.decode()))
                metadata = {name: form[f"metadata[{name}]"] for name in ("invoice_id", "reference")}
                payment = self.add(int(form["amount"]), metadata)
                if payment.status != "failed":
                    return 200, self.intent(payment)
                error = {"type": "card_error", "message": "declined"}
                return 402, {"error": {**error, "payment_intent": self.intent(payment)}}
            case "GET", ["payment_intents", "search"]:
                query = re.fullmatch(r"metadata\['(\w+)'\]:'(\w+)'", request.query["query"])
                assert query
                found = [
                    self.intent(payment)
                    for payment in reversed(self.payments)
                    if payment.metadata.get(query[1]) == query[2]
                ]
                page, cursor = page_of(found, request.query.get("page"))
                more = {"has_more": bool(cursor), "next_page": cursor}
                return 200, {"object": "search_result", "url": request.path, "data": page, **more}
            case "GET", ["payment_intents", intent_id]:
                return 200, self.intent(self.payment(intent_id))
            case "POST", ["payment_intents", intent_id, "cancel"]:
                self.cancelled.add(intent_id)
                return 200, self.intent(self.payment(intent_id))
        raise AssertionError(request)

    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        ids = {"payment_intent": payment.id, "charge": payment.id.replace("pi_", "ch_")}
        if back is None:
            name = {"running": "processing", "paid": "succeeded", "failed": "payment_failed"}
            self.queue(f"payment_intent.{name[payment.status]}", self.intent(payment))
            if payment.status == "paid":
                charge = {**ids, "id": ids["charge"], "metadata": payment.metadata}
                self.queue("charge.succeeded", charge)
            return
        subject = {**ids, "id": back.id, "amount": back.amount}
        if back.kind == "chargeback":
            names = ("closed", "funds_reinstated") if back.reversed_at else ("funds_withdrawn",)
            for ending in names:
                self.queue(f"charge.dispute.{ending}", subject)
        elif back.reversed_at:
            self.queue("refund.updated", {**subject, "status": "failed"})
            self.queue("refund.failed", {**subject, "status": "failed"})
        else:
            self.queue("refund.created", {**subject, "status": "succeeded"})

    def queue(self, kind: str, subject: Json) -> None:
        event = {"object": "event", "type": kind, "created": self.now()}
        body = json.dumps({**event, "data": {"object": subject}}).encode()
        sent_at = int(time.time())
        digest = hmac.digest(SECRET.encode(), b"%d.%s" % (sent_at, body), "sha256")
        self.webhooks.append((body, f"t={sent_at},v1={digest.hex()}"))


class Adyen(Mock):
    """Honours idempotency keys, because its recipe relies on them."""

    charge_path = "/payments"

    def __init__(self) -> None:
        super().__init__()
        self.prefixes = {"payment": "88", "chargeback": "77", "refund": "66"}
        self.by_key: dict[str | None, Payment] = {}

    def point(self, recipe: Any) -> None:
        recipe.api.checkout.payments_api.baseUrl = self.url

    def answer(self, request: Request) -> tuple[int, Json]:
        if request.key is None or request.key not in self.by_key:
            fields = json.loads(request.body)
            metadata = {"reference": fields["reference"]}
            self.by_key[request.key] = self.add(fields["amount"]["value"], metadata)
        payment = self.by_key[request.key]
        result = {"running": "Received", "paid": "Authorised", "failed": "Refused"}[payment.status]
        reason = {"refusalReason": self.reason(payment)} if payment.status == "failed" else {}
        return 200, {"pspReference": payment.id, "resultCode": result, **reason}

    def reason(self, payment: Payment) -> str:
        return "Blocked Card" if payment.is_stolen else "Not enough balance"

    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        if back is None:
            if payment.status != "running":
                self.queue("AUTHORISATION", payment)
        elif back.kind == "chargeback":
            self.queue("CHARGEBACK_REVERSED" if back.reversed_at else "CHARGEBACK", payment, back)
        else:
            self.queue("REFUND_FAILED" if back.reversed_at else "REFUND", payment, back)

    def queue(self, code: str, payment: Payment, back: MoneyBack | None = None) -> None:
        is_refund = back is not None and back.kind == "refund"
        reference = "a refund" if is_refund else payment.metadata.get("reference", "a sale")
        amount = (back or payment).amount
        own_id = (back or payment).id
        original = payment.id if back else ""
        success = "false" if code == "AUTHORISATION" and payment.status == "failed" else "true"
        signed = f"{own_id}:{original}:Shop:{reference}:{amount}:EUR:{code}:{success}"
        signature = base64.b64encode(hmac.digest(bytes.fromhex(SECRET), signed.encode(), "sha256"))
        item = {
            "pspReference": own_id,
            **({"originalReference": original} if back else {}),
            "merchantAccountCode": "Shop",
            "merchantReference": reference,
            "amount": {"value": amount, "currency": "EUR"},
            "eventCode": code,
            "success": success,
            "reason": self.reason(payment) if success == "false" else "",
            "eventDate": iso(self.now()),
            "additionalData": {"hmacSignature": signature.decode()},
        }
        body = {"notificationItems": [{"NotificationRequestItem": item}]}
        self.webhooks.append((json.dumps(body).encode(),))


class Mollie(Mock):
    charge_path = "/v2/payments"
    keeps_connection = True

    def __init__(self) -> None:
        super().__init__()
        self.prefixes = {"payment": "tr_", "chargeback": "chb_", "refund": "re_"}

    def point(self, recipe: Any) -> None:
        recipe.api.set_api_endpoint(self.url)

    def money(self, amount: int) -> Json:
        return {"currency": "EUR", "value": f"{amount // 100}.{amount % 100:02}"}

    def shown(self, payment: Payment) -> Json:
        is_running = payment.status == "running"
        reason = "inactive_card" if payment.is_stolen else "insufficient_funds"
        return {
            "id": payment.id,
            "status": "pending" if is_running else payment.status,
            "amount": self.money(payment.amount),
            "metadata": payment.metadata or None,
            "createdAt": iso(payment.created_at),
            **({} if is_running else {f"{payment.status}At": iso(payment.changed_at)}),
            **({"details": {"failureReason": reason}} if payment.status == "failed" else {}),
        }

    def shown_back(self, payment: Payment, back: MoneyBack) -> Json:
        shown = {"id": back.id, "paymentId": payment.id, "createdAt": iso(back.at)}
        if back.kind == "refund":
            shown["status"] = "failed" if back.reversed_at else "refunded"
        elif back.reversed_at:
            shown["reversedAt"] = iso(back.reversed_at)
        return {**shown, "amount": self.money(back.amount)}

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[2:]:
            case "POST", ["payments"]:
                fields = json.loads(request.body)
                assert re.fullmatch(r"\d+\.\d\d", fields["amount"]["value"])
                amount = int(fields["amount"]["value"].replace(".", ""))
                return 201, self.shown(self.add(amount, fields["metadata"]))
            case "GET", ["payments", payment_id]:
                return 200, self.shown(self.payment(payment_id))
            case "GET", ["payments" as name]:
                entries = [self.shown(payment) for payment in self.payments]
            case "GET", ["payments", payment_id, name]:
                payment = self.payment(payment_id)
                backs = [back for back in payment.backs if f"{back.kind}s" == name]
                entries = [self.shown_back(payment, back) for back in backs]
            case _:
                raise AssertionError(request)
        page, cursor = page_of(entries[::-1], request.query.get("from"))
        link = {"href": f"{self.url}{request.path}?from={cursor}"} if cursor else None
        return 200, {"count": len(page), "_embedded": {name: page}, "_links": {"next": link}}

    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        if payment.status != "running":
            self.webhooks.append((payment.id,))


class GoCardless(Mock):
    charge_path = "/payments"

    def __init__(self) -> None:
        super().__init__()
        self.prefixes = {"payment": "PM", "chargeback": "unused", "refund": "RF"}
        self.events: list[Json] = []

    def point(self, recipe: Any) -> None:
        recipe.api = gocardless_pro.Client("token", base_url=self.url)

    def shown(self, payment: Payment) -> Json:
        status = {"running": "submitted", "paid": "paid_out", "failed": "failed"}[payment.status]
        if any(back.kind == "chargeback" and not back.reversed_at for back in payment.backs):
            status = "charged_back"
        shown = {"id": payment.id, "amount": payment.amount, "metadata": payment.metadata}
        return {**shown, "status": status}

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[1:]:
            case "POST", ["payments"] if self.is_card_stolen:
                error = {"type": "invalid_state", "code": 422, "message": "inactive"}
                return 422, {"error": {**error, "errors": [{"reason": "mandate_is_inactive"}]}}
            case "POST", ["payments"]:
                fields = json.loads(request.body)["payments"]
                payment = self.add(fields["amount"], fields["metadata"], "running")
                reply = {"payments": self.shown(payment)}
                if self.next_status != "running":  # No debit ends before its reply.
                    self.end(payment, self.next_status)
                return 201, reply
            case "GET", ["payments", payment_id]:
                return 200, {"payments": self.shown(self.payment(payment_id))}
            case "GET", ["refunds", refund_id]:
                backs = ((payment, back) for payment in self.payments for back in payment.backs)
                payment, back = next(pair for pair in backs if pair[1].id == refund_id)
                links = {"payment": payment.id}
                return 200, {"refunds": {"id": back.id, "amount": back.amount, "links": links}}
            case "GET", ["payments" as name]:
                since = request.query["created_at[gte]"].removesuffix("Z")
                entries = [self.shown(one) for one in self.payments if iso(one.created_at) >= since]
            case "GET", ["events" as name]:
                links = {"payment": request.query["payment"]}
                entries = [event for event in self.events if event["links"] == links]
            case _:
                raise AssertionError(request)
        page, cursor = page_of(entries[::-1], request.query.get("after"))
        return 200, {name: page, "meta": {"cursors": {"before": None, "after": cursor}}}

    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        if back is None:
            actions = {
                "running": ("created", "submitted"),
                "paid": ("confirmed", "paid_out"),
                "failed": ("failed",),
            }
            for action in actions[payment.status]:
                self.queue("payment", payment.id, action)
        elif back.kind == "chargeback":
            action = "chargeback_cancelled" if back.reversed_at else "charged_back"
            self.queue("payment", payment.id, action)
        else:
            self.queue("refund", back.id, "failed" if back.reversed_at else "created")

    def queue(self, resource: str, subject_id: str, action: str, will_retry: bool = False) -> None:
        event = {
            "id": new_id("EV"),
            "created_at": iso(self.now()).replace("+00:00", ".000Z"),
            "resource_type": f"{resource}s",
            "action": action,
            "links": {resource: subject_id},
            "details": {"cause": "insufficient_funds", "will_attempt_retry": will_retry},
        }
        self.events.append(event)
        body = json.dumps({"events": [event]}).encode()
        self.webhooks.append((body, hmac.digest(SECRET.encode(), body, "sha256").hex()))
