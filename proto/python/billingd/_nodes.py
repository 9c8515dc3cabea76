"""Sends a request to the given nodes until one answers. Never calls another address.

Every node forwards to the leader, and every request here is safe to repeat. So a slow node is not
given up: the next node gets a copy if `_copies.py` allows one, and the first answer counts.

A node of another cluster would grant its copy at once. So the path of each call has the id of a
data folder, and only the cluster that has this folder serves the call. The status that names this
folder also says whether the cluster is new enough.
"""

import enum
import os
import queue
import random
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import grpc

from ._channels import Channels
from ._copies import COPY_AFTER_SILENCE_S, CopyBudget
from ._errors import CursorGone, HeldByOther, Refused, Unavailable
from ._flag import Flag
from ._lanes import Lanes, Turn
from ._leader import FirstNode
from ._ledger import METADATA
from ._messages import CLASSES, error_detail, error_reason, path_of, request_class, response_class
from ._outcomes import state_from_wire
from ._runtime import now
from ._stream import ENVELOPE_BYTES_MAX, StreamedCall

# The release of version 0.8. A cluster must use it before it gets any other call than GetStatus.
_RELEASE_MIN = 8
_NEEDS_UPGRADE = (
    "the cluster is too old for this call, and has changed nothing: upgrade all its nodes. "
    "This client needs version 0.8 or later"
)
# A node fails a larger request without a refusal, so the call would repeat it until its time-out.
# It would also end the stream of the other calls.
_REQUEST_BYTES_MAX = 512 * 1024 - ENVELOPE_BYTES_MAX
_NEXT_NODE_AFTER_FAILURE_S = 0.05
# The pause before a node is asked again that has turned the client away.
SAME_NODE_AFTER_DENIAL_S = 0.5
# The first and the longest pause before a call asks a full node again. It doubles in between.
_FULL_NODE_PAUSE_S_MIN, _FULL_NODE_PAUSE_S_MAX = 0.1, 2
# For how many time-outs a Begin asks full nodes while they answer other calls. There is a limit,
# because a cluster with full disks refuses only new charges, and does so for long.
_FULL_NODE_TIMEOUTS_MAX = 6
# A node that is down or denies the client says so more often than this.
_SILENT_AFTER_S = 1
# How long a silent endpoint has to say that it is of another cluster.
_OBJECT_WITHIN_S = 1
_REASONS_TO_REPEAT = ("NOT_APPLIED", "OUTCOME_UNKNOWN")
DENIALS = ("UNAUTHENTICATED", "PERMISSION_DENIED", "UNIMPLEMENTED")
# A node says this with UNIMPLEMENTED, which is also the code for an unknown method.
_UNKNOWN_FOLDER = "does not know that folder"
_REFUSALS: dict[str, type[Refused]] = {"HELD_BY_OTHER": HeldByOther, "CURSOR_GONE": CursorGone}

# The module's own generator belongs to the program, which may have seeded it.
_jitter = random.SystemRandom()


class Stopped(Exception):
    """The caller no longer needs the answer. The request may have been applied."""


class OtherLedger(Unavailable):
    """Most endpoints have another ledger than the client's."""


@dataclass
class WaitForRoom:
    """Lets a call outlast its time-out at full nodes, while the cluster answers other calls."""

    is_wanted: Callable[[], bool]
    """Once this is false, a call that has met a full node raises `Stopped`."""
    copies_refused: int = 0
    """How many copies a full node has refused. Those have changed nothing."""


class _Kind(enum.Enum):
    ANSWERED = enum.auto()
    REFUSED = enum.auto()  # By the cluster, so every node would say the same.
    BUSY = enum.auto()  # The node takes the client's calls, and could not serve this one.
    DENIED = enum.auto()  # By this node. Another may have a newer list of tokens, or be newer.
    FOREIGN = enum.auto()  # The node does not know the folder in the path.
    OTHER_LEDGER = enum.auto()
    DOWN = enum.auto()


@dataclass(slots=True)
class _Reply:
    kind: _Kind
    reason: str = ""
    message: str = ""
    response: bytes = b""
    folder: str = ""
    ledger: str = ""
    leader_address: str = ""
    """Empty unless another node leads."""
    details: bytes = b""
    is_full: bool = False
    sent_at: float = 0
    at: float = 0


