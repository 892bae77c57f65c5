"""The load generator of the benchmarks: load.py PLACEMENT

bench/support/load/protocol.ts defines its input and output. The keyspace is `default`.
"""

import asyncio
import json
import random
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import skerry


async def update_with_check(kv: skerry.AsyncClient) -> None:
    """Adds 1 to the number that the `update` operation of the Node.js generator changes."""
    key = ("updated",)
    while True:
        entry = await kv.get(key)
        revision, number = (0, 0) if entry is None else (entry.revision, entry.value)
        if (await kv.atomic().check(key, revision).put(key, number + 1).commit()).applied:
            return


def create_operation(kv: skerry.AsyncClient, request: dict[str, Any]) -> Callable[[int], Awaitable[object]]:
    """The result makes one call for the key with a number."""
    keys, value = [f"user{number}" for number in range(request["keys"])], random.randbytes(request["valueBytes"])

    async def get_preloaded(key: int) -> None:
        entry = await kv.get(keys[key])
        if entry is None or len(entry.value) != len(value):
            raise skerry.SkerryError("INTERNAL", "a preloaded value is missing")

    def add_one(old: int | None) -> int:
        return (old or 0) + 1

    # The key, the revision and the value of each tally that no caller is writing.
    idle = [(f"tally{caller}", 0, 0) for caller in range(request["callers"])]

    async def write_checked(_: int) -> None:
        key, revision, count = idle.pop()
        try:
            while not (result := await kv.atomic().check(key, revision).put(key, count + 1).commit()):
                entry = await kv.get(key)
                revision, count = (0, 0) if entry is None else (entry.revision, entry.value)
            revision, count = result.revision, count + 1
        finally:
            idle.append((key, revision, count))

    async def transfer(tx: skerry.AsyncTransaction) -> None:
        accounts = [f"account{number}" for number in random.sample(range(len(keys)), 2)]
        for account, entry, change in zip(accounts, await tx.get_many(accounts), (-1, 1), strict=True):
            tx.put(account, (entry.value if entry else 0) + change)

    operations: dict[str, Callable[[int], Awaitable[object]]] = {
        "get": get_preloaded,
        "put": lambda key: kv.put(keys[key], value),
        "counter": lambda key: kv.increment(("counter", key)),
        "atomic": lambda key: (
            kv.atomic().put(("order", key, "head"), value).put(("order", key, "line"), value).commit()
        ),
        "transaction": lambda key: kv.update(("account", key), add_one),
        "update": lambda _: kv.update(("updated",), add_one),
        "checked write": write_checked,
        "random update": lambda key: kv.update(f"tally{key}", add_one),
        "transfer": lambda _: kv.transaction(transfer),
        "checked update": lambda _: update_with_check(kv),
    }
    return operations[request["operation"]]


async def measure(kv: skerry.AsyncClient, request: dict[str, Any]) -> dict[str, object]:
    operation, keys = create_operation(kv, request), request["keys"]
    first = time.perf_counter()
    start = first + request["settleSeconds"]
    end = start + request["seconds"]
    latencies: list[float] = []
    succeeded = measured = failed = 0
    first_error = ""

    async def call(began: float) -> None:
        nonlocal succeeded, measured, failed, first_error
        try:
            await operation(int(random.random() * keys))
        except skerry.SkerryError as error:
            failed, first_error = failed + 1, first_error or str(error)
            return
        succeeded += 1
        if (finished := time.perf_counter()) >= start:
            latencies.append(finished - began)
            measured += finished < end

    async def call_repeatedly() -> None:
        while (began := time.perf_counter()) < end:
            await call(began)

    async def call_at_rate(rate: float) -> None:
        started, running, loop = 0, set[asyncio.Task[None]](), asyncio.get_running_loop()
        while (current := time.perf_counter()) < end:
            while (due := first + started / rate) < current:
                # Scheduling a task costs several times as much as the refusal of its call.
                task = asyncio.Task(call(due), loop=loop, eager_start=True)
                if task.done():
                    task.result()
                else:
                    running.add(task)
                    task.add_done_callback(running.discard)
                started += 1
            await asyncio.sleep(0.005)
        await asyncio.gather(*running)

    if "rate" in request:
        await call_at_rate(request["rate"])
    else:
        await asyncio.gather(*(call_repeatedly() for _ in range(request["callers"])))
    latencies.sort()
    p50, p99 = (latencies[int(len(latencies) * share)] * 1000 if latencies else 0 for share in (0.5, 0.99))
    counts = {"measured": measured, "succeeded": succeeded, "failed": failed}
    return {**counts, "firstError": first_error, "p50Ms": p50, "p99Ms": p99}


async def measure_with_lock(kv: skerry.AsyncClient, request: dict[str, Any]) -> dict[str, object]:
    if "lockTtlMs" not in request:
        return await measure(kv, request)
    lock = kv.lock("load", ttl=request["lockTtlMs"] / 1000)
    await lock.acquire()
    result = {**await measure(kv, request), "isLockLost": not lock.held}
    with suppress(skerry.LockLostError):
        await lock.release()
    return result


async def main(placement: str) -> None:
    async with skerry.AsyncClient(placement) as kv:
        print("ready", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps(await measure_with_lock(kv, json.loads(line))), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
