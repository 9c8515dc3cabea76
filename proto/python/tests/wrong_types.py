"""A value of another type works, or raises before anything is sent. No outcome is lost for one."""

import asyncio
import enum
import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any
from unittest import mock
from uuid import UUID, uuid4

import billingd
from billingd import Charged, ChargeReason, Declined, Failed, NotSent, Pending, Refunded, Returned
from billingd._channels import Channels
from billingd._charge import finish_reports
from billingd._runtime import now
from charging import DEBT, Charging, at_first, network, returning
from support import ENDPOINTS, PATIENCE

DAY_MS = 86_400_000
AN_ID = UUID("3f2b8c1e-9d4a-4f6b-8a7c-5e1d2c3b4a59")
VALUES: dict[str, Any] = {
    "timedelta": timedelta(seconds=90),
    "Decimal": Decimal(90),
    "float": 90.0,
    "bool": True,
    "str": "90",
    "int": 90,
    "UUID": AN_ID,
    "datetime": datetime(2100, 1, 1, tzinfo=UTC),
    "None": None,
}
# The types that each kind of argument takes.
ID = "str int UUID"
PROVIDERS_ID = f"{ID} Decimal float"
SECONDS = "timedelta Decimal float str int"
WAIT = f"{SECONDS} datetime None"


class Sent(Exception):
    """Ends a call at its first request."""


class Arguments(Charging):
    def first_request(self, call: Callable[[], object]) -> bytes:
        """The bytes of the call's first request, with a fixed id."""
        with (
            mock.patch.object(Channels, "send", side_effect=Sent) as send,
            mock.patch("billingd._nodes.Nodes._choose_cluster", return_value="folder"),
            mock.patch("os.urandom", bytes),
            mock.patch("billingd._charge.Charge._take_back"),
        ):
            self.assertRaises(Sent, call)
            # A charge's thread outlasts its call, so we wait for it. Once these mocks end, it
            # would send a GiveBack, and the next call's mock would record that first.
            finish_reports()
        return bytes(send.call_args_list[0].args[2])

    def check(self, function: Callable[..., object], right: dict[str, Any], **takes: str) -> None:
        """Tries each value for each argument in `takes`. One of the listed types must send what its
        plain form sends. Any other must raise, and send nothing."""
        for name, types in takes.items():
            for kind, value in VALUES.items():
                call = partial(function, **(right | {name: value}))
                with self.subTest(function=function, argument=name, type=kind):
                    if kind not in types.split():
                        self.assertRaises((TypeError, ValueError), self.first_request, call)
                        continue
                    plain = {"UUID": str(AN_ID), "None": None, "bool": True, "datetime": value}
                    number = "90" if types.startswith("str") else 90
                    expected = partial(function, **(right | {name: plain.get(kind, number)}))
                    self.assertEqual(self.first_request(call), self.first_request(expected))

    def test_the_arguments_of_a_charge(self) -> None:
        def charge_async(**arguments: Any) -> object:
            return asyncio.run(self.client.charge_once_async(**arguments))

        right = DEBT | {"invoice_id": "inv", "send": self.provider.charge, "in_flight": 1}
        times = dict.fromkeys(["ttl", "send_window", "keys_honoured"], f"{SECONDS} None")
        for function in self.client.charge_once, charge_async:
            self.check(function, right, invoice_id=ID, customer_id=ID, holder=f"{ID} None")
            self.check(function, right, total_minor="int", amount_minor="int None", currency="str")
            self.check(function, right, **times, in_flight=f"{SECONDS} None", report_for=SECONDS)
            self.check(function, right, send="", look_up="None", lease="None")
            self.check(function, right, sends_reference="bool")

    def test_the_arguments_of_a_lease(self) -> None:
        def enter(**arguments: Any) -> None:
            self.enterContext(self.client.lease(**arguments))

        def acquire_async(**arguments: Any) -> object:
            return asyncio.run(self.client.acquire_async(**arguments))

        for function in self.client.acquire, enter, acquire_async:
            # The client subtracts the time that has passed from the wait.
            with mock.patch("billingd._lease.now", return_value=now()):
                right = {"invoice_id": "job"}
                self.check(function, right, invoice_id=ID, ttl=SECONDS, wait=SECONDS)
                self.check(function, right, on_lost="None")
        self.check(self.client.holder, {}, invoice_id=ID)

    def test_the_arguments_of_a_client(self) -> None:
        def acquire(**arguments: Any) -> None:
            self.enterContext(billingd.Client(**arguments)).acquire("job")

        right = {"endpoints": ENDPOINTS}
        self.check(acquire, right, endpoints="", holder=f"{ID} None", timeout=SECONDS)
        self.check(acquire, right, token="str None", cert="None", key="None")
        for name in "cacert", "token_file":
            for value in VALUES.values():
                if value is not None:
                    self.assertRaises((TypeError, OSError), acquire, **right, **{name: value})

    def test_the_arguments_of_a_report(self) -> None:
        found = {"key": "key", "payment_id": "pay"}
        self.check(self.client.report_charged, found, key="str", amount_minor="int None")
        self.check(self.client.report_charged, found, payment_id=f"{PROVIDERS_ID} None")
        none = {"key": "key", "stopped_holder": "ana", "evidence": "the list"}
        self.check(self.client.report_not_charged, none, key="str", evidence="str")
        self.check(self.client.report_not_charged, none, stopped_holder=ID)
        news = {"invoice_id": "inv", "news": Charged("pay")}
        self.check(self.client.report_payment, news, invoice_id=ID, news="")
        self.check(self.client.report_payment, news, reference="str None", at="datetime None")

    def test_the_fields_of_news(self) -> None:
        def report(kind: Any, **fields: Any) -> None:
            self.client.report_payment("inv", kind(**fields))

        payment = {"payment_id": "pay"}
        self.check(partial(report, Charged), payment, amount_minor="int None")
        self.check(partial(report, Pending), payment, expected_in=WAIT)
        for status in Charged, Pending:
            self.check(partial(report, status), payment, currency="str None")
        failed = payment | {"code": "no"}
        self.check(partial(report, Failed), failed, retry_in=WAIT, never="bool None")
        self.check(partial(report, Failed), failed, code=f"{PROVIDERS_ID} None")
        for kind, fields in (Charged, payment), (Pending, payment), (Failed, failed):
            self.check(partial(report, kind), fields, payment_id=PROVIDERS_ID)
        for back, own_id in (Returned, "return_id"), (Refunded, "refund_id"):
            right = payment | {own_id: "back", "amount_minor": 1}
            ids = {"payment_id": PROVIDERS_ID, own_id: PROVIDERS_ID}
            self.check(partial(report, back), right, **ids, amount_minor="int")


