"""Routes that are fetched on demand, in a keyspace with a shard for each letter."""

import asyncio
import time

import pytest
from clusters import raises
from fake_cluster import FakeCluster, named_keyspace, shard

from skerry import _limits as limits
from skerry._proto import kv_pb2 as kv

BUSY = kv.ListRoutesResponse(error=kv.Error(server_is_busy=kv.ServerIsBusy(retry_after_ms=400)))


def serve_letters(fake: FakeCluster) -> None:
    """Like a member with short pages, it returns the first shard of the range."""

    def list_routes(request: kv.ListRoutesRequest) -> kv.ListRoutesResponse:
        letter = (request.start_key + b"a")[0]
        return fake.page([shard(letter, bytes([letter]), bytes([letter + 1]))], more=True)

    fake.list_routes = list_routes


async def put(fake: FakeCluster, key: str) -> kv.BatchOp:
    call = asyncio.create_task(fake.client.put(key, 1))
    op = await fake.next_op()
    fake.succeed(op)
    await call
    return op


async def test_concurrent_calls_get_the_routes_of_their_keys(fake: FakeCluster) -> None:
    serve_letters(fake)
    calls = asyncio.gather(*(fake.client.get(key) for key in ("x", "c1", "m", "c2")))
    ops = [await fake.next_op() for _ in range(4)]
    assert all(op.shard_id == op.get[0] for op in ops)
    for op in ops:
        fake.succeed(op)
    await calls


async def test_an_evicted_route_keeps_the_watermark(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "CACHED_ROUTES_MAX", 2)
    serve_letters(fake)
    call = asyncio.create_task(fake.client.put("k1", 1))
    stuck = await fake.next_op()
    for key in "bcdef":
        await put(fake, key)
    routes = fake.client._cluster.routes
    assert (routes.find(b"k"), len(routes)) == (None, 3)
    assert (await put(fake, "k2")).write.acked_below == stuck.write.sequence
    fake.succeed(stuck)
    await call


async def test_only_a_missing_route_needs_placement(fake: FakeCluster) -> None:
    serve_letters(fake)
    await put(fake, "b")
    fake.list_routes = lambda _: BUSY
    await put(fake, "b")
    with raises("DEADLINE_EXCEEDED"):
        await fake.client.get("x", timeout=0.05)


async def test_a_busy_member_is_asked_again_after_its_hint(fake: FakeCluster) -> None:
    times: list[float] = []

    def list_routes(_: kv.ListRoutesRequest) -> kv.ListRoutesResponse:
        times.append(time.monotonic())
        return BUSY if len(times) == 1 else fake.page(fake.shards)

    fake.list_routes = list_routes
    await put(fake, "b")
    assert times[1] - times[0] >= 0.39


async def test_routes_from_before_a_restore_are_replaced(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "ROUTE_DISPUTE", 0.2)
    fake.list_routes = lambda _: fake.page([shard(1, b"", b"m", version=8), shard(77, b"m", b"", version=8)])
    await put(fake, "z")
    fake.list_routes = lambda _: fake.page([shard(1, b"", b"")])
    call = asyncio.create_task(fake.client.put("z", 1))
    rejections = 0
    while (op := await fake.next_op()).shard_id == 77:
        fake.fail(op, kv.Error(shard_not_found=kv.ShardNotFound()))
        rejections += 1
    fake.succeed(op)
    await call
    assert (op.shard_id, rejections > 1) == (1, True)


@pytest.mark.parametrize(("refusals", "wanted"), [(1, 2), (1_000_000, 1)])
async def test_a_stale_keyspace_is_accepted_only_without_a_quorum(
    fake: FakeCluster, refusals: int, wanted: int
) -> None:
    attempts: list[bool] = []
    listed: set[int] = set()

    def get_keyspace(request: kv.GetKeyspaceRequest) -> kv.GetKeyspaceResponse:
        attempts.append(request.linearizable)
        if request.linearizable and sum(attempts) <= refusals:
            return kv.GetKeyspaceResponse(error=kv.Error(placement_unavailable=kv.PlacementUnavailable()))
        return named_keyspace(2 if request.linearizable else 1)

    def list_routes(request: kv.ListRoutesRequest) -> kv.ListRoutesResponse:
        listed.add(request.keyspace_id)
        return fake.page(fake.shards)

    fake.get_keyspace, fake.list_routes = get_keyspace, list_routes
    await put(fake, "a")
    assert listed == {wanted}