class _Call(NamedTuple):
    method: str
    request: Callable[[], bytes]
    """Makes each copy."""
    stop: Flag
    has_free_copies: bool
    wait_for_room: WaitForRoom | None = None
    copy_at: float = 0
    """Before this time, a silent node causes no copy."""
    raises_other_ledger: bool = False


class _Traffic:
    """What the calls of one client share. A forked child has none of its parent's open calls."""

    def __init__(self, nodes: int) -> None:
        self.pid = os.getpid()
        self.budget = CopyBudget(nodes)
        self.lanes = Lanes(self.budget.answered_at)


class Nodes:
    """The endpoints of a client. Several threads may call at once."""

    def __init__(self, channels: Channels) -> None:
        self.endpoints = channels.endpoints
        self._channels = channels
        self._majority = len(self.endpoints) // 2 + 1
        self._first = FirstNode(channels)
        # The id of a data folder of the cluster. None: the next call must choose and check one.
        self._folder: str | None = None
        self._traffic = _Traffic(len(self.endpoints))

    @property
    def closed(self) -> bool:
        return self._channels.closed

    @property
    def lanes(self) -> Lanes:
        return self._own_traffic().lanes

    def close(self) -> None:
        self._channels.close()

    def reopened(self) -> "Nodes":
        """The same nodes, with connections that the caller must close."""
        nodes = Nodes(self._channels.reopened())
        nodes._folder = self._folder
        nodes._traffic = self._traffic
        return nodes

    def call(self, method: str, until: float, stop: Flag | None = None, **fields: object) -> Any:
        """Waits for its turn, and returns the response. Raises `Refused`, `Unavailable` at `until`,
        or `Stopped` once `stop` is set. The wait can move `until`: see `Turn.until`."""
        request = request_class(method)(**fields).SerializeToString()
        if fields.get("wait_ms"):
            return self.wait_for(method, lambda: request, until, stop or Flag())
        with self.turn(method, until, stop) as deadline:
            return self.call_with(method, lambda: request, deadline, stop)[0]

    def wait_for(self, method: str, request: Callable[[], bytes], until: float, stop: Flag) -> Any:
        """As `call`, for a request that waits at the node. It is silent for long, so it takes no
        place in a lane, and its copies are free. `request` makes each copy."""
        return self._answer(_Call(method, request, stop, has_free_copies=True), until)[0]

    def poll(
        self, method: str, request: Callable[[], bytes], copy_at: float, until: float, stop: Flag
    ) -> Any:
        """As `wait_for`, for a request that takes work from a queue. The work in a second answer
        would be delayed, so a silent node causes no copy before `copy_at`. The caller repeats this
        call without end, so it gets `OtherLedger` as soon as that is known."""
        call = _Call(method, request, stop, True, copy_at=copy_at, raises_other_ledger=True)
        return self._answer(call, until)[0]

    def renew(self, invoice_id: str, token: int, until: float, stop: Flag) -> tuple[Any, float]:
        """As `call` for a renewal. Returns the lease, and when the answered request left."""
        request = CLASSES["RenewLeaseRequest"](invoice_id=invoice_id, token=token)
        with self.turn("RenewLease", until, stop):
            response, sent_at = self.call_with("RenewLease", request.SerializeToString, until, stop)
        return response.lease, sent_at

    @contextmanager
    def turn(self, method: str, until: float, stop: Flag | None = None) -> Iterator[float]:
        """Holds a place in the method's lane, and yields the call's deadline."""
        stop = stop or Flag()
        turn = Turn(self.lanes.of(method), until)
        try:
            turn.join()
            turn.wait(stop)
            if stop.is_set():
                raise Stopped
            turn.check()
            yield turn.until
        finally:
            turn.leave()

    def call_with(
        self,
        method: str,
        request: Callable[[], bytes],
        until: float,
        stop: Flag | None = None,
        wait_for_room: WaitForRoom | None = None,
    ) -> tuple[Any, float]:
        """As `call`, for a caller that has its turn. `request` makes each copy. Also returns when
        the answered one left."""
        return self._answer(_Call(method, request, stop or Flag(), False, wait_for_room), until)

    def ledger_name(self, until: float) -> str:
        """The ledger of the first node that answers."""
        return self._first_answer(_status_call(Flag()), "", until).ledger

    def _own_traffic(self) -> _Traffic:
        if self._traffic.pid != os.getpid():
            self._traffic = _Traffic(len(self.endpoints))
        return self._traffic

    def _answer(self, call: _Call, until: float) -> tuple[Any, float]:
        while True:
            folder = self._folder
            if folder is None:
                folder = self._folder = self._choose_cluster(until, call)
            reply = self._first_answer(call, folder if len(self.endpoints) > 1 else "", until)
            if reply.kind is _Kind.ANSWERED:
                self._folder = reply.folder or folder
                if reply.leader_address:
                    self._first.seek_leader(reply.leader_address, _prefix(self._folder))
                return response_class(call.method).FromString(reply.response), reply.sent_at
            self._folder = None  # Most endpoints have new folders, as after a restore.

    def _choose_cluster(self, until: float, call: _Call) -> str:
        """Returns a folder that most endpoints know, or to which none objects."""
        status = _status_call(call.stop)._replace(raises_other_ledger=call.raises_other_ledger)
        objectors: list[int] = []
        while True:
            folder = self._first_answer(status, "", until).folder
            if len(self.endpoints) == 1:
                return folder
            replies: dict[int, _Reply] = {}
            end = now() + min(_OBJECT_WITHIN_S, (until - now()) / 2)
            with closing(self._replies(status, folder, self._first.index, end)) as arriving:
                for node, reply in arriving:
                    replies[node] = reply
                    if len(_nodes_with(_Kind.ANSWERED, replies)) >= self._majority:
                        return folder
                    if len(replies) == len(self.endpoints):
                        break
            objectors = _nodes_with(_Kind.FOREIGN, replies) or objectors
            if not objectors:
                return folder
            self._first.index = objectors[0]
            if until - now() < _OBJECT_WITHIN_S:
                listed = ", ".join(self.endpoints[node] for node in objectors)
                raise Unavailable(f"{listed}: of another cluster than the other endpoints")
            call.stop.wait(COPY_AFTER_SILENCE_S)

    def _first_answer(self, call: _Call, folder: str, until: float) -> _Reply:
        """Returns the first response, or an objection to the folder once most nodes have made it.

        A denial counts only when no other node is left that may serve the call.
        """
        replies: dict[int, _Reply] = {}
        first = self._first.index
        with closing(self._replies(call, folder, first, until)) as arriving:
            for node, reply in arriving:
                replies[node] = reply
                # An answer of the first node changes nothing: the leader may have been found since.
                if node != first and reply.kind in (_Kind.ANSWERED, _Kind.REFUSED):
                    self._first.index = node
                if reply.kind is _Kind.ANSWERED:
                    return reply
                if reply.kind is _Kind.REFUSED:
                    raise _refusal(reply)
                if len(_nodes_with(_Kind.FOREIGN, replies)) >= self._majority:
                    return reply
                others = _nodes_with(_Kind.OTHER_LEDGER, replies)
                if call.raises_other_ledger and len(others) >= self._majority:
                    raise OtherLedger(f"{self.endpoints[node]}: {reply.message}")
                if all(_is_of_no_use(replies.get(one)) for one in range(len(self.endpoints))):
                    _raise_denial(replies)
        if len(_nodes_with(_Kind.DENIED, replies)) >= self._majority:
            _raise_denial(replies)
        errors = dict.fromkeys(self.endpoints, "no answer")
        errors.update((self.endpoints[node], reply.message) for node, reply in replies.items())
        # A lost majority explains the other errors, so it comes first.
        ordered = sorted(errors.items(), key=lambda error: not error[1].startswith("no majority"))
        raise Unavailable("; ".join(f"{endpoint}: {why}" for endpoint, why in ordered))

    def _replies(
        self, call: _Call, folder: str, first: int, until: float
    ) -> Generator[tuple[int, _Reply], None, None]:
        """Sends copies to the nodes in turn until `until`, and yields each node's replies."""
        count = len(self.endpoints)
        path = _prefix(folder) + path_of(call.method)
        traffic = self._own_traffic()
        copies: dict[int, grpc.Future[bytes]] = {}
        # At most one entry for each copy, and those from `wake`.
        finished: queue.SimpleQueue[int | None] = queue.SimpleQueue()
        wake = partial(finished.put, None)
        sent_at = [0.0] * count
        pauses = _Pauses(count)
        send_at = now()
        wait = call.wait_for_room
        timeout = until - now()
        until_max = now() + timeout * _FULL_NODE_TIMEOUTS_MAX
        # Whether the next request follows a silence, and not a failure. Only that needs the budget.
        follows_silence = False
        waits_for_budget = False

        def send(node: int) -> None:
            if os.getpid() != traffic.pid:  # Under gevent, a fork copies the caller.
                raise RuntimeError("this call belongs to the parent of this forked process")
            sent_at[node] = now()
            copies[node] = self._channels.send(node, path, _checked(call.request()), until - now())
            copies[node].add_done_callback(lambda _: finished.put(node))
            self._channels.keep_thread(node, copies[node])

        def idle_node() -> int | None:
            for step in range(count):
                node = (first + step) % count
                if node not in copies and pauses.is_over(node):
                    return node
            return None

        try:
            call.stop.add_listener(wake)
            while now() < until:
                if call.stop.is_set() or (wait and wait.copies_refused and not wait.is_wanted()):
                    raise Stopped
                if now() >= send_at:
                    idle = idle_node()
                    delay = 0.0
                    if idle is not None and follows_silence and not call.has_free_copies:
                        silent = {node: sent_at[node] for node in copies}
                        delay = traffic.budget.take_copy(silent, wake)
                    waits_for_budget = delay > 0
                    if idle is not None and not waits_for_budget:
                        send(idle)
                        first = idle + 1
                        follows_silence = True
                    send_at = now() + (delay or COPY_AFTER_SILENCE_S)
                    if copies:
                        send_at = max(send_at, call.copy_at)
                try:
                    node = finished.get(timeout=max(0, min(send_at, until) - now()))
                except queue.Empty:
                    continue
                if node is None:
                    if waits_for_budget:
                        send_at = now()
                    continue
                reply = _reply(copies.pop(node), has_folder=bool(folder))
                if objection := self._objection(path, reply):
                    reply = _Reply(_Kind.OTHER_LEDGER, message=objection)
                # A node answers GetStatus by itself, even if its cluster is down.
                if call.method == "GetStatus":
                    reply = _check_release(reply)
                elif reply.kind in (_Kind.ANSWERED, _Kind.REFUSED):
                    traffic.budget.note_answer(node, sent_at[node])
                if wait and reply.is_full and reply.reason == "NOT_APPLIED":
                    wait.copies_refused += 1
                    # The call waits for room at the node, as it has waited for its turn here.
                    until = max(until, min(traffic.budget.answered_at() + timeout, until_max))
                pauses.note(node, reply)
                follows_silence = False
                send_at = min(send_at, now() + _NEXT_NODE_AFTER_FAILURE_S)
                reply.sent_at = sent_at[node]
                reply.at = now()
                yield node, reply
        finally:
            call.stop.remove_listener(wake)
            traffic.budget.forget(wake)
            for copy in copies.values():
                copy.cancel()

    def _objection(self, path: str, reply: _Reply) -> str:
        """Says why the reply is not one of the client's ledger, or is empty."""
        ledger = self._channels.ledger
        if reply.ledger:
            return ledger.objection(path, reply.ledger)
        if ledger.is_setting and reply.kind is _Kind.ANSWERED:
            return "the answer names no ledger: a proxy may have removed its metadata"
        return ""


