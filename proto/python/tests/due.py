"""The cluster says what is due: submissions, `due_invoices`, and `run` with threads and tasks."""

import asyncio
import queue
import signal
import threading
import time
import unittest
import uuid
from collections.abc import Callable
from concurrent import futures
from datetime import UTC, date, datetime, timedelta
from typing import Any
from unittest import mock

import billingd
import grpc
from billingd import ChargeReason, Declined, Refused
from billingd._channels import Channels
from charging import (
    DEBT,
    BrokenCall,
    Charging,
    Deliver,
    at_first,
    lose_reply,
    lose_request,
    network,
    returning,
)
from support import ENDPOINTS, PATIENCE, wait_until

METHOD = "GetDueInvoices"
# A wait that must not end with success.
MOMENT = 0.3
# Well below the wait of one call of `run`, which is ten seconds.
PROMPT = 5


def failing_with(code: grpc.StatusCode) -> Callable[[Deliver], BrokenCall]:
    class Failure(BrokenCall):
        def code(self) -> grpc.StatusCode:
            return code

    return lambda _: Failure()


class Due(Charging):
    """Each test has a provider of its own, so no test gets another's invoices."""

    def setUp(self) -> None:
        super().setUp()
        self.name = f"inv-{uuid.uuid4()}"
        self.pool = self.enterContext(futures.ThreadPoolExecutor(2))
        self.client = self.connect()

    def connect(self, endpoints: str = ENDPOINTS, **settings: Any) -> billingd.Client:
        settings = {"timeout": PATIENCE, "provider": self.name, **settings}
        return self.enterContext(billingd.Client(endpoints, **settings))

    def submit(self, suffix: object = "", **arguments: Any) -> str:
        arguments = DEBT | {"provider": self.name} | arguments
        return self.other.submit_own_invoice(f"{self.name}{suffix}", **arguments).invoice_id


class Submissions(Due):
    def test_a_submission_charges_nothing_and_is_due_once(self) -> None:
        invoice = self.client.submit_own_invoice(self.name, **DEBT, version=1)
        self.assertEqual((invoice.due_minor, invoice.paid_minor, invoice.version), (4900, 0, 1))
        self.assertEqual(self.client.due_invoices(wait=PATIENCE), [self.name])
        self.assertEqual(self.client.due_invoices(), [])

    def test_no_attempt_begins_before_the_due_time(self) -> None:
        self.submit("-later", due_at=datetime.now(UTC) + timedelta(days=1))
        later = self.client.charge_once(f"{self.name}-later", **DEBT, send=self.provider.charge)
        self.assertIs(later.state.reason, ChargeReason.NOT_BEFORE)
        self.assertAlmostEqual(later.state.wait, 86400, delta=PATIENCE)
        due_at = datetime.now(UTC) + timedelta(seconds=1)
        self.submit(due_at=due_at)
        self.assertEqual(self.client.due_invoices(wait=PATIENCE), [self.name])
        self.assertTrue(self.charge().is_paid)

    def test_a_repeat_lifts_no_wait(self) -> None:
        self.charge(returning(Declined("no_funds")))
        self.assertGreater(self.client.submit_own_invoice(self.name, **DEBT).state.wait, 12 * 3600)
        self.assertEqual(self.client.due_invoices(), [])

    def test_another_total_needs_a_higher_version(self) -> None:
        self.submit(version=1)
        with self.assertRaisesRegex(Refused, "total_minor must be 4900"):
            self.submit(version=1, total_minor=5400)
        debt: dict[str, Any] = DEBT | {"total_minor": 5400, "version": 2}
        invoice = asyncio.run(self.client.submit_own_invoice_async(self.name, **debt))
        self.assertEqual((invoice.due_minor, invoice.version), (5400, 2))

    def test_a_day_or_a_time_without_a_zone_is_refused_with_its_cause(self) -> None:
        naive = datetime.now(UTC).replace(tzinfo=None)
        self.assertRaisesRegex(ValueError, "due_at needs a time zone", self.submit, due_at=naive)
        self.assertRaisesRegex(TypeError, "only a day", self.submit, due_at=date(2027, 2, 1))
        self.assertRaisesRegex(TypeError, "due_at", self.submit, due_at="2027-02-01")
        self.assertRaisesRegex(ValueError, "negative", self.submit, total_minor=-1)
        self.assertRaisesRegex(Refused, "NOT_FOUND", self.client.get_own_invoice, self.name)


