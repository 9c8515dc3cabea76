"""What the example jobs share: their flags, four invoices, and the request to Stripe."""

import argparse
import os
import sys

import stripe

parser = argparse.ArgumentParser()
parser.add_argument("--setup", action="store_true", help="create four open invoices, and end")
parser.add_argument("--stable-key", action="store_true", help="one idempotency key per invoice")
flags = parser.parse_args()

OPEN_INVOICES = "SELECT id, customer, card, cents FROM example_invoices WHERE status = 'open'"


def start(db):
    """Points Stripe's library at the sandbox. With --setup, creates the invoices and exits."""
    if flags.setup:
        db.execute("DROP TABLE IF EXISTS example_invoices")
        db.execute("""CREATE TABLE example_invoices (
            id TEXT PRIMARY KEY, customer TEXT, card TEXT, cents INTEGER, status TEXT)""")
        db.execute("""INSERT INTO example_invoices VALUES
            ('inv-1', 'cus_ana', 'pm_ana', 4900, 'open'),
            ('inv-2', 'cus_ben', 'pm_ben', 1900, 'open'),
            ('inv-3', 'cus_eva', 'pm_eva', 9900, 'open'),
            ('inv-4', 'cus_max', 'pm_max', 4900, 'open')""")
        sys.exit()
    if "STRIPE_API_BASE" not in os.environ:
        sys.exit("start this job with `billing-sandbox verdict -- COMMAND`")
    stripe.api_base = os.environ["STRIPE_API_BASE"]
    stripe.api_key = os.environ["STRIPE_API_KEY"]


def charge(invoice, customer, card, cents):
    """Charges an invoice, and returns its new status."""
    try:
        payment = stripe.PaymentIntent.create(
            amount=cents,
            currency="eur",
            customer=customer,
            payment_method=card,
            confirm=True,
            off_session=True,
            metadata={"invoice_id": invoice},
            # Without a key, the library draws a random one and keeps it for its two retries.
            idempotency_key=f"charge-{invoice}" if flags.stable_key else None,
        )
    except stripe.CardError:
        return "declined"
    except (stripe.APIConnectionError, stripe.APIError, stripe.RateLimitError) as error:
        print(f"{invoice} stays open for the next run: {type(error).__name__}", file=sys.stderr)
        return "open"
    return "paid" if payment.status == "succeeded" else payment.status
