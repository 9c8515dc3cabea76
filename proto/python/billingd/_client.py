"""The client: its settings, and the ways to charge an invoice and to ask for a lease."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from types import EllipsisType
from typing import Any, Self

from ._channels import Channels
from ._charge import ChargeRequest, finish, finish_reports
from ._context import LeaseContext, is_async, is_generator
from ._due import DueQuery, Run
from ._events import EventPage, read_events
from ._flag import Flag
from ._invoices import OwnInvoice, checked_version, due_at_to_wire, entry_to_wire, invoice_from_wire
from ._lease import Lease, Request, default_holder, finish_releases
from ._look_up import LookUp, LookUpOutcome, charge, charge_async
from ._messages import CLASSES
from ._news import Failed, PaymentNews, Reversed, news_to_wire, required_id
from ._nodes import Nodes
from ._outcomes import (
    Charged,
    ChargeResult,
    ChargeState,
    Outcome,
    Permission,
    checked_amount,
    checked_sum,
    checked_total,
    outcome_to_wire,
    state_from_wire,
    wire_text,
)
from ._runtime import now, prepare_green_threads
from ._sends import SendLimit
from ._stopping import RunningCharges
from ._threads import Threads
from ._values import (
    checked_count,
    checked_holder,
    checked_id,
    checked_provider,
    checked_seconds,
    checked_text,
)


@dataclass(frozen=True)
class Holder:
    """The client that held a lease when the cluster was asked."""

    name: str
    token: int
    expires_in: float
    """Seconds until the lease ends, unless its holder renews it."""


class Client:
    """Connections to the nodes of one cluster. Threads, tasks and event loops may share it."""

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        holder: str | None = None,
        cacert: str | Path | None = None,
        cert: str | Path | None = None,
        key: str | Path | None = None,
        token: str | None = None,
        token_file: str | Path | None = None,
        timeout: float = 10,
        ledger: str | None = None,
        provider: str | None = None,
        max_sends: int = 64,
    ) -> None:
        """Connects at the first call, and only to `endpoints`. Reloads files that change.

        endpoints: `host:port` of every node, as a list or separated by commas.
        holder: the name that operators see. Default: process id and host.
        cacert: the CA's PEM file, which switches TLS on. `cert` and `key` identify this client.
        token: a bearer token. Without TLS, all endpoints must be loopback addresses.
        token_file: a file with that token.
        timeout: for how many seconds a call is retried, such as an acquire or a release. A call
            that waits for its turn counts them from the cluster's last answer to this client.
        ledger: the name that `billingctl cluster status` shows. The client then uses no node of
            another ledger. Unless all endpoints are on loopback, `provider`, charges, submissions,
            `run` and `due_invoices` raise `ValueError` without it. Default: own charges stay with
            the ledger that answers first.
        provider: your name for the payment provider, the same in all instances. The cluster
            pauses new attempts during that provider's outage. Default: none. All calls without a
            name count as one provider.
        max_sends: how many calls of `charge_once` run at once, with their `send` and their look-ups.
            Keep it below your HTTP library's number of connections. Further callers wait in order,
            which does not count towards `timeout`.
        """
        listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        addresses = list(dict.fromkeys(checked_text("endpoint", one).strip() for one in listed))
        channels = Channels(addresses, cacert, cert, key, token, token_file, ledger)
        self._nodes = Nodes(channels)
        self._lacks_ledger_name = channels.lacks_ledger_name
        self._holder = checked_holder(holder)
        self._provider = checked_provider(provider)
        if self._provider:
            # The application's loop would catch the error of each charge, and charge nothing.
            self._require_ledger_name()
        self._timeout = checked_seconds("timeout", timeout)
        self._running = RunningCharges()
        self._sends = SendLimit(checked_count("max_sends", max_sends), self._running)
        self._threads = Threads()

    def stop(self) -> None:
        """Lets no further `send` start: `charge_once` raises `ClientStopped` from now on, and
        `run` returns once its handlers have ended. Running charges, news and leases go on. Returns
        at once, so a handler or a signal handler may call it."""
        self._running.stop()

    @property
    def is_stopped(self) -> bool:
        return self._running.is_stopped

    def drain(self, timeout: float = math.inf) -> bool:
        """Stops the client, and waits for its running handlers, charges and reports.

        False: some still run after `timeout` seconds, or one runs in this thread, so that a wait
        would block it.
        """
        return self._running.drain(checked_seconds("timeout", timeout))

    async def drain_async(self, timeout: float = math.inf) -> bool:
        """As `drain`, without blocking the event loop. Its cancellation cancels no charge."""
        return await self._running.drain_async(checked_seconds("timeout", timeout))

    def close(self) -> None:
        """Finishes the reports and releases that have begun, and closes the connections.

        A lease that is still held is lost at its next renewal. A charge whose function still runs
        loses its lease too, and its outcome is reported all the same.
        """
        self._running.is_ending.set()
        finish_reports(self._nodes)
        finish_releases(self._nodes)
        self._nodes.close()
        self._threads.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self.close)

    def charge_once(
        self,
        invoice_id: str,
        *,
        total_minor: int,
        currency: str,
        customer_id: str,
        send: Callable[[Permission], Outcome | Failed],
        amount_minor: int | None = None,
        at_most_minor: int | EllipsisType = ...,
        holder: str | None = None,
        ttl: float | None = None,
        send_window: float | None = None,
        in_flight: float | None = None,
        keys_honoured: float | None = None,
        lease: Lease | None = None,
        report_for: float = 300,
        look_up: Callable[[LookUp], LookUpOutcome] | None = None,
        sends_reference: bool = False,
        version: int | None = None,
        provider: str | None = None,
    ) -> ChargeResult:
        """Calls `send` if this process may charge the invoice now, and records what it returns. Any
        number of processes may call this for the same invoice.

        `send` must send one request to the provider, with its library's retries off, and return
        `Charged`, `Pending` or `Failed` for a payment, or else `Declined` or `NotSent`. It returns
        `NoAnswer` for its HTTP library's own errors and for a status 5xx. After any of these, no
        task, thread or job that it has started may still send. `Unknown`, any other value and any
        exception mean that the request may still leave, and the exception propagates.

        After `NoAnswer` or an unknown outcome, no process charges the invoice until news, a look-up
        or a person has said what happened, unless you have set `keys_honoured`.

        Call it from the handler of `run`, which learns when the next call is due. In a burst, the
        call waits for its turn: see the client's `max_sends`.

        total_minor: the whole invoice in the currency's minor unit, such as cents. An invoice of
            zero is paid at once.
        at_most_minor: the total, less the transfers and credit notes that your own code has booked.
            It may be zero or less. The permission is for what is due, if that is no more.
        amount_minor: in place of that, the exact amount to charge. It must be what is due.
        holder: the name that operators see. Default: the client's.
        ttl: for how many seconds the lease outlasts this process, 1 to 300. Default: 30.
        send_window: for how many seconds after the permission `send` may send. Default: 60.
        in_flight: the most seconds from sending until the provider's records show the charge.
            Default: 300. Required with `look_up`, because a provider's search can lag by 36 hours.
        keys_honoured: for how many seconds the provider promises to honour an idempotency key. Set
            it only if `send` passes the key or the reference as one. The next caller then continues
            an attempt whose outcome is unknown.
        lease: a lease on the invoice that you hold already. The report of the outcome ends it.
        report_for: for how many seconds the report is repeated while no node takes it.
        look_up: asks the provider before each attempt, about one that is pending or unknown, and to
            check a new payment. It returns a list of `Found` with all that the provider has for the
            invoice, or else one status or `NoPayment` for the asked attempt. After any other value
            or an exception, nothing is charged. The exception propagates, except from a check.
        sends_reference: `send` gives the provider `Permission.reference`, and not the key. Only a
            caller with the same setting continues the attempt or looks it up.
        version: a number that you raise with each change of the invoice. A higher one corrects the
            total, and also the customer and the currency while no money is recorded. A lower one
            gets the reason `OUTDATED`. Without it, other values than the recorded ones are refused.
        provider: your name for the payment provider that `send` calls. During its outage, the
            reason is `PAUSED`. Default: the client's.

        Raises `Refused`, `Unavailable` or `LeaseLost` instead of calling `send`, and `NotReported`
        after it. It is safe to call again after each of them.
        """
        for name, function in ("send", send), ("look_up", look_up):
            if function is not None and is_async(function):
                advice = "use `await client.charge_once_async(...)`"
                raise TypeError(f"{name} would not be awaited: {advice}")
        request = self._charge_request(
            invoice_id,
            total_minor=total_minor,
            currency=currency,
            customer_id=customer_id,
            send=send,
            amount_minor=amount_minor,
            at_most_minor=at_most_minor,
            holder=holder,
            ttl=ttl,
            send_window=send_window,
            in_flight=in_flight,
            keys_honoured=keys_honoured,
            lease=lease,
            report_for=report_for,
            look_up=look_up,
            sends_reference=sends_reference,
            version=version,
            provider=provider,
        )
        with self._running.call(is_async=False), self._sends.turn(is_async=False) as turn:
            self._sends.wait(turn)
            return charge(request, send, look_up)

    async def charge_once_async(
        self,
        invoice_id: str,
        *,
        total_minor: int,
        currency: str,
        customer_id: str,
        send: Callable[[Permission], Awaitable[Outcome | Failed]],
        amount_minor: int | None = None,
        at_most_minor: int | EllipsisType = ...,
        holder: str | None = None,
        ttl: float | None = None,
        send_window: float | None = None,
        in_flight: float | None = None,
        keys_honoured: float | None = None,
        lease: Lease | None = None,
        report_for: float = 300,
        look_up: Callable[[LookUp], Awaitable[LookUpOutcome]] | None = None,
        sends_reference: bool = False,
        version: int | None = None,
        provider: str | None = None,
    ) -> ChargeResult:
        """As `charge_once`, and awaits `send` and `look_up`.

        A cancellation during `send` means unknown. One before it leaves the invoice free, and one
        after it does not stop the report.
        """
        request = self._charge_request(
            invoice_id,
            total_minor=total_minor,
            currency=currency,
            customer_id=customer_id,
            send=send,
            amount_minor=amount_minor,
            at_most_minor=at_most_minor,
            holder=holder,
            ttl=ttl,
            send_window=send_window,
            in_flight=in_flight,
            keys_honoured=keys_honoured,
            lease=lease,
            report_for=report_for,
            look_up=look_up,
            sends_reference=sends_reference,
            version=version,
            provider=provider,
        )
        with self._running.call(is_async=True), self._sends.turn(is_async=True) as turn:
            await self._sends.wait_async(turn)
            return await charge_async(request, send, look_up)

    def submit_own_invoice(
        self,
        invoice_id: str,
        *,
        total_minor: int,
        currency: str,
        customer_id: str,
        version: int | None = None,
        due_at: datetime | None = None,
        provider: str | None = None,
    ) -> OwnInvoice:
        """States or corrects an invoice by the rules of `charge_once`, and charges nothing. `run`
        gets its id once it is due. Safe to repeat: a repeat lifts no wait and no deferral.

        due_at: no attempt begins before this time, which needs a time zone. Only a higher `version`
            may name another one. Default: the recorded time, or else now.
        provider: the name for which the invoice is due. Default: the client's.
        """
        self._require_ledger_name()
        fields = {
            "total_minor": checked_total(total_minor),
            "currency": checked_text("currency", currency),
            "customer_id": checked_id("customer_id", customer_id),
            "version": checked_version(version),
            "due_at_unix_ms": due_at_to_wire(due_at),
            "provider": checked_provider(provider) or self._provider,
        }
        return self._invoice_after("SubmitOwnInvoice", invoice_id, fields)

    async def submit_own_invoice_async(
        self,
        invoice_id: str,
        *,
        total_minor: int,
        currency: str,
        customer_id: str,
        version: int | None = None,
        due_at: datetime | None = None,
        provider: str | None = None,
    ) -> OwnInvoice:
        """As `submit_own_invoice`, without blocking the event loop."""
        return await asyncio.to_thread(
            self.submit_own_invoice,
            invoice_id,
            total_minor=total_minor,
            currency=currency,
            customer_id=customer_id,
            version=version,
            due_at=due_at,
            provider=provider,
        )

    def run(
        self,
        handler: Callable[[str], object],
        *,
        prefix: str = "",
        max_handlers: int = 16,
        provider: str | None = None,
    ) -> None:
        """Calls `handler` in a thread with the id of each invoice that is due, until `stop` or
        `close`. Returns once all its handlers have ended. Any number of instances may run it.

        The handler reads the invoice from your database, and calls `charge_once`. Its exception is
        logged, and the id comes again. The run also outlasts a cluster that is down or too old.

        prefix: only ids that begin with this text.
        max_handlers: how many handlers run at once. No two of them have the same id.
        provider: only the invoices of this provider. Default: the client's.

        Raises `Refused` if the cluster refuses the credentials or an argument, `Unavailable` if the
        endpoints have another ledger, and `ValueError` if the client needs its `ledger`.
        """
        if callable(handler) and is_async(handler):
            raise TypeError("handler would not be awaited: use `await client.run_async(...)`")
        self._run(handler, prefix, max_handlers, provider).in_threads()

    async def run_async(
        self,
        handler: Callable[[str], Awaitable[object]],
        *,
        prefix: str = "",
        max_handlers: int = 16,
        provider: str | None = None,
    ) -> None:
        """As `run`, and awaits each handler in a task.

        End it with `stop`. A cancellation cancels the handlers too, so the outcome of each running
        `send` is unknown.
        """
        await self._run(handler, prefix, max_handlers, provider).in_tasks()

    def due_invoices(
        self, *, prefix: str = "", limit: int = 100, wait: float = 0, provider: str | None = None
    ) -> list[str]:
        """Returns the ids for which a call of `charge_once` is of use now. This is only advice, so
        an id that two callers get does no harm. An id without a following call comes again after ten
        seconds, and then at doubling intervals of up to an hour.

        prefix: only ids that begin with this text.
        limit: the most ids to return, 1 to 1,000. Ask only for as many as you can begin at once.
        wait: for how many seconds to wait while none is due, at most 60. The client's `timeout`
            counts from the end of this wait.
        provider: only the invoices of this provider. Default: the client's.
        """
        return self._due_query(prefix, provider).read(limit, wait, Flag())

    async def due_invoices_async(
        self, *, prefix: str = "", limit: int = 100, wait: float = 0, provider: str | None = None
    ) -> list[str]:
        """As `due_invoices`, without blocking the event loop. A cancellation ends the wait."""
        query = self._due_query(prefix, provider)
        stop = Flag()
        try:
            return await asyncio.to_thread(query.read, limit, wait, stop)
        finally:
            stop.set()

    def report_payment(
        self,
        invoice_id: str,
        news: PaymentNews | Reversed,
        *,
        reference: str | None = None,
        at: datetime | None = None,
        day: tuple[datetime, datetime] | None = None,
    ) -> ChargeState:
        """Records news about a payment, as a webhook brings it, and returns the invoice's new state.
        Any process may send it, twice, late and in any order, also before the invoice's first
        charge. After an exception, let the provider repeat its webhook.

        news: `Charged` if the payment has succeeded, `Pending`, `Failed`, `Returned`, `Refunded`
            or `Reversed`.
        reference: the reference or the key that the provider shows with the payment. With it, news
            also settles an attempt whose outcome is unknown.
        at: when the payment got this status by the provider's clock, with a time zone. It tells
            late news from a debit that is presented again, and orders a return and its reversal.
            Without it, a person may be asked.
        day: if the provider shows only a day, its first and its last millisecond. Other news of
            that day may then be earlier or later. `at` must lie in that day.
        """
        fields = news_to_wire(invoice_id, news, reference, at, day)
        prepare_green_threads()
        response = self._nodes.call("ReportPayment", now() + self._timeout, **fields)
        return state_from_wire(response.state)

    async def report_payment_async(
        self,
        invoice_id: str,
        news: PaymentNews | Reversed,
        *,
        reference: str | None = None,
        at: datetime | None = None,
        day: tuple[datetime, datetime] | None = None,
    ) -> ChargeState:
        """As `report_payment`, without blocking the event loop."""
        return await asyncio.to_thread(
            self.report_payment, invoice_id, news, reference=reference, at=at, day=day
        )

    def report_charged(
        self, key: str, payment_id: str, *, amount_minor: int | None = None
    ) -> ChargeState:
        """Records a payment that you have found at the provider for the attempt with this key, and
        returns the invoice's new state. Safe to repeat.

        amount_minor: what was taken. Default: the amount of the attempt.
        """
        if amount_minor is not None:
            checked_amount("amount_minor", amount_minor)
        payment_id = wire_text("payment_id", payment_id)
        return self._report(key, outcome_to_wire(Charged(payment_id, amount_minor=amount_minor)))

    async def report_charged_async(
        self, key: str, payment_id: str, *, amount_minor: int | None = None
    ) -> ChargeState:
        """As `report_charged`, without blocking the event loop."""
        return await asyncio.to_thread(
            self.report_charged, key, payment_id, amount_minor=amount_minor
        )

    def report_not_charged(self, key: str, *, stopped_holder: str, evidence: str) -> ChargeState:
        """Records that the provider has no payment for the attempt with this key, so that the next
        `charge_once` charges. `evidence` says where you have looked. Safe to repeat.

        Look only after the reason `OUTCOME_UNKNOWN` has come with a `wait` of zero. Pass that
        state's `holder` as `stopped_holder` only if you know that it has stopped, at least the time
        in flight before you looked. If it can still send, the customer pays twice.
        """
        found = {
            "stopped_holder": checked_id("stopped_holder", stopped_holder),
            "evidence": checked_text("evidence", evidence),
        }
        return self._report(key, {"not_charged": found})

    async def report_not_charged_async(
        self, key: str, *, stopped_holder: str, evidence: str
    ) -> ChargeState:
        """As `report_not_charged`, without blocking the event loop."""
        return await asyncio.to_thread(
            self.report_not_charged, key, stopped_holder=stopped_holder, evidence=evidence
        )

    def get_own_invoice(self, invoice_id: str) -> OwnInvoice:
        """Reads an invoice that you charge yourself. Raises `Refused` with the reason `NOT_FOUND` if
        no call has named it yet."""
        return self._invoice_after("GetOwnInvoice", invoice_id, {})

    async def get_own_invoice_async(self, invoice_id: str) -> OwnInvoice:
        """As `get_own_invoice`, without blocking the event loop."""
        return await asyncio.to_thread(self.get_own_invoice, invoice_id)

    def cancel_own_invoice(self, invoice_id: str, *, reason: str = "") -> OwnInvoice:
        """Cancels the unpaid rest, also before the first `charge_once`. During a charge, the
        cancellation counts when that ends, and a person is asked to refund a payment. Raises
        `Refused` for a paid invoice. Safe to repeat."""
        fields = {"reason": wire_text("reason", reason)}
        return self._invoice_after("CancelOwnInvoice", invoice_id, fields)

    async def cancel_own_invoice_async(self, invoice_id: str, *, reason: str = "") -> OwnInvoice:
        """As `cancel_own_invoice`, without blocking the event loop."""
        return await asyncio.to_thread(self.cancel_own_invoice, invoice_id, reason=reason)

    def retry_own_invoice(
        self, invoice_id: str, *, retry_id: str, amount_minor: int | EllipsisType = ...
    ) -> OwnInvoice:
        """Allows new attempts after a final decline or a return, and ends the wait after another
        decline. Changes nothing in any other state, or while the look-ups are in question.

        retry_id: names the cause, such as the id of the customer's new card. Each id counts once, so
            a late repeat starts no second round.
        amount_minor: makes this amount due on a paid invoice instead, such as a late fee. Raises
            `Refused` unless it is the whole open sum, and only a higher total has caused it.
        """
        fields: dict[str, Any] = {"retry_id": required_id("retry_id", retry_id)}
        if amount_minor is ...:
            return self._invoice_after("RetryOwnInvoice", invoice_id, fields)
        checked_amount("amount_minor", amount_minor)
        fields["amount_minor"] = amount_minor
        return self._invoice_after("RetryOwnInvoiceWithAmount", invoice_id, fields)

    async def retry_own_invoice_async(
        self, invoice_id: str, *, retry_id: str, amount_minor: int | EllipsisType = ...
    ) -> OwnInvoice:
        """As `retry_own_invoice`, without blocking the event loop."""
        return await asyncio.to_thread(
            self.retry_own_invoice, invoice_id, retry_id=retry_id, amount_minor=amount_minor
        )

    def record_own_transfer(
        self,
        invoice_id: str,
        *,
        id: str,
        amount_minor: int,
        currency: str,
        at: datetime | None = None,
    ) -> OwnInvoice:
        """Records money that the customer has paid another way, also before the first `charge_once`.

        id: the bank's unique reference. A repeat with it changes nothing.
        at: when the money arrived, with a time zone. Default: now.
        """
        fields = entry_to_wire(id, amount_minor, currency, at)
        return self._invoice_after("RecordOwnTransfer", invoice_id, fields)

    async def record_own_transfer_async(
        self,
        invoice_id: str,
        *,
        id: str,
        amount_minor: int,
        currency: str,
        at: datetime | None = None,
    ) -> OwnInvoice:
        """As `record_own_transfer`, without blocking the event loop."""
        fields = entry_to_wire(id, amount_minor, currency, at)
        return await asyncio.to_thread(self._invoice_after, "RecordOwnTransfer", invoice_id, fields)

    def record_own_credit_note(
        self,
        invoice_id: str,
        *,
        id: str,
        amount_minor: int,
        currency: str,
        at: datetime | None = None,
    ) -> OwnInvoice:
        """Lowers what the customer owes, by at most the unpaid rest and your goodwill refunds.
        The total stays.

        id: the credit note's number. A repeat with it changes nothing.
        at: its date, with a time zone. Default: now.
        """
        fields = entry_to_wire(id, amount_minor, currency, at)
        return self._invoice_after("RecordOwnCreditNote", invoice_id, fields)

    async def record_own_credit_note_async(
        self,
        invoice_id: str,
        *,
        id: str,
        amount_minor: int,
        currency: str,
        at: datetime | None = None,
    ) -> OwnInvoice:
        """As `record_own_credit_note`, without blocking the event loop."""
        fields = entry_to_wire(id, amount_minor, currency, at)
        return await asyncio.to_thread(
            self._invoice_after, "RecordOwnCreditNote", invoice_id, fields
        )

    def read_events(self, after: str = "", *, limit: int = 100, wait: float = 0) -> EventPage:
        """Reads the changes of invoices after a cursor, whoever has made them. Store the page's
        `cursor` together with its effects, and pass it to the next call.

        after: the cursor of a page or an event. Empty: begin with the oldest event. `"now"`: begin
            after the newest one.
        limit: the most events to return, 1 to 1,000.
        wait: for how many seconds to wait while no event follows the cursor, at most 60. The
            client's `timeout` counts from the end of this wait.

        Raises `CursorGone` if the cursor is too old, or from before a restore. After `Unavailable`,
        call again with the same cursor.
        """
        return read_events(self._nodes, self._timeout, after, limit, wait, Flag())

    async def read_events_async(
        self, after: str = "", *, limit: int = 100, wait: float = 0
    ) -> EventPage:
        """As `read_events`, without blocking the event loop. A cancellation ends the wait."""
        stop = Flag()
        try:
            return await asyncio.to_thread(
                read_events, self._nodes, self._timeout, after, limit, wait, stop
            )
        finally:
            stop.set()

    def lease(
        self,
        invoice_id: str,
        *,
        ttl: float = 30,
        wait: float = 0,
        on_lost: Callable[[], object] | None = None,
    ) -> LeaseContext:
        """Holds the lease on an invoice, or on any other id, during a `with` or `async with` block,
        or during each call of the function that it decorates.

        ttl: for how many seconds the lease outlasts this process or its network, 1 to 300.
        wait: for how many seconds to queue while another client holds it. `math.inf`: no limit.
        on_lost: is called once if the lease is lost: in the event loop if the lease was awaited,
            and otherwise in another thread.

        Raises `HeldByOther`, `Refused` or `Unavailable` instead of running the block. Nothing
        interrupts the block: if the lease was lost meanwhile, its end raises `LeaseLost`.

        A lease alone does not keep a customer from paying twice: use `charge_once` for that.
        """
        return LeaseContext(self._request(invoice_id, ttl, wait, on_lost))

    def acquire(
        self,
        invoice_id: str,
        *,
        ttl: float = 30,
        wait: float = 0,
        on_lost: Callable[[], object] | None = None,
    ) -> Lease:
        """As `lease`, without a block. The lease is renewed until `Lease.release` is called."""
        return Lease(self._request(invoice_id, ttl, wait, on_lost))._acquire()

    async def acquire_async(
        self,
        invoice_id: str,
        *,
        ttl: float = 30,
        wait: float = 0,
        on_lost: Callable[[], object] | None = None,
    ) -> Lease:
        """As `acquire`, without blocking the event loop. A cancellation leaves no lease behind."""
        return await Lease(self._request(invoice_id, ttl, wait, on_lost))._acquire_async()

    def holder(self, invoice_id: str) -> Holder | None:
        """Who holds the lease. `None`: it is free. Either may have changed when this returns."""
        invoice_id = checked_id("invoice_id", invoice_id)
        prepare_green_threads()
        lease = self._nodes.call("GetLease", now() + self._timeout, invoice_id=invoice_id).lease
        return (
            Holder(lease.holder, lease.token, lease.expires_in_ms / 1000) if lease.token else None
        )

    async def holder_async(self, invoice_id: str) -> Holder | None:
        """As `holder`, without blocking the event loop."""
        return await asyncio.to_thread(self.holder, invoice_id)

    def _request(
        self, invoice_id: str, ttl: float, wait: float, on_lost: Callable[[], object] | None
    ) -> Request:
        invoice_id = checked_id("invoice_id", invoice_id)
        ttl = checked_seconds("ttl", ttl)
        wait = 0 if wait is False else checked_seconds("wait", wait)
        if on_lost and not callable(on_lost):
            raise TypeError(f"on_lost must be a function, and not {type(on_lost).__name__}")
        if on_lost and is_async(on_lost):
            raise TypeError("on_lost is not awaited: pass a plain function, such as `task.cancel`")
        return Request(self._nodes, self._holder, self._timeout, invoice_id, ttl, wait, on_lost)

    def _require_ledger_name(self) -> None:
        if self._lacks_ledger_name:
            raise ValueError(
                "own charges need the ledger's name unless all endpoints are on loopback, because"
                " another ledger would permit each charge again: give the client the `ledger` that"
                " `billingctl cluster status` shows"
            )

    def _due_query(self, prefix: str, provider: str | None) -> DueQuery:
        self._require_ledger_name()
        provider = checked_provider(provider) or self._provider
        return DueQuery(self._nodes, self._timeout, provider, checked_text("prefix", prefix))

    def _run(
        self, handler: Callable[[str], object], prefix: str, max_handlers: int, provider: str | None
    ) -> Run:
        """Refuses wrong arguments before anything is sent."""
        if not callable(handler) or is_generator(handler):
            raise TypeError("handler must be a function that takes an invoice's id")
        if self._nodes.closed:
            raise ValueError("the client is closed")
        query = self._due_query(prefix, provider)
        return Run(query, self._running, handler, checked_count("max_handlers", max_handlers))

    def _charge_request(
        self,
        invoice_id: str,
        *,
        total_minor: int,
        currency: str,
        customer_id: str,
        send: Callable[[Permission], object],
        amount_minor: int | None,
        at_most_minor: int | EllipsisType,
        holder: str | None,
        ttl: float | None,
        send_window: float | None,
        in_flight: float | None,
        keys_honoured: float | None,
        lease: Lease | None,
        report_for: float,
        look_up: Callable[[LookUp], object] | None,
        sends_reference: bool,
        version: int | None,
        provider: str | None,
    ) -> ChargeRequest:
        """Refuses wrong arguments before anything is sent."""
        self._require_ledger_name()
        if not callable(send) or is_generator(send):
            raise TypeError("send must be a function that charges when it is called")
        if look_up is not None:
            if not callable(look_up) or is_generator(look_up):
                raise TypeError("look_up must be a function that returns what the provider shows")
            if in_flight is None:
                meaning = "the most seconds until the provider's search shows a payment"
                raise TypeError(f"look_up needs in_flight: {meaning}")
        if not isinstance(sends_reference, bool):
            raise TypeError(f"sends_reference must be True or False: {sends_reference!r}")
        if amount_minor is not None:
            checked_amount("amount_minor", amount_minor)
        # A None may be the database's NULL, so it must not stand for the total.
        if at_most_minor is not ...:
            checked_sum("at_most_minor", at_most_minor)
            if amount_minor is not None:
                raise ValueError("amount_minor and at_most_minor exclude each other")
        if lease and not isinstance(lease, Lease):
            raise TypeError(f"lease must be a Lease, and not {type(lease).__name__}")
        invoice_id = checked_id("invoice_id", invoice_id)
        begin = CLASSES["BeginRequest"](
            invoice_id=invoice_id,
            total_minor=checked_total(total_minor),
            zero_total=total_minor == 0,
            currency=checked_text("currency", currency),
            customer_id=checked_id("customer_id", customer_id),
            amount_minor=amount_minor,
            at_most_minor=None if at_most_minor is ... else at_most_minor,
            holder=checked_holder(holder) or self._holder or default_holder(),
            ttl_ms=_milliseconds("ttl", ttl),
            token=lease.token if lease else 0,
            send_window_ms=_milliseconds("send_window", send_window),
            in_flight_ms=_milliseconds("in_flight", in_flight),
            keys_honoured_ms=_milliseconds("keys_honoured", keys_honoured),
            sends_reference=sends_reference,
            has_look_up=look_up is not None,
            version=checked_version(version),
            provider=checked_provider(provider) or self._provider,
        )
        report_for = _milliseconds("report_for", report_for) / 1000
        if not report_for:
            raise TypeError("report_for must be a number of seconds")
        if self._nodes.closed:
            raise ValueError("the client is closed")
        if lease:
            if lease.invoice_id != invoice_id:
                raise ValueError(f"the lease is on {lease.invoice_id}, and not on {invoice_id}")
            lease.check()
        return ChargeRequest(
            self._nodes, self._timeout, report_for, lease, begin, self._running, self._threads
        )

    def _invoice_after(self, method: str, invoice_id: str, fields: dict[str, Any]) -> OwnInvoice:
        invoice_id = checked_id("invoice_id", invoice_id)
        prepare_green_threads()
        until = now() + self._timeout
        return invoice_from_wire(self._nodes.call(method, until, invoice_id=invoice_id, **fields))

    def _report(self, key: str, outcome: dict[str, object]) -> ChargeState:
        key = checked_text("key", key)
        prepare_green_threads()
        return finish(self._nodes, now() + self._timeout, {"key": key, **outcome})


def _milliseconds(name: str, seconds: float | None) -> int:
    """Zero stands for `None`, which leaves the choice to the cluster."""
    if seconds is None:
        return 0
    seconds = checked_seconds(name, seconds)
    if not 0 < seconds < math.inf:
        raise ValueError(f"{name} must be above zero, and finite: {seconds}")
    return max(1, round(seconds * 1000))
