"""Compares the CPU time of `charge_once` with that of the same two calls through bare grpcio.

Both sides take turns against one node, and only this process's CPU time counts. Run it with
`make bench BENCH=python`.
"""

import argparse
import asyncio
import os
import statistics
import time
import uuid
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import billingd
import grpc
from billingd._messages import CLASSES
from billingd.testing import start_node

DEBT: dict[str, Any] = {"total_minor": 4900, "currency": "EUR", "customer_id": "cus_42"}
CALLERS = 32
TIMEOUT_S = 60

Load = Callable[[int], None]
"""Charges this number of new invoices."""


class BareCalls:
    """Begin and Finish as generated stubs make them: no renewal, no repeat and no second node."""

    def __init__(self, channel: "grpc.Channel | grpc.aio.Channel") -> None:
        self._begin = _stub(channel, "Begin")
        self._finish = _stub(channel, "Finish")

    def charge(self) -> None:
        permission = self._begin(_begin_request(), TIMEOUT_S).permission
        state = self._finish(_finish_request(permission), TIMEOUT_S).state
        assert state.reason == billingd.ChargeReason.PAID.value, state

    async def charge_async(self) -> None:
        permission = (await self._begin(_begin_request(), timeout=TIMEOUT_S)).permission
        state = (await self._finish(_finish_request(permission), timeout=TIMEOUT_S)).state
        assert state.reason == billingd.ChargeReason.PAID.value, state


def _stub(channel: Any, method: str) -> Any:
    return channel.unary_unary(
        f"/billing.v1.OwnChargeService/{method}",
        CLASSES[f"{method}Request"].SerializeToString,
        CLASSES[f"{method}Response"].FromString,
    )


def _begin_request() -> Any:
    return CLASSES["BeginRequest"](
        invoice_id=str(uuid.uuid4()), request_id=os.urandom(16), holder="bench", **DEBT
    )


def _finish_request(permission: Any) -> Any:
    charged = {"payment_id": f"pay-{permission.key}"}
    return CLASSES["FinishRequest"](
        key=permission.key, token=permission.token, charged=charged, function_ended=True
    )


def charge(client: billingd.Client) -> None:
    result = client.charge_once(str(uuid.uuid4()), **DEBT, send=_send)
    assert result.is_paid, result


async def charge_async(client: billingd.Client) -> None:
    result = await client.charge_once_async(str(uuid.uuid4()), **DEBT, send=_send_async)
    assert result.is_paid, result


def _send(permission: billingd.Permission) -> billingd.Outcome:
    return billingd.Charged(f"pay-{permission.key}")


async def _send_async(permission: billingd.Permission) -> billingd.Outcome:
    return _send(permission)


def in_threads(pool: ThreadPoolExecutor, callers: int, one: Callable[[], None], count: int) -> None:
    def caller() -> None:
        for _ in range(count // callers):
            one()

    for running in [pool.submit(caller) for _ in range(callers)]:
        running.result()


def in_tasks(runner: asyncio.Runner, one: Callable[[], Awaitable[None]], count: int) -> None:
    async def caller() -> None:
        for _ in range(count // CALLERS):
            await one()

    async def callers() -> None:
        await asyncio.gather(*(caller() for _ in range(CALLERS)))

    runner.run(callers())


def cpu_us(load: Load, count: int) -> float:
    """The CPU time of all threads of this process, for one charge."""
    started = time.process_time()
    load(count)
    return (time.process_time() - started) / count * 1e6


def compare(name: str, ours: Load, bare: Load, rounds: int, count: int) -> None:
    """Prints the medians. A ratio is that of two neighbouring turns, which share their noise."""
    for load in ours, bare:
        load(CALLERS)  # Connects.
    turns = [(cpu_us(ours, count), cpu_us(bare, count)) for _ in range(rounds)]
    ours_us, bare_us = (statistics.median(side) for side in zip(*turns, strict=True))
    ratios = [our_turn / bare_turn for our_turn, bare_turn in turns]
    print(
        f"{name:<18}{ours_us:>12.0f}{bare_us:>12.0f}{statistics.median(ratios):>8.2f}"
        f"  ({min(ratios):.2f} to {max(ratios):.2f})"
    )


async def _open_async(endpoint: str) -> grpc.aio.Channel:
    """A channel belongs to the event loop in which it is opened."""
    return grpc.aio.insecure_channel(endpoint)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="turns of each side")
    parser.add_argument("--charges", type=int, default=10 * CALLERS, help="in one turn")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if arguments.charges < 1 or arguments.charges % CALLERS:
        parser.error(f"--charges must be a positive multiple of {CALLERS}")
    measure = partial(compare, rounds=arguments.rounds, count=arguments.charges)

    print(f"{'µs of CPU':<18}{'charge_once':>12}{'bare grpcio':>12}{'ratio':>8}")
    with start_node() as node:
        with grpc.insecure_channel(node.endpoint) as channel, ThreadPoolExecutor(CALLERS) as pool:
            for name, callers in ("one thread", 1), (f"{CALLERS} threads", CALLERS):
                ours = partial(in_threads, pool, callers, partial(charge, node.client))
                measure(name, ours, partial(in_threads, pool, callers, BareCalls(channel).charge))
        with asyncio.Runner() as runner:
            async_channel = runner.run(_open_async(node.endpoint))
            ours = partial(in_tasks, runner, partial(charge_async, node.client))
            bare = partial(in_tasks, runner, BareCalls(async_channel).charge_async)
            measure(f"{CALLERS} asyncio tasks", ours, bare)
            runner.run(async_channel.close(None))


if __name__ == "__main__":
    main()