class DueInvoices(Due):
    def test_the_provider_the_prefix_and_the_limit_choose_the_ids(self) -> None:
        chosen = [self.submit(f"/a/{number}") for number in range(3)]
        self.submit("/b")
        elsewhere = self.submit("/a/elsewhere", provider=f"other-{self.name}")
        prefix = f"{self.name}/a/"
        first = self.client.due_invoices(prefix=prefix, limit=2, wait=PATIENCE)
        self.assertEqual(len(first), 2)
        rest = asyncio.run(self.client.due_invoices_async(prefix=prefix, wait=PATIENCE))
        self.assertCountEqual(first + rest, chosen)
        self.assertEqual(self.client.due_invoices(provider=f"other-{self.name}"), [elsewhere])

    def test_a_wait_outlasts_the_time_out_and_a_broken_connection(self) -> None:
        client = self.connect(timeout=2)
        with network(client, METHOD, at_first(lose_request)) as sent:
            self.assertEqual(client.due_invoices(wait=2.5), [])
        self.assertLess(sent[1].wait_ms, sent[0].wait_ms)

    def test_an_id_whose_answer_is_lost_comes_again(self) -> None:
        self.submit()
        with network(self.client, METHOD, at_first(lose_reply)):
            self.assertEqual(self.client.due_invoices(wait=PATIENCE), [self.name])

    def test_a_silent_node_causes_a_copy_only_after_the_wait(self) -> None:
        """A copy during the wait would take ids that nobody reads."""
        client = self.connect(f"{ENDPOINTS},{ENDPOINTS.replace('127.0.0.1', 'localhost')}")
        asked_at: list[float] = []
        send = Channels.send

        def route(channels: Channels, node: int, path: str, request: bytes, timeout: float) -> Any:
            if path.endswith(METHOD):
                asked_at.append(time.monotonic())
                if len(asked_at) == 1:
                    return futures.Future()
            return send(channels, node, path, request, timeout)

        self.submit()
        started = time.monotonic()
        with mock.patch.object(Channels, "send", route):
            self.assertEqual(client.due_invoices(wait=1), [self.name])
        self.assertGreater(asked_at[1] - started, 1)

    def test_a_cancellation_ends_the_wait(self) -> None:
        started = time.monotonic()
        wait = asyncio.wait_for(self.client.due_invoices_async(wait=60), MOMENT)
        self.assertRaises(TimeoutError, asyncio.run, wait)
        self.assertLess(time.monotonic() - started, PATIENCE / 2)

    def test_wrong_arguments_send_nothing(self) -> None:
        wrong: list[dict[str, Any]] = [{"limit": limit} for limit in (0, 1001, True, "1")]
        wrong += [{"wait": -1}, {"wait": 61}, {"prefix": None}, {"provider": ""}]
        with network(self.client, METHOD, at_first()) as sent:
            for arguments in wrong:
                self.assertRaises((TypeError, ValueError), self.client.due_invoices, **arguments)
        self.assertFalse(sent)


