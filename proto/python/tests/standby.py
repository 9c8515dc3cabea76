"""Waits for a lease at a node that is down. tests/process/lease/python.rs then restores the
cluster, which grants no lease at first.
"""

import math
from unittest import mock

import billingd
from support import ENDPOINTS

# Short requests let the outage outlast one of them.
with (
    mock.patch("billingd._lease._WAIT_S_MAX", 1),
    billingd.Client(ENDPOINTS, timeout=2) as client,
    client.lease("job", ttl=10, wait=math.inf),
):
    print("has the lease")
