"""Detects a store that has stopped responding, and ends the calls that wait for it.

Pings cannot do that: a proxy may acknowledge them in the store's place, and on a slow link they wait behind
large messages. gRPC does not report the progress of a message, so the last probe uses a second connection.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable

import grpc

from skerry import _limits as limits
from skerry._errors import SkerryError
from skerry._runtime import Tasks, now, wait_until
from skerry._transport import Transport


class Liveness:
    def __init__(
        self,
        address: str,
        channel: grpc.aio.Channel,
        transport: Transport,
        tasks: Tasks,
        is_waiting: Callable[[], bool],
        on_silence: Callable[[], None],
    ) -> None:
        self.address = address
        self.heard_at = 0.0
        self.calls: set[GuardedCall] = set()
        self.long_streams = 0
        self._channel = channel
        self._second_channel: grpc.aio.Channel | None = None
        self._transport = transport
        self._tasks = tasks
        self._is_waiting = is_waiting
        self._on_silence = on_silence
        self._task: asyncio.Task[None] | None = None

    def watch(self) -> None:
        """Checks the store for as long as anything waits for it."""
        if (self._task is None or self._task.done()) and not self._tasks.is_closed:
            self._task = self._tasks.spawn(self._run())

    async def _run(self) -> None:
        since = now()
        while self.calls or self._is_waiting():
            heard_at = self.heard_at
            await asyncio.sleep(max(since, heard_at) + limits.SILENCE_MAX - now())
            if self.heard_at == heard_at:
                await self._probe(self._channel, limits.PROBE_TIMEOUT)
            if self.heard_at == heard_at:
                self._second_channel = self._second_channel or self._transport.open(self.address)
                await self._probe(self._second_channel, limits.SECOND_PROBE_TIMEOUT)
            if self.heard_at == heard_at:
                self._on_silence()
                for call in self.calls:
                    call.abandon()
                since = now()

    async def _probe(self, channel: grpc.aio.Channel, timeout: float) -> None:
        check = channel.unary_unary("/grpc.health.v1.Health/Check", bytes, bytes)
        try:
            await check(b"", timeout=timeout, wait_for_ready=True)
        except grpc.aio.AioRpcError as error:
            # Any other error is a response too.
            if error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE):
                return
        self.heard_at = now()

    async def close(self) -> None:
        if self._second_channel is not None:
            await self._second_channel.close(None)


class GuardedCall:
    """A call of the Gateway service, whose waits fail when its store falls silent. It must be closed."""

    def __init__(self, liveness: Liveness, *, is_long: bool, is_urgent: bool = False) -> None:
        if is_long and not is_urgent and liveness.long_streams >= limits.LONG_STREAMS_MAX:
            message = (
                f"a client can have {limits.LONG_STREAMS_MAX} watches, feeds, locks, consumers and transactions "
                "at each store: "
                "watch several keys in one call, or use several clients"
            )
            raise SkerryError("CLIENT_OVERLOADED", message, retryable=True, details={"limit": "streams"})
        self._liveness = liveness
        self._is_long = is_long
        self._abandoned: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        liveness.long_streams += is_long
        liveness.calls.add(self)
        liveness.watch()

    async def wait[T](self, response: Awaitable[T], is_write: bool = False) -> T:
        task = asyncio.ensure_future(response)
        try:
            await wait_until(math.inf, task, self._abandoned)
            if task.done():
                result = task.result()
                self._liveness.heard_at = now()
                return result
        finally:
            task.cancel()
        message = f"the store at {self._liveness.address} has stopped responding"
        raise SkerryError("STORE_UNAVAILABLE", message, may_be_applied=is_write, retryable=not is_write)

    def abandon(self) -> None:
        if not self._abandoned.done():
            self._abandoned.set_result(None)

    def close(self) -> None:
        if self in self._liveness.calls:
            self._liveness.calls.remove(self)
            self._liveness.long_streams -= self._is_long
