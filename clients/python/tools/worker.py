"""Runs calls for the fault test in test/clients: worker.py PLACEMENT KEYSPACE

It reads one JSON request per line from stdin, runs them concurrently, and writes one JSON line for each.
test/clients/workers.ts defines the requests.
"""

import asyncio
import json
import sys
from typing import Any

import skerry


def to_key(key: Any) -> skerry.Key:
    return key if isinstance(key, str) else tuple(key)


class Worker:
    def __init__(self, kv: skerry.AsyncClient) -> None:
        self.kv = kv
        self.locks: dict[int, skerry.AsyncLock] = {}

    async def respond(self, request: dict[str, Any]) -> None:
        try:
            response = await self.run(request)
        except skerry.SkerryError as error:
            response = {"error": error.code, "message": error.message, "mayBeApplied": error.may_be_applied}
        print(json.dumps({"id": request["id"], **response}), flush=True)

    async def run(self, request: dict[str, Any]) -> dict[str, object]:
        kv, key = self.kv, to_key(request.get("key", ""))
        timeout = request["timeoutMs"] / 1000 if "timeoutMs" in request else None
        match request["op"]:
            case "get":
                entry = await kv.get(key, timeout=timeout)
                return {"value": entry and entry.value, "revision": entry.revision if entry else 0}
            case "put":
                return {"revision": await kv.put(key, request["value"], timeout=timeout)}
            case "delete":
                await kv.delete(key, timeout=timeout)
                return {}
            case "increment":
                return {"value": await kv.increment(key, timeout=timeout)}
            case "atomic":
                result = await self.build_atomic(request).commit(timeout=timeout)
                return {"applied": result.applied, "revision": result.revision}
            case "lock":
                lock = kv.lock(key, ttl=request["ttlMs"] / 1000, timeout=timeout)
                await lock.acquire()
                self.locks[request["id"]] = lock
                return {"token": lock.token}
            case "held":
                return {"held": self.locks[request["handle"]].held}
            case "unlock":
                await self.locks.pop(request["handle"]).release()
                return {}
        raise ValueError(f"unknown op {request['op']}")

    def build_atomic(self, request: dict[str, Any]) -> skerry.AsyncAtomic:
        write = self.kv.atomic()
        for check in request.get("checks", ()):
            write.check(to_key(check["key"]), check["revision"])
        for put in request.get("puts", ()):
            write.put(to_key(put["key"]), put["value"])
        for key in request.get("increments", ()):
            write.increment(to_key(key))
        return write.holding(self.locks[request["holding"]]) if "holding" in request else write


async def main(placement: str, keyspace: str) -> None:
    loop, lines = asyncio.get_running_loop(), asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    running: set[asyncio.Task[None]] = set()

    def finish(task: asyncio.Task[None]) -> None:
        running.discard(task)
        if not task.cancelled() and task.exception() is not None:
            sys.exit(f"a request failed: {task.exception()!r}")

    async with skerry.AsyncClient(placement, keyspace=keyspace, timeout=60) as kv:
        worker = Worker(kv)
        async for line in lines:
            task = asyncio.create_task(worker.respond(json.loads(line)))
            running.add(task)
            task.add_done_callback(finish)
    await asyncio.gather(*running)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
