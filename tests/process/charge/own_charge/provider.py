"""The application's library for its payment provider. It sends one request, and never retries."""

import json
import os
import urllib.request


def charge(invoice_id: str, amount_minor: int, reference: str) -> str:
    """Returns the payment's id. Raises OSError if the outcome is unknown."""
    body = {"invoice_id": invoice_id, "amount_minor": amount_minor, "reference": reference}
    request = urllib.request.Request(
        os.environ["PROVIDER_URL"] + "/charges",
        data=json.dumps(body).encode(),
        headers={"content-type": "application/json"},
    )
    with urllib.request.urlopen(request, timeout=100) as response:
        return str(json.load(response)["id"])
