"""One `ChargeStream` to one node, which the calls of Begin and Finish share. It repeats nothing.

A request leaves at once. Those that arrive while gRPC takes another one leave together after it.

This file uses the layer below grpcio's stubs, whose names are private. A stream of the stubs needs
three threads that hand each message to each other, and so costs almost as much as plain calls. It
also cannot run under eventlet, or while the process can start no thread.
"""

import importlib
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

import grpc

from ._flag import Flag
from ._messages import CLASSES

# The field of each method in the stream's requests and responses.
STREAMED_FIELDS = {"Begin": "begin", "Finish": "finish"}
# The most bytes that the stream adds to a request.
ENVELOPE_BYTES_MAX = 16

Metadata = tuple[tuple[str, str | bytes], ...]

_core = importlib.import_module("grpc._cython.cygrpc")
_CODES = {code.value[0]: code for code in grpc.StatusCode}
_NO_FLAGS = 0

# The streams that gRPC has not finished yet. A fork must end them first.
open_streams: set["Stream"] = set()


class StreamedCall:
    """One request on a stream. It has those methods of a `grpc.Future` that the client uses."""

    # The address of the leader, if another node leads than the one that has answered.
    leader_address = ""

    def __init__(self, stream: "Stream", tag: int, field: str) -> None:
        self._stream = stream
        self._tag = tag
        self._field = field
        self._callbacks: list[Callable[[StreamedCall], object]] = []
        self._is_done = False
        self._code: grpc.StatusCode | None = None
        self._details = ""
        self._trailers: Metadata = ()
        self._response = b""

    def add_done_callback(self, callback: Callable[["StreamedCall"], object]) -> None:
        # We add first and check second, as `_end` does, so one of us sees the other.
        self._callbacks.append(callback)
        if self._is_done:
            self._end()

    def cancel(self) -> None:
        """The request may still be applied if it has left."""
        if self._stream.forget(self._tag):
            self._end()

    def cancelled(self) -> bool:
        return self._is_done and self._code is None

    def code(self) -> grpc.StatusCode | None:
        return self._code

    def details(self) -> str:
        return self._details

    def result(self) -> bytes:
        return self._response

    def initial_metadata(self) -> Metadata:
        return self._stream.headers

    def trailing_metadata(self) -> Metadata:
        return self._trailers

    def _answer(self, response: Any) -> None:
        self.leader_address = response.leader_address
        if response.HasField(self._field):
            self._response = getattr(response, self._field).SerializeToString()
            self._code = grpc.StatusCode.OK
            self._end()
        else:
            error = response.error
            trailers = (*self._stream.headers, ("grpc-status-details-bin", error.details))
            self._fail(error.code, error.message, trailers)

    def _fail(self, code: int, details: str, trailers: Metadata) -> None:
        """A node that stops ends its streams with OK, which is no answer to this request."""
        self._code = _CODES.get(code, grpc.StatusCode.UNKNOWN)
        self._details = details
        if self._code is grpc.StatusCode.OK:
            self._code = grpc.StatusCode.UNKNOWN
            self._details = "the node has not answered the request on its stream"
        self._trailers = trailers
        self._end()

    def _end(self) -> None:
        """Runs each callback once, also if two threads call this."""
        self._is_done = True
        while self._callbacks:
            try:
                callback = self._callbacks.pop()
            except IndexError:
                return
            callback(self)


