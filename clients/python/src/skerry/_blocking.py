"""The blocking client. Its calls run in an AsyncClient on one background thread, which batches them."""

import asyncio
import atexit
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from skerry import _limits as limits
from skerry._arguments import OMITTED, Duration, Omitted, check_function, to_range
from skerry._async_client import AsyncClient
from skerry._atomic import AtomicBuilder, AtomicResult
from skerry._attempts import Run
from skerry._background import background as _background
from skerry._blocking_recipes import Lease, Queue, Transaction, iterate_pages, reject_coroutine, run_transaction
from skerry._keys import Key
from skerry._lease import BaseLease
from skerry._lock import AsyncLock
from skerry._lock_holders import LockHolder
from skerry._nested_writes import check_write
from skerry._runtime import Process
from skerry._subscriptions import AsyncSubscription, Change, ChangeBatch
from skerry._transport import Tls
from skerry._values import Entry

_run = _background.run
_open_clients: set[AsyncClient] = set()


@atexit.register
def _close_clients() -> None:
    """Releases the locks and leases of unclosed clients, while the background thread still runs."""
    for client in list(_open_clients):
        _close(client)


def _close(client: AsyncClient) -> None:
    if _background.loop is None or Process.is_forked:
        # Either no call has been made, and starting the thread now would prevent a later fork, or the
        # connections belong to the parent.
        client._cluster.tasks.is_closed = True
        _open_clients.discard(client)
    else:
        _background.clean_up(_close_now(client))


async def _close_now(client: AsyncClient) -> None:
    await client.close()
    _open_clients.discard(client)


def _abandon(client: AsyncClient) -> None:
    """Closes a Client that was collected. It may run in any thread, so it must not wait."""
    if _background.loop is None or Process.is_forked:
        _open_clients.discard(client)
    elif client in _open_clients:
        asyncio.run_coroutine_threadsafe(_close_after_locks(client), _background.loop)


async def _close_after_locks(client: AsyncClient) -> None:
    # A program may hold a lock or lease for the rest of its life, and keep no reference to it.
    if client._holdings:
        await asyncio.wait([holding.finished for holding in client._holdings])
    await _close_now(client)


class Atomic(AtomicBuilder):
    def __init__(self, owner: Client) -> None:
        super().__init__(owner._client._gateway)
        self._owner = owner

    def commit(self, *, timeout: Duration | None = None) -> AtomicResult:
        """Applies all mutations if all checks pass. Each call is a write of its own."""
        return _run(self._commit(timeout))


