"""Keeps the calls of the Gateway service that depend on a dead shard or a hot key apart from the others.

A call names its dependencies, and one with many running calls is busy. Calls share a lane if they have the
same busy dependencies, and need none if they have none. A key is hot while another update of it is pending.
"""

from collections import Counter
from collections.abc import AsyncIterator, Hashable, Iterable, Sequence
from contextlib import asynccontextmanager

from google.protobuf.message import Message

from skerry import _limits as limits
from skerry._cluster import Cluster
from skerry._errors import SkerryError
from skerry._keys import hash_prefix
from skerry._lanes import Budget, Lane
from skerry._load import CallGate, Refusals
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import now

type Dependencies = frozenset[Hashable]


class GatewayLanes:
    def __init__(self, refusals: Refusals) -> None:
        self._refusals, self._budget = refusals, Budget()
        # The calls that come from a lane have their own gate, so that they do not hold up the others.
        self._ordinary = CallGate(limits.GATE_CALLS_MIN, refusals)
        self._contended = CallGate(limits.GATE_CALLS_MIN, refusals)
        self._running: Counter[Hashable] = Counter()
        self._lanes: dict[Dependencies, Lane] = {}

    @asynccontextmanager
    async def entered(
        self, deadline: float, keys: Sequence[bytes] = (), dependencies: Dependencies = frozenset()
    ) -> AsyncIterator[None]:
        """`keys` are those of an update."""
        name, least = frozenset[Hashable](keys), limits.CONTENDED_CALLS_MIN
        if name in self._lanes or any(key in self._running for key in keys):
            dependencies = frozenset()
        else:
            name, least = self._find_busy(dependencies), limits.LANE_CALLS_MIN
        if name and name not in self._lanes:
            self._lanes[name] = Lane(self._budget, least, least)
        lane, size = self._lanes.get(name), limits.OPERATION_OVERHEAD_BYTES
        counted, entered_at, is_served = [*keys, *dependencies], None, False
        self._budget.used_bytes += size
        try:
            if self._budget.used_bytes > limits.QUEUED_BYTES_MAX:
                self._budget.reclaim(size, lane)
            if lane is not None and not lane.try_enter(size):
                if not lane.admits(deadline - now()):
                    await self._refusals.refuse()
                await lane.wait(size, deadline)
            entered_at = now()
            self._count(counted, 1)
            async with (self._ordinary if lane is None else self._contended).entered(deadline):
                yield
            is_served = True
        except SkerryError as error:
            # A final rejection is a service too. As an unserved call, it would look like a growing backlog.
            is_served = not (error.retryable or error.may_be_applied)
            raise
        finally:
            self._budget.used_bytes -= size
            if entered_at is not None:
                self._count(counted, -1)
                if lane is not None:
                    lane.leave(size, entered_at, is_served)
            if name in self._lanes and self._lanes[name].is_idle:
                del self._lanes[name]

    def _find_busy(self, dependencies: Dependencies) -> Dependencies:
        # When a whole window ends at once, a new call must still not overtake the lane.
        if dependencies in self._lanes:
            return dependencies
        return frozenset(
            one
            for one in dependencies
            if self._running[one] >= limits.BUSY_CALLS_MIN or frozenset([one]) in self._lanes
        )

    def _count(self, dependencies: Iterable[Hashable], change: int) -> None:
        for one in dependencies:
            if count := self._running.pop(one, 0) + change:
                self._running[one] = count


def list_dependencies(cluster: Cluster, request: Message) -> Dependencies:
    """Names the shards of a request, or else the range, queue or lock that it uses."""
    most = limits.DEPENDENCY_KEYS_MAX
    match request:
        case pb.WriteAndEnqueueRequest():
            return list_dependencies(cluster, request.write)
        case pb.WriteRequest():
            written = [one.key for one in request.mutations[:most]]
            return find_shards(cluster, written + [one.key for one in request.checks[:most]])
        case pb.GetManyRequest():
            return find_shards(cluster, request.keys[:most])
        case pb.RangeRequest() | pb.CountRequest() | pb.DeleteRangeRequest():
            bounds = [] if cluster.is_hashed else [request.range.prefix, request.range.start, request.range.end]
            return frozenset([("range", find_shards(cluster, bounds))])
        case pb.CountMessagesRequest():
            return frozenset([("queue", request.queue)])
        case pb.GetLockRequest():
            return frozenset([("lock", request.name)])
    return frozenset()


def find_shards(cluster: Cluster, keys: Iterable[bytes]) -> Dependencies:
    """Omits empty keys and those without a cached route."""
    shards = (cluster.routes.find(hash_prefix(key) + key if cluster.is_hashed else key) for key in keys if key)
    return frozenset(shard.id for shard in shards if shard is not None)
