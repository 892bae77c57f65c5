"""The attempts of a transaction.

The first is usually local. After that a store retries, queues and commits, and asks for each attempt.

Both clients run the same loop: begin_attempt(), the caller's function, and finish_attempt(). Only the
function runs outside the event loop of the blocking client.
"""

import asyncio
import uuid
from collections import deque

from skerry import _limits as limits
from skerry._arguments import Duration
from skerry._duplex import Duplex
from skerry._errors import SkerryError, closed_error, final_error, invalid_argument, timeout_error
from skerry._gateway import Failover, Gateway
from skerry._gateway_lanes import find_shards
from skerry._lease import BaseLease, LeasedPut, write_leased
from skerry._lease_inheritance import find_lease, inherit, keeps_expiry, may_be_leased
from skerry._local_attempt import LocalAttempt, Write, conflict_error
from skerry._nested_writes import Callback, nested_write_error
from skerry._proto import gateway_pb2 as pb
from skerry._reads import to_entry
from skerry._runtime import now, shared_result
from skerry._tickets import TICKET_EXPIRED

type _Stream = Duplex[pb.TransactionResponse]


def missing_await_error() -> SkerryError:
    message = (
        "the function returned before a call of its transaction had finished, so nothing was written: "
        "await every call, and wait for the tasks and threads that the function starts"
    )
    return invalid_argument("body", "MISSING_AWAIT", message)


def callback_timeout_error() -> SkerryError:
    message = (
        "the function of the transaction did not return in time, so nothing was written: "
        "move slow calls out of it, or raise the timeout"
    )
    return SkerryError("DEADLINE_EXCEEDED", message, retryable=True, details={"reason": "CALLBACK_TIMEOUT"})


def _or_zero(revision: int | None) -> int:
    return revision or 0


