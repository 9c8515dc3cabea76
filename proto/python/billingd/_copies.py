"""Decides whether a call may send a copy to a further node, because the earlier nodes are silent.

Every node forwards to the same leader, so copies would triple the work of a slow cluster. They have
a budget, as gRPC's retries do. A frozen node must not hold calls up until the budget has recovered,
so a copy is free if another node has overtaken the silent one. A slow answer overtakes only after a
further silence, because a slow cluster commits old and new requests in one batch, and their answers
then arrive in any order.

There is no lock here, because a race between two threads costs at most one copy.
"""

import math
from collections.abc import Callable

from ._runtime import now

COPY_AFTER_SILENCE_S = 0.2
_COPIES_MAX = 10
_COPIES_PER_ANSWER = 0.1
_COPIES_PER_S = 2

_Wake = Callable[[], object]


class CopyBudget:
    """The budget of one client, and when its nodes have answered. A node is an endpoint's index."""

    def __init__(self, nodes: int) -> None:
        self._copies: float = _COPIES_MAX
        self._counted_at = now()
        self._answered_at = [0.0] * nodes
        # A node is overtaken if it has been silent since this time or longer.
        self._overtaken_since = 0.0
        # The same by the slow answers that do not count yet, and when they will.
        self._slow_since = 0.0
        self._slow_counts_at = math.inf
        self._waiting: list[set[_Wake]] = [set() for _ in range(nodes)]

    def answered_at(self) -> float:
        """When any node has last sent a response or a refusal."""
        return max(self._answered_at)

    def note_answer(self, node: int, sent_at: float) -> None:
        """Counts an answer, and wakes the calls that wait for a node which it may overtake."""
        at = self._answered_at[node] = now()
        self._count_slow_answers(at)
        self._add(_COPIES_PER_ANSWER)
        since = sent_at - COPY_AFTER_SILENCE_S
        if at - sent_at <= COPY_AFTER_SILENCE_S:
            self._overtaken_since = max(self._overtaken_since, since)
        else:
            self._slow_since = max(self._slow_since, since)
            self._slow_counts_at = min(self._slow_counts_at, at + COPY_AFTER_SILENCE_S)
        for other, waiting in enumerate(self._waiting):
            if since > self._answered_at[other]:
                for wake in waiting.copy():
                    waiting.discard(wake)
                    wake()

    def take_copy(self, silent: dict[int, float], wake: _Wake) -> float:
        """Returns zero if the call may send a copy, and otherwise the seconds until it should ask
        again. The call must pass `wake` to `forget` at its end.

        silent: when the call has sent its open request to each node.
        wake: is called if one of those nodes may have been overtaken.
        """
        # We register first and check second, as `note_answer` does, so one of us sees the other.
        for node in silent:
            self._waiting[node].add(wake)
        at = now()
        self._count_slow_answers(at)
        if all(self._is_overtaken(node, sent_at) for node, sent_at in silent.items()):
            return 0
        missing = 1 - self._add(0)
        if missing > 0:
            return min(missing / _COPIES_PER_S, self._slow_counts_at - at)
        self._copies -= 1
        return 0

    def forget(self, wake: _Wake) -> None:
        for waiting in self._waiting:
            waiting.discard(wake)

    def _is_overtaken(self, node: int, sent_at: float) -> bool:
        return max(sent_at, self._answered_at[node]) <= self._overtaken_since

    def _count_slow_answers(self, at: float) -> None:
        if at >= self._slow_counts_at:
            self._overtaken_since = max(self._overtaken_since, self._slow_since)
            self._slow_counts_at = math.inf

    def _add(self, copies: float) -> float:
        """Also adds what the budget has gained with time. Returns the new budget."""
        at = now()
        gained = (at - self._counted_at) * _COPIES_PER_S
        self._counted_at = at
        self._copies = min(self._copies + gained + copies, _COPIES_MAX)
        return self._copies
