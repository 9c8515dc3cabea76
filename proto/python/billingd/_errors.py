"""The exceptions of this package."""

from ._outcomes import ChargeState, Outcome


class Error(Exception):
    """The base of all exceptions that concern the cluster or a lease."""


class Refused(Error):
    """The cluster refused the request. Nothing changed."""

    reason: str
    """As in docs/reference/errors.md, such as `ALREADY_PAID`, or else the gRPC status."""
    state: ChargeState | None = None
    """The invoice's state, if `charge_once` has named another total, currency or customer than the
    recorded one. It has the payment or the key of an open attempt, and the recorded total."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.reason = reason

    def __str__(self) -> str:
        return ": ".join(self.args)


class HeldByOther(Refused):
    """Another client holds the lease, and still did at the end of the wait."""


class CursorGone(Refused):
    """The events' cursor is too old, or from before a restore. Begin again without a cursor."""


class Unavailable(Error):
    """No node answered in time. A lease that was granted unseen ends with its TTL."""


class ClientStopped(Unavailable):
    """`Client.stop` was called, so this charge has not begun. Another instance can make it."""


class LeaseLost(Error):
    """The lease has ended, or was not renewed in time. Another client may hold it by now."""


class NotReported(Error):
    """The cluster has not confirmed the outcome of a charge, so the invoice may need a person.

    Keep the key and the outcome: `Client.report_charged` takes a payment at any time.
    """

    key: str
    outcome: Outcome

    def __init__(self, key: str, outcome: Outcome, why: str) -> None:
        super().__init__(key, outcome, why)
        self.key = key
        self.outcome = outcome

    def __str__(self) -> str:
        return f"the outcome {self.outcome!r} of attempt {self.key} is not recorded: {self.args[2]}"