class Subscription[T]:
    """An iterator over a watch or a change feed. `with` starts it and closes it. See AsyncSubscription."""

    def __init__(self, owner: Client, subscription: AsyncSubscription[T]) -> None:
        self._owner = owner
        self._subscription = subscription

    def next(self, timeout: Duration | None = None) -> T | None:
        """Returns the next item, or None if `timeout` seconds pass or the subscription is closed."""
        return _run(self._subscription.next(timeout))

    def close(self) -> None:
        """Ends the iteration, also for a thread that is waiting for the next item."""
        _background.clean_up(self._subscription.aclose())

    def __iter__(self) -> Subscription[T]:
        return self

    def __next__(self) -> T:
        item = self.next()
        if item is None:
            raise StopIteration
        return item

    def __enter__(self) -> Subscription[T]:
        _run(self._subscription.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Lock:
    """A lock that the background thread keeps alive. `with` acquires and releases it. See AsyncLock."""

    def __init__(self, owner: Client, lock: AsyncLock) -> None:
        self.name = lock.name
        self._owner = owner
        self._lock = lock

    @property
    def token(self) -> int:
        """The fencing token of the latest acquisition. Each holder has a higher one than all before it."""
        return self._lock.token

    @property
    def held(self) -> bool:
        """It becomes false before another client can acquire the lock, even if this process was paused."""
        return self._lock.held

    def acquire(self, *, wait: bool = True) -> bool:
        """Waits for the lock. Without `wait`, it returns false if another caller holds the lock."""
        try:
            return _run(self._lock._acquire(wait, threading.current_thread()))
        except KeyboardInterrupt, SystemExit:
            _run(self._lock._undo_acquire(threading.current_thread()))
            raise

    def release(self) -> None:
        """Releases the lock if it is held. If no store responds, the lock expires after its TTL."""
        _background.clean_up(self._lock._release(threading.current_thread()))

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until the lock is lost or released. Returns false if `timeout` seconds pass first."""
        return _run(self._lock.wait_lost(timeout))

    def __enter__(self) -> Lock:
        self.acquire()
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        _background.clean_up(self._lock.__aexit__(error_type))


class Client:
    """A client of one keyspace, which any number of threads can share. AsyncClient describes its calls.

    A write that a KeyboardInterrupt has ended may still be applied.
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
        self._client = AsyncClient(placement, keyspace=keyspace, timeout=timeout, tls=tls, token=token)
        _open_clients.add(self._client)
        # The objects that a client returns refer to it, so that it outlives them.
        weakref.finalize(self, _abandon, self._client).atexit = False

    def connect(self) -> None:
        """Finds the keyspace and its routes, so that a wrong address or token is reported now."""
        _run(self._client.connect())

    def close(self) -> None:
        """Releases the locks and leases, and fails the unfinished calls with CLIENT_CLOSED."""
        _close(self._client)

    def __enter__(self) -> Client:
        try:
            self.connect()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def get(self, key: Key, *, timeout: Duration | None = None) -> Entry | None:
        """Returns the entry, or None if the key does not exist. The read is linearizable."""
        return _run(self._client.get(key, timeout=timeout))

    def get_many(self, keys: Iterable[Key], *, timeout: Duration | None = None) -> list[Entry | None]:
        """Returns an entry or None for each key, as they were at one instant."""
        # An iterator may run the caller's code, which belongs in the caller's thread.
        listed = list(keys) if isinstance(keys, Iterable) and not isinstance(keys, (str, bytes, tuple)) else keys
        return _run(self._client.get_many(listed, timeout=timeout))

    def put(
        self,
        key: Key,
        value: object,
        *,
        ttl: Duration | None = None,
        lease: BaseLease | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Writes a value and returns its revision. Bytes are stored as they are, and other values as JSON."""
        return _run(self._client.put(key, value, ttl=ttl, lease=lease, timeout=timeout))

    def delete(self, key: Key, *, timeout: Duration | None = None) -> bool:
        """Removes an entry, and returns whether it existed."""
        return _run(self._client.delete(key, timeout=timeout))

    def increment(
        self,
        key: Key,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        keep_expiry: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Adds to a counter, which starts at 0, and returns its new value."""
        return _run(self._client.increment(key, by, ttl=ttl, keep_expiry=keep_expiry, timeout=timeout))

    def range(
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
    ) -> Iterator[Entry]:
        """Iterates over the entries with a prefix in [start, end). The pages are not one snapshot."""
        selection = to_range(prefix, start, end, full_scan)
        yield from iterate_pages(self._client._read_pages(selection, after, limit, reverse, keys_only, timeout))

    def count(
        self,
        prefix: Key | None = None,
        *,
        start: Key | None = None,
        end: Key | None = None,
        full_scan: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Counts the entries of a range without transferring them. The count is not a snapshot."""
        return _run(self._client.count(prefix, start=start, end=end, full_scan=full_scan, timeout=timeout))

    def delete_range(
        self,
        prefix: Key | Omitted = OMITTED,
        *,
        start: Key | Omitted = OMITTED,
        end: Key | Omitted = OMITTED,
        full_scan: bool = False,
        timeout: Duration | None = None,
    ) -> None:
        """Removes the entries of a range, which needs a prefix or a bound. It is atomic within each shard."""
        _run(self._client.delete_range(prefix, start=start, end=end, full_scan=full_scan, timeout=timeout))

    def transaction[T](
        self, body: Callable[[Transaction], T], *, read_only: bool = False, timeout: Duration | None = None
    ) -> T:
        """Runs `body` in this thread as a strictly serializable transaction, and returns its result.

        After a conflict, `body` runs again. The timeout cannot interrupt it, but ends the transaction.
        """
        check_function(body, "body")
        return run_transaction(Run(self._client._gateway, timeout, read_only, []), body)

    def transaction_with_revision[T](
        self, body: Callable[[Transaction], T], *, timeout: Duration | None = None
    ) -> tuple[T, int]:
        """Like transaction(), and also returns the revision of the writes, or 0 if there were none."""
        check_function(body, "body")
        run = Run(self._client._gateway, timeout, False, [])
        return run_transaction(run, body), run.revision

    def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        keep_expiry: bool | None = None,
        lease: BaseLease | None = None,
        timeout: Duration | None = None,
    ) -> Any:
        """Replaces a value, or None, with what `change` returns for it, and returns the new value."""
        return self.update_with_revision(key, change, ttl=ttl, keep_expiry=keep_expiry, lease=lease, timeout=timeout)[0]

    def update_with_revision(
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

        def body(tx: Transaction) -> Any:
            begun = tx._begin_change()
            return tx._replace(key, begun, reject_coroutine(change(begun.old), "change"), ttl, keep_expiry, lease)

        check_write(self._client._gateway)
        run = self._client._begin_update(key, change, timeout)
        return run_transaction(run, body), run.revision

    def queue(self, name: Key) -> Queue:
        """Returns a queue. Queues have their own namespace, in which "a" and ("a",) are the same name."""
        return Queue(self, self._client._gateway, name)

    def lease(self, ttl: Duration = limits.LOCK_TTL_DEFAULT) -> Lease:
        """Returns a lease, whose entries expire within `ttl` after this process has died or was cut off."""
        return Lease(self, self._client.lease(ttl))

    def atomic(self) -> Atomic:
        """Begins an atomic write, whose keys may be in any shards."""
        return Atomic(self)

    def watch(
        self,
        *keys: Key,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        full_scan: bool = False,
    ) -> Subscription[list[Change]]:
        """Delivers the current state of keys or of a range, and then its changes."""
        return Subscription(self, self._client.watch(*keys, prefix=prefix, start=start, end=end, full_scan=full_scan))

    def changes(
        self,
        prefix: Key | None = None,
        *,
        start: Key | None = None,
        end: Key | None = None,
        after: str | None = None,
        snapshot: bool = False,
        transactions: bool = False,
    ) -> Subscription[ChangeBatch]:
        """Delivers every change of a range at least once. The keyspace must keep a history."""
        return Subscription(
            self,
            self._client.changes(
                prefix, start=start, end=end, after=after, snapshot=snapshot, transactions=transactions
            ),
        )

    def lock(
        self,
        name: Key,
        *,
        ttl: Duration = limits.LOCK_TTL_DEFAULT,
        timeout: Duration | None = None,
        value: object = None,
    ) -> Lock:
        """Returns a lock that is not yet acquired. It expires `ttl` seconds after its holder has crashed."""
        return Lock(self, self._client.lock(name, ttl=ttl, timeout=timeout, value=value))

    def lock_holder(self, name: Key, *, timeout: Duration | None = None) -> LockHolder:
        """Returns who holds a lock. The result is false if the lock is free."""
        return _run(self._client.lock_holder(name, timeout=timeout))

    def watch_lock(self, name: Key) -> Subscription[LockHolder]:
        """Delivers the holder of a lock, and then its changes. Intermediate holders may be skipped."""
        return Subscription(self, self._client.watch_lock(name))