class _Pauses:
    """When one call may ask each node again."""

    def __init__(self, nodes: int) -> None:
        self._until = [0.0] * nodes
        self._back_off = [_FULL_NODE_PAUSE_S_MIN] * nodes

    def is_over(self, node: int) -> bool:
        return now() >= self._until[node]

    def note(self, node: int, reply: _Reply) -> None:
        if reply.kind in (_Kind.DENIED, _Kind.FOREIGN, _Kind.OTHER_LEDGER):
            self._until[node] = now() + SAME_NODE_AFTER_DENIAL_S
        elif reply.is_full:
            self._until[node] = now() + self._back_off[node] * _jitter.uniform(0.5, 1)
            self._back_off[node] = min(2 * self._back_off[node], _FULL_NODE_PAUSE_S_MAX)


def _prefix(folder: str) -> str:
    return f"/cluster-of/{folder}" if folder else ""


def _checked(request: bytes) -> bytes:
    """Refuses a request that no node takes, as the ledger refuses an id that is too long."""
    if len(request) > _REQUEST_BYTES_MAX:
        why = f"an id or a text is too long: a request has at most {_REQUEST_BYTES_MAX} bytes"
        raise Refused("INVALID_ARGUMENT", why)
    return request


def _status_call(stop: Flag) -> _Call:
    """Its copies are free, because an endpoint that is not asked cannot object to a cluster."""
    return _Call("GetStatus", lambda: b"", stop, has_free_copies=True)


