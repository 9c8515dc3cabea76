"""What the client refuses by itself, because no repeat of the call could succeed."""

import asyncio
import unittest
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest import mock

import billingd
from billingd._channels import Channels
from charging import DEBT, Charging
from support import PATIENCE

NEEDS_NAME = "need the ledger's name"


class Sent(Exception):
    """Ends a call before its first connection."""


class LedgerName(Charging):
    REMOTE = "127.0.0.1:7101,billingd.invalid:7101"

    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch.object(Channels, "send", side_effect=Sent))
        self.enterContext(mock.patch("billingd._charge.Charge._take_back"))

    def own_charges(self, client: billingd.Client) -> list[Callable[[], object]]:
        send_async = self.provider.charge_async
        return [
            partial(client.charge_once, "a", **DEBT, send=self.provider.charge),
            partial(client.submit_own_invoice, "a", **DEBT),
            partial(client.run, print),
            client.due_invoices,
            lambda: asyncio.run(client.charge_once_async("a", **DEBT, send=send_async)),
            lambda: asyncio.run(client.submit_own_invoice_async("a", **DEBT)),
            lambda: asyncio.run(client.run_async(mock.AsyncMock())),
            lambda: asyncio.run(client.due_invoices_async()),
        ]

    def test_a_client_with_a_provider_fails_at_its_start(self) -> None:
        with self.assertRaisesRegex(ValueError, NEEDS_NAME):
            billingd.Client(self.REMOTE, provider="acme")

    def test_another_client_makes_no_own_charge_and_keeps_its_news_and_leases(self) -> None:
        client = self.enterContext(billingd.Client(self.REMOTE))
        for call in self.own_charges(client):
            self.assertRaisesRegex(ValueError, NEEDS_NAME, call)
        self.assertRaises(Sent, client.report_payment, "a", billingd.Charged("pay_1"))
        self.assertRaises(Sent, client.holder, "job")

    def test_the_name_or_loopback_is_enough(self) -> None:
        loopback = "127.0.0.2:7101,localhost:7101,[::1]:7101"
        for endpoints, ledger in (self.REMOTE, "shop.1"), (loopback, None):
            with billingd.Client(endpoints, ledger=ledger, provider="acme") as client:
                for call in self.own_charges(client):
                    self.assertRaises(Sent, call)


class LongTexts(Charging):
    def test_each_call_is_refused_at_each_length(self) -> None:
        client, send = self.client, self.provider.charge
        money: dict[str, Any] = {"id": "t-1", "amount_minor": 100, "currency": "EUR"}
        calls: list[Callable[[str], object]] = [
            lambda text: client.charge_once(text, **DEBT, send=send),
            lambda text: asyncio.run(
                client.charge_once_async(text, **DEBT, send=self.provider.charge_async)
            ),
            lambda text: self.charge(customer_id=text),
            lambda text: self.charge(currency=text),
            lambda text: self.charge(holder=text),
            lambda text: client.submit_own_invoice(text, **DEBT),
            lambda text: client.run(print, prefix=text),
            lambda text: client.due_invoices(prefix=text, wait=PATIENCE),
            lambda text: client.report_payment(text, billingd.Charged("pay_1")),
            lambda text: client.report_charged(text, "pay_1"),
            lambda text: client.record_own_transfer(text, **money),
            lambda text: client.acquire(text, wait=PATIENCE),
            lambda text: client.read_events(text, wait=PATIENCE),
            client.read_events,
            client.get_own_invoice,
            client.cancel_own_invoice,
            client.holder,
        ]
        # The node refuses the first two, and the client the last.
        for length in 20_000, 500_000, 1 << 20:
            for number, call in enumerate(calls):
                with self.subTest(length=length, call=number):
                    words = "^INVALID_ARGUMENT"
                    self.assertRaisesRegex(billingd.Refused, words, call, "x" * length)
        self.assertFalse(self.provider.payments)


unittest.main()
