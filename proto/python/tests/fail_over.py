"""usage: fail_over.py ENDPOINTS FILE

Holds a lease while a second client waits for it. tests/process/python.rs then fails the leader,
which is the first endpoint, and creates FILE. The lease must last for another whole TTL.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import billingd

TTL = 15


def wait_for_lease() -> int:
    with billingd.Client(sys.argv[1]) as client, client.lease("inv-7", wait=90) as lease:
        return lease.token


with billingd.Client(sys.argv[1], timeout=60) as client, ThreadPoolExecutor() as pool:
    with client.lease("inv-7", ttl=TTL) as lease:
        waiter = pool.submit(wait_for_lease)
        print("holding", flush=True)
        while not Path(sys.argv[2]).exists():
            assert not lease.wait_lost(0.05)
        lease.wait_lost(TTL)
        assert not waiter.done(), waiter.result()
    assert waiter.result() > lease.token
print("kept, and handed over")
