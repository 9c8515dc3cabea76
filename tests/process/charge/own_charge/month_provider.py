"""The payment provider of `month.py`: cards or debits over HTTP, a search that lags, and webhooks."""

import enum
import json
import random
import threading
import time
import urllib.request
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

# In seconds. Each stands for days.
DEBIT_TAKES = 1.0
RETURN_AFTER = 0.5
WEBHOOK_DELAY_MAX = 2.0

WEBHOOKS_AT_ONCE = 24
# billingd pauses the provider after ten unknown outcomes, and then only probes it.
INVOICES_IN_OUTAGE = 12


@dataclass(frozen=True)
class Kind:
    """How a provider behaves."""

    has_debits: bool = False
    honours_keys: bool = False
    search_lag: float | None = None
    """Seconds until its search shows a payment. `None`: it has no search."""
    announces_all: bool = False
    """It sends a webhook for each status, and not only for a return."""


class Fate(enum.Enum):
    PAYS = enum.auto()
    FAILS_ONCE = enum.auto()
    ALWAYS_FAILS = enum.auto()
    REPLY_IS_LOST = enum.auto()
    GOES_BACK = enum.auto()
    # With these two, the run begins with an outage, which ends when `INVOICES_IN_OUTAGE` have sent
    # a request. The fate says whether such a request charges.
    CHARGED_IN_OUTAGE = enum.auto()
    DROPPED_IN_OUTAGE = enum.auto()


@dataclass
class Payment:
    id: str
    invoice_id: str
    reference: str
    amount_minor: int
    created: float
    status: str = ""
    at: float = 0

    def shown(self) -> dict[str, Any]:
        return vars(self) | {"at": datetime.fromtimestamp(self.at, UTC).isoformat()}


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_port}"


class JsonHandler(BaseHTTPRequestHandler):
    def answer(self, request: Any) -> tuple[int, object] | None:
        """Returns the status and the body. `None`: the connection breaks."""
        raise NotImplementedError

    def do_POST(self) -> None:
        answer = self.answer(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        if answer:
            self.send_response(answer[0])
            self.end_headers()
            self.wfile.write(json.dumps(answer[1]).encode())

    def log_message(self, format: str, *args: Any) -> None:
        pass


def serve(handler: type[JsonHandler]) -> str:
    """Serves in the background, and returns the URL."""
    server = Server(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.url


def post(url: str, request: object) -> Any:
    """Sends one request. Raises `OSError` for all but a success."""
    with urllib.request.urlopen(url, json.dumps(request).encode(), timeout=100) as response:
        return json.load(response)


class Provider:
    def __init__(self, kind: Kind, fates: dict[str, Fate]) -> None:
        self.kind = kind
        self.fates = fates
        self.lock = threading.Lock()
        self.books: dict[str, list[Payment]] = defaultdict(list)
        # The invoices that got a payment while another one was pending or had succeeded.
        self.charged_twice: list[str] = []
        self.webhook_urls: list[str] = []
        self._by_reference: dict[str, list[Payment]] = defaultdict(list)
        self._has_outage = Fate.DROPPED_IN_OUTAGE in fates.values()
        self._met_outage: set[str] = set()
        # The changes of status and the webhooks that are to come, each with its time.
        self._changes: list[tuple[float, Payment, str]] = []
        self._webhooks: list[tuple[float, dict[str, Any]]] = []
        self._random = random.Random(1)
        provider = self

        class Handler(JsonHandler):
            def answer(self, request: Any) -> tuple[int, object] | None:
                with provider.lock:
                    if self.path == "/search":
                        return provider._search(request["invoice_id"])
                    return provider._pay(**request)

        self.url = serve(Handler)

    def advance(self) -> bool:
        """Makes the changes and sends the webhooks that are due. Returns whether more will come."""
        now = time.monotonic()
        with self.lock:
            changes = [change for change in self._changes if change[0] <= now]
            self._changes = [change for change in self._changes if change[0] > now]
            for _, payment, status in changes:
                self._set_status(payment, status)
            events = [event for due, event in self._webhooks if due <= now]
            self._webhooks = [webhook for webhook in self._webhooks if webhook[0] > now]
        random.shuffle(events)
        with ThreadPoolExecutor(WEBHOOKS_AT_ONCE) as pool:
            list(pool.map(lambda event: post(random.choice(self.webhook_urls), event), events))
        with self.lock:
            return bool(self._changes or self._webhooks)

    def _is_down(self) -> bool:
        return self._has_outage and len(self._met_outage) < INVOICES_IN_OUTAGE

    def _pay(self, invoice_id: str, reference: str, amount_minor: int) -> tuple[int, object] | None:
        if self.kind.honours_keys and self._by_reference[reference]:
            return 200, self._by_reference[reference][0].shown()
        fate = self.fates[invoice_id]
        is_down = self._is_down()
        if is_down:
            self._met_outage.add(invoice_id)
        if not is_down or fate is Fate.CHARGED_IN_OUTAGE:
            payment = self._create(invoice_id, reference, amount_minor)
        if is_down:
            return self._random.choice([None, (503, "down")])
        is_lost = fate is Fate.REPLY_IS_LOST and len(self.books[invoice_id]) == 1
        return None if is_lost else (200, payment.shown())

    def _create(self, invoice_id: str, reference: str, amount_minor: int) -> Payment:
        earlier = self.books[invoice_id]
        if any(payment.status != "failed" for payment in earlier):
            self.charged_twice.append(invoice_id)
        fate = self.fates[invoice_id]
        fails = fate is Fate.ALWAYS_FAILS or (fate is Fate.FAILS_ONCE and not earlier)
        payment_id = f"PM-{invoice_id}-{len(earlier)}"
        payment = Payment(payment_id, invoice_id, reference, amount_minor, time.monotonic())
        earlier.append(payment)
        self._by_reference[reference].append(payment)
        outcome = "failed" if fails else "succeeded"
        if self.kind.has_debits:
            self._changes.append((payment.created + DEBIT_TAKES, payment, outcome))
        self._set_status(payment, "pending" if self.kind.has_debits else outcome)
        return payment

    def _set_status(self, payment: Payment, status: str) -> None:
        now = time.monotonic()
        payment.status = status
        payment.at = max(time.time(), payment.at + 0.002)
        if status == "succeeded" and self.fates[payment.invoice_id] is Fate.GOES_BACK:
            self._changes.append((now + RETURN_AFTER, payment, "returned"))
        if self.kind.announces_all or status == "returned":
            for _ in range(self._random.choice([1, 1, 2])):
                delay = self._random.uniform(0, WEBHOOK_DELAY_MAX)
                self._webhooks.append((now + delay, payment.shown()))

    def _search(self, invoice_id: str) -> tuple[int, object]:
        is_down = self._is_down() and invoice_id in self._met_outage
        if is_down or self.kind.search_lag is None:
            return 503, "down"
        until = time.monotonic() - self.kind.search_lag
        found = self.books[invoice_id]
        return 200, [payment.shown() for payment in found if payment.created <= until]
