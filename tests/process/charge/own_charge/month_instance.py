"""One instance of the application of `month.py`. It follows docs/clients/own-charge.md.

It reads its settings as a line of JSON, prints the URL of its webhook handler, and starts at the
next line. It calls for each invoice until that is paid or needs a person, prints "done" and
whether it has met a pause, and handles webhooks until its input ends.
"""

import json
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Any

import billingd
from month_provider import JsonHandler, post, serve

# The shortest wait. It stands for the day after a failure.
RETRY_IN = 1
THREADS = 3
PAUSE_BETWEEN_ROUNDS = 0.3

settings = json.loads(input())
client = billingd.Client(os.environ["BILLINGCTL_ENDPOINTS"], timeout=100)
reasons: set[billingd.ChargeReason] = set()


def status_of(payment: Any) -> Any:
    match payment["status"]:
        case "succeeded":
            return billingd.Charged(payment["id"], amount_minor=payment["amount_minor"])
        case "pending":
            return billingd.Pending(payment["id"], expected_in=5 * 86400)
        case "failed":
            return billingd.Failed(payment["id"], "insufficient_funds", retry_in=RETRY_IN)
        case "returned":
            back = {"return_id": f"back-{payment['id']}", "amount_minor": payment["amount_minor"]}
            return billingd.Returned(payment["id"], **back)


def send(permission: billingd.Permission) -> Any:
    request = {
        "invoice_id": permission.invoice_id,
        "reference": permission.reference,
        "amount_minor": permission.amount_minor,
    }
    try:
        payment = post(f"{settings['provider']}/payments", request)
    except OSError as error:  # The connection has broken, or the status is 503.
        return billingd.NoAnswer(type(error).__name__)
    if payment["status"] == "failed":
        return billingd.Declined("insufficient_funds", retry_in=RETRY_IN)
    return status_of(payment)


def look_up(attempt: billingd.LookUp) -> list[billingd.Found]:
    return [
        billingd.Found(
            status_of(payment),
            reference=payment["reference"],
            at=datetime.fromisoformat(payment["at"]),
        )
        for payment in post(f"{settings['provider']}/search", {"invoice_id": attempt.invoice_id})
    ]


class Webhooks(JsonHandler):
    def answer(self, event: Any) -> tuple[int, object]:
        at = datetime.fromisoformat(event["at"])
        news = status_of(event)
        client.report_payment(event["invoice_id"], news, reference=event["reference"], at=at)
        return 200, "thanks"


def is_open(invoice_id: str) -> bool:
    try:
        result = client.charge_once(
            invoice_id,
            total_minor=settings["totals"][invoice_id],
            currency="EUR",
            customer_id=f"cus-{invoice_id}",
            send=send,
            look_up=look_up if settings["in_flight"] else None,
            in_flight=settings["in_flight"],
            keys_honoured=settings["keys_honoured"],
            sends_reference=True,
            ttl=300,  # No stall of the machine ends the lease.
            send_window=3,
        )
    except OSError:
        return True
    reasons.add(result.state.reason)
    return not result.is_paid and result.state.reason is not billingd.ChargeReason.NEEDS_PERSON


print(serve(Webhooks), flush=True)
input()
invoices = list(settings["totals"])
with ThreadPoolExecutor(THREADS) as pool:
    while invoices:
        random.shuffle(invoices)
        still_open = list(pool.map(is_open, invoices))
        invoices = [name for name, is_left in zip(invoices, still_open, strict=True) if is_left]
        time.sleep(PAUSE_BETWEEN_ROUNDS)
print("done", billingd.ChargeReason.PAUSED in reasons, flush=True)
sys.stdin.read()
