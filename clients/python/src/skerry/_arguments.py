"""Validates the arguments that several calls share."""

import enum
import inspect
import math
from datetime import timedelta
from typing import Final

from skerry._errors import invalid_argument
from skerry._keys import Key, encode_key, encode_prefix
from skerry._limits import TIMEOUT_MAX, TTL_MAX
from skerry._proto.gateway_pb2 import KeyRange

type Duration = float | timedelta


class Omitted(enum.Enum):
    """The default of an argument for which None is a mistake."""

    OMITTED = enum.auto()


OMITTED: Final = Omitted.OMITTED


def to_seconds(duration: Duration, field: str, most: float = TIMEOUT_MAX) -> float:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(seconds, (int, float)) or isinstance(seconds, bool):
        message = f"{field} must be a number of seconds or a timedelta, not {type(duration).__name__}"
        raise invalid_argument(field, "WRONG_TYPE", message)
    if not 0 < seconds <= most:
        message = f"{field} is in seconds, and must be above 0 and at most {most:.0f}, not {seconds}"
        raise invalid_argument(field, "OUT_OF_RANGE", message)
    return seconds


def to_wait(timeout: Duration | None) -> float:
    """Returns the seconds of a wait, which may be unlimited. With 0 or less, the caller only polls."""
    if timeout is None:
        return math.inf
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    return 0 if isinstance(seconds, (int, float)) and seconds <= 0 else to_seconds(seconds, "timeout", math.inf)


def to_ttl_ms(ttl: Duration | None) -> int:
    """It rounds up, because 0 means no expiry."""
    return 0 if ttl is None else math.ceil(to_seconds(ttl, "ttl", TTL_MAX) * 1000)


def to_delay_ms(delay: Duration, field: str) -> int:
    return 0 if delay in (0, timedelta(0)) else math.ceil(to_seconds(delay, field, TTL_MAX) * 1000)


def check_function(function: object, field: str) -> None:
    """A generator function would return without running, and so seem to have succeeded."""
    if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise invalid_argument(field, "WRONG_TYPE", f"{field} must be a function, and must not contain yield")


def to_whole_number(value: int, field: str, least: int) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not least <= value < 2**53:
        raise invalid_argument(field, "OUT_OF_RANGE", f"{field} must be an int of at least {least}, not {value!r}")
    return value


def to_range(prefix: Key | None, start: Key | None, end: Key | None, full_scan: bool) -> KeyRange:
    return KeyRange(
        prefix=b"" if prefix is None else encode_prefix(prefix),
        start=b"" if start is None else encode_key(start),
        end=b"" if end is None else encode_key(end),
        full_scan=full_scan,
    )


def to_deleted_range(prefix: Key | Omitted, start: Key | Omitted, end: Key | Omitted, full_scan: bool) -> KeyRange:
    given = {name: key for name, key in (("prefix", prefix), ("start", start), ("end", end)) if key is not OMITTED}
    if not given:
        message = "pass a prefix, start or end; to delete all keys, drop the keyspace"
        raise invalid_argument("range", "RANGE_UNBOUNDED", message)
    for name, key in given.items():
        if key is None or (isinstance(key, (str, bytes, tuple)) and not key):
            message = f"{name} is {key!r}, which would widen the deletion: pass a key, or omit the argument"
            raise invalid_argument(name, "RANGE_UNBOUNDED", message)
    return to_range(given.get("prefix"), given.get("start"), given.get("end"), full_scan)
