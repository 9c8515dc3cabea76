"""The gRPC channel to one endpoint, and the threads that poll it for answers.

Begin and Finish go on a stream, which has a thread of ours. The other calls share one of grpcio's.

grpcio sends a call, counts it, and then starts that thread, unless it has counted another call. The
thread exits after the callbacks of the last call. So calls that follow each other would each start
one, and `keep_thread` prevents that.

If the start fails, grpcio never tries again: the channel sends all later calls, and receives no
answer. A new channel is no remedy, because closing the old one waits for the missing thread, and so
does its garbage collection. So this file starts that thread later, through private names of grpcio,
and makes blocking calls until then. Those need no thread.
"""

import functools
import threading
from concurrent import futures
from typing import Any, cast

import grpc

from ._messages import path_of
from ._runtime import THREAD_IDLE_S_MAX, can_poll_in_background
from ._stream import STREAMED_FIELDS, Metadata, Stream, StreamedCall, open_streams

# A blocking call keeps its caller from asking the next node, and cannot be cancelled.
_BLOCKING_CALL_S_MAX = 2
# A path names a method and a data folder. Past this limit, the stub unused the longest is dropped.
_STUBS_KEPT_MAX = 64
STREAM_THREAD_NAME = "charge stream"


class Connection:
    def __init__(self, channel: grpc.Channel) -> None:
        self._channel: Any = channel
        self._stub = functools.lru_cache(_STUBS_KEPT_MAX)(self._channel.unary_unary)
        self._lacks_thread = False
        # Keeps a second call from joining a call whose thread is about to fail.
        self._lock = threading.Lock()
        self._open_calls: set[grpc.Future[bytes]] = set()
        self._is_closed = False
        # Unlocking it wakes the polling thread, which locks it again.
        self._wake_up = threading.Lock()
        # By the start of their path and their metadata. So a new token gets a new stream, and the
        # previous one ends once it is idle.
        self._streams: dict[tuple[str, Metadata], Stream] = {}

    def call(
        self, path: str, request: bytes, timeout: float, metadata: Metadata
    ) -> "grpc.Future[bytes]":
        """Sends the request once. It may have reached the node even if the call is cancelled. The
        caller must cancel the call after `timeout`, because a shared stream has no deadline."""
        prefix, _service, method = path.rsplit("/", 2)
        if method not in STREAMED_FIELDS:
            return self._call_alone(path, request, timeout, metadata)
        # Once Python is finalizing, no thread reads the responses of a shared stream.
        stream = self._streams.get((prefix, metadata)) if can_poll_in_background() else None
        call = stream.send(method, request) if stream else None
        call = call or self._call_on_new_stream(prefix, method, request, timeout, metadata)
        return cast("grpc.Future[bytes]", call) if call else cancelled_call()

    def keep_thread(self, call: "grpc.Future[bytes]") -> None:
        """Lets the polling thread wait for the next call once this one has ended. Add the call's
        callbacks first, because a later one would run only after that wait.

        The thread waits in a callback, and so outside gRPC, where it does not endanger a fork.
        """
        if call in self._open_calls:
            # Unlike `add_done_callback`, this never runs the function in the caller's thread.
            cast(grpc.RpcContext, call).add_callback(self._wait_for_call)

    def close(self) -> None:
        """Leaves the channel open if its thread still cannot start."""
        with self._lock:
            self._is_closed = True
            self._wake_thread()
            for stream in self._streams.values():
                stream.cancel()
            if self._restore_polling():
                self._channel.close()

    def _call_on_new_stream(
        self, prefix: str, method: str, request: bytes, timeout: float, metadata: Metadata
    ) -> StreamedCall | None:
        if can_poll_in_background():
            if shared := self._shared_stream(prefix, metadata):
                return shared.send(method, request)
            timeout = min(timeout, _BLOCKING_CALL_S_MAX)
        # The caller polls a stream of its own, so only gRPC can keep the deadline.
        stream = Stream(self._channel, prefix + path_of("ChargeStream"), metadata, timeout)
        try:
            return stream.send(method, request)
        finally:
            stream.run(idle_s_max=0)

    def _shared_stream(self, prefix: str, metadata: Metadata) -> Stream | None:
        """Opens the stream, unless another caller just has. `None`: its thread cannot start."""
        with self._lock:
            self._streams = {key: one for key, one in self._streams.items() if not one.is_ended}
            if stream := self._streams.get((prefix, metadata)):
                return stream
            stream = Stream(self._channel, prefix + path_of("ChargeStream"), metadata, None)
            try:
                run = functools.partial(stream.run, THREAD_IDLE_S_MAX)
                threading.Thread(target=run, name=STREAM_THREAD_NAME, daemon=True).start()
            except RuntimeError:
                stream.run(idle_s_max=0)
                return None
            except BaseException:  # After Ctrl-C, the thread may run or not.
                stream.cancel()
                open_streams.discard(stream)
                raise
            self._streams[prefix, metadata] = stream
            return stream

    def _call_alone(
        self, path: str, request: bytes, timeout: float, metadata: Metadata
    ) -> "grpc.Future[bytes]":
        stub: Any = self._stub(path)
        with self._lock:
            if self._restore_polling():
                try:
                    future: grpc.Future[bytes] = stub.future(request, timeout, metadata)
                except RuntimeError:
                    self._note_missing_thread()
                    return cancelled_call()
                self._open_calls.add(future)
                future.add_done_callback(self._open_calls.discard)
                self._wake_thread()
                return future
        try:
            _, finished = stub.with_call(request, min(timeout, _BLOCKING_CALL_S_MAX), metadata)
        except grpc.RpcError as error:
            finished = error
        return cast("grpc.Future[bytes]", finished)

    def _wait_for_call(self) -> None:
        while not self._open_calls and not self._is_closed:
            if not self._wake_up.acquire(timeout=THREAD_IDLE_S_MAX):
                return

    def _wake_thread(self) -> None:
        """Call it with `_lock`, so that no other thread unlocks `_wake_up` after the check."""
        if self._wake_up.locked():
            self._wake_up.release()

    def _restore_polling(self) -> bool:
        """Starts the missing thread, if there is one. False: it still cannot start."""
        if self._lacks_thread:
            state = self._channel._call_state
            state.channel = self._channel._channel
            try:
                cast(Any, grpc)._channel._run_channel_spin_thread(state)
                self._lacks_thread = False
            except RuntimeError:
                self._note_missing_thread()
        return not self._lacks_thread

    def _note_missing_thread(self) -> None:
        self._lacks_thread = True
        # The destructor of this state would close the channel, and so hang the program's exit.
        self._channel._call_state.channel = None


def cancelled_call() -> "grpc.Future[bytes]":
    call: futures.Future[bytes] = futures.Future()
    call.cancel()
    return cast("grpc.Future[bytes]", call)