def _check_release(reply: _Reply) -> _Reply:
    """Lets an answer to GetStatus count only if the node's cluster is new enough."""
    if reply.kind is not _Kind.ANSWERED:
        return reply
    status = response_class("GetStatus").FromString(reply.response)
    if status.release < _RELEASE_MIN:
        return _Reply(_Kind.DENIED, "UNIMPLEMENTED", f"a node runs version {status.version}")
    if not status.ledger_id:
        return _Reply(_Kind.BUSY, message="this node has no ledger yet")
    if status.release_in_use < _RELEASE_MIN:
        why = "the upgrade is not finished: start every member with version 0.8 or later"
        return _Reply(_Kind.BUSY, message=why)
    return reply


def _refusal(reply: _Reply) -> Refused:
    refusal = _REFUSALS.get(reply.reason, Refused)(reply.reason, reply.message)
    if (state := error_detail(reply.details, "ChargeState")) is not None:
        refusal.state = state_from_wire(state)
    return refusal


def _nodes_with(kind: _Kind, replies: dict[int, _Reply]) -> list[int]:
    return [node for node, reply in replies.items() if reply.kind is kind]


def _is_of_no_use(last: _Reply | None) -> bool:
    """False for a node that is busy or silent. A silent node may have queued the request."""
    return last is not None and last.kind is not _Kind.BUSY and now() - last.at < _SILENT_AFTER_S


