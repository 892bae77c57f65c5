"""The transactions, queues and leases of the blocking client. Functions run in their caller's thread."""

import asyncio
import concurrent.futures
import inspect
import queue
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import suppress

from skerry import _limits as limits
from skerry._arguments import Duration, check_function, to_range
from skerry._attempts import Run
from skerry._background import background
from skerry._consumer import EXPIRED_UNSTARTED, Consumer, Delivery, Message, describe_failure, reject_generator
from skerry._errors import invalid_argument
from skerry._gateway import Gateway
from skerry._keys import Key, encode_key
from skerry._lease import AsyncLease, BaseLease
from skerry._proto.gateway_pb2 import StartConsumer
from skerry._queue import BaseQueue, DeadLetters, to_values
from skerry._reads import encode_keys
from skerry._runtime import now, shared_result
from skerry._transaction import BaseTransaction
from skerry._values import Entry


def reject_coroutine[T](result: T, field: str) -> T:
    """Nothing would run the coroutine, so its function would seem to have succeeded."""
    if inspect.iscoroutine(result):
        result.close()
        raise invalid_argument(field, "WRONG_TYPE", f"{field} is an async function, which needs an AsyncClient")
    return result


def iterate_pages(pages: AsyncIterator[list[Entry]]) -> Iterator[Entry]:
    async def read() -> list[Entry] | None:
        return await anext(pages, None)

    while (page := background.run(read())) is not None:
        yield from page


class Transaction(BaseTransaction):
    """One attempt of a transaction. Its reads see its own writes, whose revision is 0."""

    def get(self, key: Key) -> Entry | None:
        return background.run(self._get_many([encode_key(key)]))[0]

    def get_many(self, keys: Iterable[Key]) -> list[Entry | None]:
        """Reads several keys in one round trip."""
        return background.run(self._get_many(encode_keys(keys)))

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
    ) -> Iterator[Entry]:
        """The transaction conflicts with any write to the pages that it has read, so set a `limit`."""
        return iterate_pages(
            self._read_pages(to_range(prefix, start, end, full_scan), after, limit, reverse, keys_only)
        )

    def count(
        self, prefix: Key | None = None, *, start: Key | None = None, end: Key | None = None, full_scan: bool = False
    ) -> int:
        """The transaction conflicts only with writes that change the count."""
        return background.run(self._count(to_range(prefix, start, end, full_scan)))


def run_transaction[T](run: Run, body: Callable[[Transaction], T]) -> T:
    async def close() -> None:
        run.close()

    try:
        while True:
            attempt = background.run(run.begin_attempt())
            try:
                with attempt.callback.running():
                    result = reject_coroutine(body(Transaction(attempt)), "body")
            except Exception:
                if background.run(run.finish_attempt(attempt, has_raised=True)):
                    raise
            else:
                if background.run(run.finish_attempt(attempt, has_raised=False)):
                    return result
    finally:
        if run.is_open:
            background.clean_up(close())


class _Inbox:
    """Passes the deliveries of a consumer to the caller's thread. None follows the last one."""

    def __init__(self) -> None:
        self.deliveries: queue.SimpleQueue[Delivery | None] = queue.SimpleQueue()
        self.consumer: Consumer | None = None

    async def start(self, gateway: Gateway, start: StartConsumer) -> None:
        self.consumer = Consumer(gateway, start, self.deliveries.put)
        self.consumer.task.add_done_callback(lambda _: self.deliveries.put(None))

    async def report(self, is_stopping: bool, delivery: Delivery | None = None, failure: str | None = None) -> None:
        assert self.consumer is not None
        # The stop must precede the outcome, or the store would claim another message.
        if is_stopping:
            self.consumer.stop()
        if delivery is not None:
            self.consumer.settle(delivery, failure)

    async def abort(self) -> None:
        if self.consumer is not None:
            await self.consumer.abort()


def _handle(handler: Callable[[Message], object], message: Message) -> str | None:
    if message.expired:
        return EXPIRED_UNSTARTED
    try:
        result = handler(message)
        while isinstance(result, concurrent.futures.Future):
            result = result.result()
    except Exception as error:
        return describe_failure(message, error)
    reject_generator(reject_coroutine(result, "handler"))
    if inspect.isawaitable(result):
        raise invalid_argument("handler", "WRONG_TYPE", "handler returned an awaitable, which needs an AsyncClient")
    return None


