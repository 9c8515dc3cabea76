"""An application as the guides show it, and a provider without idempotency keys whose books judge."""

import asyncio
import uuid
from dataclasses import dataclass
from typing import Any

import billingd
from billingd import Charged, ChargeResult, Found, LookUp, NoAnswer, Permission
from charging import DEBT, Charging
from support import ENDPOINTS, PATIENCE, wait_until

HOUR = 3600


@dataclass(frozen=True)
class Payment:
    id: str
    invoice_id: str
    reference: str | None
    customer_id: str
    amount_minor: int = 4900
    currency: str = "EUR"

    @property
    def status(self) -> Charged:
        return Charged(self.id, amount_minor=self.amount_minor, currency=self.currency)


class Shop(Charging):
    """Each test has its own customer and provider, so no test shares another's proof."""

    def setUp(self) -> None:
        super().setUp()
        self.name = f"inv-{uuid.uuid4()}"
        self.customer = f"cus-{self.name}"
        self.client = self.enterContext(
            billingd.Client(ENDPOINTS, holder="ana", timeout=PATIENCE, provider=f"at-{self.name}")
        )
        self.books: list[Payment] = []
        self.asked: list[LookUp] = []

    def pay(self, permission: Permission) -> Charged:
        payment = Payment(
            f"pay-{uuid.uuid4()}",
            permission.invoice_id,
            permission.reference,
            permission.customer_id,
            permission.amount_minor,
            permission.currency,
        )
        self.books.append(payment)
        return payment.status

    def pay_and_lose_the_reply(self, permission: Permission) -> NoAnswer:
        self.pay(permission)
        return NoAnswer("the connection broke")

    def pay_at_the_checkout(self, **fields: Any) -> Payment:
        fields = {"customer_id": self.customer} | fields
        self.books.append(Payment(f"pay-{uuid.uuid4()}", self.name, None, **fields))
        return self.books[-1]

    def search(self, attempt: LookUp) -> list[Found]:
        self.asked.append(attempt)
        return [
            Found(payment.status, reference=payment.reference, customer_id=payment.customer_id)
            for payment in self.books
            if payment.invoice_id == attempt.invoice_id
        ]

    def search_the_wrong_field(self, attempt: LookUp) -> list[Found]:
        self.asked.append(attempt)
        return []

    def payments(self) -> list[Payment]:
        return [payment for payment in self.books if payment.invoice_id == self.name]

    def collect(self, **changes: Any) -> ChargeResult:
        """One call, with the shortest time in flight unless the test states one."""
        arguments = DEBT | {
            "invoice_id": self.name,
            "customer_id": self.customer,
            "send": self.pay,
            "sends_reference": True,
            "look_up": self.search,
            "in_flight": 1,
            "send_window": 3,
        }
        return self.call(arguments | changes)

    def call(self, arguments: dict[str, Any]) -> ChargeResult:
        return self.client.charge_once(**arguments)

    def attempt(self, **changes: Any) -> ChargeResult:
        """Calls until `send` has run. On a slow machine, a permission can come too late."""
        results: list[ChargeResult] = []

        def has_sent() -> bool:
            results.append(self.collect(**changes))
            outcome = results[-1].outcome
            return outcome is not None and "too late" not in getattr(outcome, "detail", "")

        wait_until(has_sent)
        return results[-1]

    def prove_the_look_up(self) -> None:
        self.assertTrue(self.attempt(invoice_id=f"proof-{self.name}", in_flight=HOUR).is_paid)
        self.asked.clear()

    def wait_out_the_flight(self) -> None:
        wait_until(lambda: self.client.get_own_invoice(self.name).state.wait == 0)


class AsyncShop(Shop):
    """The same calls through `charge_once_async`, with functions that must be awaited."""

    def call(self, arguments: dict[str, Any]) -> ChargeResult:
        def awaited(function: Any) -> Any:
            async def call_later(argument: object) -> Any:
                await asyncio.sleep(0)
                return function(argument)

            return call_later

        functions = {name: awaited(arguments[name]) for name in ("send", "look_up")}
        return asyncio.run(self.client.charge_once_async(**(arguments | functions)))
