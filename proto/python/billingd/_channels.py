"""A gRPC channel to each endpoint, with the credentials that the client's files have now."""

import copy
import ipaddress
import logging
import os
import re
import ssl
import threading
import time
import weakref
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import grpc

from ._connection import Connection, cancelled_call
from ._ledger import LedgerName
from ._runtime import may_reuse_threads, now
from ._stream import open_streams

_READ_FILES_EVERY_S = 1
# How long a fork waits for calls to end by themselves, and then for the cancelled ones.
_FORK_WAITS_S_MAX = 0.5
_FORK_CANCELS_S_MAX = 5
_FORK_CHECKS_EVERY_S = 0.005
_OPTIONS = [
    # The pings end a call on a dead connection, so that the node can be asked again.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # By default, gRPC leaves a node that was down alone for up to two minutes.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    # By default, gRPC resolves a name only every 30 s, and so misses a node's new address.
    ("grpc.dns_min_time_between_resolutions_ms", 500),
    ("grpc.enable_http_proxy", 0),
    # With the shared pool, a forked child would write to its parent's connections.
    ("grpc.use_local_subchannel_pool", 1),
]


class _Opened(NamedTuple):
    pems: list[bytes | None]
    channels: list[Connection]
    keeps_threads: bool


class _Call:
    """A call, from before it enters gRPC until gRPC has reported its end."""

    has_begun = False
    future: "grpc.Future[bytes] | None" = None


class _Process:
    """What this process has open in gRPC, and whether that keeps a forked child from using it.

    No call may be under way at a fork. The thread that polls for a call leaves gRPC a pointer into
    its stack. In the child, gRPC starts new threads, which reuse that stack, and then fails the
    call and follows the pointer. So the child can crash even if it never uses gRPC.

    There is no lock here, because a lock from before gevent's patch would block all greenlets.
    """

    def __init__(self) -> None:
        self.clients: weakref.WeakSet[Channels] = weakref.WeakSet()
        self.calls: set[_Call] = set()
        self.is_grpc_broken = False
        self._forking_threads: set[int] = set()
        # gRPC closes a channel that is garbage collected. A child must leave its parent's open.
        self._inherited: list[object] = []

    def begin_call(self) -> _Call | None:
        """Registers a call. `None`: a thread is forking, so the call must not enter gRPC."""
        call = _Call()
        # We register first and check second, as `before_fork` does, so one of us sees the other.
        self.calls.add(call)
        if self._forking_threads:
            self.calls.discard(call)
            return None
        call.has_begun = True
        return call

    def before_fork(self) -> None:
        """Lets short calls end, and cancels the others. Their callers send them again."""
        until = now() + _FORK_WAITS_S_MAX
        while self.calls and now() < until:
            time.sleep(_FORK_CHECKS_EVERY_S)
        self._forking_threads.add(threading.get_ident())
        until = now() + _FORK_CANCELS_S_MAX
        while self._cancel_calls() and now() < until:
            time.sleep(_FORK_CHECKS_EVERY_S)

    def _cancel_calls(self) -> bool:
        """Ends all that a fork must not meet, also idle streams. Returns whether there was any."""
        calls = list(self.calls)
        if _grpc_fork_support() is not None:
            # If it is on, gRPC pauses its own polling threads. If off, it starts none in the child.
            # A call without a future may still open a stream.
            calls = [call for call in calls if call.future is None]
        streams = list(open_streams)
        for stream in streams:
            stream.cancel()
        for call in calls:
            if call.future is not None:
                call.future.cancel()
        return bool(calls or streams)

    def after_fork_in_parent(self) -> None:
        self._forking_threads.discard(threading.get_ident())

    def after_fork_in_child(self) -> None:
        support = _grpc_fork_support()
        if support is None:
            # By default, gRPC prepares for a fork only while no call is under way.
            self.is_grpc_broken |= any(call.has_begun for call in self.calls)
        elif not support:
            self.is_grpc_broken |= bool(self.clients)
        self.is_grpc_broken |= bool(open_streams)
        self._inherited.extend(open_streams)
        open_streams.clear()
        for channels in list(self.clients):
            self._inherited.append(channels._opened)
            channels._opened = None
        self.clients.clear()
        self.calls.clear()
        self._forking_threads.clear()


def _grpc_fork_support() -> bool | None:
    """Whether the environment switches gRPC's support for forks on or off. `None`: neither."""
    setting = os.environ.get("GRPC_ENABLE_FORK_SUPPORT", "").lower()
    if setting in ("1", "true", "yes"):
        return True
    if setting in ("0", "false", "no"):
        return False
    return None


_process = _Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_process.before_fork,
        after_in_parent=_process.after_fork_in_parent,
        after_in_child=_process.after_fork_in_child,
    )


