"""The client for asyncio."""

import inspect
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Any, overload

from skerry import _limits as limits
from skerry._arguments import (
    OMITTED,
    Duration,
    Omitted,
    check_function,
    to_deleted_range,
    to_range,
    to_seconds,
    to_ttl_ms,
)
from skerry._atomic import AsyncAtomic
from skerry._attempts import Run
from skerry._change import ValueChange
from skerry._cluster import Cluster
from skerry._errors import invalid_argument
from skerry._gateway import Gateway
from skerry._keys import Key, encode_key
from skerry._lease import AsyncLease, BaseLease, Keeper, LeasedPut, to_expiry_ms, write_leased
from skerry._lease_inheritance import may_be_leased
from skerry._lock import AsyncLock
from skerry._lock_holders import HolderWatch, LockHolder, to_holder
from skerry._nested_writes import check_write
from skerry._proto import gateway_pb2 as pb
from skerry._proto.kv_pb2 import FOLDING_SUM, WriteCommand
from skerry._queue import AsyncQueue
from skerry._reads import encode_keys, read_pages, to_entry
from skerry._router import Router
from skerry._runtime import Holding, Process, now, wait_until
from skerry._subscriptions import AsyncSubscription, Change, ChangeBatch, Feed, Watch
from skerry._transaction import AsyncTransaction, run_transaction
from skerry._transport import Tls, Transport, parse_addresses
from skerry._values import Entry, decode_counter, encode_counter, encode_value, entry_from_row


