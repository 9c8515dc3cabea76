"""The applications' library for their payment provider. It sends one request, and never retries."""

import json
import os
import urllib.error
import urllib.request


def charge(invoice_id: str, amount_minor: int, reference: str) -> str | None:
    """Returns the payment's id, or None after a decline. Raises OSError if the outcome is unknown."""
    body = {"invoice_id": invoice_id, "amount_minor": amount_minor, "reference": reference}
    request = urllib.request.Request(
        os.environ["PROVIDER_URL"] + "/charges",
        data=json.dumps(body).encode(),
        headers={"content-type": "application/json"},
    )
    try:
        with urllib.request.urlopen(request, timeout=100) as response:
            return str(json.load(response)["id"])
    except urllib.error.HTTPError as error:
        if error.code == 402:
            return None
        raise
