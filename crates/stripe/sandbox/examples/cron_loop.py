"""A cron job without a lock. It commits each result before it charges the next invoice."""

import sqlite3

import shop

db = sqlite3.connect("example-invoices.db", isolation_level=None)
shop.start(db)

for invoice in db.execute(shop.OPEN_INVOICES + " ORDER BY id").fetchall():
    status = shop.charge(*invoice)
    if status != "open":
        db.execute("UPDATE example_invoices SET status = ? WHERE id = ?", (status, invoice[0]))
