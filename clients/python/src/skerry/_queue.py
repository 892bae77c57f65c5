"""Durable queues with at-least-once delivery."""

import asyncio
import concurrent.futures
import inspect
import math
import uuid
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Literal

from skerry import _limits as limits
from skerry._arguments import Duration, check_function, to_delay_ms, to_seconds, to_whole_number
from skerry._commit import Commit
from skerry._consumer import Consumer, Delivery, Message, describe_failure, reject_generator
from skerry._errors import SkerryError, invalid_argument
from skerry._gateway import Gateway
from skerry._keys import Key, encode_key
from skerry._nested_writes import check_write
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import now, shared_result, wait_until
from skerry._values import encode_value


class BaseQueue:
    """What the queues of both clients share."""

    def __init__(self, gateway: Gateway, name: Key) -> None:
        self.name = name
        self._gateway = gateway
        self._encoded_name = encode_key(name)

    def _name_dead_letters(self) -> Key:
        return (*self.name, "dead") if isinstance(self.name, tuple) else (self.name, "dead")

    async def _enqueue(self, values: list[object], delay: Duration, timeout: Duration | None) -> list[str]:
        if values:
            check_write(self._gateway)
        request = pb.EnqueueRequest(
            keyspace=self._gateway.cluster.keyspace,
            messages=[to_message(self._gateway, self, value, delay) for value in values],
        )
        deadline = now() + min(self._gateway.to_timeout(timeout), limits.ATOMIC_TIMEOUT_MAX)
        if request.ByteSize() > limits.MESSAGE_BYTES_MAX:
            message = f"the messages of one call can have at most {limits.MESSAGE_BYTES_MAX} bytes: enqueue fewer"
            raise invalid_argument("values", "BATCH_TOO_LARGE", message)
        if not request.messages:
            return []
        commit = Commit(self._gateway, pb.WriteRequest(), request.messages)
        if await commit.send(deadline) is not None:
            return commit.message_ids
        request.idempotency_key, seconds = str(uuid.uuid4()), deadline - now()
        return list((await self._gateway.call("Enqueue", request, pb.EnqueueResponse, seconds, is_write=True)).ids)

    async def _count(self, timeout: Duration | None) -> int:
        request = pb.CountMessagesRequest(keyspace=self._gateway.cluster.keyspace, queue=self._encoded_name)
        seconds = self._gateway.to_timeout(timeout)
        return (await self._gateway.call("CountMessages", request, pb.CountMessagesResponse, seconds)).count

    def _to_start(
        self,
        concurrency: int,
        visibility_timeout: Duration,
        renew: bool,
        max_attempts: int,
        backoff: Sequence[Duration] | None,
        dead_letters: DeadLetters,
    ) -> pb.StartConsumer:
        if to_whole_number(concurrency, "concurrency", 1) > limits.CONCURRENCY_MAX:
            raise invalid_argument(
                "concurrency", "OUT_OF_RANGE", f"concurrency can be at most {limits.CONCURRENCY_MAX}"
            )
        seconds = to_seconds(visibility_timeout, "visibility_timeout")
        if seconds < limits.VISIBILITY_TIMEOUT_MIN:
            message = f"visibility_timeout must be at least {limits.VISIBILITY_TIMEOUT_MIN:.0f} second"
            raise invalid_argument("visibility_timeout", "OUT_OF_RANGE", message)
        if backoff is not None and not (isinstance(backoff, Sequence) and backoff):
            raise invalid_argument("backoff", "WRONG_TYPE", "backoff must be a list of one or more delays in seconds")
        start = pb.StartConsumer(
            keyspace=self._gateway.cluster.keyspace,
            queue=self._encoded_name,
            concurrency=concurrency,
            visibility_timeout_ms=math.ceil(seconds * 1000),
            no_renew=not renew,
            max_attempts=min(to_whole_number(max_attempts, "max_attempts", 1), 2**32 - 1),
            backoff_ms=[to_delay_ms(delay, "backoff") for delay in backoff or ()],
            discard_dead_letters=dead_letters is False,
            heartbeat_ms=limits.HEARTBEAT_MS,
            will_accept=True,
        )
        if dead_letters is not None and dead_letters is not False:
            start.dead_letter_queue = _encode_name(self._gateway, dead_letters, "dead_letters")
        return start


type DeadLetters = BaseQueue | Key | Literal[False] | None


def _encode_name(gateway: Gateway, queue: BaseQueue | Key, field: str) -> bytes:
    if not isinstance(queue, BaseQueue):
        return encode_key(queue)
    if not queue._gateway.cluster.shares_keyspace(gateway.cluster):
        raise invalid_argument(field, "WRONG_KEYSPACE", f"{field} must be a queue of the same keyspace")
    return queue._encoded_name


