"""What the caller of `Client.charge_once` passes and gets, and its form on the wire."""

import enum
import logging
import math
import numbers
import time
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, field, replace
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, TypeVar

from ._runtime import now
from ._values import checked_flag, checked_id, checked_seconds, checked_text

_Wire = TypeVar("_Wire")

_INT64_MAX = 2**63 - 1
# From here on, a float may have lost the last digits of an integer.
_FLOAT_EXACT_MAX = 2**53
# The ledger keeps no more of any text, and a node refuses a huge request.
_TEXT_LENGTH_MAX = 1024
_WAIT_S_MAX = 31 * 24 * 3600

_log = logging.getLogger("billingd")


@dataclass(frozen=True)
class Charged:
    """The customer was charged."""

    payment_id: str | None = None
    """The provider's id of the payment. Without one, the cluster derives it from the key."""
    _: KW_ONLY
    amount_minor: int | None = None
    """What was taken. `None`: the amount of the permission."""
    currency: str | None = None
    """The ISO 4217 code of what was taken. `None`: the currency of the invoice."""


@dataclass(frozen=True)
class Declined:
    """The provider has answered that it has not charged the customer."""

    code: str
    """The provider's code, such as `insufficient_funds`."""
    _: KW_ONLY
    retry_in: float | None = None
    """Seconds until the next attempt. `None`: 1, 1, 2, 2, 2, 3 and 3 days."""
    never: bool = False
    """No further attempt follows, and the invoice needs a person."""


@dataclass(frozen=True)
class NotSent:
    """No request has left this process, and none will. A time-out does not prove that. A rate limit
    counts if the provider documents that it charges nothing."""

    detail: str = ""
    """Why. The audit log keeps it."""
    _: KW_ONLY
    retry_in: float | None = None
    """Seconds until the next attempt. `None`: ten."""


@dataclass(frozen=True)
class NoAnswer:
    """Your HTTP library has made this very request, and it is over without a result: a time-out, a
    broken connection or a status 5xx. It may have charged the customer, and a look-up can tell.

    Never return it after a wait for a thread or a job, because that may still send the request.
    """

    detail: str = ""
    """Why. The audit log keeps it."""


@dataclass(frozen=True)
class Unknown:
    """The request may have charged the customer, or may still leave. If a look-up finds no payment,
    a person must confirm that the process has stopped."""

    detail: str = ""
    """Why. The audit log keeps it."""


@dataclass(frozen=True)
class Pending:
    """The provider has accepted the payment and decides later, as with a bank debit. No attempt
    follows until news or a look-up brings its outcome."""

    payment_id: str
    """The provider's id of the payment. Without one, the outcome is unknown."""
    _: KW_ONLY
    expected_in: float | timedelta | None = None
    """Seconds until its expected end. A person is asked three days after that, and after 21 days at
    the latest."""
    currency: str | None = None
    """The ISO 4217 code of the payment. `None`: the currency of the invoice."""


# No outcome checks its fields when it is built, because an exception there would lose a payment.
Outcome = Charged | Declined | NotSent | NoAnswer | Unknown | Pending


class Permission:
    """The right to send one request to the provider. A `Client` makes it."""

    invoice_id: str
    """Give it to the provider too, so that your look-up finds all payments of the invoice."""
    customer_id: str
    amount_minor: int
    """The amount to charge, in the currency's minor unit."""
    currency: str
    token: int
    """The fencing token of the lease."""
    continued: bool
    """An earlier holder may have sent the same key. Only with `keys_honoured`."""

    def __init__(self, granted: Any, begin: Any, send_until: float) -> None:
        self._key: str = granted.key
        self._reference: str = granted.reference
        self._names_read: set[str] = set()
        self.invoice_id = begin.invoice_id
        self.customer_id = begin.customer_id
        self.amount_minor = granted.amount_minor
        self.currency = begin.currency
        self.token = granted.token
        self.continued = granted.continued
        self._send_until = send_until

    @property
    def key(self) -> str:
        """Names the attempt. Give it to the provider, so that you can find the payment by it."""
        self._names_read.add("key")
        return self._key

    @property
    def reference(self) -> str:
        """Names the attempt in 20 capital letters and digits, for a provider that would cut the
        key. Send it only with `sends_reference=True`."""
        self._names_read.add("reference")
        return self._reference

    @property
    def remaining(self) -> float:
        """Seconds left to send the request. Zero once your function has ended."""
        return max(0, self._send_until - now())

    @property
    def may_send(self) -> bool:
        """True when your function starts. Check it again after slow preparations, and return
        `NotSent` if it is false."""
        return self.remaining > 0

    def __repr__(self) -> str:
        return f"Permission(key={self._key!r}, amount_minor={self.amount_minor})"

    def _end(self) -> None:
        self._send_until = -math.inf


