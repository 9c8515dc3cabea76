"""The Python client's adapter: see docs/reference/client-suite.md. It cancels as Ctrl-C does."""

import json
import os
import queue
import signal
import threading
import urllib.error
import urllib.request
from datetime import UTC, datetime
from typing import Any

import billingd

client = billingd.Client(os.environ["BILLINGD_ENDPOINTS"], ledger=os.environ["BILLINGD_LEDGER"])


def seconds(variable: str) -> float:
    return int(os.environ[variable]) / 1000


def call_provider(path: str, body: bytes | None = None) -> Any:
    url = os.environ["PROVIDER_URL"] + path
    with urllib.request.urlopen(url, body, seconds("PROVIDER_TIMEOUT_MS")) as response:
        return json.load(response)


def status_of(status: str, payment_id: str, amount: Any = None) -> Any:
    match status:
        case "succeeded":
            return billingd.Charged(payment_id, amount_minor=amount)
        case "pending":
            return billingd.Pending(payment_id)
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


def send(invoice_id: str, permission: billingd.Permission) -> Any:
    body = {
        "invoice_id": invoice_id,
        "amount_minor": permission.amount_minor,
        "reference": permission.reference,
    }
    try:
        payment = call_provider("/charges", json.dumps(body).encode())
    except urllib.error.HTTPError as error:
        if error.code == 402:
            return billingd.Declined(json.load(error)["code"], retry_in=1)
        raise
    return status_of(payment["status"], payment["id"])


def look_up(attempt: billingd.LookUp) -> Any:
    found = call_provider(f"/payments?reference={attempt.reference}")["payments"]
    return status_of(found[0]["status"], found[0]["id"]) if found else billingd.NoPayment()


def run(command: list[str]) -> billingd.ChargeState:
    match command:
        case ["charge", invoice_id, total, version]:
            return client.charge_once(
                invoice_id,
                total_minor=int(total),
                currency="EUR",
                customer_id="cus_42",
                version=int(version),
                send=lambda permission: send(invoice_id, permission),
                sends_reference=True,
                look_up=look_up,
                ttl=seconds("TTL_MS"),
                send_window=seconds("SEND_WINDOW_MS"),
                in_flight=seconds("IN_FLIGHT_MS"),
                keys_honoured=seconds("KEYS_HONOURED_MS") or None,
            ).state
        case ["news", invoice_id, status, payment_id, reference, amount, at_ms]:
            news = status_of(status, payment_id, int(amount))
            at = datetime.fromtimestamp(int(at_ms) / 1000, UTC)
            return client.report_payment(invoice_id, news, reference=reference, at=at)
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
            print(run(command).reason.name.lower(), flush=True)
        except (OSError, billingd.Error, KeyboardInterrupt) as error:
            print("error", repr(error), flush=True)
    client.drain()


if __name__ == "__main__":
    main()