class Attempt:
    """One run of the function. Any thread may buffer a write."""

    def __init__(self, run: Run, server: _Stream | LocalAttempt, first: pb.TransactionAttempt) -> None:
        self.gateway = run.gateway
        self.is_read_only = run.is_read_only
        self.server = server
        self.written_key: bytes | None = None
        self.counters: list[bytes] = []
        """The keys of the first increments, which are the candidates for the key of a ticket."""
        self.callback = Callback(run.gateway)
        self.declared = to_entry(first.results[0]) if first.results else None
        """The entry of the key of update()."""
        self.leases: dict[bytes, LeasedPut] = {}
        self.has_written = self.is_ended = self.is_commit_sent = False
        self.calls = 0
        # Each of these ends the attempt: the request for the next one, and an error of the stream.
        self.next: pb.TransactionAttempt | None = None
        self.failure: SkerryError | None = None
        self._deadline = run.deadline
        self._open_stream = run.open_stream
        self._unsent: deque[Write] = deque()
        # The unsent mutations that may inherit a lease, and the keys whose expiry the attempt has replaced.
        self._inheriting: dict[bytes, list[pb.Mutation]] = {}
        self._replaced: set[bytes] = set()
        self._requesting = asyncio.Lock()

    def check_open(self) -> None:
        if self.is_ended:
            message = "the transaction has ended: use tx only until its function returns"
            raise invalid_argument("transaction", "TRANSACTION_ENDED", message)
        if self.next is not None:
            raise conflict_error()
        if self.callback.has_nested_write:
            raise nested_write_error()
        if (error := self.failure) is not None:
            raise SkerryError(error.code, error.message, retryable=error.retryable, details=error.details)

    def buffer(self, write: Write, lease: BaseLease | None = None) -> None:
        self.check_open()
        if not isinstance(write, pb.HeldLock):
            if self.is_read_only:
                raise invalid_argument(
                    "read_only", "READ_ONLY", "the transaction is read-only: omit read_only to write"
                )
            self.callback.check_own_write()
            self.has_written = True
        if isinstance(write, pb.Mutation):
            self._record_expiry(write, lease)
            self.written_key = write.key
            if write.HasField("increment") and len(self.counters) < limits.COUNTED_KEYS_MAX:
                self.counters.append(write.key)
        self._unsent.append(write)

    def _record_expiry(self, mutation: pb.Mutation, lease: BaseLease | None) -> None:
        key = mutation.key
        if not keeps_expiry(mutation):
            self._replaced.add(key)
            self._inheriting.pop(key, None)
            self.leases.pop(key, None)
            if lease is not None:
                self.leases[key] = LeasedPut(lease, mutation.put, mutation.tag)
        elif (earlier := self.leases.get(key)) is not None:
            self.leases[key] = inherit(mutation, earlier.lease, earlier.is_inherited)
        elif self.gateway.keepers and key not in self._replaced:
            self._inheriting.setdefault(key, []).append(mutation)

    async def inherit_leases(self) -> None:
        """Must precede the sending of writes. It reads through the transaction, whose commit validates the entries."""
        while self._inheriting:
            key = next(iter(self._inheriting))
            lease = None
            if may_be_leased(self.gateway, key):
                request = pb.TransactionRequest(get_many=pb.GetManyRequest(keys=[key]))
                for result in (await self._exchange(request, has_writes=False)).get_many.results:
                    lease = await find_lease(self.gateway, key, result.entry, self._deadline)
            for mutation in self._inheriting.pop(key, ()):
                if lease is not None:
                    self.leases[key] = inherit(mutation, lease)

    async def read(self, request: pb.TransactionRequest) -> pb.TransactionResponse:
        self.gateway.cluster.tasks.check_loop()
        self.check_open()
        # The exchange outlives a cancelled caller, so that the next request does not get its response.
        exchange = self.gateway.cluster.tasks.spawn(self.exchange(request))
        self.calls += 1
        try:
            await asyncio.wait([exchange])
        finally:
            self.calls -= 1
        response = shared_result(exchange)
        self.check_open()
        return response

    async def serve_locally(
        self, request: pb.TransactionRequest, has_writes: bool = True
    ) -> pb.TransactionResponse | None:
        """Returns None if the attempt has failed, or if the request is for the stream, which is then open."""
        async with self._requesting:
            if self.failure is not None or not isinstance(local := self.server, LocalAttempt):
                return None
            try:
                if (response := await local.serve(request, list(self._unsent) if has_writes else [])) is not None:
                    return response
                self.server, _ = await self.gateway.cluster.tasks.run(self._open_stream())
                await local.repeat_reads(self.server)
            except SkerryError as error:
                if error.may_be_applied and isinstance(self.server, LocalAttempt):
                    raise
                self.failure = error
            return None

    async def exchange(self, request: pb.TransactionRequest) -> pb.TransactionResponse:
        """Sends the buffered writes and a request. The response is empty if the attempt has ended."""
        if not request.rollback:
            await self.inherit_leases()
        return await self._exchange(request, has_writes=not request.rollback)

    async def _exchange(self, request: pb.TransactionRequest, has_writes: bool) -> pb.TransactionResponse:
        if (served := await self.serve_locally(request, has_writes)) is not None:
            return served
        async with self._requesting:
            while self.next is None and self.failure is None and isinstance(stream := self.server, Duplex):
                message = self._take_writes() if has_writes else pb.TransactionRequest()
                is_last = not has_writes or not self._unsent or self._is_undecided(self._unsent[0])
                message.MergeFrom(request if is_last else pb.TransactionRequest(flush=True))
                try:
                    if stream.ended.done() or now() >= self._deadline:
                        raise stream.to_error() if stream.ended.done() else timeout_error(None, False)
                    self.is_commit_sent = message.commit
                    response = await stream.send(message, self._deadline)
                except SkerryError as error:
                    self.failure = error
                    break
                if response.HasField("attempt"):
                    self.next = response.attempt
                elif is_last:
                    return response
        return pb.TransactionResponse()

    def _is_undecided(self, write: Write) -> bool:
        """A write that was buffered while a read was in flight waits for the next request, and so for its lease."""
        return isinstance(write, pb.Mutation) and any(write is one for one in self._inheriting.get(write.key, ()))

    def _take_writes(self) -> pb.TransactionRequest:
        request, size = pb.TransactionRequest(), 0
        for _ in range(min(len(self._unsent), limits.REQUEST_WRITES_MAX)):
            if self._is_undecided(self._unsent[0]):
                break
            write = self._unsent.popleft()
            if isinstance(write, pb.Mutation):
                request.mutations.append(write)
            elif isinstance(write, pb.NewMessage):
                request.messages.append(write)
            else:
                request.holding.append(write)
            if (size := size + write.ByteSize()) >= limits.BATCH_BYTES_TARGET:
                break
        return request