class RunInThreads(Due):
    def setUp(self) -> None:
        super().setUp()
        self.handled: list[str] = []
        self.may_end = threading.Event()
        self.addCleanup(self.may_end.set)

    def run_here(self, handler: Callable[[str], object], **arguments: Any) -> None:
        self.client.run(handler, **arguments)

    def start(self, handler: Callable[[str], object], **arguments: Any) -> futures.Future[None]:
        return self.pool.submit(self.run_here, handler, **arguments)

    def collect(self, invoice_id: str) -> None:
        self.client.charge_once(invoice_id, **DEBT, send=self.provider.charge)
        self.handled.append(invoice_id)

    def collect_and_stop(self, invoice_id: str) -> None:
        self.collect(invoice_id)
        self.client.stop()

    def stall(self, invoice_id: str) -> None:
        self.handled.append(invoice_id)
        self.may_end.wait(PATIENCE)

    def test_each_invoice_is_paid_once_also_after_a_decline(self) -> None:
        run = self.start(self.collect, prefix=f"{self.name}/")
        self.submit("-outside")
        invoice_ids = [self.submit(f"/{number}") for number in range(40)]
        declined = f"{self.name}/declined"
        self.client.charge_once(declined, **DEBT, send=returning(Declined("no", retry_in=1)))
        wait_until(lambda: len(self.provider.payments) == 41)
        self.client.stop()
        run.result(PATIENCE)
        paid = [permission.invoice_id for permission in self.provider.payments]
        self.assertCountEqual(paid, [*invoice_ids, declined])

    def test_it_asks_only_for_as_many_ids_as_it_has_free_handlers(self) -> None:
        invoice_ids = [self.submit(number) for number in range(5)]
        self.start(self.stall, max_handlers=3)
        wait_until(lambda: len(self.handled) == 3)
        time.sleep(MOMENT)
        self.assertCountEqual(self.handled + self.client.due_invoices(), invoice_ids)
        self.assertEqual(len(self.handled), 3)

    def test_an_id_that_comes_again_gets_no_second_handler(self) -> None:
        answers: queue.SimpleQueue[list[str]] = queue.SimpleQueue()
        self.addCleanup(answers.put, [])
        self.addCleanup(self.client.stop)
        with mock.patch("billingd._due.DueQuery.read", lambda *_: answers.get()):
            self.start(self.stall)
            answers.put(["a", "a"])
            answers.put(["a", "b"])
            wait_until(lambda: "b" in self.handled)
            time.sleep(MOMENT)
            self.assertCountEqual(self.handled, ["a", "b"])

    def test_a_handlers_exception_is_logged_without_its_text_and_the_id_comes_again(self) -> None:
        errors = [KeyError("sk_live_secret")]

        def fails_at_first(invoice_id: str) -> None:
            if errors:
                raise errors.pop()
            self.collect_and_stop(invoice_id)

        self.submit()
        with self.assertLogs("billingd", "ERROR") as logs:
            self.start(fails_at_first, max_handlers=1).result(PATIENCE)
        (line,) = logs.output
        self.assertRegex(line, rf"{self.name} has raised KeyError at .*due\.py:\d+$")
        self.assertEqual(len(self.provider.payments), 1)

    def test_it_outlasts_a_cluster_that_is_down_or_too_old_and_logs_each_cause_once(self) -> None:
        failure: Callable[[Deliver], Any] = lose_request
        self.submit()
        self.client.holder(self.name)
        self.client._timeout = 0.1
        with (
            self.assertLogs("billingd", "WARNING") as logs,
            network(self.client, METHOD, lambda deliver: failure(deliver)) as sent,
            mock.patch("billingd._due._PAUSE_S_MAX", 0.25),
        ):
            run = self.start(self.collect_and_stop)
            wait_until(lambda: len(sent) > 6)
            failure = failing_with(grpc.StatusCode.UNIMPLEMENTED)
            sent.clear()
            self.assertRaises(TimeoutError, run.result, 1)
            wait_until(lambda: len(sent) > 3)
            self.assertLess(len(sent), 20, "the run has not backed off")
            self.client._timeout = PATIENCE
            failure = at_first()
            run.result(PATIENCE)
        down, old = logs.output
        self.assertIn("the connection broke", down)
        self.assertIn("upgrade all its nodes", old)
        self.assertEqual(self.handled, [self.name])

    def test_a_refused_token_ends_the_run_after_its_handlers(self) -> None:
        self.submit()
        denial = failing_with(grpc.StatusCode.UNAUTHENTICATED)
        with network(
            self.client, METHOD, lambda call: denial(call) if sent[1:] else call()
        ) as sent:
            run = self.start(self.stall)
            wait_until(lambda: sent[1:] and self.handled)
            self.assertRaises(TimeoutError, run.result, MOMENT)
            self.may_end.set()
            self.assertRaisesRegex(Refused, "UNAUTHENTICATED", run.result, PATIENCE)

    def test_another_ledger_ends_the_run_before_the_time_out(self) -> None:
        self.client = self.connect(ledger="staging")
        run = self.start(self.collect)
        self.assertRaisesRegex(billingd.Unavailable, "meant for staging", run.result, PATIENCE / 2)

    def test_wrong_arguments_raise_at_once(self) -> None:
        wrong: list[dict[str, Any]] = [{"max_handlers": 0}, {"prefix": 7}, {"provider": "a b"}]
        for arguments in wrong:
            run = self.start(self.collect, **arguments)
            self.assertRaises((TypeError, ValueError), run.result, PATIENCE)

    def test_a_stop_or_a_close_ends_a_long_wait(self) -> None:
        for end in billingd.Client.stop, billingd.Client.close:
            self.client = self.connect()
            with mock.patch.object(
                Channels, "send", autospec=True, side_effect=Channels.send
            ) as send:
                run = self.start(self.collect)
                wait_until(lambda: sum(METHOD in call.args[2] for call in send.mock_calls) == 2)
            end(self.client)
            run.result(PROMPT)

    def test_drain_and_the_run_wait_for_a_handler(self) -> None:
        self.submit()
        run = self.start(self.stall)
        wait_until(lambda: self.handled)
        self.assertFalse(self.client.drain(MOMENT))
        self.assertFalse(run.done())
        self.may_end.set()
        self.assertTrue(self.client.drain(PATIENCE))
        run.result(PATIENCE)

    def test_a_charge_that_a_stop_has_refused_is_no_error(self) -> None:
        def stop_and_collect(invoice_id: str) -> None:
            self.client.stop()
            self.collect(invoice_id)

        self.submit()
        with self.assertNoLogs("billingd"):
            self.start(stop_and_collect).result(PATIENCE)
        self.assertFalse(self.provider.payments)

    def test_a_signal_handler_stops_the_run(self) -> None:
        previous = signal.signal(signal.SIGALRM, lambda *_: self.client.stop())
        self.addCleanup(signal.signal, signal.SIGALRM, previous)
        signal.setitimer(signal.ITIMER_REAL, MOMENT)
        started = time.monotonic()
        self.run_here(self.collect)
        self.assertLess(time.monotonic() - started, PROMPT)


