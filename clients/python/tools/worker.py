"""Runs calls for the tests in test/clients and test/contract: worker.py PLACEMENT KEYSPACE [blocking]

It reads one JSON request per line from stdin, runs them concurrently, and writes one JSON line for each.
test/clients/workers.ts defines the requests. SKERRY_TEST_CA, SKERRY_TEST_CERT and SKERRY_TEST_KEY name the
files for TLS, and SKERRY_TEST_TOKEN holds an access token.
"""

import asyncio
import copy
import json
import math
import os
import pickle
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import skerry

LINE_BYTES_MAX = 64 << 20
THREADS_MAX = 256
POLL_INTERVAL = 0.01


def to_key(key: Any) -> skerry.Key:
    return key if isinstance(key, str) else tuple(key)


class SteppedConsumer:
    """The handler of each message runs until the following next(), and then succeeds."""

    def __init__(self, worker: Worker, queue: Any, visibility_timeout: float) -> None:
        self.loop = asyncio.get_running_loop()
        self.stop = threading.Event() if worker.is_blocking else asyncio.Event()
        self.deliveries: asyncio.Queue[tuple[object, threading.Event] | None] = asyncio.Queue()
        self.finished = threading.Event()
        handler = self.handle_blocking if worker.is_blocking else self.handle
        consume = worker.call(queue.consume, handler, stop=self.stop, visibility_timeout=visibility_timeout)
        self.task = asyncio.create_task(consume)
        self.task.add_done_callback(lambda _: self.deliveries.put_nowait(None))

    def wait(self, message: skerry.Message) -> Iterator[float]:
        finished = threading.Event()
        self.loop.call_soon_threadsafe(self.deliveries.put_nowait, (message.value, finished))
        while not finished.is_set():
            if message.expired or self.stop.is_set():
                raise RuntimeError("cancelled")
            yield POLL_INTERVAL

    def handle_blocking(self, message: skerry.Message) -> None:
        for pause in self.wait(message):
            time.sleep(pause)

    async def handle(self, message: skerry.Message) -> None:
        for pause in self.wait(message):
            await asyncio.sleep(pause)

    async def next(self) -> object:
        self.finished.set()
        if (delivery := await self.deliveries.get()) is None:
            self.task.result()
            raise skerry.SkerryError("CLIENT_CLOSED", "the consumer has stopped")
        value, self.finished = delivery
        return value


async def transfer(request: dict[str, Any], tx: skerry.AsyncTransaction) -> None:
    for account, change in zip(request["keys"], (-1, 1), strict=True):
        entry = await tx.get(account)
        assert entry is not None
        tx.put(account, entry.value + change)
    tx.put(request["key"], request["value"])
    tx.enqueue(request["queue"], request["value"])


async def append_to_lists(request: dict[str, Any], tx: skerry.AsyncTransaction) -> list[str]:
    texts = [entry.value if (entry := await tx.get(key)) else "" for key in request["keys"]]
    for key, text in zip(request["keys"][: request["writes"]], texts, strict=False):
        tx.put(key, text + request["value"])
    if "key" in request:
        await tx.count(request["key"])
    return texts


