"""How not to charge: takes the lease, reads its own row again, charges, and then writes the row.

A file stands for the row of a finished invoice. The next holder cannot see a charge without it.
"""

import os
import sys
from pathlib import Path

import billingd
import provider

with billingd.Client(os.environ["BILLINGD_ENDPOINTS"]) as client:
    for invoice_id in sys.argv[1:]:
        row = Path(f"{invoice_id}.done")
        try:
            with client.lease(invoice_id, ttl=int(os.environ["TTL_MS"]) / 1000):
                if not row.exists():
                    provider.charge(invoice_id, 4900, reference="")
                    row.touch()
        except (OSError, billingd.Error) as error:
            print(invoice_id, repr(error))
