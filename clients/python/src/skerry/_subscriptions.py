"""Watches and change feeds, which continue at another store when their stream breaks."""

import asyncio
import math
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Literal

import grpc

from skerry import _limits as limits
from skerry._arguments import Duration, to_wait
from skerry._errors import SkerryError, timeout_error
from skerry._gateway import Failover, Gateway, to_error
from skerry._keys import Key, decode_key, encode_key, hash_prefix
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import Process, now, shared_result, wait_until
from skerry._store import Store
from skerry._values import Entry, entry_from_message

# Opens a stream at a store. It yields None for a response that has nothing for the consumer.
type Source[T] = Callable[[Store], AsyncGenerator[T | None]]


@dataclass(frozen=True, slots=True)
class Change:
    """The new state of a key. `entry` is None unless the type is put."""

    type: Literal["put", "delete", "expire"]
    raw_key: bytes
    revision: int
    """It is 0 for a deletion that a watch has found by comparing states."""
    entry: Entry | None = None

    @property
    def key(self) -> Key:
        return decode_key(self.raw_key)


@dataclass(frozen=True, slots=True)
class RangeDeletion:
    """The deletion of a range in a change feed. Test a key with `key in deletion`."""

    revision: int
    start: bytes
    """The bounds are keys as the stores order them. An empty end means no bound."""
    end: bytes
    is_hashed: bool
    type: Literal["delete_range"] = "delete_range"

    def __contains__(self, key: Key) -> bool:
        encoded = encode_key(key)
        sort_key = hash_prefix(encoded) + encoded if self.is_hashed else encoded
        return self.start <= sort_key and (sort_key < self.end or not self.end)


@dataclass(frozen=True, slots=True)
class ChangeBatch:
    changes: list[Change | RangeDeletion]
    """It is empty if only the cursor has advanced."""
    cursor: str
    """Pass it as `after` to continue after this batch."""
    initial: bool
    """True if the changes are existing entries, from the snapshot with which the feed starts."""


def _to_change(change: pb.Change) -> Change:
    if change.type == pb.CHANGE_TYPE_PUT:
        return Change("put", change.key, change.revision, entry_from_message(change.entry))
    if change.type not in (pb.CHANGE_TYPE_DELETE, pb.CHANGE_TYPE_EXPIRE):
        raise SkerryError("INTERNAL", f"a store sent a change of the unknown type {change.type}: upgrade the client")
    return Change("delete" if change.type == pb.CHANGE_TYPE_DELETE else "expire", change.key, change.revision)


class Watch:
    """Every stream begins with the current state, so a later one is compared with what was delivered."""

    def __init__(self, gateway: Gateway, request: pb.WatchRequest) -> None:
        self._gateway = gateway
        self._request = request
        # The revision and expiry of each delivered entry. A missing key of a list of keys has None.
        self._delivered: dict[bytes, tuple[int, int] | None] = {}
        self._has_initial_state = False

    async def read(self, store: Store) -> AsyncGenerator[list[Change] | None]:
        unconfirmed = set(self._delivered)
        async with aclosing(self._gateway.read_stream(store, "Watch", self._request, pb.WatchResponse)) as responses:
            async for response in responses:
                if response.changes:
                    yield [_to_change(one) for one in response.changes if self._is_news(one, unconfirmed)] or None
                    continue
                # The initial state of a range is complete, so the keys that it lacks no longer exist.
                deletions = [Change("delete", key, 0) for key in sorted(unconfirmed)]
                while unconfirmed:
                    del self._delivered[unconfirmed.pop()]
                yield deletions or None
                if not self._has_initial_state:
                    self._has_initial_state = True
                    yield []

    def _is_news(self, change: pb.Change, unconfirmed: set[bytes]) -> bool:
        key = change.key
        state = (change.entry.revision, change.entry.expires_at_ms) if change.type == pb.CHANGE_TYPE_PUT else None
        if key in unconfirmed:
            unconfirmed.remove(key)
            if self._delivered[key] == state:
                return False
        if state is None and not self._request.keys:
            self._delivered.pop(key, None)
        else:
            self._delivered[key] = state
        if len(self._delivered) > limits.WATCHED_KEYS_MAX:
            message = f"a watch can cover at most {limits.WATCHED_KEYS_MAX} entries: use changes() for this range"
            raise SkerryError("CLIENT_OVERLOADED", message)
        return True


