"""An application that charges with `charge_once`. With KEYS_HONOURED, its provider honours keys."""

import functools
import os
import sys

import billingd
import provider


def send(invoice_id: str, permission: billingd.Permission) -> billingd.Outcome:
    payment_id = provider.charge(invoice_id, permission.amount_minor, permission.key)
    return billingd.Charged(payment_id) if payment_id else billingd.Declined("no_funds")


with billingd.Client(
    os.environ["BILLINGD_ENDPOINTS"], ledger=os.environ["BILLINGD_LEDGER"]
) as client:
    for invoice_id in sys.argv[1:]:
        try:
            result = client.charge_once(
                invoice_id,
                total_minor=4900,
                currency="EUR",
                customer_id="cus_42",
                send=functools.partial(send, invoice_id),
                ttl=int(os.environ["TTL_MS"]) / 1000,
                # Short, so that the test's "not charged" need not wait for minutes.
                send_window=5,
                in_flight=1,
                keys_honoured=int(os.environ.get("KEYS_HONOURED", "0")) or None,
            )
            print(invoice_id, result.state.message)
        except (OSError, billingd.Error) as error:
            print(invoice_id, repr(error))
