"""Sends receipts and dunning mails from billingd's events, once each. Run it every minute.

mail.db needs a table customers (id, email).
docs/stripe/reference/http.md says what holds after a crash.
"""

import hashlib
import json
import os
import re
import smtplib
import sqlite3
import sys
import urllib.error
import urllib.parse
import urllib.request
from email.message import EmailMessage
from email.utils import formatdate
from typing import Any

DECIMALS = {"EUR": 2, "USD": 2, "JPY": 0}  # Add your currencies.


def mail_for(event: dict[str, Any]) -> tuple[str, str, str] | None:
    """Returns the mail's name among those of its invoice, its subject and its text."""
    if event["kind"] == "paid" and event["first"]:
        return "receipt", "Your receipt", "It is paid. Thank you!"
    now = event["current"]
    if not now or now["due_minor"] == 0 or now["customer"] != event["customer"]:
        return None  # The customer owes nothing any more.
    places = DECIMALS[now["currency"]]
    due = f"{now['due_minor'] / 10**places:.{places}f} {now['currency']} are due."
    if event["kind"] == "declined":
        at = event["next_attempt_at"]
        then = f"We try again on {at[:10]}." if at else "Please check your payment method."
        return f"declined {event['attempt']}", "Your payment has failed", f"{due} {then}"
    if event["kind"] == "person_needed" and event["reason"] in ("no_method", "method_blocked"):
        return event["reason"], "Please add a payment method", due
    return None


def send(event: dict[str, Any], name: str, subject: str, text: str) -> None:
    key = hashlib.sha256(f"{event['invoice_id']}\n{name}".encode()).hexdigest()
    # A spreadsheet's customer "Acme Ltd" has the id Acme%20Ltd. The exact id comes first.
    row = db.execute(
        "SELECT email FROM customers WHERE id IN (:id, :name) ORDER BY id != :id",
        {"id": event["customer"], "name": urllib.parse.unquote(event["customer"] or "")},
    ).fetchone()
    # The address is the only text of a customer in a header, so it must be a plain one.
    if not row or not re.fullmatch(r"[\w.+'-]+@[\w-]+(\.[\w-]+)+", row[0] or "", re.ASCII):
        print(f"no address: {name} of {event['invoice_id']!r}", file=sys.stderr)
        return
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = "billing@shop.example", row[0], subject
    mail["Date"], mail["Message-ID"] = formatdate(), f"<{key[:32]}@shop.example>"
    mail.set_content(f"Invoice {event['invoice_id']}: {text}", cte="quoted-printable")
    # The key commits once the server has the mail. Its lock makes a second copy of this job wait.
    with smtplib.SMTP(os.environ["SMTP_SERVER"], timeout=60) as smtp, db:
        if db.execute("INSERT OR IGNORE INTO mails_sent VALUES (?)", [key]).rowcount:
            try:
                smtp.send_message(mail)
            except smtplib.SMTPRecipientsRefused as error:
                if any(code < 500 for code, _ in error.recipients.values()):
                    raise  # The next run tries again.
                print(f"refused: {name} of {event['invoice_id']!r}: {error}", file=sys.stderr)


db = sqlite3.connect("mail.db", timeout=120)
db.execute("CREATE TABLE IF NOT EXISTS mails_sent (key TEXT PRIMARY KEY)")
db.execute("CREATE TABLE IF NOT EXISTS events_read (id INTEGER PRIMARY KEY, cursor TEXT)")
(cursor,) = db.execute("SELECT cursor FROM events_read").fetchone() or [""]
page: dict[str, Any] = {"has_more": True}
while page["has_more"]:
    request = urllib.request.Request(f"{os.environ['API_URL']}/v1/events?after={cursor}")
    request.add_header("Authorization", f"Bearer {os.environ.get('API_TOKEN', '')}")
    try:
        page = json.load(urllib.request.urlopen(request, timeout=60))
    except urllib.error.HTTPError as error:
        if error.code != 410:
            raise
        cursor = ""  # A restore has lost the cursor. Read all events again, and skip mails_sent.
        continue
    for event in page["events"]:
        if parts := mail_for(event):
            send(event, *parts)
    cursor = page["cursor"]
    with db:
        db.execute("REPLACE INTO events_read VALUES (1, ?)", [cursor])
