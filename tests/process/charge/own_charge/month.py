"""Plays a month of three instances of an application at one provider, whose books then judge.

usage: month.py RUN INVOICES

No process is stopped, and no person acts. Only an invoice whose eighth card payment or third debit
has failed, or whose money has gone back, may need a person at any time.
"""

import json
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from month_provider import Fate, Kind, Provider

DAY = 86400
INSTANCES = 3
PATIENCE = 500
DECLINES_MAX = 8
FAILED_DEBITS_MAX = 3
KINDS = {
    "cards-with-keys": Kind(honours_keys=True),
    "cards-without-keys": Kind(search_lag=1),
    "debits-by-look-up": Kind(has_debits=True, search_lag=1),
    # Its search shows nothing during the run, so only the webhooks bring outcomes.
    "debits-by-webhook": Kind(has_debits=True, search_lag=1.5 * DAY, announces_all=True),
    "debits-with-keys": Kind(has_debits=True, honours_keys=True, search_lag=1),
    "outage": Kind(search_lag=1),
}


def fates_of(run: str, count: int) -> list[Fate]:
    if run == "outage":
        return [Fate.CHARGED_IN_OUTAGE, Fate.DROPPED_IN_OUTAGE] * (count // 2)
    per_thousand = {
        Fate.FAILS_ONCE: 30,
        Fate.ALWAYS_FAILS: 20,
        Fate.REPLY_IS_LOST: 2,
        Fate.GOES_BACK: 5 if KINDS[run].has_debits else 1,
    }
    fates = [fate for fate, n in per_thousand.items() for _ in range(max(1, n * count // 1000))]
    return fates + [Fate.PAYS] * (count - len(fates))


def rows(*arguments: str) -> list[Any]:
    command = [os.environ["BILLINGCTL"], "--timeout=100s", "-o", "jsonl", *arguments]
    return [json.loads(line) for line in subprocess.check_output(command).splitlines()]


def listed() -> set[str]:
    return {row["invoice"]["invoice_id"] for row in rows("invoice", "list", "--needs-person")}


def not_paying(provider: Provider) -> set[str]:
    """The invoices that may need a person by now."""
    with provider.lock:
        statuses = {name: [one.status for one in all] for name, all in provider.books.items()}
    failures_max = FAILED_DEBITS_MAX if provider.kind.has_debits else DECLINES_MAX
    return {
        name
        for name, of_invoice in statuses.items()
        if "returned" in of_invoice or of_invoice == ["failed"] * failures_max
    }


class Instance:
    """A process of `month_instance.py`."""

    def __init__(self, settings: object, stack: ExitStack) -> None:
        command = [sys.executable, "-B", str(Path(__file__).with_name("month_instance.py"))]
        pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = stack.enter_context(subprocess.Popen(command, text=True, **pipes))
        stack.callback(self.process.kill)
        self.is_done = False
        self.was_paused = False
        self.webhook_url = self._ask(json.dumps(settings))

    def work(self) -> None:
        answer = self._ask("start")
        self.was_paused = answer == "done True"
        self.is_done = answer.startswith("done")

    def _ask(self, line: str) -> str:
        assert self.process.stdout
        print(line, file=self.process.stdin, flush=True)
        return str(self.process.stdout.readline().strip())


def play(provider: Provider, instances: list[Instance]) -> None:
    until = time.monotonic() + PATIENCE
    check_at = 0.0
    while True:
        are_done = all(instance.is_done for instance in instances)
        if not provider.advance() and are_done:
            return
        assert all(instance.process.poll() is None for instance in instances), "an instance failed"
        assert not provider.charged_twice, f"charged twice: {provider.charged_twice}"
        assert time.monotonic() < until, f"left: {rows('invoice', 'list', '--unpaid', '--limit=3')}"
        if time.monotonic() > check_at:
            needless = listed() - not_paying(provider)
            assert not needless, f"a person was asked about {needless}"
            check_at = time.monotonic() + 2
        time.sleep(0.05)


def judge(provider: Provider, totals: dict[str, int]) -> None:
    assert not provider.charged_twice, f"charged twice: {provider.charged_twice}"
    unpaid = {
        name for name, fate in provider.fates.items() if fate in (Fate.ALWAYS_FAILS, Fate.GOES_BACK)
    }
    assert not_paying(provider) == unpaid, f"the books differ for {not_paying(provider) ^ unpaid}"
    assert listed() == unpaid, f"the list differs for {listed() ^ unpaid}"
    # The audit log also has the questions that were taken back between two readings of the list.
    records = rows("audit", "read")
    asked = {
        record["invoice_id"] for record in records if record["what"] in ("put in review", "failed")
    }
    assert asked == unpaid, f"the audit log differs for {asked ^ unpaid}"
    invoices = {row["invoice"]["invoice_id"]: row for row in rows("invoice", "list")}
    for name, total in totals.items():
        taken = sum(one.amount_minor for one in provider.books[name] if one.status == "succeeded")
        assert taken == (0 if name in unpaid else total), provider.books[name]
        balance = invoices[name]["balance"]
        assert balance["due_minor"] == total - taken, invoices[name]
        assert balance["paid_minor"] == taken, invoices[name]
        assert (invoices[name]["status"] == "PAID") == (name not in unpaid), invoices[name]


def main(run: str, count: int) -> None:
    kind = KINDS[run]
    fates = {f"inv-{number}": fate for number, fate in enumerate(fates_of(run, count))}
    totals = {name: 1000 + number for number, name in enumerate(fates)}
    provider = Provider(kind, fates)
    settings = {
        "provider": provider.url,
        "totals": totals,
        "in_flight": kind.search_lag,
        "keys_honoured": 30 * DAY if kind.honours_keys else None,
    }
    with ExitStack() as stack:
        instances = [Instance(settings, stack) for _ in range(INSTANCES)]
        provider.webhook_urls = [instance.webhook_url for instance in instances]
        for instance in instances:
            threading.Thread(target=instance.work, daemon=True).start()
        play(provider, instances)
    if run == "outage":
        assert any(instance.was_paused for instance in instances), "the provider was never paused"
    judge(provider, totals)
    statuses = Counter(one.status for all in provider.books.values() for one in all)
    print(f"the books agree: {dict(statuses)}, and {len(listed())} invoices need a person")


main(sys.argv[1], int(sys.argv[2]))
