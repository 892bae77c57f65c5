"""Keeps the callers of one client from starving each other's checked writes (docs/internals/waiting.md).

During a round, the results of successful writes are withheld until the losers have won too. The rules and their
reasons are those of src/client/core/write_rounds.ts.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Literal

from skerry._proto.gateway_pb2 import Check

_LOSSES_BEFORE_ROUND = 3
_CONTENTION_MIN = 0.5
_RETRY_WAIT = 0.1
_ROUND_MAX = 1.0
_COUNT_LIFETIME = 2.0
_KEY_LIFETIME = _ROUND_MAX + _COUNT_LIFETIME
_TRACKED_KEYS_MAX = 4096
_TTL_SHARE = 0.25


def _loop_time() -> float:
    return asyncio.get_running_loop().time()


class _Round:
    def __init__(self, callers: float) -> None:
        self.began = _loop_time()
        # The number of wins that completes the round. It is infinite if the round counts the callers.
        self.callers = callers
        self.wins = self.retries = 0
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.timer: asyncio.TimerHandle | None = None


class _KeyRounds:
    def __init__(self) -> None:
        self.last_loss = self._contended_since = self._counted_until = self._paused_until = -math.inf
        self._losses = self._callers = self._won_revision = 0
        self._round: _Round | None = None

    def record_attempt(self) -> None:
        """Abandons a round if new callers keep arriving."""
        if (current := self._round) is not None and _loop_time() - current.began > _RETRY_WAIT:
            current.retries -= 1
            if current.retries < 0:
                self._end(current, "abandoned")

    def record_loss(self, checked_revision: int) -> None:
        time = _loop_time()
        if time - self.last_loss > 2 * _RETRY_WAIT:
            self._losses, self._contended_since = 0, time
        self.last_loss = time
        # A loss to another client is for the leader's retry holds.
        if checked_revision < self._won_revision:
            self._won_revision = 0
            self._losses += 1
            is_lasting = time < self._counted_until or time - self._contended_since >= _CONTENTION_MIN
            if (
                self._losses >= _LOSSES_BEFORE_ROUND
                and is_lasting
                and self._round is None
                and time >= self._paused_until
            ):
                self._round = _Round(self._callers if time < self._counted_until else math.inf)
            if self._round is not None:
                self._prolong(self._round)
        if self._round is not None:
            self._round.retries += 1

    def record_win(self, revision: int) -> asyncio.Future[None] | None:
        """Returns the end of the round that withholds the result."""
        self._won_revision = max(self._won_revision, revision)
        if (current := self._round) is None:
            return None
        current.wins += 1
        if current.wins >= current.callers:
            self._end(current, "complete")
            return None
        self._prolong(current)
        return current.ended

    def _prolong(self, current: _Round) -> None:
        if current.timer is not None:
            current.timer.cancel()
        left = current.began + _ROUND_MAX - _loop_time()
        counts = left > _RETRY_WAIT and current.callers == math.inf
        current.timer = asyncio.get_running_loop().call_later(
            min(_RETRY_WAIT, left), lambda: self._end(current, "counted" if counts else "abandoned")
        )

    def _end(self, current: _Round, outcome: Literal["complete", "counted", "abandoned"]) -> None:
        until = _loop_time() + _COUNT_LIFETIME
        if outcome == "counted":
            self._callers, self._counted_until = current.wins, until
        elif outcome == "abandoned":
            self._paused_until = until if current.callers == math.inf else self._counted_until
        if current.timer is not None:
            current.timer.cancel()
        self._round, self._losses = None, 0
        current.ended.set_result(None)


class WriteRounds:
    def __init__(self) -> None:
        # The keys on which a check has recently failed, in the order of their last losses.
        self._keys: dict[bytes, _KeyRounds] = {}

    def follow[T](
        self, key: bytes, ttl_ms: int, timeout: float, write: Awaitable[T], to_revision: Callable[[T], int]
    ) -> Awaitable[T]:
        """Like run(), for a write of one key without a check."""
        return self.run((), [key], [ttl_ms], timeout, write, to_revision) if key in self._keys else write

    async def run[T](
        self,
        checks: Sequence[Check],
        changed: Sequence[bytes],
        ttls_ms: Iterable[int],
        timeout: float,
        write: Awaitable[T],
        to_outcome: Callable[[T], int | Sequence[int]],
    ) -> T:
        """`to_outcome` returns the revision of an applied write, or the indexes of the failed checks."""
        sent = _loop_time()
        for rounds in self._find(changed):
            rounds.record_attempt()
        result = await write
        if not isinstance(outcome := to_outcome(result), int):
            self._record_losses([checks[at] for at in outcome])
        elif ends := [end for rounds in self._find(changed) if (end := rounds.record_win(outcome)) is not None]:
            limit = min([timeout, *(_TTL_SHARE * ttl_ms / 1000 for ttl_ms in ttls_ms if ttl_ms > 0)])
            await asyncio.wait(ends, timeout=(sent + limit - _loop_time()) / 2)
        return result

    def _find(self, changed: Sequence[bytes]) -> list[_KeyRounds]:
        keys = self._keys
        while keys and _loop_time() - keys[oldest := next(iter(keys))].last_loss >= _KEY_LIFETIME:
            del keys[oldest]
        return [keys[key] for key in changed if key in keys] if keys else []

    def _record_losses(self, lost: Sequence[Check]) -> None:
        # Reading again does not help a write that requires the absence of a key.
        if any(one.revision == 0 for one in lost):
            return
        for check in lost:
            rounds = self._keys.pop(check.key, None) or _KeyRounds()
            if len(self._keys) < _TRACKED_KEYS_MAX:
                self._keys[check.key] = rounds
            rounds.record_loss(check.revision)