class Run:
    """One call of transaction() or update(), with all of its attempts. It must be closed."""

    def __init__(self, gateway: Gateway, timeout: Duration | None, is_read_only: bool, keys: list[bytes]) -> None:
        self.gateway = gateway
        self.deadline = now() + min(gateway.to_timeout(timeout), limits.ATOMIC_TIMEOUT_MAX)
        self.is_read_only = is_read_only
        self.stream: _Stream | None = None
        self.revision = 0
        """The revision of the commit, or 0 if it has written nothing."""
        self._keys = keys
        self._failover = Failover(gateway, is_refusable=True)
        self._id = ""
        self._last: Attempt | None = None
        self._counted: list[bytes] = []
        self._needs_record = self._is_closed = self._is_local_update = False

    @property
    def is_open(self) -> bool:
        return not self._is_closed

    async def begin_attempt(self) -> Attempt:
        last = self._last
        server: _Stream | LocalAttempt
        if last is not None and last.next is not None:
            server, first = last.server, last.next
        else:
            await self.gateway.cluster.open(self.deadline)
            if last is None and await self._begin_locally():
                server = LocalAttempt(self.gateway, self.deadline)
                first = pb.TransactionAttempt(results=await server.read(self._keys))
            else:
                server, first = await self.gateway.cluster.tasks.run(self.open_stream())
        self._last = Attempt(self, server, first)
        return self._last

    async def _begin_locally(self) -> bool:
        """Returns false for an update that must queue for its key."""
        if not self._keys:
            return True
        self._counted, (key,), contention = self._keys, self._keys, self.gateway.contention
        if contention.count_updates(key, 1) <= limits.LOCAL_UPDATES_MAX:
            self._is_local_update = await contention.begin_local(key, self.deadline)
        return self._is_local_update

    async def open_stream(self) -> tuple[_Stream, pb.TransactionAttempt]:
        """The function runs outside the gate, because it may take long or make calls of its own."""
        async with self.gateway.lanes.entered(self.deadline, self._keys, find_shards(self.gateway.cluster, self._keys)):
            return await self._open()

    async def _open(self) -> tuple[_Stream, pb.TransactionAttempt]:
        while now() < self.deadline:
            try:
                store = await self._failover.find_store(self.deadline)
                if self._is_closed:
                    # A read that outlives its function must not open a stream that nothing would close.
                    raise missing_await_error()
                self._id, left = str(uuid.uuid4()), self.deadline - now()
                margin = min(limits.DEADLINE_MARGIN, left * limits.DEADLINE_MARGIN_SHARE)
                begin = pb.BeginTransaction(
                    keyspace=self.gateway.cluster.keyspace,
                    timeout_ms=max(1, int((left - margin) * 1000)),
                    transaction_id=self._id,
                    keys=self._keys,
                    read_only=self.is_read_only,
                    heartbeat_ms=limits.HEARTBEAT_MS,
                )
                stream = self.stream = Duplex(self.gateway, store, "Transaction", pb.TransactionResponse)
                return stream, (await stream.send(pb.TransactionRequest(begin=begin), self.deadline)).attempt
            except SkerryError as error:
                await self._recover(error)
            except asyncio.CancelledError:
                self._close_stream()
                raise
        raise timeout_error(self._failover.last_error, may_be_applied=False)

    async def _recover(self, error: SkerryError) -> None:
        """Follows a failure that has written nothing. It raises unless another store should be tried."""
        self._close_stream()
        if error.may_be_applied:
            error = SkerryError("STORE_UNAVAILABLE", error.message, retryable=True, details=error.details)
        # The store's deadline is that of the call, so no time is left for another store.
        if error.code == "DEADLINE_EXCEEDED" or not await self._failover.recover(error, self.deadline):
            raise error

    async def finish_attempt(self, attempt: Attempt, has_raised: bool) -> bool:
        """Returns true if the function's result or exception is final, and false if it must run again."""
        attempt.is_ended = True
        if attempt.callback.has_nested_write:
            raise nested_write_error()
        if attempt.calls and not has_raised:
            raise missing_await_error()
        if self.gateway.cluster.tasks.is_closed:
            raise closed_error()
        if now() >= self.deadline and attempt.failure is None:
            raise callback_timeout_error()
        # The router itself fails its calls when the client closes, which saves a task.
        if isinstance(attempt.server, LocalAttempt) and self._keys:
            return await self._finish(attempt, has_raised)
        is_write = attempt.has_written and not has_raised
        return await self.gateway.cluster.tasks.run(self._finish(attempt, has_raised), is_write)

    async def _finish(self, attempt: Attempt, has_raised: bool) -> bool:
        if has_raised:
            # The exception may be the result of inconsistent reads. The store then asks for another attempt.
            is_final = (await attempt.exchange(pb.TransactionRequest(rollback=True))).rolled_back
        else:
            await attempt.inherit_leases()
            revision = await write_leased(attempt.leases, self.deadline, lambda: self._commit(attempt), _or_zero)
            is_final, self.revision = revision is not None, revision or 0
        if is_final:
            if isinstance(stream := attempt.server, Duplex) and not self.gateway.cluster.tasks.is_closed:
                self.stream, tasks = None, self.gateway.cluster.tasks
                ending = tasks.spawn(stream.finish(now() + limits.LOCK_RELEASE_TIMEOUT))
                ending.add_done_callback(lambda _: stream.close())
            self.close()
        elif attempt.next is None:
            error = attempt.failure or SkerryError("INTERNAL", "the store sent an unexpected response")
            if error.reason == TICKET_EXPIRED:
                self._needs_record = True
                self._close_stream()
            elif isinstance(attempt.server, Duplex):
                await self._recover(error)
            # A local attempt has retried its requests, so only a conflict is worth another.
            elif error.code != "ABORTED":
                raise error
        return is_final

    async def _commit(self, attempt: Attempt) -> int | None:
        """Returns the revision, or None if the attempt has not committed and no longer can."""
        if (response := await attempt.serve_locally(pb.TransactionRequest(commit=True))) is not None:
            return response.committed.revision
        if not isinstance(stream := attempt.server, Duplex):
            return None
        key = None if self._needs_record else attempt.written_key
        if key is not None:
            key = self.gateway.tickets.uses.choose_key(attempt.counters, key)
        async with self.gateway.tickets.issued(key, self.deadline) as ticket:
            return await self._commit_at(stream, attempt, ticket)

    async def _commit_at(self, stream: _Stream, attempt: Attempt, ticket: pb.Ticket | None) -> int | None:
        response = await attempt.exchange(pb.TransactionRequest(commit=True, ticket=ticket))
        if response.HasField("committed"):
            return response.committed.revision
        if attempt.failure is None or not (attempt.is_commit_sent and attempt.has_written) or stream.is_rejected:
            return None
        self._close_stream()
        self.gateway.leave(stream.store)
        request = pb.ResolveTransactionRequest(
            keyspace=self.gateway.cluster.keyspace, transaction_id=self._id, ticket=ticket
        )
        left, each = self.deadline - now(), limits.RESOLVE_ATTEMPT_MAX
        try:
            outcome = await self.gateway.call(
                "ResolveTransaction", request, pb.ResolveTransactionResponse, left, each=each
            )
        except SkerryError as error:
            message = f"the commit failed ({attempt.failure.message}), and no store told its outcome ({error.code})"
            raise final_error(SkerryError("UNDETERMINED", message), may_be_applied=True) from error
        if not outcome.committed:
            attempt.failure = SkerryError("STORE_UNAVAILABLE", attempt.failure.message, retryable=True)
        return outcome.revision if outcome.committed else None

    def close(self) -> None:
        """Ends the stream, so that the store holds nothing for this transaction."""
        if self._last is not None:
            self._last.is_ended, self._last.callback.is_running = True, False
        for key in self._counted:
            self.gateway.contention.count_updates(key, -1)
            if self._is_local_update:
                self.gateway.contention.end_local(key)
        self._counted, self._is_closed = [], True
        self._close_stream()

    def _close_stream(self) -> None:
        if self.stream is not None:
            self.stream.close()
            self.stream = None