class Queue(BaseQueue):
    """A queue that is shared with the clients of all languages. See AsyncQueue."""

    def __init__(self, owner: object, gateway: Gateway, name: Key) -> None:
        super().__init__(gateway, name)
        self._owner = owner

    @property
    def dead_letters(self) -> Queue:
        """The queue that by default receives the messages that have no attempts left."""
        return Queue(self._owner, self._gateway, self._name_dead_letters())

    def enqueue(self, value: object, *, delay: Duration = 0, timeout: Duration | None = None) -> str:
        """Adds a message of up to 1 MiB, and returns its id. The retries of one call add it at most once."""
        return background.run(self._enqueue([value], delay, timeout))[0]

    def enqueue_many(
        self, values: Iterable[object], *, delay: Duration = 0, timeout: Duration | None = None
    ) -> list[str]:
        """Adds up to 1,000 messages atomically and in their order, and returns their ids."""
        return background.run(self._enqueue(to_values(values), delay, timeout))

    def count(self, *, timeout: Duration | None = None) -> int:
        """Returns the number of messages, including those that are delayed or being handled."""
        return background.run(self._count(timeout))

    def consume(
        self,
        handler: Callable[[Message], object],
        *,
        stop: threading.Event | None = None,
        visibility_timeout: Duration = limits.VISIBILITY_TIMEOUT_DEFAULT,
        renew: bool = True,
        max_attempts: int = limits.MAX_ATTEMPTS_DEFAULT,
        backoff: Sequence[Duration] | None = None,
        dead_letters: DeadLetters = None,
    ) -> None:
        """Calls `handler` in this thread for one message at a time, until `stop` is set. See AsyncQueue.

        To handle several messages at a time, call it in several threads. A handler cannot be cancelled, so a
        long one should test `message.expired`. KeyboardInterrupt and SystemExit fail the current message and
        end the call.
        """
        check_function(handler, "handler")
        if inspect.iscoroutinefunction(handler):
            raise invalid_argument("handler", "WRONG_TYPE", "handler is an async function, which needs an AsyncClient")
        if isinstance(stop, asyncio.Event) or not (stop is None or hasattr(stop, "is_set")):
            raise invalid_argument("stop", "WRONG_TYPE", "stop must be a threading.Event")
        start = self._to_start(1, visibility_timeout, renew, max_attempts, backoff, dead_letters)
        cluster, inbox, stop = self._gateway.cluster, _Inbox(), stop or threading.Event()
        background.run(cluster.open(now() + cluster.timeout))
        if stop.is_set():
            return
        try:
            background.run(inbox.start(self._gateway, start))
            while (delivery := self._receive(inbox, stop)) is not None:
                failure = _handle(handler, delivery.message)
                background.run(inbox.report(stop.is_set(), delivery, failure))
        finally:
            background.clean_up(inbox.abort())
        assert inbox.consumer is not None
        shared_result(inbox.consumer.task)

    def _receive(self, inbox: _Inbox, stop: threading.Event) -> Delivery | None:
        while True:
            with suppress(queue.Empty):
                return inbox.deliveries.get(timeout=limits.SIGNAL_CHECK_INTERVAL)
            if stop.is_set():
                background.run(inbox.report(is_stopping=True))


class Lease(BaseLease):
    """A lease that the background thread renews. Leaving `with` deletes its entries. See AsyncLease."""

    def __init__(self, owner: object, lease: AsyncLease) -> None:
        super().__init__(lease._keeper)
        self._owner = owner
        self._lease = lease

    def release(self) -> None:
        """Ends the lease and deletes its entries. If no store responds, they expire after the TTL."""
        background.clean_up(self._lease.release())

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until the lease is lost or released. Returns false if `timeout` seconds pass first."""
        return background.run(self._lease.wait_lost(timeout))

    def __enter__(self) -> Lease:
        background.run(self._lease.__aenter__())
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        background.clean_up(self._lease.__aexit__(error_type))