class ChargeReason(enum.Enum):
    """Why an invoice may not be charged now."""

    UNSPECIFIED = 0
    """A reason that this client does not know. Read the message."""
    PAID = 1
    HELD = 2
    """Another caller holds the lease."""
    NOT_BEFORE = 3
    """Call again after `wait`."""
    OUTCOME_UNKNOWN = 4
    """An attempt may have charged the customer."""
    NEEDS_PERSON = 5
    """The invoice was declined for good, or an operator must answer a question about its money."""
    CANCELLED = 6
    PAUSED = 7
    """The provider seems to be down, or an operator has paused charges, or has not allowed them yet
    after a restore."""
    OTHER_AMOUNT = 8
    """Another amount is due than `amount_minor`, or more than `at_most_minor`."""
    PENDING = 9
    """The provider has accepted a payment, and has not decided yet."""
    OUTDATED = 10
    """Another call has stated a higher `version`. Read your invoice again."""


@dataclass(frozen=True)
class ChargeState:
    """Why the invoice may not be charged now. A field is empty or zero with other reasons."""

    reason: ChargeReason
    message: str
    """The reason and the next step, for people."""
    wait: float
    """Seconds. HELD: until the lease ends. NOT_BEFORE: until the next attempt may begin.
    OUTCOME_UNKNOWN: until a look-up at the provider can show that nothing was charged.
    PAUSED: until the next probe of a provider that seems to be down."""
    holder: str
    """HELD: the holder of the lease. OUTCOME_UNKNOWN: all that have got a permission."""
    key: str
    """OUTCOME_UNKNOWN and PENDING: the key of the attempt."""
    payment_id: str
    """PAID: the id of the first payment. PENDING: the id of the pending payment."""
    due_minor: int
    """OTHER_AMOUNT: what is due."""
    _: KW_ONLY
    reference: str = ""
    """The reference of `key`."""
    total_minor: int = 0
    """The recorded total, if the invoice has a version, and in `Refused.state`. With PAID, it may be
    more than was paid. `Client.retry_own_invoice` with an amount makes the difference due."""
    # `ChargeResult` shows these two. The defaults are for a state that an application's test builds.
    _call_again_in: float = field(default=10, repr=False, compare=False)
    _needs_person: bool = field(default=False, repr=False, compare=False)
    # A state with a ticket asks for a look-up, and has the other two for it.
    _ticket: str = field(default="", repr=False, compare=False)
    _customer_id: str = field(default="", repr=False, compare=False)
    _currency: str = field(default="", repr=False, compare=False)


@dataclass(frozen=True)
class ChargeResult:
    """How a call of `Client.charge_once` has ended."""

    outcome: Outcome | None
    """The recorded outcome of this call's attempt. `None`: the call has got no permission."""
    state: ChargeState

    @property
    def is_paid(self) -> bool:
        """Whether the invoice is paid or overpaid, by this call or before."""
        return self.state.reason is ChargeReason.PAID

    @property
    def call_again_in(self) -> float | None:
        """Without `Client.run`: seconds until you should read the invoice and call again, at most an
        hour. `None`: the invoice is paid or cancelled."""
        if self.state.reason in (ChargeReason.PAID, ChargeReason.CANCELLED):
            return None
        return self.state._call_again_in

    @property
    def needs_person(self) -> bool:
        """Whether the invoice is listed for a person. A paid invoice can be listed too."""
        return self.state._needs_person or self.state.reason is ChargeReason.NEEDS_PERSON


_REASONS = {reason.value: reason for reason in ChargeReason}


def state_from_wire(state: Any) -> ChargeState:
    return ChargeState(
        reason=_REASONS.get(state.reason, ChargeReason.UNSPECIFIED),
        message=state.message,
        wait=state.wait_ms / 1000,
        holder=state.holder,
        key=state.key,
        payment_id=state.payment_id,
        due_minor=state.due_minor,
        reference=state.reference,
        total_minor=state.total_minor,
        _call_again_in=state.call_again_in_ms / 1000,
        _needs_person=state.needs_person,
        _ticket=state.look_up_ticket,
        _customer_id=state.customer_id,
        _currency=state.currency,
    )


def checked_amount(name: str, amount: object) -> int:
    """Refuses all but a positive `int`. On the wire, zero would stand for the whole amount."""
    amount = checked_sum(name, amount)
    if amount <= 0:
        raise ValueError(f"{name} must be above zero: {amount}")
    return amount


def checked_total(total: object) -> int:
    total = checked_sum("total_minor", total)
    if total < 0:
        raise ValueError(f"total_minor must not be negative: {total}")
    return total


def checked_sum(name: str, amount: object) -> int:
    """Takes any `int` that fits the wire, also zero or less."""
    if not isinstance(amount, int) or isinstance(amount, bool):
        raise TypeError(f"{name} must be an int in the minor unit, such as cents: {amount!r}")
    if abs(amount) > _INT64_MAX:
        raise ValueError(f"{name} must fit into 64 bits: {amount}")
    return amount


