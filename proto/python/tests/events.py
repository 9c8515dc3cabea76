"""`read_events`: pages, waits, a cursor that is gone, and what a later node may add."""

import asyncio
import threading
import time
import unittest
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

import billingd
import billingd.testing
from billingd._messages import CLASSES
from charging import Charging, returning
from support import ENDPOINTS, PATIENCE


class Events(Charging):
    def setUp(self) -> None:
        super().setUp()
        self.start = self.client.read_events("now").cursor

    def record_transfer(self) -> None:
        self.other.record_own_transfer(self.name, id=self.name, amount_minor=2000, currency="EUR")

    def test_an_event_has_its_entry_and_the_invoice_as_it_is_now(self) -> None:
        self.charge(returning(billingd.Charged("pay_1")), version=0)
        back = billingd.Returned("pay_1", return_id="ret_1", amount_minor=900)
        self.client.report_payment(self.name, back, at=datetime.now(UTC))
        events = {event.kind: event for event in self.client.read_events(self.start).events}
        paid = billingd.EventEntry(
            id="pay_1", kind="payment", amount_minor=4900, currency="EUR", payment_id=""
        )
        returned = billingd.EventEntry(
            id="ret_1", kind="dispute", amount_minor=900, currency="EUR", payment_id="pay_1"
        )
        self.assertEqual((events["payment"].entry, events["dispute"].entry), (paid, returned))
        self.assertEqual(events["person_needed"].reason, "money_returned")
        first = events["created"]
        self.assertEqual((first.invoice_id, first.entry), (self.name, None))
        self.assertLess(abs(datetime.now(UTC) - first.at), timedelta(minutes=5))
        assert first.current
        expected = billingd.EventInvoice(
            status=first.current.status,
            customer_id="cus_42",
            currency="EUR",
            total_minor=4900,
            version=0,
            credited_minor=0,
            owed_minor=4900,
            paid_minor=4000,
            returned_minor=900,
            refunded_minor=0,
            due_minor=900,
            to_refund_minor=0,
            needs_person=True,
            person_reason="money_returned",
            entries=(paid, returned),
        )
        self.assertEqual(first.current, expected)

    def test_small_pages_have_the_same_events(self) -> None:
        self.charge()
        whole = self.client.read_events(self.start).events
        self.assertGreater(len(whole), 1)
        after = self.start
        for event in whole:
            page = self.client.read_events(after, limit=1)
            self.assertEqual(page.events, (event,))
            after = page.cursor
        self.assertEqual(self.client.read_events(after).events, ())

    def test_a_wait_outlasts_the_time_out_and_ends_with_an_event(self) -> None:
        client = self.enterContext(billingd.Client(ENDPOINTS, timeout=2))
        started = time.monotonic()
        self.assertEqual(client.read_events("now", wait=2.5).events, ())
        self.assertGreater(time.monotonic() - started, 2.4)
        threading.Timer(0.3, self.record_transfer).start()
        page = asyncio.run(client.read_events_async(self.start, wait=PATIENCE))
        self.assertEqual(page.events[0].invoice_id, self.name)
        self.assertLess(time.monotonic() - started, PATIENCE)

    def test_a_cancelled_wait_does_not_hold_up_the_loops_end(self) -> None:
        started = time.monotonic()
        read = self.client.read_events_async(self.start, wait=60)
        self.assertRaises(TimeoutError, asyncio.run, asyncio.wait_for(read, 0.3))
        self.assertLess(time.monotonic() - started, 30)

    def test_a_cursor_of_another_ledger_is_gone(self) -> None:
        with billingd.testing.start_node() as node:
            foreign = node.client.read_events("now").cursor
        for wait in 0, 60:
            with self.assertRaisesRegex(billingd.CursorGone, "CURSOR_GONE.*again"):
                self.client.read_events(foreign, wait=wait)

    def test_wrong_arguments_are_refused(self) -> None:
        wrong: list[dict[str, Any]] = [{"limit": 0}, {"limit": 1001}, {"wait": -1}, {"wait": 61}]
        for arguments in wrong:
            self.assertRaises(ValueError, self.client.read_events, **arguments)
        self.assertRaises(TypeError, self.client.read_events, 7)
        self.assertRaisesRegex(billingd.Refused, "INVALID_ARG", self.client.read_events, "no such")

    def test_a_later_node_may_add_kinds_and_fields(self) -> None:
        event = CLASSES["Event"](kind="waived", current={"status": "WAIVED"})
        event.MergeFromString(b"\xa0\x06\x01")  # Field 100 is 1.
        response = CLASSES["ReadEventsResponse"](events=[event])
        with mock.patch.object(self.client._nodes, "call", return_value=response):
            (read,) = self.client.read_events().events
        assert read.current
        self.assertEqual((read.kind, read.current.status), ("waived", "WAIVED"))


unittest.main()
