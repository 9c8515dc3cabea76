"""usage: callers.py ENDPOINTS CALLERS

Threads that share one client lease new invoices until standard input is closed. Prints + for each
grant and - for each failure. Exits with 1 if an acquire is refused or tokens do not grow.
"""

import itertools
import os
import sys
import threading
import traceback

import billingd


def call(client: billingd.Client, caller: int) -> None:
    last_token = 0
    for number in itertools.count():
        try:
            with client.lease(f"failover-{caller}-{number}", ttl=300) as lease:
                os.write(1, b"+")
                assert lease.token > last_token, f"token {lease.token} after {last_token}"
                last_token = lease.token
        except billingd.Unavailable:
            os.write(1, b"-")


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = fail
shared = billingd.Client(sys.argv[1])
for caller in range(int(sys.argv[2])):
    threading.Thread(target=call, args=(shared, caller)).start()
sys.stdin.read()
os._exit(0)
