"""A granted lease: its renewals, and until when this process may rely on it."""

import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._errors import LeaseLost, Refused, Unavailable
from ._nodes import Nodes, now

# With four, the holder learns of a forced release within a third of the TTL.
RENEWALS_PER_TTL = 4
# The margin for clocks that run differently: see docs/internals/time.md.
_USABLE_SHARE, _MARGIN_S = 0.98, 0.1
# Timers stand still while the machine is suspended, so waits read the clock this often.
_CHECK_EVERY_S = 0.25
_EXPIRED = "not renewed in time"
_RELEASED = "released by this process"


class Lease:
    """The exclusive right to work on one invoice. `Client.lease` makes it. A loss is final."""

    invoice_id: str
    token: int
    """The fencing token. Send it with each write; the receiver refuses any below its highest."""

    def __init__(self, nodes: Nodes, invoice_id: str, token: int, ttl: float, sent_at: float):
        self.invoice_id, self.token = invoice_id, token
        self._nodes, self._ttl = nodes, ttl
        # When the request that last granted or renewed the lease was first sent.
        self._sent_at = sent_at
        self._loss: str | None = None
        self._changed = threading.Condition()

    @property
    def remaining(self) -> float:
        """Seconds for which the lease is valid without a further renewal. Zero: it is lost."""
        with self._changed:
            left = self._sent_at + self._ttl * _USABLE_SHARE - _MARGIN_S - now()
            if left <= 0:
                self._end(_EXPIRED)
            return 0 if self._loss else left

    @property
    def lost(self) -> bool:
        """Needs no network, and is right even after the process was stopped for a while."""
        return self.remaining == 0

    def check(self) -> None:
        """Raises `LeaseLost` if the lease is lost. Call it before each step of the work."""
        if self.lost:
            raise LeaseLost(f"the lease on {self.invoice_id} is lost: {self._loss}")

    def wait_lost(self, timeout: float = math.inf) -> bool:
        """Waits until the lease is lost or released. False: `timeout` seconds passed first."""
        until = now() + timeout
        with self._changed:
            while not self.lost and now() < until:
                self._changed.wait(min(until - now(), self.remaining, _CHECK_EVERY_S))
            return self.lost

    def _end(self, loss: str) -> None:
        with self._changed:
            self._loss = self._loss or loss
            self._changed.notify_all()

    def _renew_until_lost(self) -> None:
        while not self.wait_lost(self._sent_at + self._ttl / RENEWALS_PER_TTL - now()):
            sent_at = now()
            until = sent_at + self.remaining
            try:
                self._nodes.call("RenewLease", until, invoice_id=self.invoice_id, token=self.token)
            except Unavailable as error:
                self._end(f"{_EXPIRED}: {error}")
            except (Refused, ValueError) as error:  # ValueError: the client is closed.
                self._end(str(error))
            with self._changed:
                if not self.lost:
                    self._sent_at = sent_at

    @contextmanager
    def _kept(self, on_lost: Callable[[], object] | None) -> Iterator[None]:
        """Renews the lease in a thread while the block runs."""

        def keep() -> None:
            self._renew_until_lost()
            if on_lost and self._loss != _RELEASED:
                on_lost()

        self.check()
        threading.Thread(target=keep, name=f"lease {self.invoice_id}", daemon=True).start()
        try:
            yield
            self.check()
        finally:
            self._end(_RELEASED)
