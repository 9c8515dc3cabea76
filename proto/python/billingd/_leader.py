"""Chooses the endpoint that a call asks first: the leader's, because a follower only forwards.

An address from a node is never called, and need not be one that the client knows. If a node says
that another one leads, the client asks its other endpoints for their status. No call waits for that,
unless gRPC can start no thread. So a leader that the client cannot reach delays nothing.

There is no lock here, because a race between two threads costs at most one more search.
"""

from contextlib import suppress
from functools import partial
from typing import Any

import grpc

from ._channels import Channels
from ._messages import path_of, response_class
from ._runtime import can_poll_in_background, now

# The shortest time between two searches, and how long an endpoint has to answer one.
_SEARCH_EVERY_S = 2


class FirstNode:
    def __init__(self, channels: Channels) -> None:
        self.index = 0
        self._channels = channels
        self._search_at = 0.0

    def seek_leader(self, leader_address: str, prefix: str) -> None:
        """Call it when the first node says that another one leads. Returns without an answer.

        prefix: the start of a path that only the client's cluster serves.
        """
        if now() < self._search_at or not can_poll_in_background():
            return
        self._search_at = now() + _SEARCH_EVERY_S
        path = prefix + path_of("GetStatus")
        others = [node for node in range(len(self._channels.endpoints)) if node != self.index]
        with suppress(ValueError):  # The client is closed.
            for node in others:
                status = self._channels.send(node, path, b"", _SEARCH_EVERY_S)
                status.add_done_callback(partial(self._take_status, node, leader_address))
        # Without a thread, those calls have blocked, and the next answer must not begin a search.
        self._search_at = now() + _SEARCH_EVERY_S

    def _take_status(self, node: int, leader_address: str, call: Any) -> None:
        """Compares the address too, because a leader that is cut off may not know its successor."""
        if call.cancelled() or call.code() is not grpc.StatusCode.OK:
            return
        status = response_class("GetStatus").FromString(call.result())
        if status.leader_id == status.node_id and status.leader_address == leader_address:
            self.index = node
