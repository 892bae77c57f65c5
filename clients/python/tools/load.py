"""The load generator of the benchmarks `python` and `fairness`: load.py client|unary PLACEMENT

bench/support/load/protocol.ts defines its input and output. The keyspace is `default`.
"""

import asyncio
import json
import random
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

import grpc

import skerry
from skerry._keys import hash_prefix
from skerry._proto import kv_pb2

Get = Callable[[str], Awaitable[bytes | None]]


def batched_get(kv: skerry.AsyncClient) -> Get:
    async def get(key: str) -> bytes | None:
        entry = await kv.get(key)
        return None if entry is None else entry.value

    return get


def unary_get(kv: skerry.AsyncClient) -> Get:
    """The best case for unary calls: each goes to its shard's leader, by the routes of the client."""
    cluster = kv._cluster
    methods = {
        store.id: grpc.aio.insecure_channel(store.address, [("grpc.enable_http_proxy", 0)]).unary_unary(
            "/skerry.v1.Kv/Get", kv_pb2.GetRequest.SerializeToString, kv_pb2.GetResponse.FromString
        )
        for store in cluster.stores.values()
    }

    async def get(key: str) -> bytes | None:
        encoded = key.encode()
        shard = cluster.routes.find(hash_prefix(encoded) + encoded)
        assert shard is not None
        header = kv_pb2.RequestHeader(cluster_id=cluster.placement.cluster_id, shard_id=shard.id, allow_forward=True)
        response = await methods[shard.leader or shard.voters[0]](kv_pb2.GetRequest(header=header, key=encoded))
        if response.HasField("error"):
            raise skerry.SkerryError("INTERNAL", response.error.message)
        return response.value

    return get


async def update_with_check(kv: skerry.AsyncClient) -> None:
    """Adds 1 to the number that the `update` operation of the Node.js generator changes."""
    key = ("updated",)
    while True:
        entry = await kv.get(key)
        revision, number = (0, 0) if entry is None else (entry.revision, entry.value)
        if (await kv.atomic().check(key, revision).put(key, number + 1).commit()).applied:
            return


async def measure(kv: skerry.AsyncClient, get: Get, request: dict[str, Any]) -> dict[str, object]:
    keys = [f"user{number}" for number in range(request["keys"])]
    is_update = request["operation"] == "checked update"
    start = time.perf_counter() + request["settleSeconds"]
    end = start + request["seconds"]
    latencies: list[float] = []
    errors: list[str] = []
    succeeded = measured = 0

    async def call_repeatedly() -> None:
        nonlocal succeeded, measured
        while (began := time.perf_counter()) < end:
            try:
                if is_update:
                    await update_with_check(kv)
                elif len(await get(keys[int(random.random() * len(keys))]) or b"") != request["valueBytes"]:
                    errors.append("a preloaded value is missing")
                    continue
            except (skerry.SkerryError, grpc.aio.AioRpcError) as error:
                errors.append(str(error))
                continue
            succeeded += 1
            if (finished := time.perf_counter()) >= start:
                latencies.append(finished - began)
                measured += finished < end

    await asyncio.gather(*(call_repeatedly() for _ in range(request["callers"])))
    latencies.sort()
    p50, p99 = (latencies[int(len(latencies) * share)] * 1000 if latencies else 0 for share in (0.5, 0.99))
    counts = {"measured": measured, "succeeded": succeeded, "failed": len(errors)}
    return {**counts, "firstError": errors[0] if errors else "", "p50Ms": p50, "p99Ms": p99}


async def main(kind: str, placement: str) -> None:
    async with skerry.AsyncClient(placement) as kv:
        get = {"client": batched_get, "unary": unary_get}[kind](kv)
        print("ready", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps(await measure(kv, get, json.loads(line))), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
