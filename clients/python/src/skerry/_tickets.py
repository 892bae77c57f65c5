"""Numbers the commits that gateways make for this client. See "Tickets" in docs/internals/protocol.md.

They can take long, so in the session of the direct writes they would hold back the watermarks.

The client changes to a new session before the shards could forget an outstanding ticket. Waiting for that
ticket instead would let a dead shard stop the commits to all others.
"""

import asyncio
import math
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from skerry import _limits as limits
from skerry._cluster import Cluster
from skerry._cluster_time import ClusterTime
from skerry._errors import SkerryError
from skerry._proto.gateway_pb2 import Ticket
from skerry._runtime import now, wait_until

TICKET_EXPIRED = "TICKET_EXPIRED"


class CounterUses:
    """Counts how often the commits with tickets have changed each counter."""

    def __init__(self) -> None:
        self._counts: Counter[bytes] = Counter()

    def choose_key(self, counters: Sequence[bytes], plain_key: bytes) -> bytes:
        """Returns the key for the ticket of a commit, which is `plain_key` if it has no counters.

        The key of a ticket is never locked, and only tickets with one key can share a group commit. It is
        therefore the most used counter.
        """
        if not counters:
            return plain_key
        known = [key for key in counters if key in self._counts]
        # A tie goes to the lowest key, so that clients agree whatever the order of their mutations is.
        chosen = min(known, key=lambda key: (-self._counts[key], key), default=counters[0])
        self._counts.update(counters)
        # Halving forgets the rare counters first.
        while len(self._counts) > limits.COUNTED_KEYS_MAX:
            self._counts = Counter({key: count // 2 for key, count in self._counts.items() if count > 1})
        return chosen


class Tickets:
    def __init__(self, cluster: Cluster, time: ClusterTime) -> None:
        self.uses = CounterUses()
        self._cluster, self._time = cluster, time
        self._session_id = self._last_sequence = 0
        self._outstanding: OrderedDict[int, None] = OrderedDict()
        self._allocation: asyncio.Task[None] | None = None
        # Only the first commits wait for the session.
        self._wait_deadline = math.inf

    @asynccontextmanager
    async def issued(self, key: bytes | None, deadline: float) -> AsyncIterator[Ticket | None]:
        """Yields None without a key, or if placement is unavailable."""
        if key is None or not await self.open_session(deadline):
            yield None
            return
        try:
            issued_at_ms = await self._time.read_ms(deadline)
        except SkerryError:
            # The ticket then counts as old, which is always safe. The call that needs it reports its own error.
            issued_at_ms = 0
        sequence = self._last_sequence = self._last_sequence + 1
        outstanding = self._outstanding
        outstanding[sequence] = None
        if sequence - (acked_below := next(iter(outstanding))) >= limits.SESSION_SEQUENCES_MAX // 2:
            self._request_session()
        try:
            yield Ticket(
                session_id=self._session_id,
                sequence=sequence,
                acked_below=acked_below,
                key=key,
                issued_at_ms=issued_at_ms,
            )
        finally:
            del outstanding[sequence]

    async def open_session(self, deadline: float) -> bool:
        """Returns whether tickets are available."""
        if self._session_id == 0:
            self._wait_deadline = min(self._wait_deadline, now() + limits.TICKET_WAIT_MAX)
            await wait_until(min(deadline, self._wait_deadline), self._request_session())
        return self._session_id != 0

    def _request_session(self) -> asyncio.Task[None]:
        async def allocate() -> None:
            self._session_id = await self._cluster.placement.allocate_session(now() + limits.TIMEOUT_DEFAULT)
            self._outstanding = OrderedDict()

        if self._allocation is None or self._allocation.done():
            self._allocation = self._cluster.tasks.spawn(allocate())
        return self._allocation
