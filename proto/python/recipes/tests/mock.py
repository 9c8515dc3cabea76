"""A provider's books and its server on loopback. Each subclass speaks one provider's protocol."""

import json
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from typing import Any, Literal
from urllib.parse import parse_qsl, urlsplit

# A provider may answer with fewer entries than the request's limit.
PAGE_SIZE = 3
SECRET = "5ec2e7"

Json = dict[str, Any]
Status = Literal["running", "paid", "failed"]
Kind = Literal["chargeback", "refund"]

# All tests share a node, at which one payment can pay only one invoice.
_ids = count(1)


def new_id(prefix: str) -> str:
    return f"{prefix}{next(_ids)}"


def iso(at: int) -> str:
    return datetime.fromtimestamp(at, UTC).isoformat()


def page_of(entries: list[Json], cursor: str | None) -> tuple[list[Json], str | None]:
    """Returns a page, and the next one's cursor."""
    start = int(cursor or 0)
    end = start + PAGE_SIZE
    return entries[start:end], str(end) if end < len(entries) else None


@dataclass
class MoneyBack:
    kind: Kind
    id: str
    amount: int
    at: int
    reversed_at: int | None = None
    reinstated: int = 0
    """The part of a lost dispute that has come back."""


@dataclass
class Payment:
    id: str
    amount: int
    metadata: Json
    status: Status
    created_at: int
    changed_at: int
    customer: str | None = None
    currency: str = "EUR"
    decline_code: str | None = None
    """The provider's own code of a failure. `None`: lack of funds."""
    backs: list[MoneyBack] = field(default_factory=list)


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, str]
    key: str | None
    body: bytes


class Mock(ABC):
    """Takes money for each request, whatever its idempotency key, unless a subclass honours it."""

    charge_path: str
    prefixes: dict[str, str]
    """How the ids of a payment, a chargeback and a refund begin."""
    keeps_connection = False
    """Whether the provider's library reuses a connection."""

    def __init__(self) -> None:
        self.url = ""
        self.payments: list[Payment] = []
        self.webhooks: list[tuple[Any, ...]] = []
        """The arguments of `on_webhook`, for each webhook that is not delivered yet."""
        self.charge_requests: list[Request] = []
        self.reads = 0
        self.next_status: Status = "paid"
        self.customer: str | None = "customer"
        """Who makes the next payment."""
        self.currency = "EUR"
        self.decline_code: str | None = None
        self.next_error: tuple[int, Json] | None = None
        """The reply to the next charge, which then makes no payment."""
        self.next_reply: tuple[int, Json] | None = None
        """The reply to the next charge, after it has made its payment."""
        self.loses_next_reply = False
        self.was_lost_on_reused_connection = False
        self.fails_reads = False
        self._clock = count(int(time.time()) - 3600)  # It must not overtake the real clock.

    @abstractmethod
    def point(self, recipe: Any) -> None:
        """Gives the recipe's library this mock's address."""

    @abstractmethod
    def answer(self, request: Request) -> tuple[int, Json]: ...

    @abstractmethod
    def announce(self, payment: Payment, back: MoneyBack | None) -> None:
        """Queues the webhooks for the present state of the payment, or of its money that went back."""

    @property
    def held(self) -> int:
        """What the merchant has, by the provider's books."""
        paid = [payment for payment in self.payments if payment.status == "paid"]
        backs = [back for payment in paid for back in payment.backs if not back.reversed_at]
        taken = sum(back.amount - back.reinstated for back in backs)
        return sum(payment.amount for payment in paid) - taken

    def now(self) -> int:
        """Each event has a second of its own."""
        return next(self._clock)

    def add(self, amount: int, metadata: Json, status: Status | None = None) -> Payment:
        at = self.now()
        payment_id = new_id(self.prefixes["payment"])
        status = status or self.next_status
        details = self.customer, self.currency, self.decline_code
        payment = Payment(payment_id, amount, metadata, status, at, at, *details)
        self.payments.append(payment)
        self.announce(payment, None)
        return payment

    def end(self, payment: Payment, status: Status) -> None:
        payment.status = status
        payment.changed_at = self.now()
        self.announce(payment, None)

    def take_back(self, payment: Payment, kind: Kind, amount: int) -> MoneyBack:
        back = MoneyBack(kind, new_id(self.prefixes[kind]), amount, self.now())
        payment.backs.append(back)
        self.announce(payment, back)
        return back

    def reverse(self, payment: Payment, back: MoneyBack) -> None:
        back.reversed_at = self.now()
        self.announce(payment, back)

    def payment(self, payment_id: str) -> Payment:
        return next(payment for payment in self.payments if payment.id == payment_id)

    def payments_of(self, customer: str) -> list[Payment]:
        """Oldest first. No mock lists the whole account."""
        return [payment for payment in self.payments if payment.customer == customer]

    @contextmanager
    def serving(self) -> Iterator[tuple[str, int]]:
        mock = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"  # Keeps the connection open.
            disable_nagle_algorithm = True
            is_reused = False

            def do_GET(self) -> None:
                url = urlsplit(self.path)
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                key = self.headers["Idempotency-Key"]
                request = Request(self.command, url.path, dict(parse_qsl(url.query)), key, body)
                is_charge = (request.method, request.path) == ("POST", mock.charge_path)
                if is_charge:
                    mock.charge_requests.append(request)
                if request.method == "GET":
                    mock.reads += 1
                if request.method == "GET" and mock.fails_reads:
                    status, reply = 500, {"error": {"type": "gocardless", "message": "down"}}
                elif is_charge and mock.next_error:
                    status, reply = mock.next_error
                    mock.next_error = None
                else:
                    status, reply = mock.answer(request)
                if is_charge and mock.next_reply:
                    status, reply = mock.next_reply
                    mock.next_reply = None
                if is_charge and mock.loses_next_reply:
                    mock.loses_next_reply = False
                    mock.was_lost_on_reused_connection = self.is_reused
                    self.close_connection = True
                    return
                self.is_reused = True
                encoded = json.dumps(reply).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(encoded)))
                self.end_headers()
                self.wfile.write(encoded)

            do_POST = do_GET

            def log_message(self, format: str, *arguments: object) -> None:
                pass

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            self.url = f"http://127.0.0.1:{server.server_port}"
            threading.Thread(target=server.serve_forever, args=[0.01]).start()
            try:
                yield "127.0.0.1", server.server_port
            finally:
                server.shutdown()
