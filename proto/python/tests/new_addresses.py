"""A node comes back under its name with a new address, as on Kubernetes.

Run it as `unshare --net --mount python new_addresses.py`, because it mounts over /etc/hosts.
"""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import billingd

NAME = "node.test"
PORT = 7101


class NewAddresses(unittest.TestCase):
    def setUp(self) -> None:
        namespaces = {os.readlink(f"/proc/{pid}/ns/mnt") for pid in (os.getpid(), os.getppid())}
        self.assertEqual(len(namespaces), 2, "this test needs a mount namespace of its own")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.check_call(["ip", "link", "set", "lo", "up"])
        for name, text in ("hosts", ""), ("resolv.conf", "nameserver 127.0.0.1\n"):
            (self.folder / name).write_text(text)
            subprocess.check_call(["mount", "--bind", self.folder / name, f"/etc/{name}"])

    def start_node(self, address: str, *flags: str) -> "subprocess.Popen[bytes]":
        (self.folder / "hosts").write_text(f"127.0.0.1 localhost\n{address} {NAME}\n")
        command = [os.environ["BILLINGD_PROGRAM"], "--node-id=1", f"--data-dir={self.folder}/data"]
        command += [f"--listen={address}:{PORT}", "--log=error", *flags]
        node = self.enterContext(subprocess.Popen(command))
        self.addCleanup(node.kill)
        return node

    def test_a_lease_outlasts_two_new_addresses(self) -> None:
        node = self.start_node("127.0.1.1", "--bootstrap", "--no-prior-charges")
        # By default, gRPC resolves a name again only after 30 seconds.
        client = self.enterContext(billingd.Client(f"{NAME}:{PORT}", timeout=15))
        with client.lease("job", ttl=20, wait=60) as lease:
            for address in "127.0.1.2", "127.0.1.3":
                node.terminate()
                node.wait()
                node = self.start_node(address)
                holder = client.holder("job")
                self.assertEqual(holder and holder.token, lease.token)


unittest.main()