class Worker:
    """Drives either client. The calls of the blocking one run in threads."""

    def __init__(self, kv: Any) -> None:
        self.kv = kv
        self.is_blocking = isinstance(kv, skerry.Client)
        self.threads = ThreadPoolExecutor(THREADS_MAX)
        self.locks: dict[int, Any] = {}
        self.lock_threads: dict[int, ThreadPoolExecutor] = {}
        self.streams: dict[int, Any] = {}

    async def call(self, method: Callable[..., Any], *arguments: Any, thread: Any = None, **options: Any) -> Any:
        bound = partial(method, *arguments, **options)
        if self.is_blocking:
            return await asyncio.get_running_loop().run_in_executor(thread or self.threads, bound)
        return await bound()

    async def respond(self, request: dict[str, Any]) -> None:
        try:
            response = await self.run(request)
        except skerry.SkerryError as error:
            response = {"error": error.code, "message": error.message, "mayBeApplied": error.may_be_applied}
        print(json.dumps({"id": request["id"], **response}), flush=True)

    async def run(self, request: dict[str, Any]) -> dict[str, object]:
        kv, key, call = self.kv, to_key(request.get("key", "")), self.call
        timeout = request["timeoutMs"] / 1000 if "timeoutMs" in request else None
        match request["op"]:
            case "get":
                entry = await call(kv.get, key, timeout=timeout)
                return {"value": entry and entry.value, "revision": entry.revision if entry else 0}
            case "put":
                return {"revision": await call(kv.put, key, request["value"], timeout=timeout)}
            case "delete":
                await call(kv.delete, key, timeout=timeout)
                return {}
            case "increment":
                return {"value": await call(kv.increment, key, timeout=timeout)}
            case "atomic":
                result = await call(self.build_atomic(request).commit, timeout=timeout)
                return {"applied": result.applied, "revision": result.revision}
            case "lock":
                lock = kv.lock(key, ttl=request["ttlMs"] / 1000, timeout=timeout)
                # One thread acquires and releases a lock, as in a `with` block.
                thread = self.lock_threads[request["id"]] = ThreadPoolExecutor(1)
                await call(lock.acquire, thread=thread)
                self.locks[request["id"]] = lock
                return {"token": lock.token}
            case "held":
                return {"held": self.locks[request["handle"]].held}
            case "unlock":
                with self.lock_threads.pop(request["handle"]) as thread:
                    await call(self.locks.pop(request["handle"]).release, thread=thread)
                return {}
            case "watch":
                return await self.follow(request["id"], kv.watch(*request["keys"]))
            case "watchPrefix":
                return await self.follow(request["id"], kv.watch(prefix=key))
            case "feed":
                return await self.follow(request["id"], kv.changes(key))
            case "next":
                return await self.read(self.streams[request["handle"]])
            case "cancel":
                stream = self.streams.pop(request["handle"])
                if isinstance(stream, SteppedConsumer):
                    stream.stop.set()
                else:
                    await call(stream.close if self.is_blocking else stream.aclose)
                return {}
            case "list":
                found = kv.range(start=key, keys_only=True, timeout=timeout)
                entries = await call(list, found) if self.is_blocking else [entry async for entry in found]
                return {"keys": [str(entry.key) for entry in entries]}
            case "sample":
                return {"applied": await self.try_sample(key, request["name"])}
        return await self.run_recipe(request, key, timeout)

    async def run_recipe(self, request: dict[str, Any], key: skerry.Key, timeout: float | None) -> dict[str, object]:
        kv, call = self.kv, self.call
        match request["op"]:
            case "getMany":
                entries = await call(kv.get_many, request["keys"], timeout=timeout)
                return {"values": [entry and entry.value for entry in entries]}
            case "count":
                return {"value": await call(kv.count, key, timeout=timeout)}
            case "deleteRange":
                await call(kv.delete_range, key, timeout=timeout)
                return {}
            case "transfer":
                await kv.transaction(partial(transfer, request), timeout=timeout)
                return {}
            case "lists":
                return {"values": await kv.transaction(partial(append_to_lists, request), timeout=timeout)}
            case "append":
                return {"value": await call(kv.transaction, self.build_append(key, request), timeout=timeout)}
            case "enqueue":
                await call(kv.queue(key).enqueue, request["value"], timeout=timeout)
                return {}
            case "consume":
                return await self.follow(request["id"], SteppedConsumer(self, kv.queue(key), request["ttlMs"] / 1000))
            case "lease":
                lease = self.locks[request["id"]] = kv.lease(request["ttlMs"] / 1000)
                self.lock_threads[request["id"]] = ThreadPoolExecutor(1)
                await call(kv.put, key, request["value"], lease=lease, timeout=timeout)
                return {}
            case "holder":
                return {"token": (await call(kv.lock_holder, key, timeout=timeout)).token}
            case "watchLock":
                return await self.follow(request["id"], kv.watch_lock(key))
        raise ValueError(f"unknown op {request['op']}")

    def build_append(self, key: skerry.Key, request: dict[str, Any]) -> Callable[[Any], object]:
        pause = request.get("pauseMs", 0) / 1000

        def write(tx: skerry.Transaction | skerry.AsyncTransaction, entry: skerry.Entry | None) -> object:
            text = (entry.value if entry else "") + request["value"]
            tx.put(key, text)
            if "queue" in request:
                tx.enqueue(request["queue"], request["value"])
            return text

        def append_blocking(tx: skerry.Transaction) -> object:
            entry = tx.get(key)
            time.sleep(pause)
            return write(tx, entry)

        async def append(tx: skerry.AsyncTransaction) -> object:
            entry = await tx.get(key)
            await asyncio.sleep(pause)
            return write(tx, entry)

        return append_blocking if self.is_blocking else append

    def build_atomic(self, request: dict[str, Any]) -> Any:
        write = self.kv.atomic()
        for check in request.get("checks", ()):
            write.check(to_key(check["key"]), check["revision"])
        for put in request.get("puts", ()):
            write.put(to_key(put["key"]), put["value"])
        for key in request.get("increments", ()):
            write.increment(to_key(key))
        return write.holding(self.locks[request["holding"]]) if "holding" in request else write

    async def follow(self, handle: int, stream: Any) -> dict[str, object]:
        self.streams[handle] = stream
        return await self.read(stream)

    async def read(self, stream: Any) -> dict[str, object]:
        if isinstance(stream, SteppedConsumer):
            return {"value": await stream.next()}
        batch = await self.call(stream.next)
        if isinstance(batch, skerry.LockHolder):
            return {"value": "held" if batch.held else "free"}
        if batch is None:
            raise skerry.SkerryError("CLIENT_CLOSED", "the stream has ended")
        changes = batch if isinstance(batch, list) else batch.changes
        return {"value": changes[-1].entry.value if changes and changes[-1].entry else None}

    async def try_sample(self, key: skerry.Key, name: str) -> bool:
        """Returns whether a value is the same after it was stored, copied and sent to another process."""
        value = {"False": False, "infinity": math.inf, "an unpaired surrogate": "\ud800"}[name]
        await self.call(self.kv.put, key, value)
        entry = await self.call(self.kv.get, key)
        copies = [copy.deepcopy(entry), pickle.loads(pickle.dumps(entry)), entry]
        return all(one.value == value for one in copies)


