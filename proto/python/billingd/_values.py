"""Converts the application's ids, texts and times, or raises `TypeError` or `ValueError`.

An error names only the type of an id or a text, because an exception or a provider's response that
is passed by mistake can contain a secret.
"""

import math
import numbers
import re
import uuid
from datetime import timedelta
from decimal import Decimal

# The longest wait that a node accepts for events and due invoices.
_NODE_WAIT_S_MAX = 60


def checked_id(name: str, value: object) -> str:
    """The text of an id. An integer or a UUID is the same id as its `str`.

    Refuses a `float` and a `Decimal`, because 7 and 7.0 would be two invoices.
    """
    if type(value) is str:  # The checks below take much longer.
        return value
    if isinstance(value, numbers.Integral) and not isinstance(value, bool):
        return str(int(value))
    if isinstance(value, uuid.UUID):
        return str(value)
    if not isinstance(value, str | bytes):
        raise TypeError(f"{name} must be a str, an int or a UUID, and not {type(value).__name__}")
    return checked_text(name, value)


def checked_text(name: str, value: object) -> str:
    """Also takes UTF-8 bytes, as protobuf does."""
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            raise ValueError(f"{name} must be a str, and these bytes are no UTF-8") from None
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, and not {type(value).__name__}")
    return value


def checked_holder(holder: object) -> str | None:
    """`None` stands for the default name."""
    return None if holder is None else checked_id("holder", holder)


def checked_provider(provider: object) -> str | None:
    """Refuses an empty name, because the cluster would take it for none."""
    if provider is None:
        return None
    name = checked_text("provider", provider)
    if not re.fullmatch(r"[!-~]{1,64}", name):
        raise ValueError("provider must be 1 to 64 printable ASCII characters without spaces")
    return name


def checked_seconds(name: str, value: object) -> float:
    """The seconds in a number, a numeric string or a `timedelta`. They may be infinite."""
    if isinstance(value, timedelta):
        return value.total_seconds()
    message = f"{name} must be a number of seconds or a timedelta"
    if isinstance(value, bool) or not isinstance(value, numbers.Real | Decimal | str):
        raise TypeError(f"{message}, and not {type(value).__name__}")
    try:
        seconds = float(value)
    except (ValueError, OverflowError):
        seconds = math.nan
    if math.isnan(seconds):
        raise ValueError(f"{message}, and this {type(value).__name__} is none")
    return seconds


def checked_wait(wait: object) -> float:
    """The seconds for which a read waits at the node."""
    seconds = checked_seconds("wait", wait)
    if not 0 <= seconds <= _NODE_WAIT_S_MAX:
        raise ValueError(f"wait must be from 0 to {_NODE_WAIT_S_MAX} seconds: {seconds}")
    return seconds


def checked_count(name: str, count: object, most: float = math.inf) -> int:
    if not isinstance(count, int) or isinstance(count, bool):
        raise TypeError(f"{name} must be an int, and not {type(count).__name__}")
    if not 1 <= count <= most:
        bounds = "at least 1" if most == math.inf else f"from 1 to {most}"
        raise ValueError(f"{name} must be {bounds}: {count}")
    return count


def checked_flag(name: str, value: object) -> bool:
    """Also takes 0, 1 and `None`, as a database's row has them."""
    if value not in (None, 0, 1):
        raise TypeError(f"{name} must be True or False, and not this {type(value).__name__}")
    return bool(value)
