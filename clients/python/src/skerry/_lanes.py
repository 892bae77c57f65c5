"""A lane is the window and the queue of calls that depend on the same thing, such as the writes of one shard.

A call keeps its slot across its retries, so they go before new calls. What all lanes share, such as the
stream to a store, thus gets only a window of calls from a dead or hot shard. The backlog stays in the lane,
and is shed there.
"""

import asyncio
import math

from skerry import _limits as limits
from skerry._errors import SkerryError, timeout_error
from skerry._load import WaitQueue
from skerry._runtime import now


class Window:
    """Follows the latency of a lane's calls. A test compares it with clients/vectors.json."""

    __slots__ = ("_fastest", "least", "size")

    def __init__(self, least: int, first: int) -> None:
        self.least, self.size = least, float(first)
        self._fastest = math.inf

    def observe(self, latency: float, is_served: bool, has_waiters: bool) -> None:
        """Doubles or halves the size in the time that a whole window of calls takes."""
        if is_served and latency < self._fastest:
            self._fastest = latency
        if is_served and latency <= 2 * self._fastest + limits.RUNNING_MAX:
            if has_waiters and self.size < limits.LANE_CALLS_MAX:
                self.size += 1
        elif self.size > self.least:
            self.size = max(self.size - 0.5, self.least)
        elif is_served:
            # The smallest window does not cause this latency, so the path has become slower.
            self._fastest += (latency - self._fastest) * limits.FASTEST_DRIFT_SHARE


class Lane:
    __slots__ = ("_budget", "_queue", "_running", "_running_bytes", "_window", "waiting_bytes")

    def __init__(self, budget: Budget, least: int, first: int) -> None:
        self.waiting_bytes = self._running = self._running_bytes = 0
        self._budget, self._window = budget, Window(least, first)
        # Most lanes of a large keyspace never need a queue.
        self._queue: WaitQueue | None = None

    @property
    def is_idle(self) -> bool:
        return self._running == self.waiting_bytes == 0

    @property
    def queue(self) -> WaitQueue:
        self._queue = self._queue or WaitQueue(self._window.least)
        return self._queue

    def try_enter(self, size: int) -> bool:
        """Takes a free slot. While calls wait there is none, because leave() hands each one on."""
        if self._running + 1 > self._window.size or self._running_bytes >= limits.LANE_BYTES_MAX:
            return False
        self._running += 1
        self._running_bytes += size
        if self._running == self._window.least:
            # An overload begins before any call has to wait.
            self._schedule_tick(self.queue)
        return True

    def admits(self, timeout: float) -> bool:
        """Whether a call may wait. If not, it must be refused."""
        queue = self._queue
        return not (queue and queue.waiters) or queue.shedder.admits(timeout, len(queue.waiters), self._running, now())

    async def wait(self, size: int, deadline: float, is_continued: bool = False) -> None:
        """Waits for a slot after try_enter() has failed. A continued call is not shed.

        When the client closes, the running calls end and so admit the waiting ones.
        """
        queue = self.queue
        turn = queue.join(size, deadline, math.inf if is_continued else now())
        self._schedule_tick(queue)
        self.waiting_bytes += size
        if (longest := self._budget.longest) is None or self.waiting_bytes > longest.waiting_bytes:
            self._budget.longest = self
        try:
            if not await turn:
                raise timeout_error(None, may_be_applied=False)
        except asyncio.CancelledError:
            if not turn.cancelled() and turn.exception() is None and turn.result():
                self.leave(size, now(), is_served=False)
            raise
        finally:
            self.waiting_bytes -= size

    def leave(self, size: int, entered_at: float, is_served: bool) -> None:
        self._running -= 1
        self._running_bytes -= size
        queue, time = self._queue, now()
        self._window.observe(time - entered_at, is_served, self.waiting_bytes > 0)
        if queue is None:
            return
        if is_served:
            queue.shedder.record_served(1, time)
        elif queue.waiters:
            queue.shedder.record_dropped(time)
        while queue.waiters and self.try_enter(0):
            if (admitted_size := queue.admit(time)) is None:
                self._running -= 1
            else:
                self._running_bytes += admitted_size

    def displace(self, size: int) -> None:
        """Refuses the newest waiting calls. If too few remain, the others are already leaving the queue."""
        while size > 0 and self._queue and self._queue.waiters:
            turn, freed, *_ = self._queue.waiters.pop()
            if not turn.done():
                turn.set_exception(_full_error())
                size -= freed

    def _schedule_tick(self, queue: WaitQueue) -> None:
        if queue.shedder.tick_scheduled_at == math.inf:
            queue.shedder.tick_scheduled_at = now()
            asyncio.get_running_loop().call_later(limits.TICK, self._tick, queue)

    def _tick(self, queue: WaitQueue) -> None:
        queue.shedder.record_pending(self._running + len(queue.waiters), now())
        queue.shedder.record_tick(now())
        queue.expire(now())
        if queue.waiters or self._running >= self._window.least:
            self._schedule_tick(queue)


class Budget:
    """Bounds the memory of many lanes. One lane may use all of it, but only until another needs some."""

    def __init__(self) -> None:
        self.used_bytes = 0
        self.longest: Lane | None = None

    def reclaim(self, size: int, own: Lane | None) -> None:
        """Takes bytes from a much longer queue for a call that does not fit, or else refuses that call."""
        longest, own_bytes = self.longest, 0 if own is None else own.waiting_bytes
        if longest is None or longest.waiting_bytes < 2 * own_bytes + size:
            raise _full_error()
        longest.displace(size)


def _full_error() -> SkerryError:
    message = "too many operations are queued in this client: await some of them"
    return SkerryError("CLIENT_OVERLOADED", message, retryable=True)
