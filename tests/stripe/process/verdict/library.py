"""Uses the sandbox at the address in the first argument through Stripe's Python library."""

import sys
import unittest

import stripe

sandbox = {"api": f"http://{sys.argv[1]}"}
api = stripe.StripeClient("sk_test_python", base_addresses=sandbox, max_network_retries=2).v1
raises = unittest.TestCase().assertRaises


def ids(page):
    return [item.id for item in page.auto_paging_iter()]


customer = api.customers.create({"name": "Zoë & Co"}).id
assert api.customers.retrieve(customer).name == "Zoë & Co"
old, card = (api.payment_methods.attach("pm_card_visa", {"customer": customer}).id for _ in "12")
assert ids(api.payment_methods.list({"customer": customer, "limit": 1})) == [card, old]
assert ids(api.customers.payment_methods.list(customer, {"limit": 1})) == [card, old]
assert ids(api.customers.payment_methods.list(customer, {"type": "sepa_debit"})) == []

owed = {"amount": 1500, "currency": "eur", "customer": customer}
payment = {**owed, "payment_method": card, "confirm": True, "metadata": {"invoice_id": "inv-1"}}
key = {"idempotency_key": "inv-1"}
paid = api.payment_intents.create(payment, key)
assert paid.status == "succeeded"
assert api.payment_intents.create(payment, key).id == paid.id
with raises(stripe.IdempotencyError):
    api.payment_intents.create({**payment, "amount": 1}, key)
assert api.payment_intents.retrieve(paid.id, {"expand": ["latest_charge"]}).latest_charge.paid
assert ids(api.payment_intents.search({"query": "metadata['invoice_id']:'inv-1'"})) == [paid.id]

unpaid = api.payment_intents.create(owed).id
with raises(stripe.CardError) as declined:
    api.payment_intents.confirm(unpaid, {"payment_method": "pm_card_chargeDeclined"})
assert declined.exception.error.decline_code == "generic_decline"
assert api.payment_intents.cancel(unpaid).status == "canceled"
assert ids(api.payment_intents.list({"customer": customer, "limit": 1})) == [unpaid, paid.id]

api.customers.update(customer, {"invoice_settings": {"default_payment_method": card}})
charge = api.charges.create({**owed, "description": "December"})
assert (charge.payment_method, charge.description) == (card, "December")
assert api.refunds.create({"charge": charge.id}).amount == 1500
with raises(stripe.InvalidRequestError):
    api.charges.retrieve("ch_unknown")
