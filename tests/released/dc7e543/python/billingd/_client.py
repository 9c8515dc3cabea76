"""The client: its settings, and how it acquires and releases a lease."""

import ipaddress
import logging
import os
import re
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

import grpc

from ._errors import Error, HeldByOther, Refused
from ._lease import RENEWALS_PER_TTL, Lease
from ._nodes import Nodes, now

# The longest wait of one request. A longer wait joins the queue again.
_WAIT_S_MAX = 300
# The request was withdrawn when a connection broke, or its lease ended before we heard of it.
_REASONS_TO_ASK_AGAIN = ("LEASE_ENDED", "LEASE_EXPIRED", "STALE_TOKEN")


class Client:
    """Connections to the nodes of one cluster. Threads may share it; forked processes may not."""

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        holder: str | None = None,
        cacert: str | Path | None = None,
        cert: str | Path | None = None,
        key: str | Path | None = None,
        token: str | None = None,
        timeout: float = 10,
    ) -> None:
        """Connects at the first call, and only to `endpoints`.

        endpoints: `host:port` of every node, as a list or separated by commas.
        holder: the name that operators see. Default: process id and host.
        cacert: the CA's PEM file, which switches TLS on. `cert` and `key` identify this client.
        token: a bearer token. Without TLS, all endpoints must be loopback addresses.
        timeout: for how many seconds an acquire or a release is retried.
        """
        listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        addresses = [endpoint.strip() for endpoint in listed]
        if not addresses or not all(re.fullmatch(r"[^/,\s]+:\d+", one) for one in addresses):
            raise ValueError(f"each endpoint must be host:port: {endpoints!r}")
        if bool(cert) != bool(key) or (cert and not cacert):
            raise ValueError("cert and key need each other, and cacert")
        if token is not None:
            token = token.strip()
            if not re.fullmatch(r"[!-~]+", token):
                raise ValueError("the token is empty, or has a character that no token has")
            if not cacert and not all(map(_is_loopback, addresses)):
                raise ValueError("without cacert, a token is sent only to loopback addresses")
        files = [Path(file).read_bytes() if file else None for file in (cacert, key, cert)]
        tls = grpc.ssl_channel_credentials(*files) if cacert else None
        self._nodes = Nodes(addresses, tls, token)
        self._holder = holder or f"{os.getpid()}@{socket.gethostname()}"
        self._timeout = timeout

    def close(self) -> None:
        """Closes the connections. A lease that is still held is lost at its next renewal."""
        self._nodes.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def lease(
        self,
        invoice_id: str,
        *,
        ttl: float = 30,
        wait: float = 0,
        on_lost: Callable[[], object] | None = None,
    ) -> Iterator[Lease]:
        """Holds the lease on an invoice, or on any other id, while the `with` block runs.

        ttl: for how many seconds the lease outlasts this process or its network, 1 to 300.
        wait: for how many seconds to queue while another client holds it. `math.inf`: no limit.
        on_lost: is called once, in another thread, if the lease is lost while the block runs.

        Raises `HeldByOther`, `Refused` or `Unavailable` instead of running the block. Nothing
        interrupts the block: if the lease was lost meanwhile, its end raises `LeaseLost`.
        """
        wait_until = now() + wait
        while True:
            request_id = os.urandom(16)
            wait = max(0, wait_until - now())
            try:
                lease = self._acquire(invoice_id, request_id, ttl, min(wait, _WAIT_S_MAX))
                break
            except HeldByOther:
                if wait <= _WAIT_S_MAX:
                    raise
            except Refused as refused:
                overdue = now() > wait_until + self._timeout
                if overdue or refused.reason not in _REASONS_TO_ASK_AGAIN:
                    raise
            except (Error, KeyboardInterrupt, SystemExit):
                self._release(invoice_id, request_id)  # It may have been granted unseen.
                raise
        try:
            with lease._kept(on_lost):
                yield lease
        finally:
            self._release(invoice_id, request_id)

    def _acquire(self, invoice_id: str, request_id: bytes, ttl: float, wait: float) -> Lease:
        sent_at = now()
        token = self._nodes.call(
            "AcquireLease",
            sent_at + wait + self._timeout,
            invoice_id=invoice_id,
            holder=self._holder,
            ttl_ms=round(ttl * 1000),
            request_id=request_id,
            wait_ms=round(wait * 1000),
        ).lease.token
        # The instant of the grant is unknown, so after a wait only a renewal tells what is left.
        if now() - sent_at > ttl / RENEWALS_PER_TTL:
            sent_at = now()
            until = sent_at + self._timeout
            self._nodes.call("RenewLease", until, invoice_id=invoice_id, token=token)
        return Lease(self._nodes, invoice_id, token, ttl, sent_at)

    def _release(self, invoice_id: str, request_id: bytes) -> None:
        """Ends what the request was granted, and makes the cluster refuse late copies of it."""
        try:
            self._nodes.call("ReleaseLease", now() + self._timeout, session_id=request_id, seq=1)
        except (Error, ValueError) as error:  # ValueError: the client is closed.
            message = "a lease on %s may stand until its TTL ends: %s"
            logging.getLogger("billingd").warning(message, invoice_id, error)


def _is_loopback(endpoint: str) -> bool:
    host = endpoint.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
