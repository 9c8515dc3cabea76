"""When a report says that the function has ended. After it, "no payment" allows a second request."""

import asyncio
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from billingd import Charged, Declined, Failed, NoAnswer, NotSent, Pending, Permission, Unknown
from charging import DEBT, Charging, at_first, network, raising, returning
from support import PATIENCE, wait_until


class Threads(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.invoices = 0

    def run_charge(self, name: str, send: Any, **arguments: Any) -> None:
        self.client.charge_once(name, **DEBT, send=send, **arguments)

    def report_of(self, send: Callable[[Permission], Any], **arguments: Any) -> tuple[str, bool]:
        """The kind of the reported outcome, and whether the function has ended."""
        self.invoices += 1
        name = f"{type(self).__name__}-{self.name}-{self.invoices}"
        # With one provider, the unknown outcomes would pause the later charges.
        arguments["provider"] = f"provider-{uuid.uuid4()}"
        with network(self.client, "Finish", at_first()) as reports:
            with suppress(BaseException):
                self.run_charge(name, send, **arguments)
            wait_until(lambda: reports and not self.other.holder(name))
        return reports[0].WhichOneof("outcome"), reports[0].function_ended

    def test_each_outcome_but_unknown_is_the_end(self) -> None:
        outcomes: list[tuple[object, str]] = [
            (Charged(), "charged"),
            (Pending("PM"), "pending"),
            (Failed("PM-failed", "no"), "declined"),
            (Declined("no"), "declined"),
            (NotSent(), "not_sent"),
            (NoAnswer("status 503"), "no_answer"),
        ]
        for outcome, kind in outcomes:
            with self.subTest(outcome):
                self.assertEqual(self.report_of(returning(outcome)), (kind, True))

    def test_no_exception_is_the_end(self) -> None:
        errors = [KeyError(), ConnectionResetError(), TimeoutError("timed out"), GeneratorExit()]
        for error in *errors, KeyboardInterrupt(), SystemExit():
            with self.subTest(type(error).__name__):
                self.assertEqual(self.report_of(raising(error)), ("unknown", False))

    def test_unknown_and_other_values_are_no_end(self) -> None:
        values: list[object] = [Unknown(), None, NoAnswer, Future(), (n for n in range(3))]
        for value in values:
            with self.subTest(value):
                self.assertEqual(self.report_of(returning(value)), ("unknown", False))

    def test_no_answer_is_unknown_if_the_function_has_read_only_the_other_name(self) -> None:
        for sends_reference, right, wrong in (
            (True, "reference", "key"),
            (False, "key", "reference"),
        ):

            def report_after(*names: str, setting: bool = sends_reference) -> tuple[str, bool]:
                def send(permission: Permission) -> NoAnswer:
                    return NoAnswer(" ".join(getattr(permission, name) for name in names))

                return self.report_of(send, sends_reference=setting)

            with self.assertLogs("billingd", "WARNING"):
                self.assertEqual(report_after(wrong), ("unknown", False))
            self.assertEqual(report_after(right), ("no_answer", True))
            self.assertEqual(report_after(right, wrong), ("no_answer", True))


class Tasks(Threads):
    def run_charge(self, name: str, send: Any, **arguments: Any) -> None:
        asyncio.run(self.client.charge_once_async(name, **DEBT, send=send, **arguments))

    def test_only_a_payment_counts_after_a_cancellation(self) -> None:
        async def is_cancelled(_: Permission) -> None:
            task = asyncio.current_task()
            assert task
            task.cancel()
            await asyncio.sleep(PATIENCE)

        def catches_it(outcome: object) -> Callable[[Permission], object]:
            async def send(permission: Permission) -> object:
                with suppress(asyncio.CancelledError):
                    await is_cancelled(permission)
                return outcome

            return send

        self.assertEqual(self.report_of(is_cancelled), ("unknown", False))
        for outcome in NoAnswer(), NotSent(), Declined("no"):
            self.assertEqual(self.report_of(catches_it(outcome)), ("unknown", False))
        self.assertEqual(self.report_of(catches_it(Pending("PM-caught"))), ("pending", True))

    def test_a_time_out_inside_the_function_is_no_cancellation(self) -> None:
        async def send(_: Permission) -> NoAnswer:
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.sleep(PATIENCE), 0.01)
            return NoAnswer("time-out")

        self.assertEqual(self.report_of(send), ("no_answer", True))


unittest.main()
