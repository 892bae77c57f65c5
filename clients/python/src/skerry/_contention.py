"""The keys whose transactions go through a gateway, which queues them fairly."""

import asyncio
from collections.abc import Iterable, Sequence

from skerry import _limits as limits
from skerry._proto.gateway_pb2 import Check
from skerry._runtime import now, wait_until


class Contention:
    def __init__(self) -> None:
        self._until: dict[bytes, float] = {}
        self._updates: dict[bytes, int] = {}
        self._local: dict[bytes, asyncio.Future[None]] = {}

    def has(self, key: bytes) -> bool:
        """Whether this client has recently lost a conflict on the key."""
        return key in self._until and now() < self._until[key]

    def record_failures(self, checks: Sequence[Check], failed: Iterable[int]) -> None:
        for at in failed:
            # A key that is still contended returns with its next conflict.
            if len(self._until) >= limits.CONTENDED_KEYS_MAX:
                self._until.clear()
            # A queue does not help a write that requires the absence of a key.
            if checks[at].revision != 0:
                self._until[checks[at].key] = now() + limits.CONTENDED_FOR

    def count_updates(self, key: bytes, change: int) -> int:
        """Returns the new number of calls of update() that are in progress for the key."""
        if count := self._updates.pop(key, 0) + change:
            self._updates[key] = count
        return count

    async def begin_local(self, key: bytes, deadline: float) -> bool:
        """Returns whether an update may begin locally, in which case end_local() must follow.

        It waits briefly for a local one of its key, because a chance meeting of two is not worth a stream.
        """
        if key in self._local and not self.has(key):
            await wait_until(min(deadline, now() + limits.LOCAL_UPDATE_WAIT_MAX), self._local[key])
        if key in self._local or self.has(key):
            return False
        self._local[key] = asyncio.get_running_loop().create_future()
        return True

    def end_local(self, key: bytes) -> None:
        self._local.pop(key).set_result(None)
