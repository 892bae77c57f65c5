"""Keeps an overloaded client doing useful work. See "Load shedding" in docs/internals/mechanisms.md."""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NoReturn

from skerry import _limits as limits
from skerry._errors import SkerryError, timeout_error
from skerry._runtime import now

SHED_LIMIT = "waitingMarginMs"

_SHED_ERROR = SkerryError(
    "CLIENT_OVERLOADED",
    "calls keep arriving faster than they are served, so this one was refused: make fewer at a time, or retry later",
    retryable=True,
    details={"limit": SHED_LIMIT},
)


def shed_error() -> SkerryError:
    """Copies an error, because the constructor would be most of the cost of a refusal."""
    error = Exception.__new__(type(_SHED_ERROR), *_SHED_ERROR.args)
    error.__dict__ = {**_SHED_ERROR.__dict__, "details": {"limit": SHED_LIMIT}}
    return error


def _allowed_wait(timeout: float) -> float:
    return min(limits.WAITING_MAX, timeout * limits.WAITING_SHARE_MAX)


def _decay(elapsed: float) -> float:
    """The weight that the service rate keeps. The series gives the same result in every language."""
    x = elapsed / limits.SERVICE_RATE_HALF_LIFE * math.log(2)
    return 1 / (1 + x + x * x / 2 + x * x * x / 6)


