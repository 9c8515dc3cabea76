"""The four mocks. They have only what the recipes use, and sign webhooks without the libraries."""

import base64
import hmac
import json
import time
from typing import Any
from urllib.parse import parse_qsl, unquote

import gocardless_pro  # type: ignore[import-untyped]
import stripe

from .mock import SECRET, Json, Mock, MoneyBack, Payment, Request, iso, new_id, page_of


class Stripe(Mock):
    """Repeats the first reply for an idempotency key, because its recipe relies on that."""

    charge_path = "/v1/payment_intents"
    keeps_connection = True

    def __init__(self) -> None:
        super().__init__()
        self.prefixes = {"payment": "pi_", "chargeback": "du_", "refund": "re_"}
        self.cancelled: set[str] = set()
        self.method_type = "card"
        self.replies: dict[str | None, tuple[bytes, tuple[int, Json]]] = {}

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
        code = payment.decline_code or "insufficient_funds"
        error = {"decline_code": code, "payment_method": {"type": self.method_type}}
        has_error = payment.status == "failed" and not is_cancelled
        return {
            "object": "payment_intent",
            "id": payment.id,
            "status": "canceled" if is_cancelled else statuses[payment.status],
            "amount_received": payment.amount if payment.status == "paid" else 0,
            "currency": payment.currency.lower(),
            "customer": payment.customer,
            "metadata": payment.metadata,
            "latest_charge": payment.id.replace("pi_", "ch_"),
            "last_payment_error": error if has_error else None,
        }

    def expanded(self, payment: Payment) -> Json:
        intent = self.intent(payment)
        charge = {"id": intent["latest_charge"], "created": payment.created_at}
        return {**intent, "latest_charge": charge}

    def shown_back(self, payment: Payment, back: MoneyBack) -> Json:
        shown = {"id": back.id, "payment_intent": payment.id, "amount": back.amount}
        shown.update(created=back.at, currency="eur", charge=payment.id.replace("pi_", "ch_"))
        if back.kind == "refund":
            return {**shown, "status": "failed" if back.reversed_at else "succeeded"}
        moves = [{"amount": -back.amount, "created": back.at, "currency": "eur"}]
        if back.reversed_at:
            moves.append({"amount": back.amount, "created": back.reversed_at, "currency": "eur"})
        elif back.reinstated:
            moves.append({"amount": back.reinstated, "created": back.at + 1, "currency": "eur"})
        status = "won" if back.reversed_at else "lost"
        return {**shown, "status": status, "balance_transactions": moves}

    def create(self, request: Request) -> tuple[int, Json]:
        form = dict(parse_qsl(request.body.decode()))
        metadata = {name: form[f"metadata[{name}]"] for name in ("invoice_id", "reference")}
        self.customer, self.currency = form["customer"], form["currency"].upper()
        payment = self.add(int(form["amount"]), metadata)
        if payment.status != "failed":
            return 200, self.intent(payment)
        error = {"type": "card_error", "message": "declined"}
        return 402, {"error": {**error, "payment_intent": self.intent(payment)}}

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[2:]:
            case "POST", ["payment_intents"]:
                if request.key not in self.replies:
                    self.replies[request.key] = request.body, self.create(request)
                first_body, reply = self.replies[request.key]
                if first_body != request.body:
                    return 400, {"error": {"type": "idempotency_error", "message": "other body"}}
                return reply
            case "GET", ["payment_intents", intent_id]:
                show = self.expanded if "expand[0]" in request.query else self.intent
                return 200, show(self.payment(intent_id))
            case "POST", ["payment_intents", intent_id, "cancel"]:
                if intent_id in self.cancelled or self.payment(intent_id).status == "paid":
                    code = "payment_intent_unexpected_state"
                    return 400, {"error": {"type": "invalid_request_error", "code": code}}
                self.cancelled.add(intent_id)
                return 200, self.intent(self.payment(intent_id))
            case "GET", ["payment_intents"]:
                since = int(request.query["created[gte]"])
                payments = self.payments_of(request.query["customer"])
                entries = [self.expanded(one) for one in payments if one.created_at >= since]
            case "GET", ["disputes" | "refunds" as name]:
                payment = self.payment(request.query["payment_intent"])
                kind = "refund" if name == "refunds" else "chargeback"
                backs = [back for back in payment.backs if back.kind == kind]
                entries = [self.shown_back(payment, back) for back in backs]
            case _:
                raise AssertionError(request)
        entries.reverse()
        last = request.query.get("starting_after")
        start = [entry["id"] for entry in entries].index(last) + 1 if last else 0
        page, cursor = page_of(entries, str(start))
        return 200, {"object": "list", "url": request.path, "data": page, "has_more": bool(cursor)}

    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        if back is None:
            name = {"running": "processing", "paid": "succeeded", "failed": "payment_failed"}
            intent = self.intent(payment)
            self.queue(f"payment_intent.{name[payment.status]}", intent)
            if payment.status == "paid":
                charge = {"id": intent["latest_charge"], "payment_intent": payment.id}
                self.queue("charge.succeeded", {**charge, "metadata": payment.metadata})
            return
        if back.kind == "refund":
            kinds = ["refund.updated", "refund.failed"] if back.reversed_at else ["refund.created"]
        elif back.reversed_at or back.reinstated:
            kinds = ["charge.dispute.closed", "charge.dispute.funds_reinstated"]
        else:
            kinds = ["charge.dispute.funds_withdrawn"]
        for kind in kinds:
            self.queue(kind, self.shown_back(payment, back))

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
        self.failure_result = "Refused"

    def point(self, recipe: Any) -> None:
        recipe.api.checkout.payments_api.baseUrl = self.url

    def answer(self, request: Request) -> tuple[int, Json]:
        if request.key is None or request.key not in self.by_key:
            fields = json.loads(request.body)
            metadata = {"reference": fields["reference"]}
            self.currency = fields["amount"]["currency"]
            self.by_key[request.key] = self.add(fields["amount"]["value"], metadata)
        payment = self.by_key[request.key]
        results = {"running": "Received", "paid": "Authorised", "failed": self.failure_result}
        result = results[payment.status]
        reason = {"refusalReason": self.reason(payment)} if payment.status == "failed" else {}
        return 200, {"pspReference": payment.id, "resultCode": result, **reason}

    def reason(self, payment: Payment) -> str:
        return payment.decline_code or "Not enough balance"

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
        has_failed = code in ("AUTHORISATION", "CAPTURE") and payment.status == "failed"
        success = "false" if has_failed else "true"
        signed = (
            f"{own_id}:{original}:Shop:{reference}:{amount}:{payment.currency}:{code}:{success}"
        )
        signature = base64.b64encode(hmac.digest(bytes.fromhex(SECRET), signed.encode(), "sha256"))
        item = {
            "pspReference": own_id,
            **({"originalReference": original} if back else {}),
            "merchantAccountCode": "Shop",
            "merchantReference": reference,
            "amount": {"value": amount, "currency": payment.currency},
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

    def money(self, amount: int, currency: str) -> Json:
        value = str(amount) if currency == "JPY" else f"{amount // 100}.{amount % 100:02}"
        return {"currency": currency, "value": value}

    def shown(self, payment: Payment) -> Json:
        is_running = payment.status == "running"
        reason = payment.decline_code or "insufficient_funds"
        details = {"bankReasonCode" if reason.isupper() else "failureReason": reason}
        return {
            "id": payment.id,
            "status": "pending" if is_running else payment.status,
            "amount": self.money(payment.amount, payment.currency),
            "customerId": payment.customer,
            "metadata": payment.metadata or None,
            "createdAt": iso(payment.created_at),
            **({} if is_running else {f"{payment.status}At": iso(payment.changed_at)}),
            **({"details": details} if payment.status == "failed" else {}),
        }

    def shown_back(self, payment: Payment, back: MoneyBack) -> Json:
        shown = {"id": back.id, "paymentId": payment.id, "createdAt": iso(back.at)}
        if back.kind == "refund":
            shown["status"] = "failed" if back.reversed_at else "refunded"
        elif back.reversed_at:
            shown["reversedAt"] = iso(back.reversed_at)
        return {**shown, "amount": self.money(back.amount, payment.currency)}

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[2:]:
            case "POST", ["payments"]:
                fields = json.loads(request.body)
                self.customer, self.currency = fields["customerId"], fields["amount"]["currency"]
                amount = int(fields["amount"]["value"].replace(".", ""))
                assert fields["amount"] == self.money(amount, self.currency)
                return 201, self.shown(self.add(amount, fields["metadata"]))
            case "GET", ["payments", payment_id]:
                return 200, self.shown(self.payment(payment_id))
            case "GET", ["customers", customer, "payments" as name]:
                entries = [self.shown(payment) for payment in self.payments_of(unquote(customer))]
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
        self.mandate_owner: str | None = None
        """`None`: each mandate belongs to the customer whose payments were listed last."""

    def point(self, recipe: Any) -> None:
        recipe.api = gocardless_pro.Client("token", base_url=self.url)

    def shown(self, payment: Payment) -> Json:
        status = {"running": "submitted", "paid": "paid_out", "failed": "failed"}[payment.status]
        if any(back.kind == "chargeback" and not back.reversed_at for back in payment.backs):
            status = "charged_back"
        shown = {"id": payment.id, "amount": payment.amount, "metadata": payment.metadata}
        return {**shown, "status": status, "currency": payment.currency}

    def shown_refund(self, payment: Payment, back: MoneyBack) -> Json:
        shown = {"id": back.id, "amount": back.amount, "links": {"payment": payment.id}}
        status = "bounced" if back.reversed_at else "paid"
        return {**shown, "status": status, "created_at": iso(back.at)}

    def answer(self, request: Request) -> tuple[int, Json]:
        match request.method, request.path.split("/")[1:]:
            case "GET", ["mandates", _]:
                links = {"customer": self.mandate_owner or self.customer}
                return 200, {"mandates": {"links": links}}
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
                return 200, {"refunds": self.shown_refund(payment, back)}
            case "GET", ["refunds" as name]:
                payment = self.payment(request.query["payment"])
                refunds = [back for back in payment.backs if back.kind == "refund"]
                entries = [self.shown_refund(payment, back) for back in refunds]
            case "GET", ["payments" as name]:
                self.customer = request.query["customer"]
                since = request.query["created_at[gte]"].removesuffix("Z")
                payments = self.payments_of(self.customer)
                entries = [self.shown(one) for one in payments if iso(one.created_at) >= since]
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
        cause = self.decline_code or "insufficient_funds"
        event = {
            "id": new_id("EV"),
            "created_at": iso(self.now()).replace("+00:00", ".000Z"),
            "resource_type": f"{resource}s",
            "action": action,
            "links": {resource: subject_id},
            "details": {"cause": cause, "will_attempt_retry": will_retry},
        }
        self.events.append(event)
        body = json.dumps({"events": [event]}).encode()
        self.webhooks.append((body, hmac.digest(SECRET.encode(), body, "sha256").hex()))