def to_values(values: Iterable[object]) -> list[object]:
    if isinstance(values, (str, bytes, bytearray, Mapping)) or not isinstance(values, Iterable):
        raise invalid_argument("values", "WRONG_TYPE", "values must be a list of messages: for one, call enqueue()")
    return list(values)


def to_message(gateway: Gateway, queue: BaseQueue | Key, value: object, delay: Duration) -> pb.NewMessage:
    data, tag = encode_value(value)
    name = _encode_name(gateway, queue, "queue")
    return pb.NewMessage(queue=name, value=data, tag=tag, delay_ms=to_delay_ms(delay, "delay"))


async def _resolve(result: object) -> object:
    """Waits for work that a handler has returned instead of finishing it."""
    while inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future):
        result = await (result if inspect.isawaitable(result) else asyncio.wrap_future(result))
    return result


class AsyncQueue(BaseQueue):
    """A queue that is shared with the clients of all languages. It needs no setup."""

    @property
    def dead_letters(self) -> AsyncQueue:
        """The queue that by default receives the messages that have no attempts left."""
        return AsyncQueue(self._gateway, self._name_dead_letters())

    async def enqueue(self, value: object, *, delay: Duration = 0, timeout: Duration | None = None) -> str:
        """Adds a message of up to 1 MiB, and returns its id. The retries of one call add it at most once."""
        return (await self._enqueue([value], delay, timeout))[0]

    async def enqueue_many(
        self, values: Iterable[object], *, delay: Duration = 0, timeout: Duration | None = None
    ) -> list[str]:
        """Adds up to 1,000 messages atomically and in their order, and returns their ids."""
        return await self._enqueue(to_values(values), delay, timeout)

    async def count(self, *, timeout: Duration | None = None) -> int:
        """Returns the number of messages, including those that are delayed or being handled."""
        return await self._count(timeout)

    async def consume(
        self,
        handler: Callable[[Message], Awaitable[object] | None],
        *,
        stop: asyncio.Event | None = None,
        concurrency: int = 1,
        visibility_timeout: Duration = limits.VISIBILITY_TIMEOUT_DEFAULT,
        renew: bool = True,
        max_attempts: int = limits.MAX_ATTEMPTS_DEFAULT,
        backoff: Sequence[Duration] | None = None,
        dead_letters: DeadLetters = None,
    ) -> None:
        """Calls `handler` for each message, in a task of its own. If it returns, the message is deleted.

        A coroutine or future that it returns is awaited first. A generator ends the call with an error.

        If it raises, the message is delivered again after the next delay of `backoff`, whose last one
        repeats. After `max_attempts`, the message moves to `dead_letters`, or with False is deleted.

        A message stays hidden until `visibility_timeout` after its consumer has died, or without `renew`
        after its delivery. A handler is cancelled when another consumer may receive its message.

        Once `stop` is set, the call claims no more messages, waits for the handlers and returns. Cancelling
        the call cancels the handlers. It waits for as long as the cluster is unavailable.
        """
        check_function(handler, "handler")
        if not isinstance(stop, asyncio.Event | None):
            raise invalid_argument("stop", "WRONG_TYPE", "stop must be an asyncio.Event")
        start = self._to_start(concurrency, visibility_timeout, renew, max_attempts, backoff, dead_letters)
        await self._gateway.cluster.open(now() + self._gateway.cluster.timeout)
        if stop is not None and stop.is_set():
            return
        # The handlers of a failed stream count until they have returned.
        slots = asyncio.Semaphore(concurrency)
        misuses: list[SkerryError] = []

        async def handle(message: Message) -> None:
            async with slots:
                result = await _resolve(handler(message))
            try:
                reject_generator(result)
            except SkerryError as error:
                misuses.append(error)
                consumer.stop()
                raise

        def finish(delivery: Delivery, task: asyncio.Task[None]) -> None:
            # The stop must precede the outcome, or the store would claim another message.
            if stop is not None and stop.is_set():
                consumer.stop()
            if task.cancelled():
                consumer.settle(delivery, "the handler was cancelled")
            else:
                error = task.exception()
                consumer.settle(delivery, None if error is None else describe_failure(delivery.message, error))

        def dispatch(delivery: Delivery) -> None:
            delivery.handler = asyncio.create_task(handle(delivery.message))
            delivery.handler.add_done_callback(partial(finish, delivery))

        consumer = Consumer(self._gateway, start, dispatch)
        stopping = asyncio.create_task((stop or asyncio.Event()).wait())
        try:
            await wait_until(math.inf, consumer.task, stopping)
            consumer.stop()
            await wait_until(math.inf, consumer.task)
            shared_result(consumer.task)
            if misuses:
                raise misuses[0]
        finally:
            stopping.cancel()
            await consumer.abort()
