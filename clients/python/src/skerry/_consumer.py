"""The stream of a queue's consumer. The store claims the messages, and applies the retry policy."""

import asyncio
import inspect
import math
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

from skerry import _limits as limits
from skerry._claims import Claim, ClaimKeeper
from skerry._duplex import Duplex
from skerry._errors import SkerryError, invalid_argument
from skerry._gateway import Failover, Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import logger, now, wait_until
from skerry._store import Store
from skerry._values import Entry, Raw

EXPIRED_UNSTARTED = "the delivery expired before its handler began"


class Message:
    """One delivery of a message."""

    def __init__(self, delivery: pb.Delivery) -> None:
        self.id = delivery.id
        """It is the same in every delivery. Use it to recognize a message that was already handled."""
        self.attempt = delivery.attempt
        """It counts the deliveries of the message from 1."""
        self.enqueued_at = delivery.enqueued_at_ms / 1000
        """In seconds since the Unix epoch."""
        self.last_error = delivery.last_error or None
        """The error of the last failed attempt. A dead letter keeps it."""
        self.expired = False
        """It becomes true when the client learns that another consumer may receive the message."""
        self._content = Entry(b"", delivery.value, delivery.tag, 0, 0)

    @property
    def value(self) -> Any:
        """It is decoded like the value of an entry, so an unreadable one fails only its handler."""
        return self._content.value

    @property
    def raw(self) -> Raw:
        return self._content.raw

    def __repr__(self) -> str:
        return f"Message(id={self.id!r}, attempt={self.attempt})"


class Delivery:
    def __init__(self, delivery: pb.Delivery) -> None:
        self.id = delivery.delivery_id
        self.receipt = delivery.receipt
        self.message = Message(delivery)
        self.arrived_at = now()
        self.claim: Claim | None = None
        self.handler: asyncio.Task[None] | None = None

    def expire(self) -> None:
        if not self.message.expired and self.handler is not None:
            self.handler.cancel()
        self.message.expired = True


def reject_generator(result: object) -> None:
    """Nothing would run the generator, so its message would seem to have been handled."""
    frame = result.gi_frame if inspect.isgenerator(result) else result.ag_frame if inspect.isasyncgen(result) else None
    if frame is not None:
        message = "handler returned a generator, whose code has not run: do the work before returning"
        raise invalid_argument("handler", "WRONG_TYPE", message)


def describe_failure(message: Message, error: BaseException) -> str:
    """Logs the error of a handler, and returns the text that is stored with the message."""
    logger.warning(
        "the handler of the message %s has failed in attempt %d", message.id, message.attempt, exc_info=error
    )
    try:
        text = f"{type(error).__name__}: {error}"
    except Exception:  # The message must be settled even if __str__ fails.
        text = type(error).__name__
    return text[: limits.FAILURE_TEXT_MAX].encode(errors="replace").decode()


