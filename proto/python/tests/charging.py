"""What the tests of `charge_once` share: an invoice, a provider, and a lossy network."""

import threading
import unittest
import uuid
from collections.abc import Callable, Iterator
from concurrent import futures
from contextlib import contextmanager
from typing import Any
from unittest import mock

import billingd
import grpc
from billingd._messages import request_class
from support import ENDPOINTS, PATIENCE, billingctl, wait_until

DEBT: dict[str, Any] = {"total_minor": 4900, "currency": "EUR", "customer_id": "cus_42"}


class Provider:
    """Takes no idempotency key, so each call is a payment."""

    def __init__(self) -> None:
        self.payments: list[billingd.Permission] = []

    def charge(self, permission: billingd.Permission) -> billingd.Outcome:
        self.payments.append(permission)
        return billingd.Charged(f"pay-{permission.key}")

    async def charge_async(self, permission: billingd.Permission) -> billingd.Outcome:
        return self.charge(permission)


def returning(value: object) -> Any:
    return lambda _: value


def raising(error: BaseException) -> Any:
    def send(_: billingd.Permission) -> None:
        raise error

    return send


class Charging(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(billingd.Client(ENDPOINTS, holder="ana", timeout=PATIENCE))
        self.other = self.enterContext(billingd.Client(ENDPOINTS, holder="ben", timeout=PATIENCE))
        self.name = self.id().rpartition(".")[2][:80]
        self.provider = Provider()

    def charge(self, send: Any = None, **arguments: Any) -> billingd.ChargeResult:
        send = send or self.provider.charge
        return self.client.charge_once(self.name, send=send, **(DEBT | arguments))

    def charges_and_times_out(self, permission: billingd.Permission) -> billingd.Unknown:
        self.provider.charge(permission)
        return billingd.Unknown()

    def assert_is_refused(self, reason: billingd.ChargeReason) -> billingd.ChargeState:
        result = self.other.charge_once(self.name, **DEBT, send=raising(AssertionError("ran")))
        self.assertEqual((result.outcome, result.state.reason), (None, reason))
        return result.state


def prove_look_up(client: billingd.Client) -> None:
    """Lets a look-up at the client's provider find a payment, so that "no payment" counts."""
    provider = Provider()

    def look_up(attempt: billingd.LookUp) -> billingd.LookUpOutcome:
        return billingd.Charged(f"pay-{attempt.key}") if provider.payments else billingd.NoPayment()

    name = f"proof-{uuid.uuid4()}"
    result = client.charge_once(name, **DEBT, send=provider.charge, look_up=look_up, in_flight=3600)
    assert result.is_paid, result


def is_listed(invoice_id: str) -> bool:
    """Whether the invoice needs a person."""
    return invoice_id in billingctl("invoice", "list", "--needs-person", "-o", "name").split()


def state_of(client: billingd.Client, invoice_id: str) -> billingd.ChargeState:
    """What Begin answers. It names a wrong amount, so a free invoice answers OTHER_AMOUNT."""
    provider = Provider()
    return client.charge_once(invoice_id, **DEBT, amount_minor=1, send=provider.charge).state


def wait_for(client: billingd.Client, invoice_id: str, reason: billingd.ChargeReason) -> None:
    wait_until(lambda: state_of(client, invoice_id).reason is reason)


def wait_until_free(client: billingd.Client, invoice_id: str) -> None:
    wait_for(client, invoice_id, billingd.ChargeReason.OTHER_AMOUNT)


class BrokenCall(futures.Future[bytes]):
    """A call whose connection has broken."""

    def __init__(self) -> None:
        super().__init__()
        self.set_result(b"")

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return "the connection broke"

    def trailing_metadata(self) -> None:
        return None


Deliver = Callable[[], Any]
"""Sends a copy to the node, and returns the finished call."""


@contextmanager
def network(
    client: billingd.Client, method: str, carry: Callable[[Deliver], Any]
) -> Iterator[list[Any]]:
    """Lets `carry` make each call of the method. Yields the requests so far."""
    channels = client._nodes._channels
    send = channels.send
    requests: list[Any] = []

    def send_copy(node: int, path: str, request: bytes, timeout: float) -> Any:
        def deliver() -> Any:
            call = send(node, path, request, timeout)
            ended = threading.Event()
            call.add_done_callback(lambda _: ended.set())
            if not ended.wait(timeout):
                call.cancel()
            return call

        if not path.endswith(f"/{method}"):
            return send(node, path, request, timeout)
        requests.append(request_class(method).FromString(request))
        return carry(deliver)

    with mock.patch.object(channels, "send", send_copy):
        yield requests


def lose_request(_: Deliver) -> BrokenCall:
    return BrokenCall()


def lose_reply(deliver: Deliver) -> BrokenCall:
    deliver()
    return BrokenCall()


def at_first(*faults: Callable[[Deliver], Any]) -> Callable[[Deliver], Any]:
    """One fault for each of the first copies. The later ones pass."""
    left = list(faults)
    return lambda deliver: left.pop(0)(deliver) if left else deliver()
