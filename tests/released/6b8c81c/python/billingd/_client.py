"""The client: its settings, and the ways to ask for a lease."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from ._channels import Channels
from ._context import LeaseContext, is_async
from ._lease import Lease, Request, finish_releases
from ._nodes import Nodes
from ._runtime import now, prepare_green_threads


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
    ) -> None:
        """Connects at the first call, and only to `endpoints`. Reloads files that change.

        endpoints: `host:port` of every node, as a list or separated by commas.
        holder: the name that operators see. Default: process id and host.
        cacert: the CA's PEM file, which switches TLS on. `cert` and `key` identify this client.
        token: a bearer token. Without TLS, all endpoints must be loopback addresses.
        token_file: a file with that token.
        timeout: for how many seconds an acquire or a release is retried.
        """
        listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        addresses = list(dict.fromkeys(endpoint.strip() for endpoint in listed))
        self._nodes = Nodes(Channels(addresses, cacert, cert, key, token, token_file))
        self._holder = holder
        self._timeout = timeout

    def close(self) -> None:
        """Finishes the releases that have begun, and closes the connections.

        A lease that is still held is lost at its next renewal.
        """
        finish_releases(self._nodes)
        self._nodes.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self.close)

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
        if on_lost and is_async(on_lost):
            raise TypeError("on_lost is not awaited: pass a plain function, such as `task.cancel`")
        return Request(self._nodes, self._holder, self._timeout, invoice_id, ttl, wait, on_lost)