class LoadShedder:
    """The rule for a queue of waiting calls, which all of Skerry's clients share (clients/vectors.json).

    Time is divided into intervals, which end when a call is served. A stall is therefore a single interval,
    unless many calls fail during it.
    """

    def __init__(self, waiting_min: int) -> None:
        """`waiting_min` calls may always wait."""
        self.tick_scheduled_at = math.inf
        """While the tick of the queue is overdue, the loop is busy, and no gap in the arrivals counts."""
        self._waiting_min = waiting_min
        # The unserved calls are those that are pending, were refused or have timed out.
        self._dropped = self._unserved = self._high = self._earlier_high = 0
        self._last_arrival = self._interval_start = -math.inf
        self._served_in_interval = self._dropped_in_interval = 0
        self._has_arrival_in_interval = self._has_late_tick_in_interval = False
        self._served_per_second = 0.0
        # The highest service rate in the period of growth.
        self._peak_per_second = 0.0
        # The length of the period in which the high has been rising, and the time since its last rise.
        self._growth: float | None = None
        self._calm = 0.0
        # The high at the last tick, its rise at the last late one, and the rises in a row that were larger.
        self._busy_high, self._busy_rise, self._flood_ticks = 0, math.inf, 0

    def admits(self, timeout: float, waiting: int, running: int, time: float) -> bool:
        """Whether a call may join a queue of this length. A refusal is recorded."""
        self.record_pending(waiting + running, time)
        self._has_arrival_in_interval = True
        if self._is_overloaded(timeout, waiting) and waiting > self._served_per_second * _allowed_wait(timeout):
            self.record_dropped(time)
            return False
        return True

    @property
    def is_flooded(self) -> bool:
        return self._flood_ticks >= limits.FLOOD_TICKS

    def record_pending(self, count: int, time: float) -> None:
        if min(time, self.tick_scheduled_at) - self._last_arrival > limits.OVERLOAD_GAP:
            # The high of an earlier load would hide the growth of this one.
            self._end_interval_if_due(time)
            self._end_growth(0)
            self._begin_interval(time)
        self._last_arrival, self._unserved = time, count + self._dropped
        self._high = max(self._high, self._unserved)

    def limit_running(self, least: int, most: int) -> int:
        """While the queue grows, more calls would only wait at the server, where they delay renewals."""
        return min(max(int(self._served_per_second * limits.RUNNING_MAX), least), most) if self._growth else most

    def record_tick(self, time: float) -> None:
        """Detects a flood, which counts as an overload at once.

        In a flood, the longer an iteration of the event loop takes, the more calls arrive in the next one. A
        burst does not behave so, even if it is started in parts.
        """
        busy, self.tick_scheduled_at = time - self.tick_scheduled_at, math.inf
        if busy <= limits.LATE_TICK:
            self._busy_high = self._high
            return
        self._last_arrival, self._has_late_tick_in_interval = min(time, self._last_arrival + busy), True
        rise, self._busy_high = self._high - self._busy_high, self._high
        if rise <= 0:
            return
        if not self.is_flooded:
            factor = limits.FLOOD_FACTOR if busy < limits.SATURATED_TICK else limits.SATURATED_FLOOD_FACTOR
            self._flood_ticks = self._flood_ticks + 1 if rise > self._busy_rise * factor else 0
        self._busy_rise = rise
        # A saturated process reads few responses, which must not look like a stall.
        self._end_interval_if_due(time)

    def has_waited_too_long(self, timeout: float, waited: float, waiting: int) -> bool:
        """`timeout` is the time that the call had when it joined the queue."""
        return self._is_overloaded(timeout, waiting) and waited > limits.WAITING_DROP_FACTOR * _allowed_wait(timeout)

    def record_served(self, count: int, time: float) -> None:
        self._served_in_interval += count
        self._end_interval_if_due(time)

    def record_dropped(self, time: float, count: int = 1) -> None:
        self._dropped += count
        self._dropped_in_interval += count
        if self._dropped_in_interval >= limits.OVERLOAD_DROPS_MIN:
            self._end_interval_if_due(time)

    def _is_overloaded(self, timeout: float, waiting: int) -> bool:
        if self._growth is None or waiting < self._waiting_min:
            return False
        sustained = timeout * limits.OVERLOAD_TIMEOUT_SHARE
        if self.is_flooded and timeout <= limits.TIMEOUT_DEFAULT:
            return self._unserved > self._served_per_second * sustained
        # Until a call has failed, a dip in the rate must not get a spike refused. The earlier intervals may
        # have had only a single response, so the current one counts too.
        peak = max(self._peak_per_second, self._served_in_interval / limits.OVERLOAD_INTERVAL)
        rate = self._served_per_second if self._dropped > 0 else peak
        return self._growth > sustained and self._unserved > rate * timeout

    def _end_growth(self, high: int) -> None:
        self._high = self._earlier_high = self._busy_high = high
        self._growth, self._dropped, self._busy_rise, self._flood_ticks = None, 0, math.inf, 0

    def _end_interval_if_due(self, time: float) -> None:
        elapsed = time - self._interval_start
        # Within one long iteration of the loop, calls end in a bunch and none arrives. That is no sample.
        if elapsed < limits.OVERLOAD_INTERVAL or time - self.tick_scheduled_at > limits.LATE_TICK:
            return
        kept = _decay(elapsed)
        self._served_per_second = kept * self._served_per_second + (1 - kept) * self._served_in_interval / elapsed
        if self._growth is None:
            self._peak_per_second = 0.0
        self._peak_per_second = max(self._peak_per_second, self._served_per_second, self._served_in_interval / elapsed)
        if self._high - self._earlier_high > self._served_in_interval * limits.OVERLOAD_GROWTH_SHARE_MIN:
            added = self._calm + min(elapsed, limits.OVERLOAD_GAP)
            self._growth, self._calm = 0 if self._growth is None else self._growth + added, 0
        elif self._growth is not None:
            self._calm += self._count_calm(elapsed)
            if self._calm > limits.OVERLOAD_GAP:
                self._end_growth(max(0, self._high - self._dropped))
        self._begin_interval(time)

    def _count_calm(self, elapsed: float) -> float:
        """No call may arrive while the process drops a backlog or is flooded, which must not end the overload."""
        if not self._has_arrival_in_interval and self._dropped > 0:
            return limits.OVERLOAD_INTERVAL
        return min(elapsed, limits.CALM_INTERVAL_MAX) if self._has_late_tick_in_interval else elapsed

    def _begin_interval(self, time: float) -> None:
        self._earlier_high, self._interval_start = self._high, time
        self._served_in_interval = self._dropped_in_interval = 0
        self._has_arrival_in_interval = self._has_late_tick_in_interval = False


