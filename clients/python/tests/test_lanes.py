"""A call waits only behind the calls that depend on the same shard or key."""

import asyncio

import pytest
from clusters import VECTORS, eventually, raises
from fake_cluster import FakeCluster, shard

from skerry import SkerryError
from skerry import _limits as limits
from skerry._gateway_lanes import GatewayLanes
from skerry._lanes import Lane, Window
from skerry._load import Refusals
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import now
from skerry._session import weigh_write


def test_windows_match_the_vectors() -> None:
    for vector in VECTORS["windows"]:
        window = Window(limits.LANE_CALLS_MIN, limits.LANE_CALLS_FIRST)
        for step in vector["steps"]:
            for _ in range(step["calls"]):
                window.observe(step["ms"] / 1000, step["served"], step["waiters"])
            assert window.size == step["size"]
    for vector in VECTORS["spans"]:
        assert limits.SESSION_SEQUENCES_MAX // weigh_write(vector["results"]) == vector["writes"]


@pytest.mark.parametrize("is_shedding", [False, True])
async def test_a_dead_shard_takes_nothing_from_another(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, is_shedding: bool
) -> None:
    monkeypatch.setattr(limits, "LANE_CALLS_FIRST", 2)
    monkeypatch.setattr(limits, "IN_FLIGHT_OPERATIONS_MAX", 2)
    monkeypatch.setattr(limits, "QUEUED_BYTES_MAX", 10 * (limits.OPERATION_OVERHEAD_BYTES + 1))
    monkeypatch.setattr(Lane, "admits", lambda *_: not is_shedding)
    await fake.client.connect()
    dead = [asyncio.create_task(fake.client.get("a")) for _ in range(50)]
    healthy = asyncio.create_task(fake.client.get("z"))
    ops = [await fake.next_op() for _ in range(3)]
    assert [op.get for op in ops] == [b"a", b"a", b"z"]
    fake.succeed(ops[2])
    assert await healthy is None
    await fake.client.close()
    for at, get in enumerate(dead):
        with raises("CLIENT_CLOSED" if at < (2 if is_shedding else 9) else "CLIENT_OVERLOADED"):
            await get
    assert fake.client._router._budget.used_bytes == 0


async def test_gateway_calls_wait_only_behind_the_same_shards(fake: FakeCluster) -> None:
    await fake.client.connect()
    gateway, entered, finish = fake.client._gateway, list[int](), asyncio.Event()

    async def call(*keys: bytes) -> None:
        async with gateway.entered(pb.GetManyRequest(keys=keys), now() + 60):
            entered.append(len(keys))
            await finish.wait()

    calls = asyncio.gather(*(call(b"a", b"z") for _ in range(500)), call(b"z"))
    await eventually(lambda: 1 in entered)
    assert entered.count(2) == limits.BUSY_CALLS_MIN + limits.LANE_CALLS_MIN
    finish.set()
    await calls
    assert (gateway.lanes._lanes, gateway.lanes._running) == ({}, {})


async def test_a_stuck_ticket_makes_the_client_change_its_session(fake: FakeCluster) -> None:
    await fake.client.connect()
    tickets = fake.client._gateway.tickets
    tickets._session_id = 1
    async with tickets.issued(b"a", now()):
        for _ in range(limits.SESSION_SEQUENCES_MAX // 2):
            async with tickets.issued(b"z", now()) as ticket:
                assert ticket is not None
                assert ticket.acked_below == 1
        await eventually(lambda: tickets._session_id != 1)
        async with tickets.issued(b"z", now()) as ticket:
            assert ticket is not None
            assert ticket.acked_below == ticket.sequence


async def test_no_call_overtakes_the_backlog_after_a_replica_has_moved(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "LANE_CALLS_FIRST", 1)
    await fake.client.connect()
    gets = [asyncio.create_task(fake.client.get(key)) for key in "ab"]
    first = await fake.next_op()
    fake.client._cluster.routes.add_shard(shard(1, b"", b"m", conf_ver=2))
    gets.append(asyncio.create_task(fake.client.get("c")))
    fake.succeed(first)
    for key in (b"b", b"c"):
        fake.succeed(op := await fake.next_op())
        assert op.get == key
    await asyncio.gather(*gets)


async def test_final_rejections_are_no_overload(monkeypatch: pytest.MonkeyPatch) -> None:
    lanes, time = GatewayLanes(Refusals()), 0.0
    for module in ("_gateway_lanes", "_lanes", "_load"):
        monkeypatch.setattr(f"skerry.{module}.now", lambda: time)
    monkeypatch.setattr(limits, "TICK", 0)

    async def call_repeatedly() -> None:
        nonlocal time
        while time < 5:
            with raises("FAILED_PRECONDITION"):
                async with lanes.entered(time + 10, [b"hot"]):
                    await asyncio.sleep(0)
                    time += 0.002
                    raise SkerryError("FAILED_PRECONDITION", "rejected")

    await asyncio.gather(*(call_repeatedly() for _ in range(40)))
