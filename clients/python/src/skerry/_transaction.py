"""What the function of a transaction sees, and how the asyncio client runs it."""

import asyncio
import enum
import inspect
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from contextlib import closing
from typing import Any, Final

from skerry._arguments import Duration, to_range, to_ttl_ms, to_whole_number
from skerry._atomic import HeldLock
from skerry._attempts import Attempt, Run, callback_timeout_error, missing_await_error
from skerry._change import ValueChange
from skerry._errors import closed_error, invalid_argument, timeout_error
from skerry._keys import Key, encode_key
from skerry._lease import BaseLease, to_expiry_ms
from skerry._proto import gateway_pb2 as pb
from skerry._queue import BaseQueue, to_message
from skerry._reads import encode_keys, read_many, read_pages
from skerry._runtime import now, wait_until
from skerry._values import Entry, encode_counter, encode_value


class _Deletion(enum.Enum):
    DELETE = enum.auto()


DELETE: Final = _Deletion.DELETE
"""The function of update() returns it to delete the entry."""


class BaseTransaction:
    """The writes of an attempt. They are buffered until the commit, so they are not awaited."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt

    def put(
        self,
        key: Key,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_expiry: bool = False,
        lease: BaseLease | None = None,
    ) -> None:
        """Writes a value. With `keep_expiry`, an existing entry keeps its expiry and its lease."""
        (data, tag), ttl_ms = encode_value(value), to_expiry_ms(self._attempt.gateway, ttl, lease, keep_expiry)
        self._attempt.buffer(
            pb.Mutation(key=encode_key(key), put=data, tag=tag, ttl_ms=ttl_ms, keep_expiry=keep_expiry), lease
        )

    def delete(self, key: Key) -> None:
        self._attempt.buffer(pb.Mutation(key=encode_key(key), delete=True))

    def increment(self, key: Key, by: int = 1, *, ttl: Duration | None = None, keep_expiry: bool = False) -> None:
        """Adds to a counter without reading it, so concurrent transactions do not conflict on it.

        Only a counter that is in a lease of this client is read.
        """
        encode_counter(by, "by")
        self._attempt.buffer(
            pb.Mutation(key=encode_key(key), increment=by, ttl_ms=to_ttl_ms(ttl), keep_expiry=keep_expiry)
        )

    def enqueue(self, queue: BaseQueue | Key, value: object, *, delay: Duration = 0) -> None:
        """Adds a message to a queue, or to the queue with this name, if the transaction commits."""
        self._attempt.buffer(to_message(self._attempt.gateway, queue, value, delay))

    def holding(self, lock: HeldLock) -> None:
        """Commits only if the lock is still held. Otherwise the transaction raises LockLostError."""
        self._attempt.buffer(pb.HeldLock(name=encode_key(lock.name), token=to_whole_number(lock.token, "token", 1)))

    def _begin_change(self) -> ValueChange:
        return ValueChange(self._attempt.declared)

    def _replace(
        self,
        key: Key,
        change: ValueChange,
        value: object,
        ttl: Duration | None,
        keep_expiry: bool | None,
        lease: BaseLease | None,
    ) -> Any:
        """Writes what the function of update() has returned, and returns the result of update()."""
        if value is DELETE:
            self.delete(key)
            return None
        if value is None:
            message = "the function of update() returned None: return the new value, or skerry.DELETE"
            raise invalid_argument("change", "VALUE_MISSING", message)
        if keep_expiry is None:
            keep_expiry = ttl is None and lease is None
        self.put(key, change.encode(value), ttl=ttl, keep_expiry=keep_expiry, lease=lease)
        return value

    async def _get_many(self, keys: list[bytes]) -> list[Entry | None]:
        async def read(some: list[bytes]) -> pb.GetManyResponse:
            return (await self._attempt.read(pb.TransactionRequest(get_many=pb.GetManyRequest(keys=some)))).get_many

        return await read_many(read, keys)

    def _read_pages(
        self, selection: pb.KeyRange, after: Key | None, limit: int | None, reverse: bool, keys_only: bool
    ) -> AsyncGenerator[list[Entry]]:
        async def read(request: pb.RangeRequest) -> pb.RangeResponse:
            return (await self._attempt.read(pb.TransactionRequest(range=request))).range

        return read_pages(read, selection, after, limit, reverse, keys_only)

    async def _count(self, selection: pb.KeyRange) -> int:
        return (await self._attempt.read(pb.TransactionRequest(count=pb.CountRequest(range=selection)))).count.count


class AsyncTransaction(BaseTransaction):
    """One attempt of a transaction. Its reads see its own writes, whose revision is 0."""

    async def get(self, key: Key) -> Entry | None:
        return (await self._get_many([encode_key(key)]))[0]

    async def get_many(self, keys: Iterable[Key]) -> list[Entry | None]:
        """Reads several keys in one round trip."""
        return await self._get_many(encode_keys(keys))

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
    ) -> AsyncIterator[Entry]:
        """The transaction conflicts with any write to the pages that it has read, so set a `limit`."""
        async for page in self._read_pages(to_range(prefix, start, end, full_scan), after, limit, reverse, keys_only):
            for entry in page:
                yield entry

    async def count(
        self, prefix: Key | None = None, *, start: Key | None = None, end: Key | None = None, full_scan: bool = False
    ) -> int:
        """The transaction conflicts only with writes that change the count."""
        return await self._count(to_range(prefix, start, end, full_scan))


async def run_transaction(run: Run, body: Callable[[AsyncTransaction], Any], is_update: bool = False) -> Any:
    with closing(run):
        while True:
            attempt = await run.begin_attempt()
            function = await (_run_change if is_update else _run_function)(run, attempt, body)
            try:
                result = function.result()
            except Exception:
                if await run.finish_attempt(attempt, has_raised=True):
                    raise
            else:
                if inspect.iscoroutine(result):
                    result.close()
                    raise missing_await_error()
                if await run.finish_attempt(attempt, has_raised=False):
                    return result


async def _run_change(run: Run, attempt: Attempt, body: Callable[[AsyncTransaction], Any]) -> asyncio.Future[Any]:
    """The function of update() makes no calls of its transaction, so it needs a task only if it is async."""
    outcome = asyncio.get_running_loop().create_future()
    try:
        with attempt.callback.entered():
            result = body(AsyncTransaction(attempt))
    except Exception as error:
        outcome.set_exception(error)
    else:
        if inspect.isawaitable(result):
            return await _run_function(run, attempt, lambda _: result)
        outcome.set_result(result)
    attempt.callback.is_running = False
    return outcome


async def _run_function(run: Run, attempt: Attempt, body: Callable[[AsyncTransaction], Any]) -> asyncio.Future[Any]:
    """Returns the finished task of the function, or cancels it at the deadline and when the client closes."""

    async def call() -> Any:
        with attempt.callback.running():
            result = body(AsyncTransaction(attempt))
            return await result if inspect.isawaitable(result) else result

    tasks = run.gateway.cluster.tasks
    timer = tasks.spawn(asyncio.sleep(run.deadline - now()))
    function = asyncio.create_task(call())
    try:
        await wait_until(math.inf, function, timer)
        if function.done():
            return function
        if tasks.is_closed:
            raise closed_error()
        if not attempt.calls:
            raise callback_timeout_error()
        raise timeout_error(attempt.failure, may_be_applied=False)
    finally:
        timer.cancel()
        if function.cancel():
            run.close()
            # The error of the call supersedes what the function raises while it is being cancelled.
            await asyncio.gather(function, return_exceptions=True)