class AsyncClient:
    """A client of one keyspace. It belongs to the event loop in which it is first used.

    `placement` has the addresses of placement members, as a list or separated by commas. `timeout` is the
    default for each call, including its retries. The client connects in `async with` or at its first call.

    Calls raise SkerryError. A write whose task is cancelled may still be applied.
    """

    def __init__(
        self,
        placement: str | Sequence[str],
        *,
        keyspace: str = "default",
        timeout: Duration = limits.TIMEOUT_DEFAULT,
        tls: Tls | bool = False,
        token: str | None = None,
    ) -> None:
        if not isinstance(keyspace, str) or not keyspace:
            raise invalid_argument("keyspace", "MALFORMED", "keyspace must be the name of a keyspace")
        self._timeout = to_seconds(timeout, "timeout")
        self._cluster = Cluster(parse_addresses(placement), keyspace, Transport(tls, token), self._timeout)
        self._router = Router(self._cluster)
        self._gateway = Gateway(self._cluster, self._router)
        self._holdings: set[Holding] = set()

    async def connect(self) -> None:
        """Finds the keyspace and its routes, so that a wrong address or token is reported now."""
        await self._cluster.open(now() + self._timeout)

    async def close(self) -> None:
        """Releases the locks and leases, and fails the unfinished calls with CLIENT_CLOSED."""
        if Process.is_forked or self._cluster.tasks.is_closed:
            return
        self._cluster.tasks.check_loop()
        deadline = now() + limits.LOCK_RELEASE_TIMEOUT
        try:
            for holding in list(self._holdings):
                holding.release()
            for holding in list(self._holdings):
                await wait_until(deadline, holding.finished)
        finally:
            await self._cluster.close()

    async def __aenter__(self) -> AsyncClient:
        try:
            await self.connect()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def get(self, key: Key, *, timeout: Duration | None = None) -> Entry | None:
        """Returns the entry, or None if the key does not exist. The read is linearizable."""
        if (seconds := self._gateway.to_timeout(timeout)) <= self._router.read_refusals.timeout:
            await self._router.read_refusals.refuse()
        encoded = encode_key(key)
        row = (await self._router.execute(encoded, None, 0, seconds)).get.row
        return entry_from_row(encoded, row) if row else None

    async def get_many(self, keys: Iterable[Key], *, timeout: Duration | None = None) -> list[Entry | None]:
        """Returns an entry or None for each key. All are those of one instant."""
        deadline = now() + self._gateway.to_timeout(timeout)
        encoded = encode_keys(keys)
        if len(encoded) <= limits.REQUEST_KEYS_MAX:
            request = pb.GetManyRequest(keyspace=self._cluster.keyspace, keys=encoded)
            response = await self._gateway.call("GetMany", request, pb.GetManyResponse, deadline - now())
            if len(response.results) == len(encoded):
                return [to_entry(result) for result in response.results]
        # The entries need several responses.
        run = Run(self._gateway, max(deadline - now(), 0.001), True, [])
        entries: list[Entry | None] = await run_transaction(run, lambda tx: tx._get_many(encoded))
        return entries

    async def put(
        self,
        key: Key,
        value: object,
        *,
        ttl: Duration | None = None,
        lease: BaseLease | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Writes a value and returns its revision. Bytes are stored as they are, and other values as JSON."""
        check_write(self._gateway)
        if (seconds := self._gateway.to_timeout(timeout)) <= self._router.write_refusals.timeout:
            await self._router.write_refusals.refuse()
        encoded, (data, tag) = encode_key(key), encode_value(value)
        write = WriteCommand()
        write.mutations.add(key=encoded, set=data, tag=tag, expire_in_ms=to_expiry_ms(self._gateway, ttl, lease))
        if lease is None:
            return (await self._router.execute(encoded, write, len(data), seconds)).write.revision
        deadline = now() + seconds

        async def send() -> int:
            return (await self._router.execute(encoded, write, len(data), deadline - now())).write.revision

        return await write_leased({encoded: LeasedPut(lease, data, tag)}, deadline, send, int)

    async def delete(self, key: Key, *, timeout: Duration | None = None) -> bool:
        """Removes an entry, and returns whether it existed."""
        check_write(self._gateway)
        if (seconds := self._gateway.to_timeout(timeout)) <= self._router.write_refusals.timeout:
            await self._router.write_refusals.refuse()
        encoded, write = encode_key(key), WriteCommand(report=True)
        write.mutations.add(key=encoded, delete=True)
        return (await self._router.execute(encoded, write, 0, seconds)).write.findings[0].found

    async def increment(
        self,
        key: Key,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        keep_expiry: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Adds to a counter, which starts at 0, and returns its new value.

        Without `ttl`, the counter keeps its expiry and its lease.
        With `keep_expiry`, the TTL applies only if the counter is created, as for the window of a rate limit.
        """
        check_write(self._gateway)
        if (seconds := self._gateway.to_timeout(timeout)) <= self._router.write_refusals.timeout:
            await self._router.write_refusals.refuse()
        encoded, write = encode_key(key), WriteCommand(report=True)
        if self._gateway.keepers and (keep_expiry or ttl is None) and may_be_leased(self._gateway, encoded):
            leased = self.atomic().increment(key, by, ttl=ttl, keep_expiry=keep_expiry)
            (count,) = (await leased.commit(timeout=seconds)).counters.values()
            return count
        mutation = write.mutations.add(key=encoded, expire_in_ms=to_ttl_ms(ttl))
        fold = mutation.fold_keeping_expiry if keep_expiry else mutation.fold
        fold.by, fold.operand = FOLDING_SUM, encode_counter(by, "by")
        result = await self._router.execute(encoded, write, 0, seconds)
        return decode_counter(result.write.findings[0].counter)

    async def range(
        self,
        prefix: Key | None = None,
        *,
        start: Key | None = None,
        end: Key | None = None,
        after: Key | None = None,
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        full_scan: bool = False,
        timeout: Duration | None = None,
    ) -> AsyncIterator[Entry]:
        """Iterates over the entries with a prefix in [start, end). The pages are not one snapshot.

        `after` is the last key of an earlier iteration. With `keys_only`, the values are None. A hash
        keyspace has no key order and no bounds, and needs `full_scan` for a prefix without a hash tag.
        The timeout applies to each page.
        """
        selection = to_range(prefix, start, end, full_scan)
        async for page in self._read_pages(selection, after, limit, reverse, keys_only, timeout):
            for entry in page:
                yield entry

    def _read_pages(
        self,
        selection: pb.KeyRange,
        after: Key | None,
        limit: int | None,
        reverse: bool,
        keys_only: bool,
        timeout: Duration | None,
    ) -> AsyncGenerator[list[Entry]]:
        async def read(request: pb.RangeRequest) -> pb.RangeResponse:
            request.keyspace = self._cluster.keyspace
            return await self._gateway.call("Range", request, pb.RangeResponse, self._gateway.to_timeout(timeout))

        return read_pages(read, selection, after, limit, reverse, keys_only)

    async def count(
        self,
        prefix: Key | None = None,
        *,
        start: Key | None = None,
        end: Key | None = None,
        full_scan: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Counts the entries of a range without transferring them. The count is not a snapshot."""
        request = pb.CountRequest(keyspace=self._cluster.keyspace, range=to_range(prefix, start, end, full_scan))
        return (await self._gateway.call("Count", request, pb.CountResponse, self._gateway.to_timeout(timeout))).count

    async def delete_range(
        self,
        prefix: Key | Omitted = OMITTED,
        *,
        start: Key | Omitted = OMITTED,
        end: Key | Omitted = OMITTED,
        full_scan: bool = False,
        timeout: Duration | None = None,
    ) -> None:
        """Removes the entries of a range, which needs a prefix or a bound. It is atomic within each shard.

        Omit a bound to leave that side open. A prefix or bound that is None or empty is rejected.
        After UndeterminedError, a part of the range may be deleted, now or later.
        """
        check_write(self._gateway)
        selection = to_deleted_range(prefix, start, end, full_scan)
        request = pb.DeleteRangeRequest(keyspace=self._cluster.keyspace, range=selection)
        seconds = self._gateway.to_timeout(timeout)
        # After a retry had returned, an uncertain attempt could still delete what the caller writes next.
        await self._gateway.call(
            "DeleteRange", request, pb.DeleteRangeResponse, seconds, is_write=True, is_repeatable=False
        )

    @overload
    async def transaction[T](
        self,
        body: Callable[[AsyncTransaction], Awaitable[T]],
        *,
        read_only: bool = False,
        timeout: Duration | None = None,
    ) -> T: ...

    @overload
    async def transaction[T](
        self, body: Callable[[AsyncTransaction], T], *, read_only: bool = False, timeout: Duration | None = None
    ) -> T: ...

    async def transaction(
        self, body: Callable[[AsyncTransaction], Any], *, read_only: bool = False, timeout: Duration | None = None
    ) -> Any:
        """Runs `body` as a strictly serializable transaction, and returns its result once that is durable.

        After a conflict or the failure of a store, `body` runs again, so it must have no other effects. If it
        raises, nothing is written. The timeout covers all attempts, is at most 30 minutes, and cancels
        `body`.
        """
        check_function(body, "body")
        return await run_transaction(Run(self._gateway, timeout, read_only, []), body)

    async def transaction_with_revision(
        self, body: Callable[[AsyncTransaction], Any], *, timeout: Duration | None = None
    ) -> tuple[Any, int]:
        """Like transaction(), and also returns the revision of the writes, or 0 if there were none."""
        check_function(body, "body")
        run = Run(self._gateway, timeout, False, [])
        return await run_transaction(run, body), run.revision

    async def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        keep_expiry: bool | None = None,
        lease: BaseLease | None = None,
        timeout: Duration | None = None,
    ) -> Any:
        """Reads and writes one key in a transaction, and returns the new value.

        `change` receives the value, or None if the key does not exist. It returns the new value, or
        skerry.DELETE. It may be async, and is called again after a conflict.

        The entry keeps its encoding, its expiry and its lease. `ttl` or `lease` replaces the expiry, and
        `keep_expiry=False` removes it. With `keep_expiry=True`, `ttl` applies only if the entry is created.
        """
        updating = self.update_with_revision(
            key, change, ttl=ttl, keep_expiry=keep_expiry, lease=lease, timeout=timeout
        )
        return (await updating)[0]

    async def update_with_revision(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        keep_expiry: bool | None = None,
        lease: BaseLease | None = None,
        timeout: Duration | None = None,
    ) -> tuple[Any, int]:
        """Like update(), and also returns the revision of the write."""

        async def replace_later(tx: AsyncTransaction, begun: ValueChange, value: Awaitable[Any]) -> Any:
            return tx._replace(key, begun, await value, ttl, keep_expiry, lease)

        def body(tx: AsyncTransaction) -> Any:
            begun = tx._begin_change()
            if inspect.isawaitable(value := change(begun.old)):
                return replace_later(tx, begun, value)
            return tx._replace(key, begun, value, ttl, keep_expiry, lease)

        check_write(self._gateway)
        if self._gateway.to_timeout(timeout) <= self._router.read_refusals.timeout:
            await self._router.read_refusals.refuse()
        run = self._begin_update(key, change, timeout)
        return await run_transaction(run, body, is_update=True), run.revision

    def _begin_update(self, key: Key, change: object, timeout: Duration | None) -> Run:
        check_function(change, "change")
        return Run(self._gateway, timeout, False, [encode_key(key)])

    def queue(self, name: Key) -> AsyncQueue:
        """Returns a queue. Queues have their own namespace, in which "a" and ("a",) are the same name."""
        return AsyncQueue(self._gateway, name)

    def lease(self, ttl: Duration = limits.LOCK_TTL_DEFAULT) -> AsyncLease:
        """Returns a lease, whose entries expire within `ttl` after this process has died or was cut off."""
        return AsyncLease(Keeper(self._gateway, self._holdings, ttl))

    def atomic(self) -> AsyncAtomic:
        """Begins an atomic write, whose keys may be in any shards."""
        return AsyncAtomic(self._gateway)

    def watch(
        self,
        *keys: Key,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        full_scan: bool = False,
    ) -> AsyncSubscription[list[Change]]:
        """Delivers the current state of keys or of a range, and then its changes.

        The latest state of each key always arrives, but intermediate states may be skipped. A missing key is
        first delivered as deleted. For a range, one empty list marks the end of the initial state.
        """
        request = pb.WatchRequest(
            keyspace=self._cluster.keyspace,
            keys=list(dict.fromkeys(map(encode_key, keys))),
            heartbeat_ms=limits.HEARTBEAT_MS,
        )
        has_range = prefix is not None or start is not None or end is not None or full_scan
        if bool(keys) == has_range:
            message = "a watch needs either keys or a range; to watch the whole keyspace, pass full_scan=True"
            raise invalid_argument("keys", "CONTRADICTORY", message)
        if has_range:
            request.range.CopyFrom(to_range(prefix, start, end, full_scan))
        return AsyncSubscription(self._gateway, Watch(self._gateway, request).read)

    def changes(
        self,
        prefix: Key | None = None,
        *,
        start: Key | None = None,
        end: Key | None = None,
        after: str | None = None,
        snapshot: bool = False,
        transactions: bool = False,
    ) -> AsyncSubscription[ChangeBatch]:
        """Delivers every change of a range at least once. The keyspace must keep a history.

        The feed starts after the cursor `after`, or else now. With `snapshot` it then begins with the
        existing entries. With `transactions`, batches consist of whole transactions in revision order.
        """
        if not isinstance(after, str | None):
            raise invalid_argument("after", "WRONG_TYPE", "after must be the cursor of an earlier batch, as a str")
        request = pb.ChangesRequest(
            keyspace=self._cluster.keyspace,
            range=to_range(prefix, start, end, full_scan=True),
            after=after,
            snapshot=snapshot,
            transactions=transactions,
            heartbeat_ms=limits.HEARTBEAT_MS,
        )
        return AsyncSubscription(self._gateway, Feed(self._gateway, request).read)

    def lock(
        self,
        name: Key,
        *,
        ttl: Duration = limits.LOCK_TTL_DEFAULT,
        timeout: Duration | None = None,
        value: object = None,
    ) -> AsyncLock:
        """Returns a lock that is not yet acquired. It expires `ttl` seconds after its holder has crashed.

        `timeout` limits the wait for the lock, which by default is unlimited. Other clients can read `value`,
        which is JSON of up to 64 KiB, while the lock is held.
        """
        return AsyncLock(self._gateway, self._holdings, name, ttl, timeout, value)

    async def lock_holder(self, name: Key, *, timeout: Duration | None = None) -> LockHolder:
        """Returns who holds a lock. The result is false if the lock is free."""
        request = pb.GetLockRequest(keyspace=self._cluster.keyspace, name=encode_key(name))
        seconds = self._gateway.to_timeout(timeout)
        return to_holder(await self._gateway.call("GetLock", request, pb.GetLockResponse, seconds))

    def watch_lock(self, name: Key) -> AsyncSubscription[LockHolder]:
        """Delivers the holder of a lock, and then its changes. Intermediate holders may be skipped."""
        request = pb.WatchLockRequest(
            keyspace=self._cluster.keyspace, name=encode_key(name), heartbeat_ms=limits.HEARTBEAT_MS
        )
        return AsyncSubscription(self._gateway, HolderWatch(self._gateway, request).read)
