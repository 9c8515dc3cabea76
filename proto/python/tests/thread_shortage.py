"""The client in a process that is at its limit of threads for a while."""

import subprocess
import sys
import threading
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest import mock

import billingd
from billingd import Outcome, Permission
from billingd._connection import STREAM_THREAD_NAME
from charging import DEBT, Charging, is_listed
from support import ENDPOINTS, PATIENCE, force_release, wait_until


def is_of_grpc(thread: threading.Thread) -> bool:
    """Whether it polls gRPC. The client and the pools name their threads, and gRPC does not."""
    return thread.name.startswith("Thread-") or thread.name == STREAM_THREAD_NAME


@contextmanager
def shortage(spares_programs_threads: bool = False) -> Iterator[list[str]]:
    """Fails the start of threads, as the kernel does at a limit. Yields their names so far."""
    start = threading.Thread.start
    refused: list[str] = []

    def limited(thread: threading.Thread) -> None:
        if spares_programs_threads and not is_of_grpc(thread):
            return start(thread)
        refused.append(thread.name)
        raise RuntimeError("can't start new thread")

    # A polling thread that still runs would serve the next call too.
    wait_until(lambda: not any(map(is_of_grpc, threading.enumerate())))
    with mock.patch.object(threading.Thread, "start", limited):
        yield refused


class Shortage(Charging):
    def is_charged(self, number: int) -> bool:
        invoice_id = f"{self.name}-{number}"
        return self.client.charge_once(invoice_id, **DEBT, send=self.provider.charge).is_paid

    def test_invoices_are_charged_once_while_grpc_gets_no_thread_and_afterwards(self) -> None:
        with shortage(spares_programs_threads=True) as refused, ThreadPoolExecutor(8) as pool:
            self.assertTrue(all(pool.map(self.is_charged, range(8))))
        self.assertTrue(refused)
        self.assertTrue(all(map(self.is_charged, range(8, 13))))
        self.assertEqual(len(self.provider.payments), 13)
        # Only a call with a polling thread can wait for longer than a blocking call may take.
        with self.other.lease(self.name), self.assertRaises(billingd.HeldByOther):
            self.client.acquire(self.name, wait=3)

    def test_a_call_without_a_thread_of_its_own_is_unavailable_and_sends_nothing(self) -> None:
        with shortage():
            self.assertRaisesRegex(billingd.Unavailable, "thread", self.charge)
            self.assertRaisesRegex(billingd.Unavailable, "thread", self.client.acquire, self.name)
        self.assertTrue(self.charge().is_paid)
        self.assertEqual(len(self.provider.payments), 1)

    def test_a_payment_is_reported_during_the_shortage(self) -> None:
        def send(permission: Permission) -> Outcome:
            stack.enter_context(shortage())
            return self.provider.charge(permission)

        with ExitStack() as stack:
            self.assertTrue(self.charge(send).is_paid)
        self.assertFalse(is_listed(self.name))

    def test_a_lease_is_renewed_during_the_shortage(self) -> None:
        with self.client.lease(self.name, ttl=5) as lease, shortage():
            self.assertFalse(lease.wait_lost(6))

    def test_on_lost_is_called_after_the_shortage(self) -> None:
        lost = threading.Event()
        lease = self.client.acquire(self.name, ttl=5, on_lost=lost.set)
        with shortage() as refused:
            force_release(self.name)
            wait_until(lambda: f"lease {self.name}" in refused)
        self.assertTrue(lost.wait(PATIENCE))
        self.assertRaises(billingd.LeaseLost, lease.release)

    def test_a_program_can_close_its_client_and_exit_during_the_shortage(self) -> None:
        for ending in "client.close()", "del client; gc.collect()", "pass":
            program = f"""
import sys; sys.path.append({str(Path(__file__).parent)!r})
import billingd, gc, thread_shortage
client = billingd.Client("{ENDPOINTS}", timeout={PATIENCE})
with thread_shortage.shortage() as refused:
    assert client.holder("free") is None and refused
    {ending}
"""
            with self.subTest(ending):
                subprocess.run([sys.executable, "-B", "-c", program], check=True, timeout=PATIENCE)


if __name__ == "__main__":
    unittest.main()
