"""usage: charge_fail_over.py FILE

Charges two invoices. While both functions run, tests/process/python.rs kills the leader, which is
the first endpoint, and creates FILE. One function returns at once, so its report meets the
election. The other must keep its lease for another whole TTL.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import billingd
from charging import DEBT, Provider, state_of
from support import ENDPOINTS, PATIENCE, wait_until

TTL = 15

provider = Provider()
client = billingd.Client(ENDPOINTS, timeout=PATIENCE)


def prompt(permission: billingd.Permission) -> billingd.Outcome:
    outcome = provider.charge(permission)
    wait_until(Path(sys.argv[1]).exists)
    return outcome


def slow(permission: billingd.Permission) -> billingd.Outcome:
    outcome = prompt(permission)
    time.sleep(TTL)
    assert state_of(client, "slow").reason is billingd.ChargeReason.HELD
    return outcome


with client, ThreadPoolExecutor() as pool:
    charges = [
        pool.submit(client.charge_once, send.__name__, **DEBT, send=send, ttl=TTL)
        for send in (prompt, slow)
    ]
    wait_until(lambda: len(provider.payments) == 2)
    print("holding", flush=True)
    assert all(charge.result().is_paid for charge in charges)
    for invoice_id in ("prompt", "slow"):
        assert client.charge_once(invoice_id, **DEBT, send=provider.charge).is_paid
    assert len(provider.payments) == 2
print("kept the lease, and charged once")
