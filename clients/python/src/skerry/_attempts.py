"""The stream of a transaction. The store retries, queues and commits, and asks for each attempt.

Both clients run the same loop: begin_attempt(), the caller's function, and finish_attempt(). Only the
function runs outside the event loop of the blocking client.
"""

import asyncio
import uuid
from collections import deque
from typing import TypeAlias

from skerry import _limits as limits
from skerry._arguments import Duration
from skerry._duplex import Duplex
from skerry._errors import SkerryError, closed_error, final_error, invalid_argument, timeout_error
from skerry._gateway import Failover, Gateway
from skerry._lease import LeasedPut, write_leased
from skerry._nested_writes import ReadSet
from skerry._proto import gateway_pb2 as pb
from skerry._reads import to_entry
from skerry._runtime import now, shared_result

Write: TypeAlias = pb.Mutation | pb.NewMessage | pb.HeldLock
_Stream: TypeAlias = Duplex[pb.TransactionResponse]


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

    def __init__(self, run: "Run", stream: _Stream, reads: ReadSet, first: pb.TransactionAttempt) -> None:
        self.gateway = run.gateway
        self.is_read_only = run.is_read_only
        self.stream = stream
        self.reads = reads
        self.declared = to_entry(first.results[0]) if first.results else None
        """The entry of the key of update()."""
        self.leases: dict[bytes, LeasedPut] = {}
        self.has_written = self.is_ended = self.is_commit_sent = False
        self.calls = 0
        # Each of these ends the attempt: the request for the next one, and an error of the stream.
        self.next: pb.TransactionAttempt | None = None
        self.failure: SkerryError | None = None
        self._deadline = run.deadline
        self._unsent: deque[Write] = deque()
        self._requesting = asyncio.Lock()

    def check_open(self) -> None:
        if self.is_ended:
            message = "the transaction has ended: use tx only until its function returns"
            raise invalid_argument("transaction", "TRANSACTION_ENDED", message)
        if self.next is not None:
            raise SkerryError("ABORTED", "the attempt had a conflict, and the function will run again", retryable=True)
        if (error := self.reads.misuse or self.failure) is not None:
            raise SkerryError(error.code, error.message, retryable=error.retryable, details=error.details)

    def buffer(self, write: Write) -> None:
        self.check_open()
        if not isinstance(write, pb.HeldLock):
            if self.is_read_only:
                raise invalid_argument(
                    "read_only", "READ_ONLY", "the transaction is read-only: omit read_only to write"
                )
            self.has_written = True
        self._unsent.append(write)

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

    async def exchange(self, request: pb.TransactionRequest) -> pb.TransactionResponse:
        """Sends the buffered writes and a request. The response is empty if the attempt has ended."""
        async with self._requesting:
            while self.next is None and self.failure is None:
                message = pb.TransactionRequest() if request.rollback else self._take_writes()
                is_last = request.rollback or not self._unsent
                message.MergeFrom(request if is_last else pb.TransactionRequest(flush=True))
                try:
                    if self.stream.ended.done() or now() >= self._deadline:
                        raise self.stream.to_error() if self.stream.ended.done() else timeout_error(None, False)
                    self.is_commit_sent = message.commit
                    response = await self.stream.send(message, self._deadline)
                except SkerryError as error:
                    self.failure = error
                    break
                if response.HasField("attempt"):
                    self.next = response.attempt
                elif is_last:
                    return response
        return pb.TransactionResponse()

    def _take_writes(self) -> pb.TransactionRequest:
        request, size = pb.TransactionRequest(), 0
        for _ in range(min(len(self._unsent), limits.REQUEST_WRITES_MAX)):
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

    async def begin_attempt(self) -> Attempt:
        last = self._last
        if last is not None and last.next is not None:
            stream, first = last.stream, last.next
        else:
            await self.gateway.cluster.open(self.deadline)
            stream, first = await self.gateway.cluster.tasks.run(self._open_in_turn())
        reads = ReadSet(self.gateway.cluster, None if last is None else last.reads)
        reads.keys.update(self._keys)
        self._last = Attempt(self, stream, reads, first)
        return self._last

    async def _open_in_turn(self) -> tuple[_Stream, pb.TransactionAttempt]:
        """The function runs outside the gate, because it may take long or make calls of its own."""
        async with self.gateway.gates.entered(self.deadline, self._keys):
            return await self._open()

    async def _open(self) -> tuple[_Stream, pb.TransactionAttempt]:
        while now() < self.deadline:
            try:
                store = await self._failover.find_store(self.deadline)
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
                self.close()
                raise
        raise timeout_error(self._failover.last_error, may_be_applied=False)

    async def _recover(self, error: SkerryError) -> None:
        """Follows a failure that has written nothing. It raises unless another store should be tried."""
        self.close()
        if error.may_be_applied:
            error = SkerryError("STORE_UNAVAILABLE", error.message, retryable=True, details=error.details)
        # The store's deadline is that of the call, so no time is left for another store.
        if error.code == "DEADLINE_EXCEEDED" or not await self._failover.recover(error, self.deadline):
            raise error

    async def finish_attempt(self, attempt: Attempt, has_raised: bool) -> bool:
        """Returns true if the function's result or exception is final, and false if it must run again."""
        attempt.is_ended = True
        if attempt.reads.misuse is not None:
            raise attempt.reads.misuse
        if attempt.calls and not has_raised:
            raise missing_await_error()
        if self.gateway.cluster.tasks.is_closed:
            raise closed_error()
        if now() >= self.deadline and attempt.failure is None:
            raise callback_timeout_error()
        is_write = attempt.has_written and not has_raised
        return await self.gateway.cluster.tasks.run(self._finish(attempt, has_raised), is_write)

    async def _finish(self, attempt: Attempt, has_raised: bool) -> bool:
        if has_raised:
            # The exception may be the result of inconsistent reads. The store then asks for another attempt.
            is_final = (await attempt.exchange(pb.TransactionRequest(rollback=True))).rolled_back
        else:
            revision = await write_leased(attempt.leases, self.deadline, lambda: self._commit(attempt), _or_zero)
            is_final, self.revision = revision is not None, revision or 0
        if is_final:
            self.stream, tasks = None, self.gateway.cluster.tasks
            ending = tasks.spawn(attempt.stream.finish(now() + limits.LOCK_RELEASE_TIMEOUT))
            ending.add_done_callback(lambda _: attempt.stream.close())
        elif attempt.next is None:
            await self._recover(attempt.failure or SkerryError("INTERNAL", "the store sent an unexpected response"))
        return is_final

    async def _commit(self, attempt: Attempt) -> int | None:
        """Returns the revision, or None if the attempt has not committed and no longer can."""
        response = await attempt.exchange(pb.TransactionRequest(commit=True))
        if response.HasField("committed"):
            return response.committed.revision
        if (
            attempt.failure is None
            or not (attempt.is_commit_sent and attempt.has_written)
            or attempt.stream.is_rejected
        ):
            return None
        self.close()
        self.gateway.leave(attempt.stream.store)
        request = pb.ResolveTransactionRequest(keyspace=self.gateway.cluster.keyspace, transaction_id=self._id)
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
            self._last.is_ended = True
        if self.stream is not None:
            self.stream.close()
            self.stream = None
