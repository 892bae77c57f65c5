"""The route cache: sorted, disjoint ranges of sort keys, which in a hash keyspace begin with the hash.

Lookups and errors arrive in any order, so an older epoch or term never replaces a newer one, unless lookups
keep contradicting it.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass

from skerry import _limits as limits
from skerry._lanes import Lane
from skerry._proto import kv_pb2


@dataclass(slots=True, eq=False)
class Shard:
    """A shard at one epoch. Once it has left the cache, it never returns."""

    id: int
    start: bytes
    end: bytes
    """Empty for the end of the keyspace."""
    version: int
    conf_ver: int
    voters: tuple[int, ...]
    leader: int = 0
    """The store of the leader, or 0 if it is unknown."""
    term: int = 0
    sequences: deque[tuple[int, int]] | None = None
    numbered: int = 0
    """These two belong to the Session."""
    reads: Lane | None = None
    writes: Lane | None = None
    """Reads have their own lane, because they do not wait for the disk."""
    last_use: int = 0
    """The clock of the cache when the shard was last used."""
    disputed_at: float | None = None
    """When a lookup first contradicted the shard."""

    def contains(self, key: bytes) -> bool:
        return self.start <= key and (key < self.end or not self.end)

    def learn_leader(self, store_id: int, term: int) -> None:
        """A term has one leader, so a report for the known term only fills in a missing one."""
        if term > self.term or (term == self.term and self.leader == 0):
            self.term = term
            self.leader = store_id if store_id in self.voters else 0

    def forget_leader(self, store_id: int) -> None:
        if self.leader == store_id:
            self.leader = 0


def _to_shard(message: kv_pb2.Shard) -> Shard:
    voters = tuple(one.store_id for one in message.replicas if one.role != kv_pb2.REPLICA_ROLE_LEARNER)
    epoch = message.epoch
    return Shard(message.shard_id, message.start_key, message.end_key, epoch.version, epoch.conf_ver, voters)


def _describe(shard: Shard) -> tuple[object, ...]:
    return shard.id, shard.start, shard.end, shard.version, shard.conf_ver, shard.voters


class Routes:
    def __init__(self) -> None:
        self._starts: list[bytes] = []
        self._shards: list[Shard] = []
        self._clock = 0

    def __len__(self) -> int:
        return len(self._shards)

    def find(self, key: bytes) -> Shard | None:
        at = bisect_right(self._starts, key)
        if at == 0:
            return None
        shard = self._shards[at - 1]
        if key >= shard.end and shard.end:
            return None
        shard.last_use = self._clock
        return shard

    def find_start(self, key: bytes) -> bytes:
        """Returns the start of the shard, or of the gap between shards, that contains the key."""
        at = bisect_right(self._starts, key)
        if at == 0:
            return b""
        shard = self._shards[at - 1]
        return shard.start if shard.contains(key) else shard.end

    def add_route(self, route: kv_pb2.ShardRoute, now: float) -> None:
        """Adds the result of a lookup."""
        self.add_shard(route.shard)
        if self._evict_disputed(_to_shard(route.shard), now):
            self.add_shard(route.shard)
        shard = self.find(route.shard.start_key)
        if shard is not None and shard.id == route.shard.shard_id:
            shard.learn_leader(route.leader_store_id, route.term)

    def _evict_disputed(self, found: Shard, now: float) -> bool:
        """Evicts the shards that have kept a lookup's result out for too long, as happens after a restore."""
        overlapping = self._find_overlapping(found.start, found.end)
        is_due = False
        for old in self._shards[overlapping]:
            if _describe(old) == _describe(found):
                old.disputed_at = None
            elif old.disputed_at is None:
                old.disputed_at = now
            else:
                is_due |= now - old.disputed_at >= limits.ROUTE_DISPUTE
        if is_due:
            del self._shards[overlapping], self._starts[overlapping]
        return is_due

    def _find_overlapping(self, start: bytes, end: bytes) -> slice:
        first = bisect_left(self._starts, self.find_start(start))
        return slice(first, bisect_left(self._starts, end) if end else len(self._starts))

    def add_shard(self, message: kv_pb2.Shard) -> None:
        start, epoch = message.start_key, message.epoch
        overlapping = self._find_overlapping(start, message.end_key)
        replaced = self._shards[overlapping]
        # A split or merge increases the version of every shard involved.
        for old in replaced:
            is_same = old.id == message.shard_id and old.version == epoch.version
            if (old.conf_ver >= epoch.conf_ver) if is_same else (old.version >= epoch.version):
                return
        shard = _to_shard(message)
        if replaced:
            # After a split, the leader is most likely on the same store. A wrong guess costs one redirect.
            parent = next((old for old in replaced if old.id == shard.id), replaced[0])
            shard.learn_leader(parent.leader, parent.term if parent.id == shard.id else 0)
            if (parent.id, parent.version) == (shard.id, shard.version):
                # Only the replicas have changed. With new lanes, later calls would overtake the backlog.
                shard.reads, shard.writes = parent.reads, parent.writes
        shard.last_use = self._clock = self._clock + 1
        self._shards[overlapping] = [shard]
        self._starts[overlapping] = [start]

    def shrink(self) -> None:
        """Evicts the least recently used shards of a full cache. The Session finds their writes by key."""
        if len(self._shards) <= limits.CACHED_ROUTES_MAX:
            return
        kept = limits.CACHED_ROUTES_MAX - int(limits.CACHED_ROUTES_MAX * limits.EVICTED_ROUTES_SHARE)
        evicted = set(sorted(self._shards, key=lambda shard: shard.last_use)[:-kept])
        self._shards = [shard for shard in self._shards if shard not in evicted]
        self._starts = [shard.start for shard in self._shards]

    def remove(self, shard: Shard) -> None:
        if self.find(shard.start) is shard:
            at = bisect_left(self._starts, shard.start)
            del self._starts[at], self._shards[at]
