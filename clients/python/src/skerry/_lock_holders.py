"""Observes who holds a lock."""

import json
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from skerry._gateway import Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._store import Store


@dataclass(frozen=True, slots=True)
class LockHolder:
    """The state of a lock. It is true if the lock is held."""

    held: bool
    token: int
    """The holder's fencing token, or 0 if the lock is free."""
    value: Any
    """The value that the holder has passed to lock(), or None."""

    def __bool__(self) -> bool:
        return self.held


def to_holder(response: pb.GetLockResponse | pb.WatchLockResponse) -> LockHolder:
    holder = response.holder
    return LockHolder(response.HasField("holder"), holder.token, json.loads(holder.value_json or "null"))


class HolderWatch:
    def __init__(self, gateway: Gateway, request: pb.WatchLockRequest) -> None:
        self._gateway = gateway
        self._request = request
        self._last_token: int | None = None

    async def read(self, store: Store) -> AsyncGenerator[LockHolder | None]:
        stream = self._gateway.read_stream(store, "WatchLock", self._request, pb.WatchLockResponse)
        async with aclosing(stream):
            async for response in stream:
                # The stream of the next store begins with the current holder again.
                is_known, self._last_token = response.holder.token == self._last_token, response.holder.token
                yield None if is_known else to_holder(response)
