"""The provider's name, as a setting of the client and of a call."""

import asyncio
import unittest
from contextlib import suppress
from typing import Any

import billingd
from charging import DEBT, Charging, raising
from support import ENDPOINTS, PATIENCE

# Ten unknown outcomes and the first probe, with room for further probes on a slow machine.
CALLS_UNTIL_PAUSED_MAX = 16


class Outage(Charging):
    def fail_until_paused(self, client: billingd.Client, **name: Any) -> billingd.ChargeResult:
        send = raising(ConnectionRefusedError())
        for number in range(CALLS_UNTIL_PAUSED_MAX):
            with suppress(ConnectionRefusedError):
                return client.charge_once(f"{self.name}-{number}", **DEBT, send=send, **name)
        raise LookupError("no pause")

    def test_the_clients_provider_is_paused_and_a_call_can_name_another(self) -> None:
        client = self.enterContext(billingd.Client(ENDPOINTS, timeout=PATIENCE, provider="acme"))
        paused = self.fail_until_paused(client)
        self.assertIs(paused.state.reason, billingd.ChargeReason.PAUSED)
        self.assertIn("acme", paused.state.message)
        self.assertGreater(paused.state.wait, 0)
        self.assertIsNotNone(paused.call_again_in)
        send = self.provider.charge_async
        other = client.charge_once_async(self.name, **DEBT, send=send, provider="other")
        self.assertTrue(asyncio.run(other).is_paid)

    def test_a_call_can_name_the_provider_alone(self) -> None:
        self.assertIn("solo", self.fail_until_paused(self.client, provider="solo").state.message)

    def test_calls_without_a_name_are_paused_too(self) -> None:
        paused = self.fail_until_paused(self.client)
        self.assertIs(paused.state.reason, billingd.ChargeReason.PAUSED)

    def test_a_wrong_name_is_refused_before_anything_is_sent(self) -> None:
        for name in "", "two words", "é", "x" * 65:
            self.assertRaises(ValueError, billingd.Client, ENDPOINTS, provider=name)
            self.assertRaises(ValueError, self.charge, provider=name)
        self.assertRaises(TypeError, self.charge, provider=self.provider)
        self.assertEqual(self.provider.payments, [])


unittest.main()
