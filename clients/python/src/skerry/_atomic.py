"""Atomic writes with checks, in any number of shards."""

import asyncio
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol, Self

from skerry._arguments import Duration, to_ttl_ms, to_whole_number
from skerry._commit import Commit
from skerry._errors import invalid_argument, timeout_error
from skerry._gateway import Gateway
from skerry._keys import Key, decode_key, encode_key
from skerry._lease import BaseLease, LeasedPut, to_expiry_ms, write_leased
from skerry._lease_inheritance import find_lease, inherit, keeps_expiry, may_be_leased
from skerry._limits import ATOMIC_TIMEOUT_MAX, MESSAGE_BYTES_MAX
from skerry._nested_writes import check_write
from skerry._proto.gateway_pb2 import (
    Entry,
    NewMessage,
    WriteAndEnqueueRequest,
    WriteAndEnqueueResponse,
    WriteRequest,
    WriteResponse,
)
from skerry._queue import BaseQueue, to_message
from skerry._runtime import now
from skerry._values import encode_counter, encode_value, message_from_row


class HeldLock(Protocol):
    """A lock, or any object with its name and fencing token, which may come from another process."""

    @property
    def name(self) -> Key: ...

    @property
    def token(self) -> int: ...


@dataclass(frozen=True, slots=True)
class AtomicResult:
    """The outcome of an atomic write. It is true if the write was applied."""

    applied: bool
    revision: int
    counters: Mapping[Key, int]
    """The new value of each counter that was incremented."""
    failed_checks: tuple[Key, ...]
    """Keys whose checks failed. Others may have failed too."""
    lost_locks: tuple[Key, ...]

    def __bool__(self) -> bool:
        return self.applied


