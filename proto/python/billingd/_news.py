"""What has become of a payment after its request, as a webhook tells it, and its form on the wire."""

from dataclasses import KW_ONLY, dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from ._outcomes import Charged, Declined, Pending, checked_amount, wait_ms, wire_currency, wire_text
from ._values import checked_flag, checked_id

_EPOCH = datetime.fromtimestamp(0, UTC)

RefundPurpose = Literal["goodwill", "overpayment"]


@dataclass(frozen=True)
class Failed:
    """A payment has failed for good. While the provider may retry it, it is `Pending`."""

    payment_id: str
    code: str
    """The provider's code, such as `insufficient_funds`."""
    _: KW_ONLY
    retry_in: float | timedelta | None = None
    """Seconds until the next attempt. `None`: from `send` as for `Declined`, and otherwise a
    day."""
    never: bool = False
    """No further attempt follows, and the invoice needs a person."""

    def __post_init__(self) -> None:
        failure_to_wire(self)  # Raises for a wrong field, where the application has made it.


@dataclass(frozen=True)
class Returned:
    """The bank has taken money back. It is owed again, and charged only after a retry."""

    payment_id: str
    _: KW_ONLY
    return_id: str
    """The provider's id of the return. If it is the payment's, a person is asked."""
    amount_minor: int
    """What has gone back."""


@dataclass(frozen=True)
class Refunded:
    """You have given money back. It returns an overpayment, is goodwill, or needs a person."""

    payment_id: str
    _: KW_ONLY
    refund_id: str
    """The provider's id of the refund. If it is the payment's, a person is asked."""
    amount_minor: int
    """What has gone back."""
    purpose: RefundPurpose | None = None
    """`"goodwill"`: you give all of it up. `"overpayment"`: it returns money that is too much, or
    will be once you have lowered the invoice. `None`: it is goodwill if the invoice has one
    payment, and was never overpaid or lowered. Otherwise it returns an overpayment, and a person
    decides about any rest. A look-up can state a purpose only in a list."""

    def __post_init__(self) -> None:
        _purpose_to_wire(self.purpose)  # Raises for a wrong one, where the application has made it.


@dataclass(frozen=True)
class Reversed:
    """A return or a refund is undone: the dispute is won, or the refund has failed."""

    payment_id: str
    reversed_id: str
    """The `return_id` or the `refund_id`."""


# What `send`, a look-up and `Client.report_payment` all accept.
PaymentStatus = Charged | Pending | Failed
# What `Client.report_payment` accepts, besides `Reversed`.
PaymentNews = Charged | Pending | Failed | Returned | Refunded


def as_decline(failed: Failed) -> Declined:
    """The outcome of a `send` that has returned this failure."""
    wait = failed.retry_in
    seconds = wait.total_seconds() if isinstance(wait, timedelta) else wait
    return Declined(failed.code, retry_in=seconds, never=failed.never)


def news_to_wire(
    invoice_id: str,
    news: PaymentNews | Reversed,
    reference: str | None,
    at: datetime | None,
    day: tuple[datetime, datetime] | None,
) -> dict[str, Any]:
    """The fields of a `ReportPaymentRequest`. Raises `TypeError` or `ValueError` for a wrong one."""
    fields = payment_to_wire(news, reference, at)
    return {"invoice_id": checked_id("invoice_id", invoice_id), "day": _day_to_wire(day), **fields}


def payment_to_wire(
    news: PaymentNews | Reversed, reference: str | None, at: datetime | None
) -> dict[str, Any]:
    """The fields that news and an entry in a look-up's list have in common."""
    status = _status_to_wire(news)
    if not isinstance(reference, str | None):
        raise TypeError(f"reference must be a str: {reference!r}")
    return {
        "payment_id": required_id("payment_id", news.payment_id),
        "reference": wire_text("reference", reference),
        "at_unix_ms": unix_ms(at),
        **status,
    }


def _day_to_wire(day: object) -> dict[str, int] | None:
    match day:
        case None:
            return None
        case (datetime() as first, datetime() as last):
            return {"first_unix_ms": unix_ms(first, "day"), "last_unix_ms": unix_ms(last, "day")}
        case _:
            raise TypeError(f"day must be its first and its last datetime: {day!r}")


def failure_to_wire(failed: Failed) -> dict[str, object]:
    return {
        "code": wire_text("code", failed.code),
        "retry_in_ms": wait_ms("retry_in", failed.retry_in),
        "never": checked_flag("never", failed.never),
    }


def _status_to_wire(news: object) -> dict[str, object]:
    match news:
        case Charged(amount_minor=None):
            return {"succeeded": {"currency": wire_currency(news)}}
        case Charged():
            amount = checked_amount("amount_minor", news.amount_minor)
            return {"succeeded": {"amount_minor": amount, "currency": wire_currency(news)}}
        case Pending():
            expected = wait_ms("expected_in", news.expected_in)
            return {"pending": {"expected_in_ms": expected, "currency": wire_currency(news)}}
        case Failed():
            return {"failed": failure_to_wire(news)}
        case Returned():
            return {"returned": money_back_to_wire(news)}
        case Refunded():
            return {"refunded": money_back_to_wire(news), "purpose": _purpose_to_wire(news.purpose)}
        case Reversed():
            return {"reversed": {"id": required_id("reversed_id", news.reversed_id)}}
        case _:
            kinds = "Charged, Pending, Failed, Returned, Refunded or Reversed"
            raise TypeError(f"news must be {kinds}, and not {type(news).__name__}")


def _purpose_to_wire(purpose: object) -> str:
    rule = 'purpose must be "goodwill", "overpayment" or None'
    match purpose:
        case None:
            return "REFUND_PURPOSE_UNSPECIFIED"
        case "goodwill":
            return "REFUND_PURPOSE_GOODWILL"
        case "overpayment":
            return "REFUND_PURPOSE_OVERPAYMENT"
        case str():
            raise ValueError(rule)
        case _:
            raise TypeError(f"{rule}, and not {type(purpose).__name__}")


def money_back_to_wire(back: Returned | Refunded) -> dict[str, object]:
    name = "return_id" if isinstance(back, Returned) else "refund_id"
    amount = checked_amount("amount_minor", back.amount_minor)
    return {"id": required_id(name, getattr(back, name)), "amount_minor": amount}


def required_id(name: str, value: object) -> str:
    if value is None:
        raise TypeError(f"{name} is required")
    return wire_text(name, value)


def unix_ms(at: object, name: str = "at") -> int:
    """Zero stands for `None`. A naive time is refused, because the time zones of two instances
    would put one payment's news into the wrong order."""
    if at is None:
        return 0
    if not isinstance(at, datetime):
        raise TypeError(f"{name} must be a datetime with a time zone: {at!r}")
    if at.utcoffset() is None:
        zone = "the provider's time zone, such as tzinfo=datetime.UTC"
        raise ValueError(f"{name} needs {zone}: {at}")
    return max(1, (at - _EPOCH) // timedelta(milliseconds=1))
