"""Bounds a client's running charges, so that a burst cannot exhaust the application's connections to
its provider. Further callers wait in order before Begin, where a wait uses up nothing.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ._errors import Unavailable
from ._lanes import Lane, Turn
from ._runtime import now, thread_runs_other_tasks
from ._stopping import RunningCharges

# The waiters fail once no charge has ended for this long. That ends a deadlock which the client
# cannot see: each running `send` waits for a thread that calls `charge_once`.
STALL_S_MAX = 300

# The turns of the charges around the running code. Some may have ended.
_outer_turns: ContextVar[tuple[Turn, ...]] = ContextVar("billingd_outer_turns", default=())


class SendLimit:
    """The setting `max_sends` of one client."""

    def __init__(self, places: int, running: RunningCharges) -> None:
        self._places = places
        self._running = running
        # By process id, because a forked child has none of its parent's charges.
        self._lanes: dict[int, Lane] = {}
        self._freed_at = 0.0

    @contextmanager
    def turn(self, is_async: bool) -> Iterator[Turn | None]:
        """Joins the queue, and frees the place afterwards. Pass the turn to `wait` or `wait_async`.

        Yields `None` if a wait would block a charge that has a place: the caller runs inside that
        charge's function, or it blocks that charge's event loop.
        """
        pid = os.getpid()
        lane = self._lane(pid)
        outer = [turn for turn in _outer_turns.get() if turn.lane.has(turn)]
        if any(turn.lane is lane for turn in outer) or (not is_async and thread_runs_other_tasks()):
            yield None
            return
        turn = Turn(lane, now() + STALL_S_MAX)
        try:
            # We never reset this, because another context may close an abandoned coroutine.
            _outer_turns.set((*outer, turn))
            turn.join()
            yield turn
        finally:
            if os.getpid() == pid:
                if turn.is_admitted:
                    self._freed_at = now()
                turn.leave()

    def wait(self, turn: Turn | None) -> None:
        if turn:
            turn.wait(self._running.is_ending)
            self._check(turn)

    async def wait_async(self, turn: Turn | None) -> None:
        if turn:
            await turn.wait_async(self._running.is_ending)
            self._check(turn)

    def _check(self, turn: Turn) -> None:
        self._running.refuse_if_ending()
        if not turn.is_admitted:
            raise Unavailable(
                f"nothing was sent: max_sends is {self._places}, and none of the running charges"
                f" has ended for {STALL_S_MAX} seconds"
            )

    def _lane(self, pid: int) -> Lane:
        if pid not in self._lanes:
            self._lanes.setdefault(pid, Lane(self._places, lambda: self._freed_at))
        return self._lanes[pid]