class Consumer:
    """Passes each delivery to `dispatch`, and must be told its outcome. It continues at another store.

    It accepts each delivery first, and then renews and settles it by its receipt.
    """

    def __init__(self, gateway: Gateway, start: pb.StartConsumer, dispatch: Callable[[Delivery], None]) -> None:
        self._gateway = gateway
        self._start = start
        self._dispatch = dispatch
        self._failover = Failover(gateway)
        self._keeper = ClaimKeeper(gateway, start)
        # The deliveries of the current stream that wait for the response to their acceptance.
        self._offers: dict[int, Delivery] = {}
        # The deliveries whose handlers have not returned, also those of failed streams.
        self._unsettled: set[Delivery] = set()
        # The receipts that were accepted, until their outcomes are recorded, and the releases in progress.
        self._unfinished: set[bytes] = set()
        self._releases = 0
        self._progress = asyncio.Event()
        self._outbox: asyncio.Queue[pb.ConsumeRequest] = asyncio.Queue()
        self._is_stopping = self._is_aborted = False
        self.task = gateway.cluster.tasks.spawn(self._run())
        self.task.add_done_callback(lambda _: self._keeper.close())

    async def _run(self) -> None:
        while True:
            # A message that is claimed for a busy consumer would only wait.
            await self._wait_until(lambda: len(self._unsettled) < self._start.concurrency)
            if self._is_stopping:
                await self._wait_until(lambda: not self._unfinished and not self._releases)
                return
            try:
                await self._consume_at(await self._failover.find_store(math.inf))
            except SkerryError as error:
                if not await self._failover.recover(error, math.inf):
                    raise

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._progress.clear()
            await self._progress.wait()

    async def _consume_at(self, store: Store) -> None:
        if self._is_stopping:
            return
        outbox = self._outbox = asyncio.Queue()
        outbox.put_nowait(pb.ConsumeRequest(start=self._start, unfinished=self._unfinished))
        interval = self._start.visibility_timeout_ms / 1000 / limits.CONFIRMATIONS_PER_VISIBILITY_TIMEOUT
        with closing(Duplex(self._gateway, store, "Consume", pb.ConsumeResponse, on_response=self._receive)) as stream:
            writer = self._gateway.cluster.tasks.spawn(self._write(stream, outbox))
            try:
                while not stream.ended.done():
                    await wait_until(now() + interval, stream.ended)
                    if outbox.empty():
                        outbox.put_nowait(pb.ConsumeRequest(confirm=True))
                if not self._is_stopping or stream.ended.cancelled() or stream.ended.exception() is not None:
                    raise stream.to_error()
            finally:
                writer.cancel()
                while self._offers:
                    self._releases += 1
                    release = pb.Settlement(receipt=self._offers.popitem()[1].receipt, release=True)
                    self._keeper.settle(release, None, self._count_release)

    async def _write(self, stream: Duplex[pb.ConsumeResponse], outbox: asyncio.Queue[pb.ConsumeRequest]) -> None:
        while True:
            await stream.write(await outbox.get())

    def _receive(self, response: pb.ConsumeResponse) -> None:
        self._failover.succeeded()
        if response.HasField("delivery"):
            delivery = Delivery(response.delivery)
            self._offers[delivery.id] = delivery
            self._outbox.put_nowait(pb.ConsumeRequest(accept=delivery.id))
        elif response.HasField("accepted") and response.accepted.delivery_id in self._offers:
            delivery = self._offers.pop(response.accepted.delivery_id)
            delivery.claim = Claim(response.accepted.claim, delivery.arrived_at, delivery.expire)
            self._keeper.add(delivery.claim)
            self._unfinished.add(delivery.receipt)
            self._begin(delivery)
        elif response.HasField("warning"):
            logger.warning("a consumer has failed and will retry: %s", response.warning)

    def _begin(self, delivery: Delivery) -> None:
        self._unsettled.add(delivery)
        if self._is_aborted:
            self.settle(delivery, "the consumer was interrupted")
        elif delivery.message.expired:
            self.settle(delivery, EXPIRED_UNSTARTED)
        else:
            self._dispatch(delivery)

    def settle(self, delivery: Delivery, failure: str | None) -> None:
        if delivery not in self._unsettled:
            return
        self._unsettled.remove(delivery)
        self._progress.set()
        outcome = pb.Settlement(ack=True) if failure is None else pb.Settlement(fail=failure)
        self._keeper.settle(outcome, delivery.claim, partial(self._finish, delivery.receipt))

    def _finish(self, receipt: bytes) -> None:
        self._unfinished.discard(receipt)
        self._outbox.put_nowait(pb.ConsumeRequest(confirm=True, finished=[receipt]))
        self._progress.set()

    def _count_release(self) -> None:
        self._releases -= 1
        self._progress.set()

    def stop(self) -> None:
        """Stops claiming messages. The task ends once all outcomes are recorded."""
        if not self._is_stopping:
            self._is_stopping = self._keeper.is_stopping = True
            self._outbox.put_nowait(pb.ConsumeRequest(stop=True))

    async def abort(self) -> None:
        """Cancels the handlers and waits for them, and then briefly for the store to record the outcomes."""
        self._is_aborted = True
        self.stop()
        try:
            handlers = [one.handler for one in self._unsettled if one.handler is not None]
            for delivery in list(self._unsettled):
                delivery.expire()
                if delivery.handler is None:
                    self.settle(delivery, "the consumer was interrupted")
            if handlers:
                await asyncio.wait(handlers)
            await wait_until(now() + limits.LOCK_RELEASE_TIMEOUT, self.task)
        finally:
            self.task.cancel()
