"""The gRPC channel to one endpoint, and the thread with which grpcio polls it for answers.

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

from ._runtime import THREAD_IDLE_S_MAX

# A blocking call keeps its caller from asking the next node, and cannot be cancelled.
_BLOCKING_CALL_S_MAX = 2
# A path names a method and a data folder. Past this limit, the stub unused the longest is dropped.
_STUBS_KEPT_MAX = 64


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

    def call(
        self, path: str, request: bytes, timeout: float, metadata: tuple[tuple[str, str], ...]
    ) -> "grpc.Future[bytes]":
        """Sends the request once. It may have reached the node even if the call is cancelled."""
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
            if self._restore_polling():
                self._channel.close()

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
