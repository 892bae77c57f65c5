"""The client for asyncio."""

import base64
from collections.abc import AsyncGenerator, AsyncIterator, Sequence

from skerry import _limits as limits
from skerry._arguments import Duration, to_range, to_seconds, to_ttl_ms, to_whole_number
from skerry._atomic import AsyncAtomic
from skerry._cluster import Cluster
from skerry._errors import invalid_argument
from skerry._gateway import Gateway
from skerry._keys import Key, encode_key
from skerry._lock import AsyncLock, Tenure
from skerry._proto.gateway_pb2 import ChangesRequest, RangeRequest, RangeResponse, WatchRequest
from skerry._proto.kv_pb2 import FOLDING_SUM, WriteCommand
from skerry._router import Router
from skerry._runtime import Process, now, wait_until
from skerry._subscriptions import AsyncSubscription, Change, ChangeBatch, Feed, Watch
from skerry._transport import Tls, Transport, parse_addresses
from skerry._values import Entry, decode_counter, encode_counter, encode_value, entry_from_message, entry_from_row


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
        self._gateway = Gateway(self._cluster)
        self._tenures: set[Tenure] = set()

    async def connect(self) -> None:
        """Finds the keyspace and its routes, so that a wrong address or token is reported now."""
        await self._cluster.open(now() + self._timeout)

    async def close(self) -> None:
        """Releases the locks, and fails the unfinished calls with CLIENT_CLOSED."""
        if Process.is_forked or self._cluster.tasks.is_closed:
            return
        self._cluster.tasks.check_loop()
        deadline = now() + limits.LOCK_RELEASE_TIMEOUT
        try:
            for tenure in list(self._tenures):
                tenure.release()
            for tenure in list(self._tenures):
                await wait_until(deadline, tenure.finished)
        finally:
            await self._cluster.close()

    async def __aenter__(self) -> "AsyncClient":
        try:
            await self.connect()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _to_timeout(self, timeout: Duration | None) -> float:
        return self._timeout if timeout is None else to_seconds(timeout, "timeout")

    async def get(self, key: Key, *, timeout: Duration | None = None) -> Entry | None:
        """Returns the entry, or None if the key does not exist. The read is linearizable."""
        encoded = encode_key(key)
        row = (await self._router.execute(encoded, None, 0, self._to_timeout(timeout))).get.row
        return entry_from_row(encoded, row) if row else None

    async def put(
        self, key: Key, value: object, *, ttl: Duration | None = None, timeout: Duration | None = None
    ) -> int:
        """Writes a value and returns its revision. Bytes are stored as they are, and other values as JSON."""
        encoded, (data, tag) = encode_key(key), encode_value(value)
        write = WriteCommand()
        write.mutations.add(key=encoded, set=data, tag=tag, expire_in_ms=to_ttl_ms(ttl))
        return (await self._router.execute(encoded, write, len(data), self._to_timeout(timeout))).write.revision

    async def delete(self, key: Key, *, timeout: Duration | None = None) -> bool:
        """Removes an entry, and returns whether it existed."""
        encoded, write = encode_key(key), WriteCommand(report=True)
        write.mutations.add(key=encoded, delete=True)
        return (await self._router.execute(encoded, write, 0, self._to_timeout(timeout))).write.findings[0].found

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

        With `keep_expiry`, the TTL applies only if the counter is created, as for the window of a rate limit.
        """
        encoded, write = encode_key(key), WriteCommand(report=True)
        mutation = write.mutations.add(key=encoded, expire_in_ms=to_ttl_ms(ttl))
        fold = mutation.fold_keeping_expiry if keep_expiry else mutation.fold
        fold.by, fold.operand = FOLDING_SUM, encode_counter(by, "by")
        result = await self._router.execute(encoded, write, 0, self._to_timeout(timeout))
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
        async for page in self._read_pages(prefix, start, end, after, limit, reverse, keys_only, full_scan, timeout):
            for entry in page:
                yield entry

    async def _read_pages(
        self,
        prefix: Key | None,
        start: Key | None,
        end: Key | None,
        after: Key | None,
        limit: int | None,
        reverse: bool,
        keys_only: bool,
        full_scan: bool,
        timeout: Duration | None,
    ) -> AsyncGenerator[list[Entry], None]:
        left = float("inf") if limit is None else to_whole_number(limit, "limit", 0)
        request = RangeRequest(
            keyspace=self._cluster.keyspace,
            range=to_range(prefix, start, end, full_scan),
            reverse=reverse,
            keys_only=keys_only,
            page_token="" if after is None else base64.urlsafe_b64encode(encode_key(after)).decode().rstrip("="),
        )
        while left > 0:
            request.limit = int(min(left, limits.RANGE_PAGE_ENTRIES))
            page = await self._gateway.call("Range", request, RangeResponse, self._to_timeout(timeout))
            yield [entry_from_message(entry, has_value=not keys_only) for entry in page.entries]
            left = left - len(page.entries) if page.next_page_token else 0
            request.page_token = page.next_page_token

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
        request = WatchRequest(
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
        request = ChangesRequest(
            keyspace=self._cluster.keyspace,
            range=to_range(prefix, start, end, full_scan=True),
            after=after,
            snapshot=snapshot,
            transactions=transactions,
            heartbeat_ms=limits.HEARTBEAT_MS,
        )
        return AsyncSubscription(self._gateway, Feed(self._gateway, request).read)

    def lock(self, name: Key, *, ttl: Duration = limits.LOCK_TTL_DEFAULT, timeout: Duration | None = None) -> AsyncLock:
        """Returns a lock that is not yet acquired. It expires `ttl` seconds after its holder has crashed.

        `timeout` limits the wait for the lock, which by default is unlimited.
        """
        return AsyncLock(self._gateway, self._tenures, name, ttl, timeout)
