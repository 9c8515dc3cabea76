"""Charges one invoice with Stripe's library. The arguments are the worker and the sandbox."""

import importlib
import sys
import unittest
from typing import Any

# The machine that checks the types need not have the library.
stripe: Any = importlib.import_module("stripe")
raises = unittest.TestCase().assertRaises
worker, sandbox = (
    stripe.StripeClient("sk_test_sandbox", base_addresses={"api": f"http://{address}"}).v1
    for address in sys.argv[1:]
)


def charge(amount: int, method: str, attempt: int) -> Any:
    return worker.payment_intents.create(
        {
            "amount": amount,
            "currency": "eur",
            "customer": "cus_42",
            "payment_method": method,
            "confirm": True,
            "off_session": True,
            "metadata": {"invoice_id": "inv-1", "attempt": attempt},
            "expand": ["latest_charge.balance_transaction"],
        }
    )


with raises(stripe.CardError):
    charge(8000, "pm_card_chargeCustomerFail", 1)
paid = charge(5000, "pm_card_visa", 2)
assert (paid.amount, paid.metadata["attempt"], paid.latest_charge.paid) == (5000, "2", True)
assert charge(5000, "pm_card_visa", 3).id == paid.id
with raises(stripe.IdempotencyError):
    charge(8000, "pm_card_visa", 1)

sandbox.refunds.create({"payment_intent": paid.id})
with raises(stripe.InvalidRequestError) as refused:
    charge(5000, "pm_card_mastercard", 4)
assert refused.exception.code == "payment_returned"