class RunInTasks(RunInThreads):
    """The same cases through `run_async`."""

    def run_here(self, handler: Callable[[str], object], **arguments: Any) -> None:
        async def handle(invoice_id: str) -> None:
            await asyncio.get_running_loop().run_in_executor(threads, handler, invoice_id)

        with futures.ThreadPoolExecutor(16) as threads:
            asyncio.run(self.client.run_async(handle, **arguments))


class Endings(Due):
    def test_run_refuses_a_handler_that_would_do_nothing(self) -> None:
        def generator(invoice_id: str) -> Any:
            yield invoice_id

        self.assertRaisesRegex(TypeError, "run_async", self.client.run, asyncio.sleep)
        for handler in generator, None:
            self.assertRaises(TypeError, self.client.run, handler)

    def test_a_returned_coroutine_is_logged(self) -> None:
        def handler(_: str) -> object:
            self.client.stop()
            return asyncio.sleep(0)

        self.submit()
        with self.assertLogs("billingd", "ERROR") as logs:
            self.client.run(handler)
        self.assertIn("use run_async", logs.output[0])

    def test_ctrl_c_waits_for_the_running_charge(self) -> None:
        def send(permission: billingd.Permission) -> billingd.Outcome:
            signal.pthread_kill(main_thread, signal.SIGALRM)
            time.sleep(MOMENT)
            return self.provider.charge(permission)

        main_thread = threading.get_ident()
        previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGALRM, previous)
        self.submit()
        self.assertRaises(KeyboardInterrupt, self.client.run, lambda _: self.charge(send))
        self.assertIs(self.client.get_own_invoice(self.name).state.reason, ChargeReason.PAID)

    def test_a_cancellation_reaches_the_handlers_and_waits_for_them(self) -> None:
        ended: list[str] = []

        async def main() -> None:
            async def handler(invoice_id: str) -> None:
                try:
                    run.cancel()
                    await asyncio.sleep(2 * PATIENCE)
                finally:
                    await asyncio.sleep(MOMENT)
                    ended.append(invoice_id)

            run = asyncio.create_task(self.client.run_async(handler))
            await asyncio.wait([run], timeout=PATIENCE)
            self.assertEqual((run.cancelled(), ended), (True, [self.name]))

        self.submit()
        asyncio.run(main())

    def test_a_shortage_of_threads_loses_no_handler(self) -> None:
        self.submit()
        shortage = mock.patch("billingd._due.Threads.run", side_effect=RuntimeError("no thread"))
        with self.assertLogs("billingd", "WARNING") as logs:
            with shortage:
                run = self.pool.submit(
                    self.client.run, lambda _: self.client.stop(), max_handlers=1
                )
                wait_until(lambda: logs.output)
            self.submit("-next")
            run.result(PATIENCE)


unittest.main()
