"""The connection to one store, and its batch stream. It carries single attempts, and never retries."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from itertools import islice, takewhile

import grpc
from google.protobuf.message import Message

from skerry import _limits as limits
from skerry._liveness import Liveness
from skerry._load import LoadShedder, WaitQueue
from skerry._proto.kv_pb2 import BatchOp, BatchRequest, BatchResponse, BatchResult, WriteCommand
from skerry._retry import Failure
from skerry._routes import Shard
from skerry._runtime import Tasks, logger, now, wait_until
from skerry._transport import Transport

_WIRE_VERSION = 2
type _Stream = grpc.aio.StreamStreamCall[Message, BatchResponse]
type Outcome = BatchResult | Failure


class Attempt:
    __slots__ = ("deadline", "future", "request", "sent_at", "shard", "size")

    def __init__(
        self, future: asyncio.Future[Outcome], shard: Shard, request: bytes | WriteCommand, size: int, deadline: float
    ) -> None:
        self.future = future
        self.shard = shard
        self.request = request
        self.size = size
        self.deadline = deadline
        self.sent_at = 0.0

    def fail(self, kind_if_sent: str, message: str) -> None:
        if not self.future.done():
            self.future.set_result(Failure(kind_if_sent if self.sent_at else "unreachable", message))


class Store:
    def __init__(
        self,
        cluster_id: int,
        store_id: int,
        address: str,
        transport: Transport,
        tasks: Tasks,
        look_up: Callable[[bytes], object],
    ) -> None:
        self._look_up = look_up
        self.id = store_id
        self.address = address
        self.channel = transport.open(address)
        self.is_connected = False
        self.problem: str | None = None
        """Why the connection was lost, until the store responds again."""
        self._cluster_id = cluster_id
        self._metadata = transport.metadata
        self._tasks = tasks
        self._loop = asyncio.get_running_loop()
        self._task: asyncio.Task[str] | None = None
        self._is_closed = False
        self._reconnect_at = 0.0
        self._opened: asyncio.Future[None] = self._loop.create_future()
        self._last_id = 0
        # All attempts without an outcome, and the ids of those that have not been written.
        self._attempts: dict[int, Attempt] = {}
        self._unsent: deque[int] = deque()
        self._attempts_max = limits.IN_FLIGHT_OPERATIONS_MAX
        self._bytes = self._stalled_bytes = 0
        self._has_unsent = asyncio.Event()
        self._queue = WaitQueue(limits.WAITING_CALLS_MIN)
        self._is_ticking = False
        self._is_silent = False
        self.liveness = Liveness(address, self.channel, transport, tasks, self._is_waiting, self._leave_silent_store)

    def _is_waiting(self) -> bool:
        return self._is_ticking or (self._task is not None and not self.is_connected)

    def _leave_silent_store(self) -> None:
        if self._task is not None:
            self._is_silent = True
            self._task.cancel()

    def connect(self) -> None:
        """Opens the stream in the background, unless it is open or has just failed."""
        if self._task is None and not self._is_closed and now() >= self._reconnect_at:
            self._opened = self._loop.create_future()
            self._task = self._tasks.spawn(self._run())
            self._task.add_done_callback(self._end_stream)
            self.liveness.watch()

    async def wait_for_connection(self, deadline: float) -> bool:
        self.connect()
        if self._task is not None:
            await wait_until(deadline, self._opened, self._task)
        return self.is_connected and self._task is not None and not self._task.done()

    def is_full(self) -> bool:
        return (
            len(self._attempts) >= self._attempts_max
            or self._bytes >= limits.IN_FLIGHT_BYTES_MAX + self._stalled_bytes
            or bool(self._queue.waiters)
        )

    @property
    def shedder(self) -> LoadShedder:
        return self._queue.shedder

    def admits(self, timeout: float) -> bool:
        """Whether an operation may wait for capacity. If not, it must be refused.

        The lanes bound what each shard has here, so that happens only if many overload the store together.
        """
        return self._queue.shedder.admits(timeout, len(self._queue.waiters), len(self._attempts), now())

    def wait_for_capacity(self, size: int, deadline: float, is_continued: bool) -> asyncio.Future[bool]:
        """The result is true in the caller's turn, and false after the deadline or a lost connection."""
        return self._queue.join(size, deadline, math.inf if is_continued else now())

    def send(self, shard: Shard, request: bytes | WriteCommand, size: int, deadline: float) -> asyncio.Future[Outcome]:
        """Sends a get of a key, or a write. Cancelling the future withdraws an attempt that is unsent."""
        future: asyncio.Future[Outcome] = self._loop.create_future()
        if self._task is None:
            self.connect()
            if self._task is None:
                future.set_result(Failure("unreachable", self.problem or ""))
                return future
        self._last_id += 1
        self._attempts[self._last_id] = Attempt(future, shard, request, size, deadline)
        self._bytes += size
        if not self._unsent:
            self._has_unsent.set()
        self._unsent.append(self._last_id)
        if not self._is_ticking:
            self._schedule_tick()
            self.liveness.watch()
        return future

    async def _run(self) -> str:
        """Returns why the stream has ended."""
        stream: _Stream = self.channel.stream_stream(
            "/skerry.v1.Kv/Batch", BatchRequest.SerializeToString, BatchResponse.FromString
        )(metadata=self._metadata)
        writer = asyncio.create_task(self._write(stream))
        try:
            return await self._read(stream)
        except grpc.aio.AioRpcError as error:
            return error.details() or error.code().name
        finally:
            writer.cancel()
            stream.cancel()

    def _end_stream(self, task: asyncio.Task[str]) -> None:
        problem = "it has stopped responding" if self._is_silent else "the client closed the connection"
        if not task.cancelled():
            problem = repr(task.exception()) if task.exception() else task.result()
        if self.problem is None and (self._is_silent or not task.cancelled()):
            logger.warning("no connection to the store at %s: %s", self.address, problem)
        # A connection that was working is reopened at once, because the store may still be running.
        self._reconnect_at = 0 if self.is_connected else now() + limits.RECONNECT_FIRST
        self._task, self._is_silent = None, False
        self._disconnect(problem)

    async def _read(self, stream: _Stream) -> str:
        attempts = self._attempts
        while isinstance(response := await stream.read(), BatchResponse):
            self.liveness.heard_at = now()
            if not self.is_connected:
                if any(result.error.HasField("cluster_mismatch") for result in response.results):
                    return "the address belongs to a store of another cluster"
                if response.wire_version not in (0, _WIRE_VERSION):
                    return f"it uses the unsupported wire version {response.wire_version}"
                if self.problem is not None:
                    logger.info("reconnected to the store at %s", self.address)
                self.is_connected, self.problem = True, None
                self._opened.set_result(None)
            for result in response.results:
                attempt = attempts.pop(result.id, None)
                if attempt is not None:
                    self._bytes -= attempt.size
                    if not attempt.future.done():
                        attempt.future.set_result(result)
            self._queue.shedder.record_served(len(response.results), now())
            self._admit_waiters()
        return "it closed the stream"

    async def _write(self, stream: _Stream) -> None:
        # A store rejects an operation without a shard at once. Nothing else is written before that response,
        # so an attempt that fails at an unreachable store is known to have had no effect.
        probe = BatchOp(id=0, get=b"probe")
        try:
            await stream.write(
                BatchRequest(cluster_id=self._cluster_id, store_id=self.id, wire_version=_WIRE_VERSION, ops=[probe])
            )
            await asyncio.shield(self._opened)
            while True:
                await self._has_unsent.wait()
                # A message costs as much as many operations. Callers whose responses have just arrived from
                # other stores run first, which doubles the size of the batches without a timer.
                await asyncio.sleep(0)
                request = self._take_batch()
                if request.ops:
                    await stream.write(request)
        except grpc.aio.AioRpcError, asyncio.InvalidStateError:
            # The stream has ended, and its reader reports why.
            return

    def _take_batch(self) -> BatchRequest:
        request = BatchRequest(cluster_id=self._cluster_id, store_id=self.id)
        add, unsent, time, size = request.ops.add, self._unsent, now(), 0
        for _ in range(min(len(unsent), limits.BATCH_OPERATIONS_MAX)):
            attempt_id = unsent.popleft()
            attempt = self._attempts.get(attempt_id)
            if attempt is None or attempt.future.done() or attempt.deadline <= time:
                continue
            attempt.sent_at = time
            shard = attempt.shard
            op = add()
            op.id = attempt_id
            op.shard_id = shard.id
            op.conf_ver = shard.conf_ver
            op.version = shard.version
            op.timeout_ms = int((attempt.deadline - time) * 1000) + 1
            if isinstance(attempt.request, bytes):
                op.get = attempt.request
            else:
                op.write.CopyFrom(attempt.request)
            size += attempt.size
            if size >= limits.BATCH_BYTES_TARGET:
                break
        if not unsent:
            self._has_unsent.clear()
        return request

    def _admit_waiters(self) -> None:
        count, size, time = len(self._attempts), self._bytes, now()
        while count < self._attempts_max and size < limits.IN_FLIGHT_BYTES_MAX + self._stalled_bytes:
            if (admitted_size := self._queue.admit(time)) is None:
                return
            count, size = count + 1, size + admitted_size

    def _schedule_tick(self) -> None:
        self._is_ticking, self._queue.shedder.tick_scheduled_at = True, now()
        self._loop.call_later(limits.TICK, self._tick, now())

    def _tick(self, scheduled_at: float) -> None:
        """Ends the attempts that are cancelled, past their deadline, or waiting at a former leader."""
        time, ended = now(), []
        # After a pause of the event loop, responses that arrived in time get one tick to be read.
        expired_before = scheduled_at if time - scheduled_at > limits.LATE_TICK else time
        for attempt_id, attempt in self._attempts.items():
            if attempt.deadline <= expired_before or attempt.future.done():
                attempt.fail("undetermined", f"the store at {self.address} did not respond")
            elif attempt.shard.leader not in (0, self.id) and 0 < attempt.sent_at < time - limits.STRANDED_AFTER:
                attempt.fail("undetermined", f"the store at {self.address} lost the leadership before it responded")
            else:
                continue
            ended.append(attempt_id)
        for attempt_id in ended:
            self._bytes -= self._attempts.pop(attempt_id).size
        if len(self._unsent) > len(self._attempts):
            self._unsent = deque(one for one in self._unsent if one in self._attempts)
        self._look_for_new_leaders(time)
        self._queue.expire(time)
        self._adjust_capacity(time, scheduled_at)
        self._admit_waiters()
        self._is_ticking = False
        if self._attempts or self._queue.waiters:
            self._schedule_tick()

    def _look_for_new_leaders(self, time: float) -> None:
        """A frozen store names no successor, so placement is asked for those of the shards that wait longest."""
        since = time - limits.STRANDED_AFTER
        if self.liveness.heard_at > since:
            return
        waiting = takewhile(lambda one: 0 < one.sent_at < since, self._attempts.values())
        for start in islice({one.shard.start: None for one in waiting}, limits.STALLED_LOOKUPS_MAX):
            self._look_up(start)

    def _adjust_capacity(self, time: float, scheduled_at: float) -> None:
        shedder, least = self._queue.shedder, limits.IN_FLIGHT_OPERATIONS_MIN
        # An overload begins before any call has to wait.
        if len(self._attempts) >= least:
            shedder.record_pending(len(self._attempts) + len(self._queue.waiters), time)
        shedder.record_tick(time)
        sent_before, most = scheduled_at - limits.STALLED_AFTER, limits.IN_FLIGHT_OPERATIONS_MAX
        stalled = [one.size for one in takewhile(lambda one: 0 < one.sent_at < sent_before, self._attempts.values())]
        self._attempts_max = shedder.limit_running(least, most) + min(len(stalled), most)
        self._stalled_bytes = min(sum(stalled), limits.IN_FLIGHT_BYTES_MAX)

    def _disconnect(self, problem: str) -> None:
        self.is_connected, self.problem = False, f"no connection to the store at {self.address}: {problem}"
        for attempt in self._attempts.values():
            attempt.fail("connection_lost", self.problem)
        self._queue.turn_away()
        self._attempts.clear()
        self._unsent.clear()
        self._bytes = 0

    def retire(self) -> None:
        """Ends the stream and fails its attempts. The calls of the Gateway service continue."""
        self._is_closed = True
        if self._task is not None:
            self._task.cancel()
            self._task = None
        self._disconnect("the client closed the connection")