class Channels:
    """Opens the channels at the first call, and again after a fork or with a new certificate."""

    def __init__(
        self,
        endpoints: Sequence[str],
        cacert: str | Path | None,
        cert: str | Path | None,
        key: str | Path | None,
        token: str | None,
        token_file: str | Path | None,
        ledger: str | None = None,
    ) -> None:
        if not endpoints or not all(re.fullmatch(r"[^/,\s]+:\d+", one) for one in endpoints):
            raise ValueError(f"each endpoint must be host:port: {endpoints!r}")
        if bool(cert) != bool(key) or (cert and not cacert):
            raise ValueError("cert and key need each other, and cacert")
        if token is not None and token_file:
            raise ValueError("token and token_file exclude each other")
        self.endpoints = endpoints
        self._is_on_loopback = all(map(_is_loopback, endpoints))
        self.ledger = LedgerName(ledger)
        self.closed = False
        # The program may change its working directory. Links stay, since a renewal may move them.
        self._cacert, self._cert, self._key, self._token_file = (
            Path(file).absolute() if file else None for file in (cacert, cert, key, token_file)
        )
        self._token = self._read_token() if token is None else _checked(token)
        if self._token and not cacert and not self._is_on_loopback:
            raise ValueError("without cacert, a token is sent only to loopback addresses")
        self._pems = self._read_pems()
        self._read_at = now()
        self._warning = ""
        self._opened: _Opened | None = None

    @property
    def lacks_ledger_name(self) -> bool:
        """Whether own charges need a ledger's name that the client was not given."""
        return not (self.ledger.is_setting or self._is_on_loopback)

    def close(self) -> None:
        self.closed = True
        _process.clients.discard(self)
        if opened := self._opened:
            for channel in opened.channels:
                channel.close()

    def reopened(self) -> "Channels":
        """Channels with the same endpoints and credentials, which are not closed."""
        channels = copy.copy(self)
        channels.closed = False
        channels._opened = None
        return channels

    def send(self, node: int, path: str, request: bytes, timeout: float) -> "grpc.Future[bytes]":
        """Begins a call to the endpoint with this index. `ValueError`: the client is closed.

        A fork or a shortage of threads may cancel the call, even after it has reached the node. The
        caller must cancel a Begin or a Finish after `timeout`.
        """
        if self.closed:
            raise ValueError("the client is closed")
        if now() - self._read_at >= _READ_FILES_EVERY_S:
            self._reload()
        call = _process.begin_call()
        if call is None:
            return cancelled_call()
        try:
            metadata = self.ledger.metadata(path)
            if self._token:
                metadata += (("authorization", f"Bearer {self._token}"),)
            future = self._channel(node).call(path, request, timeout, metadata)
        except BaseException:
            _process.calls.discard(call)
            raise
        future.add_done_callback(lambda _: _process.calls.discard(call))
        # Only now may a fork cancel it: a callback that is added after that would run too early.
        call.future = future
        return future

    def keep_thread(self, node: int, call: "grpc.Future[bytes]") -> None:
        """See `Connection.keep_thread`."""
        if (opened := self._opened) and opened.keeps_threads:
            opened.channels[node].keep_thread(call)

    def _channel(self, node: int) -> Connection:
        opened = self._opened
        if opened is None or opened.pems != self._pems:
            # Calls on the previous channels go on, and gRPC closes those channels afterwards.
            opened = self._opened = self._open(self._pems)
        return opened.channels[node]

    def _open(self, pems: list[bytes | None]) -> _Opened:
        if _process.is_grpc_broken:
            raise RuntimeError(
                "gRPC may hang here, because this process was forked while its parent used gRPC:"
                " set GRPC_ENABLE_FORK_SUPPORT=1, fork earlier, or use multiprocessing's `spawn`"
            )
        _process.clients.add(self)
        tls = grpc.ssl_channel_credentials(*pems) if self._cacert else None
        channels = [
            grpc.secure_channel(f"dns:///{endpoint}", tls, _OPTIONS)
            if tls
            else grpc.insecure_channel(f"dns:///{endpoint}", _OPTIONS)
            for endpoint in self.endpoints
        ]
        # With its support for forks on, grpcio would delay a fork until the idle threads exit.
        keeps_threads = may_reuse_threads() and not _grpc_fork_support()
        return _Opened(pems, [Connection(channel) for channel in channels], keeps_threads)

    def _read_token(self) -> str | None:
        return _checked(self._token_file.read_text("latin-1")) if self._token_file else None

    def _read_pems(self) -> list[bytes | None]:
        """The CA, the key and the certificate, in gRPC's order."""
        files = (self._cacert, self._key, self._cert)
        return [file.read_bytes() if file else None for file in files]

    def _reload(self) -> None:
        """Takes changed files if they are valid. An operator replaces them one after another."""
        self._read_at = now()
        try:
            self._token = self._read_token() or self._token
            pems = self._read_pems()
            if pems != self._pems:
                # gRPC would accept a key that does not fit, and then fail each handshake.
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.load_verify_locations(self._cacert)
                if self._cert:
                    context.load_cert_chain(self._cert, self._key, password="")
                if pems == self._read_pems():
                    self._pems = pems
            self._warning = ""
        except (OSError, ValueError) as error:
            if self._warning != str(error):
                self._warning = str(error)
                message = "the previous credentials stay in use: %s"
                logging.getLogger("billingd").warning(message, error)


def _checked(token: object) -> str:
    if not isinstance(token, str):
        raise TypeError(f"token must be a str, and not {type(token).__name__}")
    token = token.strip()
    if not re.fullmatch(r"[!-~]+", token):
        raise ValueError("the token is empty, or has a character that no token has")
    return token


def _is_loopback(endpoint: str) -> bool:
    host = endpoint.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