class AtTheNode(Charging):
    def test_an_integer_or_a_uuid_is_the_same_invoice_as_its_text(self) -> None:
        class Numbers(int, enum.Enum):
            INVOICE = 4712

        random = uuid4()
        ids: list[tuple[Any, str]] = [(4711, "4711"), (random, str(random)), (0, "0")]
        ids += [(Numbers.INVOICE, "4712"), (b"from-redis", "from-redis")]
        for given, text in ids:
            with self.subTest(given):
                with self.client.lease(given) as lease:
                    self.assertEqual(lease.invoice_id, text)
                    self.assertTrue(self.other.holder(text))
                    self.name = given
                    self.assertTrue(self.charge(lease=lease, customer_id=42).is_paid)
                self.name = text
                self.assertIsNone(self.charge(customer_id="42").outcome)
        self.assertEqual(len(self.provider.payments), len(ids))

    def test_a_lease_takes_timedeltas_and_false_for_no_wait(self) -> None:
        minute: Any = timedelta(minutes=1)
        instant: Any = timedelta(milliseconds=1)
        with self.client.lease(self.name, ttl=minute, wait=minute) as lease:
            self.assertTrue(30 < lease.remaining < 60)
            self.assertFalse(lease.wait_lost(instant))
            self.assertRaises(billingd.HeldByOther, self.other.acquire, self.name, wait=False)


