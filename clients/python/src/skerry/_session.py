"""Numbers writes, so that a shard applies each one once.

A sequence is outstanding while an attempt with it may still be sent. Each write tells its shard the lowest
outstanding sequence among the shard's keys, so a write that is stuck holds back no other shard. See
"Writes and deduplication" in docs/internals/protocol.md.
"""

from collections import deque

from skerry._limits import IN_FLIGHT_OPERATIONS_MAX, SESSION_SEQUENCES_MAX
from skerry._routes import Shard


class Session:
    def __init__(self) -> None:
        self.id = 0
        self.retried: set[int] = set()
        """The outstanding sequences with which an attempt may have been applied."""
        self._last_sequence = 0
        # The sort key of each outstanding sequence, in ascending order of the sequences.
        self._outstanding: dict[int, bytes] = {}

    def begin(self, shard: Shard, key: bytes) -> int:
        """Returns a new sequence. The shard must be the key's current one in the route cache."""
        sequences = self._list_sequences(shard)
        self._last_sequence += 1
        self._outstanding[self._last_sequence] = key
        sequences.append(self._last_sequence)
        return self._last_sequence

    def finish(self, sequence: int) -> None:
        """Ends a sequence, with or without a response. Once acked_below passes it, it cannot be applied."""
        self._outstanding.pop(sequence, None)
        self.retried.discard(sequence)

    def would_evict_retry(self, shard: Shard) -> bool:
        """Whether one more write could make the shard forget one whose outcome is still being found out."""
        oldest = self._find_oldest(shard)
        return oldest in self.retried and self._last_sequence + 1 - oldest >= SESSION_SEQUENCES_MAX

    def acked_below(self, shard: Shard) -> int:
        """The shard must be current, and have an outstanding write."""
        return self._find_oldest(shard)

    def _find_oldest(self, shard: Shard) -> int:
        """Returns the shard's lowest outstanding sequence, or 0 if it has none."""
        sequences = self._list_sequences(shard)
        while sequences and sequences[0] not in self._outstanding:
            sequences.popleft()
        return sequences[0] if sequences else 0

    def _list_sequences(self, shard: Shard) -> deque[int]:
        """Returns the shard's outstanding sequences, and a bounded number of finished ones."""
        # A split or merge creates new Shard objects, which find their writes by key.
        if shard.sequences is None or len(shard.sequences) > 2 * len(self._outstanding) + IN_FLIGHT_OPERATIONS_MAX:
            shard.sequences = deque(sequence for sequence, key in self._outstanding.items() if shard.contains(key))
        return shard.sequences
