"""A bidirectional stream of the Gateway service."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import grpc
from google.protobuf.message import Message

from skerry._errors import SkerryError
from skerry._gateway import SERVICE, Gateway, to_error
from skerry._liveness import GuardedCall
from skerry._proto.gateway_pb2 import ConsumeResponse, LockResponse, TransactionResponse
from skerry._runtime import now, wait_until
from skerry._store import Store
from skerry._transport import serialize


class Duplex[Response: (LockResponse, TransactionResponse, ConsumeResponse)]:
    """It is always being read, so that its end is noticed at once. It must be closed.

    The responses go to `on_response` if there is one, and otherwise to send(). Heartbeats are dropped.
    """

    def __init__(
        self,
        gateway: Gateway,
        store: Store,
        method: str,
        response_type: type[Response],
        *,
        is_urgent: bool = False,
        on_response: Callable[[Response], None] | None = None,
    ) -> None:
        self.store = store
        self.is_rejected = False
        """True if the store has ended the stream with an error that says that nothing was applied."""
        self._is_closed = False
        self._guard = GuardedCall(store.liveness, is_long=True, is_urgent=is_urgent)
        self._call = store.channel.stream_stream(SERVICE + method, serialize, bytes)(metadata=gateway.metadata)
        self._responses: asyncio.Queue[Response] = asyncio.Queue()
        self._tasks = gateway.cluster.tasks
        self.ended: asyncio.Task[None] = self._tasks.spawn(
            self._read(response_type, on_response or self._responses.put_nowait)
        )

    async def _read(self, response_type: type[Response], on_response: Callable[[Response], None]) -> None:
        async def deliver() -> None:
            while isinstance(encoded := await self._call.read(), bytes) and not self._is_closed:
                self.store.liveness.heard_at = now()
                if not (response := response_type.FromString(encoded)).heartbeat:
                    on_response(response)

        try:
            # Guarding each read would delay each response by several iterations of the event loop.
            await self._guard.wait(deliver())
        except grpc.aio.AioRpcError as cause:
            self.is_rejected = not to_error(cause, is_write=True).may_be_applied
            raise to_error(cause) from None

    async def write(self, request: Message) -> None:
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):  # The reader reports why it ended.
            await self._call.write(request)

    async def exchange(self, request: Message) -> Response:
        """Unlike send(), it notices neither a deadline nor the end of the stream."""
        await self.write(request)
        return await self._responses.get()

    async def send(self, request: Message, deadline: float, *interruptions: asyncio.Future[None]) -> Response:
        exchange = self._tasks.spawn(self.exchange(request))
        try:
            await wait_until(deadline, exchange, self.ended, *interruptions)
            if exchange.done() and not exchange.cancelled():
                return exchange.result()
            # gRPC may report a response, and the end of the stream, before it completes the write.
            if not self._responses.empty():
                return self._responses.get_nowait()
            raise self.to_error()
        finally:
            exchange.cancel()

    async def _write_last(self, request: Message | None) -> None:
        if request is not None:
            await self.write(request)
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            await self._call.done_writing()

    async def finish(self, deadline: float, last: Message | None = None) -> None:
        """Lets the store end the stream with OK, because a store limits the resets of a connection."""
        writing = self._tasks.spawn(self._write_last(last))
        try:
            await wait_until(deadline, self.ended)
        finally:
            writing.cancel()
        if not self.ended.done() or self.ended.cancelled() or self.ended.exception() is not None:
            raise self.to_error()

    def to_error(self) -> SkerryError:
        error = self.ended.exception() if self.ended.done() and not self.ended.cancelled() else None
        if isinstance(error, SkerryError):
            return error
        return SkerryError("STORE_UNAVAILABLE", f"the store at {self.store.address} did not respond", retryable=True)

    def close(self) -> None:
        self._is_closed = True
        self.ended.cancel()
        self._call.cancel()
        self._guard.close()
