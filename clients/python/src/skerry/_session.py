"""Numbers writes, so that a shard applies each one once.

A sequence is outstanding while an attempt with it may still be sent. Each write tells its shard the lowest
outstanding sequence among the shard's keys, so a write that is stuck holds back no other shard. See
"Writes and deduplication" in docs/internals/protocol.md.

A shard remembers only its latest writes, so a new one waits if the shard could forget an outstanding one.
"""

import asyncio
from collections import deque

from skerry._limits import SEQUENCE_RESULTS_MAX, SESSION_SEQUENCES_MAX
from skerry._routes import Shard
from skerry._runtime import wait_until


def weigh_write(results: int) -> int:
    """Returns how many sequences a write uses. It uses several if it has many mutation results."""
    return max(1, (results + SEQUENCE_RESULTS_MAX - 1) // SEQUENCE_RESULTS_MAX)


class Session:
    def __init__(self) -> None:
        self.id = 0
        self._last_sequence = 0
        # The sort key of each outstanding sequence, in ascending order of the sequences.
        self._outstanding: dict[int, bytes] = {}
        self._awaited: dict[int, asyncio.Future[None]] = {}

    def begin(self, shard: Shard, key: bytes, weight: int) -> int:
        """Returns a new sequence, or 0 if the write must wait. The shard must be the key's current one."""
        sequences = self._list_sequences(shard)
        if sequences and shard.numbered + weight - sequences[0][1] > SESSION_SEQUENCES_MAX:
            return 0
        sequence = self._last_sequence + 1
        self._outstanding[sequence] = key
        sequences.append((sequence, shard.numbered))
        self._last_sequence += weight
        shard.numbered += weight
        return sequence

    def finish(self, sequence: int) -> None:
        """Ends a sequence, with or without a response. Once acked_below passes it, it cannot be applied."""
        self._outstanding.pop(sequence, None)
        if sequence in self._awaited:
            self._awaited.pop(sequence).set_result(None)

    async def wait_for_oldest(self, shard: Shard, deadline: float) -> None:
        finished = self._awaited.setdefault(self.acked_below(shard), asyncio.get_running_loop().create_future())
        await wait_until(deadline, finished)

    def acked_below(self, shard: Shard) -> int:
        """The shard must be current, and have an outstanding write."""
        return self._list_sequences(shard)[0][0]

    def _list_sequences(self, shard: Shard) -> deque[tuple[int, int]]:
        """Returns the sequences from the oldest outstanding one on, each with `numbered` as it was before."""
        if (sequences := shard.sequences) is None:
            # A split or merge creates new Shard objects, which find their writes by key. Any later write may
            # have gone to this range.
            inherited = (sequence for sequence, key in self._outstanding.items() if shard.contains(key))
            sequences = shard.sequences = deque((sequence, sequence - 1) for sequence in inherited)
            shard.numbered = self._last_sequence
        while sequences and sequences[0][0] not in self._outstanding:
            sequences.popleft()
        return sequences
