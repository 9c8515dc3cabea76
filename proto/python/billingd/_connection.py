"""The gRPC channel to one endpoint, kept usable while the process cannot start threads.

grpcio sends a call, counts it, and then starts a thread that polls for answers, unless it has
counted another call. If that start fails, it never tries again: the channel sends all later calls,
and receives no answer. A new channel is no remedy, because closing the old one waits for the
missing thread, and so does its garbage collection. So this file starts that thread later, through
private names of grpcio, and makes blocking calls until then. Those need no thread.
"""

import threading
from concurrent import futures
from typing import Any, cast

import grpc

# A blocking call keeps its caller from asking the next node, and cannot be cancelled.
_BLOCKING_CALL_S_MAX = 2


class Connection:
    def __init__(self, channel: grpc.Channel) -> None:
        self._channel: Any = channel
        self._lacks_thread = False
        # Keeps a second call from joining a call whose thread is about to fail.
        self._lock = threading.Lock()

    def call(
        self, path: str, request: bytes, timeout: float, metadata: tuple[tuple[str, str], ...]
    ) -> "grpc.Future[bytes]":
        """Sends the request once. It may have reached the node even if the call is cancelled."""
        stub = self._channel.unary_unary(path)
        with self._lock:
            if self._restore_polling():
                try:
                    return cast("grpc.Future[bytes]", stub.future(request, timeout, metadata))
                except RuntimeError:
                    self._note_missing_thread()
                    return cancelled_call()
        try:
            _, finished = stub.with_call(request, min(timeout, _BLOCKING_CALL_S_MAX), metadata)
        except grpc.RpcError as error:
            finished = error
        return cast("grpc.Future[bytes]", finished)

    def close(self) -> None:
        """Leaves the channel open if its thread still cannot start."""
        with self._lock:
            if self._restore_polling():
                self._channel.close()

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
