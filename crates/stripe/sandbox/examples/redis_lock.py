"""A cron job with a lock in the Redis at REDIS_URL. A thread renews the lock while the job runs."""

import os
import sqlite3
import sys
import threading

import redis

import shop

db = sqlite3.connect("example-invoices.db", isolation_level=None)
shop.start(db)

server = redis.Redis.from_url(os.environ["REDIS_URL"])
lock = server.lock("example-charge-job", timeout=5, thread_local=False)
if not lock.acquire(blocking=False):
    sys.exit()  # Another run has the lock.
done = threading.Event()


def renew():
    while not done.wait(1):
        lock.reacquire()


renewer = threading.Thread(target=renew)
renewer.start()
try:
    for invoice in db.execute(shop.OPEN_INVOICES + " ORDER BY id").fetchall():
        lock.reacquire()  # Raises if this run has lost the lock.
        status = shop.charge(*invoice)
        if status != "open":
            db.execute("UPDATE example_invoices SET status = ? WHERE id = ?", (status, invoice[0]))
finally:
    done.set()
    renewer.join()
    lock.release()