class Outcomes(Charging):
    def report_of(self, build: Callable[[], object]) -> Any:
        """Builds the outcome inside `send`, where an exception would make it unknown."""
        self.name = str(uuid4())
        # With one provider, the unknown outcomes would pause the later charges.
        self.client._provider = self.name
        with network(self.client, "Finish", at_first()) as reports:
            self.result = self.charge(lambda _: build())
        return reports[0]

    @contextmanager
    def warns(self, field: str, is_expected: bool) -> Iterator[None]:
        if is_expected:
            with self.assertLogs("billingd", "WARNING") as logs:
                yield
            self.assertIn(field, logs.output[0])
        else:
            with self.assertNoLogs("billingd"):
                yield

    def check(self, outcome: Any, field: str, wire: str, sent: dict[str, Any], other: Any) -> None:
        """The report has the outcome's kind for each value. In its field `wire`, it has what `sent`
        lists for the value's type. For any other type, it has `other`, and the client warns."""
        kind, _, name = wire.partition(".")
        for type_name, value in VALUES.items():
            with self.subTest(wire, type=type_name), self.warns(field, type_name not in sent):
                report = self.report_of(partial(outcome, **{field: value}))
                self.assertTrue(report.HasField(kind))
                self.assertEqual(getattr(getattr(report, kind), name), sent.get(type_name, other))

    def test_an_id_a_code_or_a_detail_is_sent_or_logged(self) -> None:
        sent = dict.fromkeys(PROVIDERS_ID.split(), "90") | {"UUID": str(AN_ID), "None": ""}
        self.check(Charged, "payment_id", "charged.payment_id", sent, "")
        self.check(Pending, "payment_id", "pending.payment_id", sent, "")
        self.check(Declined, "code", "declined.code", sent, "")
        self.check(NotSent, "detail", "not_sent.detail", sent, "")
        self.check(billingd.NoAnswer, "detail", "no_answer.detail", sent, "")
        self.check(billingd.Unknown, "detail", "unknown.detail", sent, "")

    def test_a_wait_is_sent_or_logged(self) -> None:
        sent = dict.fromkeys(SECONDS.split(), 90_000) | {"datetime": 31 * DAY_MS, "None": 0}
        self.check(partial(Declined, "no"), "retry_in", "declined.retry_in_ms", sent, 0)
        self.check(NotSent, "retry_in", "not_sent.retry_in_ms", sent, 0)
        self.check(partial(Pending, "PM"), "expected_in", "pending.expected_in_ms", sent, 0)

    def test_never_is_sent_or_logged(self) -> None:
        sent = {"bool": True, "None": False}
        self.check(partial(Declined, "no"), "never", "declined.never", sent, True)

    def test_a_decline_waits_for_a_day_in_each_form(self) -> None:
        day = timedelta(days=1)
        waits: list[Any] = [day, "86400", Decimal(86400), datetime.now(UTC) + day]
        for wait in waits:
            self.report_of(partial(Declined, "no", retry_in=wait))
            self.assertTrue(86400 - PATIENCE < self.result.state.wait <= 86400)

    def test_the_permitted_amount_is_a_payment_in_each_form(self) -> None:
        amounts: list[Any] = [4900.0, Decimal("4900.00"), "4900"]
        for amount in amounts:
            with self.subTest(amount):
                self.report_of(partial(Charged, str(uuid4()), amount_minor=amount))
                self.assertTrue(self.result.is_paid)
                self.report_of(billingd.Unknown)
                found = returning(Charged(str(uuid4()), amount_minor=amount))
                self.assertTrue(self.charge(look_up=found, in_flight=1).is_paid)
        self.assertFalse(self.provider.payments)

    def test_an_amount_in_doubt_keeps_the_payments_id_and_permits_no_second_charge(self) -> None:
        amounts: list[Any] = [Decimal("49.00"), "49,00", Decimal("sNaN"), True, timedelta(1)]
        for amount in amounts:
            with self.subTest(amount), self.warns("pay-doubt", True):
                report = self.report_of(partial(Charged, "pay-doubt", amount_minor=amount))
                self.assertIn("pay-doubt", report.unknown.detail)
                self.assert_is_refused(ChargeReason.OUTCOME_UNKNOWN)

    def test_a_log_line_has_no_text_of_a_wrong_value(self) -> None:
        secret: Any = OSError("sk_live_1")
        with self.assertLogs("billingd") as logs:
            self.report_of(partial(NotSent, secret, retry_in=secret))
        self.assertEqual(len(logs.output), 2)
        self.assertNotIn("sk_live_1", str(logs.output))


unittest.main()
