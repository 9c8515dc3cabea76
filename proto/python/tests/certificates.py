"""A client whose files change. The node trusts the CA in `tls`, and not the CA in `other`."""

import shutil
import unittest
from pathlib import Path

import billingd
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

check = unittest.TestCase()


def install(source: str, *suffixes: str) -> None:
    for suffix in suffixes:
        shutil.copy(f"{source}.{suffix}", f"app.{suffix}")


def is_served() -> bool:
    try:
        client.holder("job")
    except billingd.Error:
        return False
    return True


shutil.copy("other/ca.crt", "ca.crt")
install("other/ana", "crt", "key")
with billingd.Client(
    ENDPOINTS, cacert="ca.crt", cert="app.crt", key="app.key", timeout=2
) as client:
    assert not is_served()
    Path("ca.crt").write_text(Path("other/ca.crt").read_text() + Path("tls/ca.crt").read_text())
    install("tls/ana", "crt", "key")
    wait_until(is_served)
with (
    billingd.Client(
        ENDPOINTS, cacert="ca.crt", cert="app.crt", key="app.key", timeout=PATIENCE
    ) as client,
    client.lease("job", ttl=8) as lease,
):
    billingctl("cluster", "issue-cert", "--dir=tls", "--renew", "--name=ana", "--roles=operator")
    with check.assertLogs("billingd") as logs:
        install("tls/ana", "crt")  # Its key is still on its way.
        wait_until(lambda: client.holder("job") and logs.output)
    install("tls/ana", "key")
    assert not lease.wait_lost(8)
print("renewed")