class Feed:
    def __init__(self, gateway: Gateway, request: pb.ChangesRequest) -> None:
        self._gateway = gateway
        self._request = request

    async def read(self, store: Store) -> AsyncGenerator[ChangeBatch | None]:
        changes: list[Change | RangeDeletion] = []
        is_hashed = self._gateway.cluster.is_hashed
        async with aclosing(self._gateway.read_stream(store, "Changes", self._request, pb.ChangesResponse)) as stream:
            async for response in stream:
                for change in response.changes:
                    if change.type == pb.CHANGE_TYPE_DELETE_RANGE:
                        changes.append(RangeDeletion(change.revision, change.sort_key, change.end_sort_key, is_hashed))
                    else:
                        changes.append(_to_change(change))
                if not response.continues:
                    self._request.after = response.cursor
                    yield ChangeBatch(changes, response.cursor, response.initial)
                    changes = []


class _Pump[T]:
    """Reads one item ahead of the consumer. A slow consumer therefore holds back the store."""

    def __init__(self, gateway: Gateway, source: Source[T]) -> None:
        loop = asyncio.get_running_loop()
        self.failover = Failover(gateway)
        self.started: asyncio.Future[None] = loop.create_future()
        self.item: asyncio.Future[T] = loop.create_future()
        self._taken = asyncio.Event()
        self.task = gateway.cluster.tasks.spawn(self._run(source))

    async def _run(self, source: Source[T]) -> None:
        while True:
            try:
                async with aclosing(source(await self.failover.find_store(math.inf))) as items:
                    async for item in items:
                        self.failover.succeeded()
                        if not self.started.done():
                            self.started.set_result(None)
                        if item is not None:
                            self._taken.clear()
                            self.item.set_result(item)
                            await self._taken.wait()
            except (grpc.aio.AioRpcError, SkerryError) as cause:
                if not await self.failover.recover(error := to_error(cause), math.inf):
                    raise error from None

    def take(self) -> T:
        item, self.item = self.item.result(), self.task.get_loop().create_future()
        self._taken.set()
        return item


class AsyncSubscription[T]:
    """An iterator over a watch or a change feed. `async with` starts it and closes it.

    Once it has started, it waits for as long as the cluster is unavailable. Cancelling a wait for the next
    item loses nothing.
    """

    def __init__(self, gateway: Gateway, source: Source[T]) -> None:
        self._pump: _Pump[T] | None = None
        self._gateway = gateway
        self._source = source
        self._is_closed = False

    async def _start(self) -> _Pump[T]:
        cluster = self._gateway.cluster
        deadline = now() + cluster.timeout
        await cluster.open(deadline)
        pump = self._pump = self._pump or _Pump(self._gateway, self._source)
        await wait_until(deadline, pump.started, pump.task)
        if not pump.started.done() and not self._is_closed:
            self._pump = None
            if pump.task.done():
                shared_result(pump.task)
            pump.task.cancel()
            raise timeout_error(pump.failover.last_error, may_be_applied=False)
        return pump

    async def next(self, timeout: Duration | None = None) -> T | None:
        """Returns the next item, or None if `timeout` seconds pass or the subscription is closed."""
        if self._is_closed:
            return None
        deadline = now() + to_wait(timeout)
        pump = await self._start()
        while not self._is_closed:
            if pump.item.done():
                return pump.take()
            if pump.task.done():
                shared_result(pump.task)
            if now() >= deadline:
                break
            await wait_until(deadline, pump.item, pump.task)
        return None

    async def aclose(self) -> None:
        """Ends the iteration, also for a task that is waiting for the next item."""
        self._is_closed = True
        if self._pump is not None:
            self._gateway.cluster.tasks.check_loop()
            self._pump.task.cancel()

    def __aiter__(self) -> AsyncSubscription[T]:
        return self

    async def __anext__(self) -> T:
        item = await self.next()
        if item is None:
            raise StopAsyncIteration
        return item

    async def __aenter__(self) -> AsyncSubscription[T]:
        await self._start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __del__(self) -> None:
        # A `break` out of a loop without `with` must not leave the stream open.
        if self._pump is not None and not Process.is_forked:
            with suppress(RuntimeError):  # The event loop is closed, and the task has ended with it.
                self._pump.task.get_loop().call_soon_threadsafe(self._pump.task.cancel)
