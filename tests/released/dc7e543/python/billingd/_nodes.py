"""Sends a request to the given nodes until one answers. Never follows the address of a leader.

Every node forwards to the leader, and every request here is safe to repeat. So a slow node is not
given up: the next node gets a copy, and the first answer counts.
"""

import queue
import sys
import time
from collections.abc import Sequence
from typing import Any

import grpc

from ._errors import HeldByOther, Refused, Unavailable
from ._messages import CLASSES, error_reason

_NEXT_NODE_AFTER_SILENCE_S = 0.2
_NEXT_NODE_AFTER_FAILURE_S = 0.05
_CHANNEL_OPTIONS = [
    # The pings end a call on a dead connection, so that the node can be asked again.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # By default, gRPC leaves a node that was down alone for up to two minutes.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.enable_http_proxy", 0),
]
_REASONS_TO_REPEAT = ("", "NOT_APPLIED", "OUTCOME_UNKNOWN")
_DENIALS = ("UNAUTHENTICATED", "PERMISSION_DENIED", "UNIMPLEMENTED")


def now() -> float:
    """Seconds on a clock that, on Linux, also counts while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


class Nodes:
    """A channel to each endpoint. Several threads may call at once."""

    def __init__(
        self, endpoints: Sequence[str], tls: grpc.ChannelCredentials | None, token: str | None
    ) -> None:
        self._endpoints = endpoints
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self._channels = [
            grpc.secure_channel(f"dns:///{endpoint}", tls, _CHANNEL_OPTIONS)
            if tls
            else grpc.insecure_channel(f"dns:///{endpoint}", _CHANNEL_OPTIONS)
            for endpoint in endpoints
        ]
        self._answered_last = 0

    def close(self) -> None:
        for channel in self._channels:
            channel.close()

    def call(self, method: str, until: float, **fields: object) -> Any:
        """Calls a method of the LeaseService. Raises `Refused`, or `Unavailable` at `until`."""
        request = CLASSES[f"{method}Request"](**fields).SerializeToString()
        copies: dict[int, grpc.Future[bytes]] = {}
        finished: queue.SimpleQueue[int] = queue.SimpleQueue()  # At most one entry for each copy.
        errors = dict.fromkeys(self._endpoints, "no answer")
        turn, send_at = self._answered_last, now()

        def send(node: int) -> None:
            path = f"/billing.v1.LeaseService/{method}"
            stub: grpc.UnaryUnaryMultiCallable[bytes, bytes]
            stub = self._channels[node].unary_unary(path)
            copies[node] = stub.future(request, until - now(), self._metadata)
            copies[node].add_done_callback(lambda _: finished.put(node))

        try:
            while now() < until:
                if now() >= send_at:
                    count = len(self._channels)
                    in_turn = ((turn + step) % count for step in range(count))
                    idle = next((node for node in in_turn if node not in copies), None)
                    if idle is not None:
                        send(idle)
                        turn = idle + 1
                    send_at = now() + _NEXT_NODE_AFTER_SILENCE_S
                try:
                    node = finished.get(timeout=max(0, min(send_at, until) - now()))
                except queue.Empty:
                    continue
                try:
                    response = copies.pop(node).result()
                except grpc.RpcError as error:
                    if refusal := _refusal(error):
                        self._answered_last = node
                        raise refusal from None
                    errors[self._endpoints[node]] = error.details() or error.code().name
                    send_at = min(send_at, now() + _NEXT_NODE_AFTER_FAILURE_S)
                else:
                    self._answered_last = node
                    return CLASSES[f"{method}Response"].FromString(response)
        finally:
            for copy in copies.values():
                copy.cancel()
        raise Unavailable("; ".join(f"{endpoint}: {why}" for endpoint, why in errors.items()))


def _refusal(error: grpc.RpcError) -> Refused | None:
    """The cluster's refusal, or `None` if a repeat may succeed."""
    trailers: Any = error.trailing_metadata() or ()
    status = dict(trailers).get("grpc-status-details-bin", b"")
    reason = error.code().name if error.code().name in _DENIALS else error_reason(status)
    if reason in _REASONS_TO_REPEAT:
        return None
    kind = HeldByOther if reason == "HELD_BY_OTHER" else Refused
    return kind(reason, error.details() or "")
