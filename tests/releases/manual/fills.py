"""Fills the placeholders of the manual's Python programs with calls to the test's provider."""

import json
import os
import urllib.request
from typing import Any

import billingd

URL = os.environ["PROVIDER_URL"]


def pay(invoice_id: str, amount_minor: int, reference: str) -> dict[str, Any]:
    body = {"invoice_id": invoice_id, "amount_minor": amount_minor, "reference": reference}
    with urllib.request.urlopen(f"{URL}/charges", json.dumps(body).encode()) as response:
        return {"amount": amount_minor, **json.load(response)}


def search(reference: str) -> list[dict[str, Any]]:
    with urllib.request.urlopen(f"{URL}/payments?reference={reference}") as response:
        return [{"amount": 4900, **payment} for payment in json.load(response)["payments"]]


def send(permission: billingd.Permission, reference: str = "") -> billingd.Charged:
    """Without a reference, the provider gets the key."""
    _ledger, _attempt, invoice_id = permission.key.split(".", 2)
    payment = pay(invoice_id, permission.amount_minor, reference or permission.key)
    return billingd.Charged(payment["id"])


def look_up(reference: str) -> billingd.Charged | billingd.NoPayment:
    found = search(reference)
    return billingd.Charged(found[0]["id"]) if found else billingd.NoPayment()
