"""A job that locks each invoice in the PostgreSQL at DATABASE_URL until it commits the result."""

import os

import psycopg

import shop

NEXT_INVOICE = shop.OPEN_INVOICES + " AND id > %s ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"

db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
shop.start(db)

last = ""
while True:
    with db.transaction():
        invoice = db.execute(NEXT_INVOICE, (last,)).fetchone()
        if invoice is None:
            break
        last = invoice[0]
        status = shop.charge(*invoice)
        db.execute("UPDATE example_invoices SET status = %s WHERE id = %s", (status, last))