class Stream:
    """Any thread may `send` and `cancel`. Exactly one thread must `run` the stream.

    It keeps only the requests whose callers wait, so the lanes bound its memory.
    """

    def __init__(self, channel: Any, path: str, metadata: Metadata, timeout: float | None) -> None:
        """Begins the gRPC call, which ends after `timeout`. `ValueError`: the channel is closed."""
        self._channel = channel  # Its garbage collection would end the stream.
        self.headers: Metadata = ()
        self._tags = itertools.count()
        # Guards the next five fields. No thread calls gRPC while it holds this lock.
        self._lock = threading.Lock()
        self.is_ended = False
        self._calls: dict[int, StreamedCall] = {}
        self._unsent: dict[int, bytes] = {}
        # gRPC takes one message at a time. This is true from the first until it has taken the last.
        self._is_sending = True
        self._new_call: Flag | None = None
        # The requests that leave together. gRPC holds them back until it has the last one, so a
        # cancellation must not remove any.
        self._leaving: deque[bytes] = deque()
        self._status: tuple[int, str, Metadata] = (_core.StatusCode.unknown, "", ())
        batches = [
            ([_core.SendInitialMetadataOperation(metadata, _NO_FLAGS)], Stream._send_next),
            ([_core.ReceiveInitialMetadataOperation(_NO_FLAGS)], Stream._take_headers),
            ([_core.ReceiveStatusOnClientOperation(_NO_FLAGS)], Stream._take_status),
        ]
        # gRPC frees the call with its last event, and a wait for one more would crash the process.
        # So an operation counts only once it has begun.
        self._events_due = len(batches)
        self._events_lock = threading.Lock()
        deadline = None if timeout is None else time.time() + timeout
        # Tracing libraries wrap the channel, once for each interceptor.
        while not hasattr(channel, "segregated_call"):
            channel = channel._channel
        self._call = channel.segregated_call(
            _core.PropagationConstants.GRPC_PROPAGATE_DEFAULTS,
            path.encode(),
            None,  # The channel's host.
            deadline,
            metadata,
            None,  # The channel's credentials.
            batches,
        )
        open_streams.add(self)

    def send(self, method: str, request: bytes) -> StreamedCall | None:
        """`None`: the stream has ended, and nothing was sent."""
        tag = next(self._tags)
        call = StreamedCall(self, tag, STREAMED_FIELDS[method])
        message = CLASSES["ChargeStreamRequest"](tag=tag)
        getattr(message, call._field).MergeFromString(request)
        encoded = message.SerializeToString()
        try:
            with self._lock:
                if self.is_ended:
                    return None
                self._calls[tag] = call
                self._unsent[tag] = encoded
                was_sending = self._is_sending
                self._is_sending = True
            if not was_sending:
                self._send_next()
            self._wake_thread()
        except BaseException:
            # After Ctrl-C here, no thread might send again. The other callers repeat their calls.
            self.cancel()
            raise
        return call

    def forget(self, tag: int) -> bool:
        """Drops a call. False: it has ended already.

        The stream ends with its last call, because the node may be frozen. The node then drops the
        requests that it has not begun, as it does after the cancellation of a plain call.
        """
        with self._lock:
            self._unsent.pop(tag, None)
            if self._calls.pop(tag, None) is None:
                return False
            is_last = not self._calls
            self.is_ended |= is_last
        if is_last:
            self.cancel()
        return True

    def cancel(self) -> None:
        """Ends the stream, and cancels its calls."""
        calls = self._take_calls()
        self._call.cancel(_core.StatusCode.cancelled, "the client has ended the stream")
        self._wake_thread()
        for call in calls:
            call._end()

    def run(self, idle_s_max: float) -> None:
        """Returns once the stream has ended. Ends it after this time without a call."""
        try:
            while self._events_due:
                if not self._calls:
                    self._wait_for_call(idle_s_max)
                event = self._call.next_event()
                event.tag(self, event.batch_operations[0])
                with self._events_lock:
                    self._events_due -= 1
            for call in self._take_calls():
                call._fail(*self._status)
        finally:
            self.cancel()
            open_streams.discard(self)

    def _wait_for_call(self, seconds: float) -> None:
        """Waits outside gRPC, because a wait for its next event has no time-out."""
        with self._lock:
            if self._calls or self.is_ended:
                return
            new_call = self._new_call = Flag()
        new_call.wait(seconds)
        with self._lock:
            self._new_call = None
            if self._calls:
                return
            self.is_ended = True
        self.cancel()

    def _wake_thread(self) -> None:
        if new_call := self._new_call:
            new_call.set()

    def _take_calls(self) -> list[StreamedCall]:
        with self._lock:
            self.is_ended = True
            calls = list(self._calls.values())
            self._calls.clear()
            self._unsent.clear()
        return calls

    def _begin(self, operation: object, handler: Callable[["Stream", Any], None]) -> None:
        """`run` passes the finished operation to `handler`."""
        with self._events_lock:
            if self._call.operate([operation], handler):
                self._events_due += 1

    def _send_next(self, _sent: object = None) -> None:
        if not self._leaving:
            with self._lock:
                if not self._unsent:
                    self._is_sending = False
                    return
                self._leaving.extend(self._unsent.values())
                self._unsent.clear()
        message = self._leaving.popleft()
        flags = _core.WriteFlag.buffer_hint if self._leaving else _NO_FLAGS
        if not self.is_ended:
            self._begin(_core.SendMessageOperation(message, flags), Stream._send_next)

    def _take_headers(self, received: Any) -> None:
        """Only now do we ask for responses, because each needs the ledger's name from here."""
        self.headers = tuple(received.initial_metadata() or ())
        self._begin(_core.ReceiveMessageOperation(_NO_FLAGS), Stream._take_response)

    def _take_response(self, received: Any) -> None:
        message = received.message()
        if message is None:
            return
        self._begin(_core.ReceiveMessageOperation(_NO_FLAGS), Stream._take_response)
        response = CLASSES["ChargeStreamResponse"].FromString(message)
        with self._lock:
            call = self._calls.pop(response.tag, None)
        if call:
            call._answer(response)

    def _take_status(self, received: Any) -> None:
        """`run` fails the calls only after the last event, which may still answer one."""
        self._status = (received.code(), received.details(), received.trailing_metadata())
        with self._lock:
            self.is_ended = True