def create_client(placement: str, keyspace: str, is_blocking: bool) -> Any:
    ca, cert, key, token = (os.environ.get(f"SKERRY_TEST_{name}") or None for name in ("CA", "CERT", "KEY", "TOKEN"))
    tls = False if ca is None else skerry.Tls(ca=ca, cert=cert, key=key)
    client_type = skerry.Client if is_blocking else skerry.AsyncClient
    return client_type(placement, keyspace=keyspace, timeout=60, tls=tls, token=token)


async def main(placement: str, keyspace: str, mode: str = "asyncio") -> None:
    loop, lines = asyncio.get_running_loop(), asyncio.StreamReader(LINE_BYTES_MAX)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    running: set[asyncio.Task[None]] = set()

    def finish(task: asyncio.Task[None]) -> None:
        running.discard(task)
        if not task.cancelled() and task.exception() is not None:
            sys.exit(f"a request failed: {task.exception()!r}")

    worker = Worker(create_client(placement, keyspace, mode == "blocking"))
    await worker.call(worker.kv.connect)
    async for line in lines:
        task = asyncio.create_task(worker.respond(json.loads(line)))
        running.add(task)
        task.add_done_callback(finish)
    # The usual shutdown of a service: it cancels all other tasks, and then closes its client.
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for other in others:
        other.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await worker.call(worker.kv.close, thread=ThreadPoolExecutor(1))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