class AtomicBuilder:
    """Collects the checks and mutations of an atomic write, which can change each key once."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._request = WriteRequest(keyspace=gateway.cluster.keyspace)
        self._messages: list[NewMessage] = []
        self._leases: dict[bytes, LeasedPut] = {}

    def check(self, key: Key, revision: int | None) -> Self:
        """Requires that the entry has this revision, or with None that it does not exist."""
        expected = 0 if revision is None else to_whole_number(revision, "revision", 0)
        self._request.checks.add(key=encode_key(key), revision=expected)
        return self

    def holding(self, lock: HeldLock) -> Self:
        """Requires that the lock is still held with its fencing token."""
        self._request.holding.add(name=encode_key(lock.name), token=to_whole_number(lock.token, "token", 1))
        return self

    def put(self, key: Key, value: object, *, ttl: Duration | None = None, lease: BaseLease | None = None) -> Self:
        encoded, (data, tag) = encode_key(key), encode_value(value)
        self._request.mutations.add(key=encoded, put=data, tag=tag, ttl_ms=to_expiry_ms(self._gateway, ttl, lease))
        if lease is not None:
            self._leases[encoded] = LeasedPut(lease, data, tag)
        return self

    def delete(self, key: Key) -> Self:
        self._request.mutations.add(key=encode_key(key), delete=True)
        return self

    def increment(self, key: Key, by: int = 1, *, ttl: Duration | None = None, keep_expiry: bool = False) -> Self:
        encode_counter(by, "by")
        self._request.mutations.add(key=encode_key(key), increment=by, ttl_ms=to_ttl_ms(ttl), keep_expiry=keep_expiry)
        return self

    def touch(self, key: Key, ttl: Duration | None) -> Self:
        """Sets the TTL of an existing entry, or with None removes it. The revision does not change."""
        self._request.mutations.add(key=encode_key(key), touch=True, ttl_ms=to_ttl_ms(ttl))
        return self

    def enqueue(self, queue: BaseQueue | Key, value: object, *, delay: Duration = 0) -> Self:
        """Adds a message to a queue, or to the queue with this name. A write can have up to 1,000."""
        self._messages.append(to_message(self._gateway, queue, value, delay))
        return self

    def __bool__(self) -> bool:
        raise invalid_argument("atomic", "NOT_COMMITTED", "an atomic write has no outcome until you call commit()")

    async def _commit(self, timeout: Duration | None) -> AtomicResult:
        if self._request.mutations or self._messages:
            check_write(self._gateway)
        if (seconds := self._gateway.to_timeout(timeout)) <= self._gateway.router.write_refusals.timeout:
            await self._gateway.router.write_refusals.refuse()
        deadline = now() + min(seconds, ATOMIC_TIMEOUT_MAX)
        request = WriteRequest()
        request.MergeFrom(self._request)
        messages = list(self._messages)
        if request.ByteSize() + sum(one.ByteSize() for one in messages) > MESSAGE_BYTES_MAX:
            message = f"an atomic write can have at most {MESSAGE_BYTES_MAX} bytes: divide it into several"
            raise invalid_argument("mutations", "BATCH_TOO_LARGE", message)
        if self._gateway.keepers and (inheriting := self._list_inheriting(request)):
            response = await self._write_inheriting(request, messages, inheriting, deadline)
        else:
            response = await self._write(request, messages, self._leases, deadline)
        results = zip(request.mutations, response.results, strict=False)
        return AtomicResult(
            response.applied,
            response.revision,
            {decode_key(one.key): result.counter for one, result in results if one.HasField("increment")},
            tuple(decode_key(request.checks[at].key) for at in response.failed_checks),
            tuple(decode_key(request.holding[at].name) for at in response.lost_locks),
        )

    def _list_inheriting(self, request: WriteRequest) -> list[int]:
        """Returns the indexes of the mutations that may inherit a lease."""
        mutations = enumerate(request.mutations)
        return [at for at, one in mutations if keeps_expiry(one) and may_be_leased(self._gateway, one.key)]

    async def _write_inheriting(
        self, request: WriteRequest, messages: list[NewMessage], indexes: list[int], deadline: float
    ) -> WriteResponse:
        """Adds a check for each of these mutations, and repeats the write until those checks pass."""
        turn = self._gateway.inheriting.setdefault(request.mutations[indexes[0]].key, asyncio.Lock())
        try:
            await asyncio.wait_for(turn.acquire(), deadline - now())
        except TimeoutError:
            raise timeout_error(None, may_be_applied=False) from None
        try:
            while True:
                checked, leases = WriteRequest(), dict(self._leases)
                checked.MergeFrom(request)
                for at in indexes:
                    key = checked.mutations[at].key
                    row = (await self._gateway.router.execute(key, None, 0, deadline - now())).get.row
                    entry = message_from_row(key, row) if row else Entry()
                    if (lease := await find_lease(self._gateway, key, entry, deadline)) is not None:
                        leases[key] = inherit(checked.mutations[at], lease)
                    checked.checks.add(key=key, revision=entry.revision)
                response = await self._write(checked, messages, leases, deadline)
                response.failed_checks[:] = [at for at in response.failed_checks if at < len(request.checks)]
                if response.applied or response.failed_checks or response.lost_locks:
                    return response
        finally:
            turn.release()

    async def _write(
        self, request: WriteRequest, messages: list[NewMessage], leases: Mapping[bytes, LeasedPut], deadline: float
    ) -> WriteResponse:
        response = await write_leased(
            leases,
            deadline,
            lambda: self._send(request, messages, deadline),
            lambda written: written.revision if written.applied else 0,
        )
        self._gateway.contention.record_failures(request.checks, response.failed_checks)
        return response

    async def _send(self, write: WriteRequest, messages: list[NewMessage], deadline: float) -> WriteResponse:
        if (written := await Commit(self._gateway, write, messages).send(deadline)) is not None:
            return written
        write.idempotency_key, timeout = str(uuid.uuid4()), deadline - now()
        # Every store has the older call.
        if not messages:
            return await self._gateway.call("Write", write, WriteResponse, timeout, is_write=True)
        request = WriteAndEnqueueRequest(write=write, messages=messages)
        response = await self._gateway.call("WriteAndEnqueue", request, WriteAndEnqueueResponse, timeout, is_write=True)
        return response.write


class AsyncAtomic(AtomicBuilder):
    async def commit(self, *, timeout: Duration | None = None) -> AtomicResult:
        """Applies all mutations if all checks pass. Each call is a write of its own."""
        return await self._commit(timeout)
