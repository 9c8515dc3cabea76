"""Bounds a client's open calls. Further callers wait in order, while the cluster answers others.

Each kind of call has a lane of its own, so a report or a renewal never waits behind a Begin.
"""

import threading
from collections import OrderedDict
from collections.abc import Callable

from ._errors import Unavailable
from ._flag import Flag
from ._runtime import now

BEGINS_OPEN_MAX = 32
# Higher than for Begins, so that reports do not pile up while their leases run out.
OTHERS_OPEN_MAX = 64
# With less time left, a call sends nothing, because its request would be applied unseen. A call with
# a short time-out needs only a tenth of that time-out.
_TIME_LEFT_S_MIN = 0.2


class Lanes:
    """The lanes of one client in one process."""

    def __init__(self, answered_at: Callable[[], float]) -> None:
        """`answered_at` returns when the cluster has last answered this client."""
        self.begins = Lane(BEGINS_OPEN_MAX, answered_at)
        self._reports = Lane(OTHERS_OPEN_MAX, answered_at)
        self._others = Lane(OTHERS_OPEN_MAX, answered_at)
        # These calls must end when their lease does, so no answer extends their wait.
        self._renewals = Lane(OTHERS_OPEN_MAX, lambda: 0)

    def of(self, method: str) -> "Lane":
        if method == "Begin":
            return self.begins
        if method in ("Finish", "GiveBack", "ReleaseLease"):
            return self._reports
        if method in ("RenewLease", "GetInvoiceHistory"):
            return self._renewals
        return self._others


class Lane:
    """A number of places, and the queue for them. Each operation takes constant time."""

    def __init__(self, places: int, answered_at: Callable[[], float]) -> None:
        self.answered_at = answered_at
        self._places = places
        self._open: set[Turn] = set()
        # Has at most one entry for each of the program's callers.
        self._waiting: OrderedDict[Turn, None] = OrderedDict()
        # Reentrant, because a signal handler may make a call, and because all greenlets count as
        # one owner of a lock from before gevent's patch. No code waits while it holds this lock.
        self._lock = threading.RLock()

    def take_place(self, turn: "Turn") -> bool:
        """False: all places are taken, and the turn is queued."""
        with self._lock:
            if len(self._open) >= self._places:
                self._waiting[turn] = None
                return False
            self._open.add(turn)
            turn.admit()
            return True

    def has(self, turn: "Turn") -> bool:
        """Whether the turn has a place, or waits for one."""
        return turn in self._open or turn in self._waiting

    def withdraw(self, turn: "Turn") -> None:
        """Takes the turn out of the queue. One that has got a place keeps it."""
        with self._lock:
            self._waiting.pop(turn, None)

    def pass_place_on(self, turn: "Turn") -> "Turn | None":
        """Takes the turn out of the lane, and returns the one that has got its place."""
        with self._lock:
            self._waiting.pop(turn, None)
            if turn not in self._open:
                return None
            self._open.remove(turn)
            if not self._waiting:
                return None
            following, _ = self._waiting.popitem(last=False)
            self._open.add(following)
            following.admit()
            return following


class Turn:
    """One call in a lane: `join`, `wait`, `check`, make the call, and always `leave`."""

    def __init__(self, lane: Lane, until: float) -> None:
        self.lane = lane
        self._timeout = until - now()
        self._until = until
        self._start: Callable[[], bool] | None = None
        self.is_admitted = False
        self._woken = Flag()

    @property
    def until(self) -> float:
        """The call's deadline. During the wait, each answer restarts the time-out."""
        if self.is_admitted:
            return self._until
        return max(self._until, self.lane.answered_at() + self._timeout)

    def join(self, start: Callable[[], bool] | None = None) -> None:
        """Takes a place, or joins the queue.

        start: begins the call, and returns whether it could. The thread that frees the place calls
            it, so that no place lies idle while the caller's event loop is blocked. If
            the call has begun, its caller may sleep on until `wake`.
        """
        self._start = start
        if self.lane.take_place(self) and not self._begin():
            self.leave()

    def wait(self, stop: Flag) -> None:
        """Returns once the call has a place, its deadline has passed, or `stop` is set."""
        if self.is_admitted:
            return
        try:
            stop.add_listener(self._woken.set)
            while self._must_wait():
                self._woken.wait(self.until - now())
        finally:
            stop.remove_listener(self._woken.set)

    async def wait_async(self, stop: Flag) -> None:
        """As `wait`, without blocking the event loop."""
        if self.is_admitted:
            return
        try:
            stop.add_listener(self._woken.set)
            while self._must_wait():
                await self._woken.wait_async(self.until - now())
        finally:
            stop.remove_listener(self._woken.set)

    def wake(self) -> None:
        self._woken.set()

    def check(self) -> None:
        """Ends the wait, and raises `Unavailable` unless the call has got a place in time."""
        self.lane.withdraw(self)
        if not self.is_admitted:
            raise Unavailable("nothing was sent: no node answered while this call waited its turn")

    def leave(self) -> None:
        """Frees the place, or leaves the queue. A second call changes nothing."""
        following = self.lane.pass_place_on(self)
        self._start = None  # It refers to the charge that refers to this turn.
        while following and not following._begin():
            following = self.lane.pass_place_on(following)

    def admit(self) -> None:
        """Fixes the deadline. The lane calls it with its lock."""
        self._until = self.until
        self.is_admitted = self._until - now() > min(_TIME_LEFT_S_MIN, self._timeout / 10)

    def _must_wait(self) -> bool:
        return not self._woken.is_set() and now() < self.until

    def _begin(self) -> bool:
        """Begins the call, or wakes the caller. False: the call does not use its place."""
        start = self._start
        has_begun = self.is_admitted and (start is None or start())
        if start is None or not has_begun:
            self._woken.set()
        return has_begun
