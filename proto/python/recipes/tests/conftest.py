"""Gives each test a recipe and its mock, and lets the libraries connect to nothing else."""

import importlib
import os
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

import billingd
import billingd.testing
import pytest

from .mock import SECRET, Mock, Payment, Status, new_id
from .providers import Adyen, Mollie

TOTAL = 4905

SETTINGS = {
    "STRIPE_API_KEY": "sk_test",
    "STRIPE_WEBHOOK_SECRET": SECRET,
    "ADYEN_API_KEY": "key",
    "ADYEN_MERCHANT_ACCOUNT": "Shop",
    "ADYEN_HMAC_KEY": SECRET,
    "ADYEN_RETURN_URL": "http://127.0.0.1/invoices",
    "MOLLIE_API_KEY": "test_key",
    "MOLLIE_WEBHOOK_URL": "http://127.0.0.1/webhook",
    "GOCARDLESS_ACCESS_TOKEN": "token",
    "GOCARDLESS_WEBHOOK_SECRET": SECRET,
    "no_proxy": "*",
}


@dataclass
class Shop:
    """An application with one recipe and one invoice."""

    recipe: Any
    mock: Any
    invoice: Any
    refused: list[object]
    """Other addresses than the mock's that a library has tried. Each fails the test."""

    def collect(self) -> billingd.ChargeResult:
        result: billingd.ChargeResult = self.recipe.collect(self.invoice)
        return result

    def collect_when_due(self) -> billingd.ChargeResult:
        """billingd lets a request with the same key wait a second."""
        while (result := self.collect()).state.reason is billingd.ChargeReason.NOT_BEFORE:
            assert result.state.wait < 2
            time.sleep(result.state.wait)
        return result

    def collect_again(self) -> billingd.ChargeResult:
        """Calls until an open attempt's request is repeated."""
        until = time.monotonic() + 10
        while (result := self.collect()).outcome is None:
            assert time.monotonic() < until, result
            time.sleep(0.1)
        return result

    def run_until_paid(self) -> None:
        """Runs with a client of its own, because a stop is final and the tests share the recipe's."""

        def handle(_invoice_id: str) -> None:
            if self.collect().is_paid:
                client.stop()

        with billingd.Client(os.environ["BILLINGD_ENDPOINTS"]) as client:
            limit = threading.Timer(60, client.stop)
            limit.start()
            client.run(handle, prefix=self.invoice.id, provider=self.recipe.PROVIDER)
            limit.cancel()

    def deliver(self, is_shuffled: bool = False) -> None:
        """Delivers the waiting webhooks. Shuffled, they come backwards, and then once more."""
        waiting, self.mock.webhooks = self.mock.webhooks, []
        for arguments in waiting[::-1] + waiting if is_shuffled else waiting:
            self.recipe.on_webhook(*arguments)

    def pay(self) -> Payment:
        self.collect()
        self.deliver()
        assert self.booked.paid_minor == self.mock.held == TOTAL
        payment: Payment = self.mock.payments[-1]
        return payment

    def check_out(self, status: Status) -> Payment:
        """The customer pays at a checkout that follows the README."""
        mock: Mock = self.mock
        if isinstance(mock, Adyen):
            order = new_id("order")
            self.recipe.attempts[order] = self.invoice.id, None
            payment = mock.add(TOTAL, {"reference": order}, status)
            if status == "running":
                self.recipe.billing.report_payment(self.invoice.id, billingd.Pending(payment.id))
            return payment
        payment = mock.add(TOTAL, {"invoice_id": self.invoice.id}, status)
        if isinstance(mock, Mollie):
            self.recipe.on_webhook(payment.id)
        return payment

    def lose_reply(self) -> Payment:
        self.mock.loses_next_reply = True
        assert isinstance(self.collect().outcome, billingd.NoAnswer)
        payment: Payment = self.mock.payments[-1]
        return payment

    def retry(self) -> billingd.ChargeResult:
        """The customer has entered a new card."""
        self.invoice = replace(self.invoice, method_id=new_id("card"))
        self.recipe.billing.retry_own_invoice(self.invoice.id, retry_id=self.invoice.method_id)
        return self.collect()

    @property
    def booked(self) -> billingd.OwnInvoice:
        invoice: billingd.OwnInvoice = self.recipe.billing.get_own_invoice(self.invoice.id)
        return invoice


@pytest.fixture(scope="session")
def common() -> Iterator[Any]:
    """The recipes' shared module, with a client of a new node."""
    with billingd.testing.start_node() as node, pytest.MonkeyPatch.context() as patch:
        cluster = {"BILLINGD_ENDPOINTS": node.endpoint, "BILLINGD_LEDGER": node.ledger}
        for name, value in (SETTINGS | cluster).items():
            patch.setenv(name, value)
        module = importlib.import_module("recipes.common")
        with module.billing:
            yield module


@pytest.fixture
def shop(provider: type[Mock], common: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    mock = provider()
    refused: list[object] = []
    with mock.serving() as address:
        resolve = socket.getaddrinfo

        # `requests` and `urllib` resolve each address here, also a numeric one. gRPC does not.
        def resolve_only_mock(host: str, port: int, *rest: Any, **named: Any) -> object:
            if (host, port) != address:
                refused.append((host, port))
                raise PermissionError(f"{host}:{port} is not the mock")
            return resolve(host, port, *rest, **named)

        monkeypatch.setattr(socket, "getaddrinfo", resolve_only_mock)
        recipe = importlib.import_module(f"recipes.{provider.__name__.lower()}_recipe")
        mock.point(recipe)
        # With one name, the lost replies of earlier tests would pause this one.
        monkeypatch.setattr(recipe, "PROVIDER", new_id("provider"))
        invoice = common.Invoice(
            id=new_id("inv'\"&=ü/"),  # It must stay text in each request.
            version=1,
            total_minor=TOTAL,
            currency="EUR",
            customer_id="customer",
            method_id="method",
            created_at=datetime.now(UTC),
        )
        yield Shop(recipe, mock, invoice, refused)
    assert not refused, "a library has tried another address than the mock's"
