"""usage: new_cluster.py FILE

Uses a cluster. tests/process/lease/python.rs then starts nodes with new data folders at the same
addresses, as a restore does, and creates FILE. The same client must use these nodes.
"""

import sys
from pathlib import Path

import billingd
from support import ENDPOINTS, PATIENCE, wait_until

with billingd.Client(ENDPOINTS, timeout=PATIENCE) as client:
    client.acquire("job").release()
    print("first cluster", flush=True)
    wait_until(Path(sys.argv[1]).exists)
    client.acquire("job").release()
print("second cluster")
