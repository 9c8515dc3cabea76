"""usage: fail_over.py FILE

Holds a lease while a second client waits for it. tests/process/lease/python.rs then fails the
leader, which is the first endpoint, and creates FILE. The lease must last for another whole TTL.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import billingd
from support import ENDPOINTS

TTL = 15


def wait_for_lease() -> int:
    with billingd.Client(ENDPOINTS) as client, client.lease("inv-7", wait=90) as lease:
        return lease.token


with billingd.Client(ENDPOINTS, timeout=60) as client, ThreadPoolExecutor() as pool:
    with client.lease("inv-7", ttl=TTL) as lease:
        waiter = pool.submit(wait_for_lease)
        print("holding", flush=True)
        while not Path(sys.argv[1]).exists():
            assert not lease.wait_lost(0.05)
        lease.wait_lost(TTL)
        assert not waiter.done(), waiter.result()
    assert waiter.result() > lease.token
print("kept the lease, and handed it over")