class Refusals:
    """Refuses calls before they are encoded, because encoding the excess would saturate the event loop.

    No queue moves while new calls run one after another. Once the queues of all shards, or of all stores,
    have refused a call, the other calls of that iteration of the loop would therefore be refused too.

    In a flood the loop itself is the bottleneck, so each iteration admits only FLOOD_CALLS_PER_ITERATION.
    """

    def __init__(self) -> None:
        self.timeout = -math.inf
        """A new call with at most this timeout must await refuse()."""
        self.is_flooded = False
        self._unrecorded = self._admitted = 0
        self._limited_at = -math.inf
        self._error = shed_error()
        self._refusing: dict[str, dict[LoadShedder, float]] = {}
        self._last_task: asyncio.Task[object] | None = None

    def record_refused(self, shedder: LoadShedder, timeout: float, kind: str, queues: int) -> None:
        """`queues` is the number of queues of this kind, one of which every call must pass."""
        self._await_end_of_iteration()
        if shedder.is_flooded and not self.is_flooded:
            self.is_flooded, self._limited_at = True, now()
        refusing = self._refusing.setdefault(kind, {})
        # The call has used a little of its time.
        refusing[shedder] = timeout + _allowed_wait(timeout)
        if len(refusing) >= queues:
            self.timeout = max(self.timeout, min(refusing.values()))

    def record_admitted(self) -> None:
        """Must be called for each new call while `is_flooded` is true."""
        if self._admitted == 0 and now() - self._limited_at > limits.OVERLOAD_GAP:
            self.is_flooded = False
            return
        self._await_end_of_iteration()
        self._admitted += 1
        if self._admitted == limits.FLOOD_CALLS_PER_ITERATION:
            self.timeout = max(self.timeout, limits.TIMEOUT_DEFAULT)

    def _await_end_of_iteration(self) -> None:
        if not self._refusing and self._admitted == 0:
            asyncio.get_running_loop().call_soon(self._end_iteration)

    async def refuse(self) -> NoReturn:
        self._unrecorded = count = self._unrecorded + (self.timeout > 0)
        if count > limits.REFUSALS_PER_ERROR and count % limits.REFUSALS_PER_ERROR > 1:
            raise self._error.with_traceback(None)
        task, self._last_task = self._last_task, asyncio.current_task()
        if task is self._last_task:
            # A caller that retries at once must not block the event loop.
            await asyncio.sleep(0)
        if count >= limits.REFUSALS_PER_ERROR:
            self._error = shed_error()
        raise shed_error()

    def _end_iteration(self) -> None:
        shedders = [shedder for refusing in self._refusing.values() for shedder in refusing]
        for shedder in shedders:
            shedder.record_dropped(now(), self._unrecorded // len(shedders))
        if self._unrecorded > 0:
            self._limited_at = now()
        self._refusing.clear()
        self._admitted = 0
        self.timeout, self._unrecorded, self._last_task = -math.inf, 0, None


class WaitQueue:
    """Calls that wait in order. expire() checks their deadlines, which costs less than a timer each."""

    def __init__(self, waiting_min: int) -> None:
        self.shedder = LoadShedder(waiting_min)
        self.waiters: deque[tuple[asyncio.Future[bool], int, float, float]] = deque()
        self._expired_at = 0.0

    def join(self, size: int, deadline: float, time: float) -> asyncio.Future[bool]:
        """The result is true when it is the call's turn, and false after its deadline or turn_away().

        A call that joins at an infinite time never counts as having waited too long.
        """
        turn: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self.waiters.append((turn, size, time, deadline))
        return turn

    def admit(self, time: float) -> int | None:
        """Gives the next call its turn and returns its size, or returns None if no call waits."""
        while self.waiters:
            turn, size, queued_at, deadline = self.waiters.popleft()
            if turn.done():
                continue
            if not self.shedder.has_waited_too_long(deadline - queued_at, time - queued_at, len(self.waiters)):
                turn.set_result(True)
                return size
            self.shedder.record_dropped(time)
            turn.set_exception(shed_error())
        return None

    def expire(self, time: float) -> None:
        if time - self._expired_at < limits.OVERLOAD_INTERVAL:
            return
        self._expired_at = time
        for turn, _, _, deadline in self.waiters:
            if deadline <= time and not turn.done():
                self.shedder.record_dropped(time)
                turn.set_result(False)
        while self.waiters and self.waiters[0][0].done():
            self.waiters.popleft()

    def turn_away(self) -> None:
        for turn, *_ in self.waiters:
            if not turn.done():
                turn.set_result(False)
        self.waiters.clear()


class CallGate:
    """Bounds the running calls of the Gateway service, and queues the others in order.

    Each costs the event loop and a store much, and thousands at once would delay the client's renewals. The
    bound is twice the running calls while their mean latency is low, so that calls that wait for an
    unavailable shard do not hold up the others. It is half of them while that is high.
    """

    def __init__(self, calls_min: int, refusals: Refusals) -> None:
        """`calls_min` calls may always run, and as many may always wait."""
        self._calls_min, self._refusals = calls_min, refusals
        self._queue = WaitQueue(calls_min)
        self._running = self._limit = 0
        self._latencies: list[float] = []
        self._decided_at = self._progress_at = 0.0
        self._is_ticking = False

    @asynccontextmanager
    async def entered(self, deadline: float) -> AsyncIterator[None]:
        await self._enter(deadline)
        began = now()
        try:
            yield
            self._observe(began, now())
        finally:
            self._leave()

    async def _enter(self, deadline: float) -> None:
        queue, time = self._queue, now()
        if not queue.waiters and self._has_capacity():
            self._running += 1
            self._progress_at = time
            return
        if not queue.shedder.admits(deadline - time, len(queue.waiters), self._running, time):
            await self._refusals.refuse()
        turn = queue.join(0, deadline, time)
        self._admit_waiters()
        try:
            if not await turn:
                raise timeout_error(None, may_be_applied=False)
        except asyncio.CancelledError:
            if not turn.cancelled() and turn.exception() is None and turn.result():
                self._leave()
            raise

    def _leave(self) -> None:
        self._running -= 1
        self._progress_at = now()
        self._admit_waiters()

    def _has_capacity(self) -> bool:
        return self._running < min(max(self._limit, self._calls_min), limits.GATE_CALLS_MAX)

    def _observe(self, began: float, time: float) -> None:
        self._queue.shedder.record_served(1, time)
        self._latencies.append(time - began)
        if time - self._decided_at < limits.OVERLOAD_INTERVAL:
            return
        mean = sum(self._latencies) / len(self._latencies)
        if mean > limits.GATE_LATENCY_TARGET:
            self._limit = self._running // 2
        elif mean < limits.GATE_LATENCY_TARGET / 2:
            self._limit = 2 * self._running
        self._latencies, self._decided_at = [], time

    def _admit_waiters(self) -> None:
        while self._has_capacity() and self._queue.admit(now()) is not None:
            self._running += 1
        if self._queue.waiters and not self._is_ticking:
            self._is_ticking, self._queue.shedder.tick_scheduled_at = True, now()
            asyncio.get_running_loop().call_later(limits.TICK, self._tick, now())

    def _tick(self, scheduled_at: float) -> None:
        self._is_ticking = False
        self._queue.shedder.record_tick(now())
        self._queue.expire(now())
        # A busy store would have finished some calls, so they wait for something else. A late tick means that
        # this process is the busy one.
        if now() - scheduled_at > limits.LATE_TICK:
            self._progress_at = now()
        elif now() - self._progress_at >= limits.GATE_LATENCY_TARGET:
            self._limit, self._progress_at = 2 * self._running, now()
        self._admit_waiters()