def outcome_of(returned: object, asked_minor: int) -> Outcome:
    """The outcome that a function has stated by returning this value.

    An amount that is no `int` counts only if it equals the amount that was asked for, because its
    unit is in doubt. For example, `Decimal("49.00")` may be 49 euros or 49 cents.
    """
    if not isinstance(returned, Outcome):
        return Unknown(f"the function has returned no outcome, but {type(returned).__name__}")
    if isinstance(returned, Charged) and _spells(returned.amount_minor, asked_minor):
        returned = replace(returned, amount_minor=asked_minor)
    if isinstance(returned, Charged | Pending) and (fault := _fault_of(returned)):
        payment = _or_default(wire_text, "payment_id", returned.payment_id, "")
        detail = fault.format(payment or "without an id")
        _log.warning("%s, so its outcome is unknown", detail)
        return Unknown(detail)
    return returned


def _fault_of(payment: Charged | Pending) -> str | None:
    """Why the payment's money is in doubt, with a place for its id. A report without the wrong
    field would count as the right amount in the right currency."""
    if not isinstance(payment.currency, str | None):
        return "the currency of the payment {} is no str"
    if isinstance(payment, Charged) and payment.amount_minor is not None:
        try:
            checked_amount("amount_minor", payment.amount_minor)
        except (TypeError, ValueError):
            return "the amount of the payment {} is no positive int"
    return None


def _spells(value: object, amount: int) -> bool:
    """Whether the value is this amount in another type than `int`."""
    if isinstance(value, int) or not isinstance(value, numbers.Real | Decimal | str):
        return False
    try:
        return bool((Decimal(value) if isinstance(value, str) else value) == amount)
    except ArithmeticError:
        return False


def outcome_to_wire(outcome: Outcome, failed_payment: object = None) -> dict[str, object]:
    """The fields of a `FinishRequest`. Money may have moved, so no field is refused: an unusable
    one is logged, and the report goes without it.

    failed_payment: the provider's id of a payment that it has declined.
    """

    def text(name: str) -> str:
        return _or_default(wire_text, name, getattr(outcome, name), "")

    def wait(name: str) -> int:
        return _or_default(wait_ms, name, getattr(outcome, name), 0)

    match outcome:
        case Charged():
            money = {"amount_minor": outcome.amount_minor, "currency": wire_currency(outcome)}
            return {"charged": {"payment_id": text("payment_id"), **money}}
        case Declined():
            never = _or_default(checked_flag, "never", outcome.never, bool(outcome.never))
            retry = {"retry_in_ms": wait("retry_in"), "never": never}
            payment_id = _or_default(wire_text, "payment_id", failed_payment, "")
            return {"declined": {"code": text("code"), "payment_id": payment_id, **retry}}
        case NotSent():
            return {"not_sent": {"detail": text("detail"), "retry_in_ms": wait("retry_in")}}
        case NoAnswer():
            return {"no_answer": {"detail": text("detail")}}
        case Unknown():
            return {"unknown": {"detail": text("detail")}}
        case Pending():
            rest = {"expected_in_ms": wait("expected_in"), "currency": wire_currency(outcome)}
            return {"pending": {"payment_id": text("payment_id"), **rest}}


def _or_default(
    convert: Callable[[str, object], _Wire], name: str, value: object, default: _Wire
) -> _Wire:
    try:
        return convert(name, value)
    except (TypeError, ValueError, ArithmeticError) as error:
        _log.warning("an outcome is reported with %r in place of a field: %s", default, error)
        return default


def wire_text(name: str, value: object) -> str:
    """A provider's id or code, or a detail. `None` is empty. Refuses other objects than ids and
    numbers, because an exception or a response can contain a secret."""
    # A JSON parser can make a float or a Decimal of a numeric id.
    if isinstance(value, float) and value.is_integer() and abs(value) < _FLOAT_EXACT_MAX:
        value = int(value)
    if isinstance(value, Decimal) and value.is_finite():
        value = str(value)
    text = "" if value is None else checked_id(name, value)
    return text[:_TEXT_LENGTH_MAX].encode(errors="backslashreplace").decode()


def wire_currency(payment: Charged | Pending) -> str:
    """`None` is empty. Some providers, such as Stripe, show the code in lower case."""
    code = "" if payment.currency is None else checked_text("currency", payment.currency)
    return wire_text("currency", code).upper()


def wait_ms(name: str, wait: object) -> int:
    """Zero stands for `None`, the cluster's default. A `datetime` is the end of the wait."""
    if wait is None:
        return 0
    if isinstance(wait, datetime):
        wait = wait.timestamp() - time.time()
    return round(min(max(checked_seconds(name, wait), 0.001), _WAIT_S_MAX) * 1000)