def _raise_denial(replies: dict[int, _Reply]) -> None:
    if denied := _nodes_with(_Kind.DENIED, replies):
        reason, message = replies[denied[0]].reason, replies[denied[0]].message
        if reason == "UNIMPLEMENTED":
            message = f"{_NEEDS_UPGRADE} ({message})"
        raise Refused(reason, message)


def _reply(copy: Any, has_folder: bool) -> _Reply:
    """Sorts the result of a finished call."""
    if copy.cancelled():
        return _Reply(_Kind.BUSY, message="a fork or a shortage of threads interrupted the call")
    status = copy.code()
    if status is grpc.StatusCode.OK:
        metadata = dict(copy.initial_metadata())
        return _Reply(
            _Kind.ANSWERED,
            response=copy.result(),
            folder=metadata.get("billing-folder-id", ""),
            ledger=metadata.get(METADATA, ""),
            leader_address=_leader_elsewhere(copy, metadata),
        )
    code = status.name
    message = copy.details() or code
    metadata = dict(copy.trailing_metadata() or ())
    details = metadata.get("grpc-status-details-bin", b"")
    reason = error_reason(details)
    if reason:
        kind = _Kind.BUSY if reason in _REASONS_TO_REPEAT else _Kind.REFUSED
    elif has_folder and (code == "FAILED_PRECONDITION" or _UNKNOWN_FOLDER in message):
        kind = _Kind.FOREIGN
    else:
        kind = _Kind.DENIED if code in DENIALS else _Kind.DOWN
    ledger = metadata.get(METADATA, "")
    is_full = status is grpc.StatusCode.RESOURCE_EXHAUSTED
    return _Reply(kind, reason or code, message, ledger=ledger, details=details, is_full=is_full)


def _leader_elsewhere(copy: object, metadata: dict[str, str]) -> str:
    """The leader's address, if another node leads than the one that has answered."""
    if isinstance(copy, StreamedCall):  # Its metadata is as old as its stream.
        return copy.leader_address
    node_id = metadata.get("billing-folder-id", "").partition("-")[0]
    if node_id == metadata.get("billing-leader-id"):
        return ""
    return metadata.get("billing-leader-address", "")
