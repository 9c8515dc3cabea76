"""The Python client's adapter: see docs/reference/client-suite.md. It cancels as Ctrl-C does.

With `--asyncio`, the command `run` uses `run_async`.
"""

import asyncio
import http.client
import json
import os
import queue
import signal
import sys
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import EllipsisType
from typing import Any

import billingd

client = billingd.Client(
    os.environ["BILLINGD_ENDPOINTS"],
    ledger=os.environ["BILLINGD_LEDGER"],
    provider=os.environ["PROVIDER_NAME"] or None,
)


def seconds(variable: str) -> float:
    return int(os.environ[variable]) / 1000


def call_provider(path: str, body: bytes | None = None) -> Any:
    url = os.environ["PROVIDER_URL"] + path
    with urllib.request.urlopen(url, body, seconds("PROVIDER_TIMEOUT_MS")) as response:
        return json.load(response)


def status_of(status: str, payment_id: str, amount: Any = None, currency: Any = None) -> Any:
    match status:
        case "succeeded":
            return billingd.Charged(payment_id, amount_minor=amount, currency=currency)
        case "pending":
            return billingd.Pending(payment_id, expected_in=1, currency=currency)
        case "failed":
            return billingd.Failed(payment_id, "no_funds", retry_in=1)
        case "returned":
            return billingd.Returned(
                payment_id, return_id=f"back_{payment_id}", amount_minor=amount
            )
        case "refunded":
            return billingd.Refunded(
                payment_id, refund_id=f"back_{payment_id}", amount_minor=amount
            )


def send(permission: billingd.Permission) -> Any:
    body = {
        "invoice_id": permission.invoice_id,
        "amount_minor": permission.amount_minor,
        "reference": permission.reference,
    }
    try:
        payment = call_provider("/charges", json.dumps(body).encode())
    except urllib.error.HTTPError as error:
        if error.code >= 500:
            return billingd.NoAnswer(f"status {error.code}")
        if error.code != 402:
            raise
        refusal = json.load(error)
        if "payment_id" in refusal:
            return billingd.Failed(refusal["payment_id"], refusal["code"], retry_in=1)
        return billingd.Declined(refusal["code"], retry_in=1)
    except (OSError, http.client.HTTPException) as error:
        return billingd.NoAnswer(type(error).__name__)
    return status_of(payment["status"], payment["id"])


def look_up(asked: billingd.LookUp) -> list[billingd.Found]:
    return [
        billingd.Found(
            status_of(
                payment["status"], payment["id"], payment["amount_minor"], payment["currency"]
            ),
            reference=payment["reference"],
            customer_id=payment["customer_id"],
        )
        for payment in call_provider(f"/payments?invoice_id={asked.invoice_id}")["payments"]
    ]


def settings() -> dict[str, Any]:
    """Returns the arguments that all charges share."""
    return {
        "currency": "EUR",
        "customer_id": "cus_42",
        "sends_reference": True,
        "ttl": seconds("TTL_MS"),
        "send_window": seconds("SEND_WINDOW_MS"),
        "in_flight": seconds("IN_FLIGHT_MS"),
        "keys_honoured": seconds("KEYS_HONOURED_MS") or None,
    }


def charge(
    invoice_id: str, total_minor: int, version: int, at_most_minor: int | EllipsisType = ...
) -> billingd.ChargeResult:
    return client.charge_once(
        invoice_id,
        total_minor=total_minor,
        version=version,
        at_most_minor=at_most_minor,
        send=send,
        look_up=look_up,
        **settings(),
    )


def submit(invoice_id: str, total_minor: int, due_at_ms: int) -> billingd.OwnInvoice:
    return client.submit_own_invoice(
        invoice_id,
        total_minor=total_minor,
        currency="EUR",
        customer_id="cus_42",
        version=1,
        due_at=datetime.fromtimestamp(due_at_ms / 1000, UTC) if due_at_ms else None,
    )


def collect_until_stopped(prefix: str, total_minor: int, max_handlers: int) -> None:
    def announce(invoice_id: str) -> None:
        # `print` may mix the lines of several threads.
        os.write(sys.stdout.fileno(), f"{invoice_id}\n".encode())

    def collect(invoice_id: str) -> None:
        announce(invoice_id)
        charge(invoice_id, total_minor, version=1, at_most_minor=total_minor)

    async def collect_async(invoice_id: str) -> None:
        announce(invoice_id)
        await client.charge_once_async(
            invoice_id,
            total_minor=total_minor,
            version=1,
            at_most_minor=total_minor,
            send=lambda permission: asyncio.to_thread(send, permission),
            look_up=lambda asked: asyncio.to_thread(look_up, asked),
            **settings(),
        )

    if "--asyncio" in sys.argv:
        asyncio.run(client.run_async(collect_async, prefix=prefix, max_handlers=max_handlers))
    else:
        client.run(collect, prefix=prefix, max_handlers=max_handlers)


def burst(prefix: str, count: int, total_minor: int) -> int:
    """Charges all invoices at once, each in a thread, and returns how many are paid."""
    all_started = threading.Barrier(count)

    def is_paid(invoice_id: str) -> bool:
        all_started.wait()
        try:
            result = charge(invoice_id, total_minor, version=1)
        except (OSError, billingd.Error) as error:
            print(invoice_id, repr(error), file=sys.stderr)
            return False
        if not result.is_paid:
            print(invoice_id, result.state.reason.name, file=sys.stderr)
        return result.is_paid

    with ThreadPoolExecutor(count) as pool:
        return sum(pool.map(is_paid, (f"{prefix}-{number}" for number in range(count))))


def run(command: list[str]) -> str:
    match command:
        case ["charge", invoice_id, *numbers]:
            return charge(invoice_id, *map(int, numbers)).state.reason.name.lower()
        case ["submit", invoice_id, total, due_at_ms]:
            return submit(invoice_id, int(total), int(due_at_ms)).state.reason.name.lower()
        case ["run", prefix, total, max_handlers]:
            collect_until_stopped(prefix, int(total), int(max_handlers))
            return "stopped"
        case ["burst", prefix, count, total]:
            return f"paid {burst(prefix, int(count), int(total))}"
        case ["news", invoice_id, status, payment_id, reference, amount, at_ms]:
            news = status_of(status, payment_id, int(amount))
            at = datetime.fromtimestamp(int(at_ms) / 1000, UTC)
            state = client.report_payment(invoice_id, news, reference=reference, at=at)
            return state.reason.name.lower()
    raise ValueError(command)


def main() -> None:
    # The suite awaits each answer, so at most one command waits. An empty one ends the program.
    commands: queue.SimpleQueue[list[str]] = queue.SimpleQueue()
    main_thread = threading.get_ident()

    def stop(*_: object) -> None:
        client.stop()
        commands.put([])

    def read() -> None:
        # Python aborts at its exit if a thread still reads `sys.stdin`.
        with open(0, closefd=False) as lines:
            for line in lines:
                if line == "cancel\n":
                    signal.pthread_kill(main_thread, signal.SIGINT)
                else:
                    commands.put(line.split())
        stop()

    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    threading.Thread(target=read, daemon=True).start()
    while command := commands.get():
        try:
            print(run(command), flush=True)
        except (OSError, billingd.Error, KeyboardInterrupt) as error:
            print("error", repr(error), flush=True)
    client.drain()


if __name__ == "__main__":
    main()
