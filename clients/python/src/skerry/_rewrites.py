"""The writes that may give a leased entry a revision which its lease has not seen."""

import asyncio
import hashlib
import math

from skerry import _limits as limits
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import now
from skerry._values import COUNTER_TAG

# Stands for the values that exceed the limit, and matches every value.
_ANY_VALUE = 0, b""


def _to_fingerprint(data: bytes, tag: int) -> tuple[int, bytes]:
    """The result of an increment is unknown, so all counters have the same one."""
    return tag, b"" if tag == COUNTER_TAG else hashlib.sha256(data).digest()


class Rewrites:
    """The writes of one key that are in flight, or that have ended with an error."""

    def __init__(self) -> None:
        self.in_flight = 0
        self.ended: asyncio.Future[None] | None = None
        """It is resolved when the next write ends, and is None unless a caller waits for that."""
        self.unconfirmed: dict[tuple[int, bytes], float] = {}
        """When the last write of each value failed."""
        self.matched_at = -math.inf
        """When the key was last found to have one of these values."""

    def end_one(self) -> None:
        self.in_flight -= 1
        if self.ended is not None:
            self.ended.set_result(None)
            self.ended = None

    def add_unconfirmed(self, data: bytes, tag: int) -> None:
        is_full = len(self.unconfirmed) >= limits.LEASE_UNCONFIRMED_WRITES_MAX
        self.unconfirmed[_ANY_VALUE if is_full else _to_fingerprint(data, tag)] = now()

    def supersede(self, sent_at: float) -> None:
        """A write that was sent at this time has succeeded, and has replaced those that failed before.

        A store may still be working on the latest of them, so they are kept.
        """
        sent_at -= limits.STORE_ATTEMPT_MAX
        self.unconfirmed = {value: at for value, at in self.unconfirmed.items() if at > sent_at}

    def may_have_written(self, entry: pb.Entry) -> bool:
        matches = _ANY_VALUE in self.unconfirmed or _to_fingerprint(entry.value, entry.tag) in self.unconfirmed
        return entry.expires_at_ms > 0 and matches
