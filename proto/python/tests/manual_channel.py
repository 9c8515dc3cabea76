"""usage: manual_channel.py FILE

Takes a lease over the channel of the manual's page on gRPC. tests/process/lease/python.rs then cuts
the first endpoint off from the other nodes, and creates FILE. Renewals must go on for a whole TTL.
"""

import os
import sys
import time
from pathlib import Path

import grpc
from support import manuals_call, wait_until

TTL = 15

call = manuals_call()
held = {"invoice_id": "job"}
renewed_at = time.monotonic()
request = {"holder": "app", "ttl_ms": TTL * 1000, "request_id": os.urandom(16)}
held["token"] = call("LeaseService", "AcquireLease", **held, **request).lease.token
print("holding", flush=True)
wait_until(Path(sys.argv[1]).exists)
cut_at = time.monotonic()
while renewed_at < cut_at + TTL:
    sent_at = time.monotonic()
    assert sent_at < renewed_at + TTL, "not renewed in time"
    try:
        call("LeaseService", "RenewLease", timeout=TTL / 10, **held)
    except grpc.RpcError as error:
        print(error.details(), flush=True)
        time.sleep(0.1)
    else:
        renewed_at = sent_at
        time.sleep(TTL / 4)
print("kept the lease")
