"""What the client sends on the batch stream, with scripted responses."""

import asyncio
from typing import Any

import pytest
from clusters import VECTORS, eventually, raises
from fake_cluster import FakeCluster, shard

from skerry import _limits as limits
from skerry._proto import kv_pb2 as kv
from skerry._retry import RULES
from skerry._routes import Routes

UNDETERMINED = kv.Error(undetermined=kv.Undetermined())


def test_the_retry_table_matches_the_vectors() -> None:
    rows = {row["failure"]: (row["action"], row["code"], row["write"]["may_be_applied"]) for row in VECTORS["retries"]}
    assert rows == RULES


@pytest.mark.parametrize("kind", ["read", "write"])
@pytest.mark.parametrize(
    "row", [row for row in VECTORS["retries"] if row["failure"] != "unreachable"], ids=lambda row: row["failure"]
)
async def test_a_failure_is_handled_as_in_the_vectors(fake: FakeCluster, row: dict[str, Any], kind: str) -> None:
    call = asyncio.ensure_future(fake.client.get("a") if kind == "read" else fake.client.put("a", 1))
    first = await fake.next_op()
    if row["failure"] == "session_expired":
        fake.fail(first, UNDETERMINED)
        first = await fake.next_op()
    if row["failure"] == "connection_lost":
        fake.break_stream()
    else:
        fake.fail(first, kv.Error.FromString(bytes.fromhex(row["error"])))
    may_be_applied = row[kind]["may_be_applied"]
    if not row[kind]["retry"]:
        with raises("UNDETERMINED" if may_be_applied else row["code"], may_be_applied=may_be_applied):
            await call
        return
    second = await fake.next_op()
    assert (second.write.retry, second.write.is_recent) == (may_be_applied, may_be_applied)
    if may_be_applied:
        assert (second.write.session_id, second.write.sequence) == (99, first.write.sequence)
    fake.succeed(second)
    assert await call == (None if kind == "read" else 7)


async def test_a_write_that_was_never_applied_outlives_its_session(fake: FakeCluster) -> None:
    put = asyncio.create_task(fake.client.put("a", 1))
    first = await fake.next_op()
    fake.fail(first, kv.Error(session_expired=kv.SessionExpired()))
    second = await fake.next_op()
    assert second.write.sequence > first.write.sequence
    assert not second.write.retry
    fake.succeed(second)
    await put


async def test_an_undetermined_write_stays_a_retry(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    put = asyncio.create_task(fake.client.put("a", 1))
    first = await fake.next_op()
    fake.fail(first, UNDETERMINED)
    fake.fail(await fake.next_op(), kv.Error(not_leader=kv.NotLeader()))
    monkeypatch.setattr(limits, "RECENT_RETRY_MAX", 0)
    third = await fake.next_op()
    assert (third.write.sequence, third.write.retry, third.write.is_recent) == (first.write.sequence, True, False)
    fake.fail(third, kv.Error(permission_denied=kv.PermissionDenied()))
    with raises("UNDETERMINED", may_be_applied=True):
        await put


async def test_a_counter_error_of_a_retry_is_definite(fake: FakeCluster) -> None:
    increment = asyncio.create_task(fake.client.increment("a"))
    fake.fail(await fake.next_op(), UNDETERMINED)
    fake.fail(await fake.next_op(), kv.Error(failed_precondition=kv.FailedPrecondition(reason="NOT_A_COUNTER")))
    with raises("FAILED_PRECONDITION"):
        await increment


async def test_acked_below_is_held_back_only_by_outstanding_writes_of_the_shard(fake: FakeCluster) -> None:
    async def find_acked_below(key: str) -> tuple[int, int]:
        put = asyncio.create_task(fake.client.put(key, 1))
        op = await fake.next_op()
        fake.succeed(op)
        await put
        return op.write.acked_below, op.write.shard_version

    stuck = asyncio.create_task(fake.client.put("a", 1))
    op = await fake.next_op()
    assert await find_acked_below("b") == (1, 1)
    assert await find_acked_below("z") == (3, 1)
    fake.fail(op, UNDETERMINED)
    merged = kv.EpochNotMatch(current_shards=[shard(2, b"", b"", version=2)])
    fake.fail(await fake.next_op(), kv.Error(epoch_not_match=merged))
    op = await fake.next_op()
    assert (op.shard_id, op.write.sequence) == (2, 1)
    assert await find_acked_below("z") == (1, 2)
    stuck.cancel()
    await asyncio.wait([stuck])
    assert await find_acked_below("b") == (5, 2)


async def test_a_timeout_says_whether_the_write_was_sent(fake: FakeCluster) -> None:
    put = asyncio.create_task(fake.client.put("a", 1))
    fake.succeed(await fake.next_op())
    await put
    with raises("UNDETERMINED", may_be_applied=True):
        await fake.client.put("a", 1, timeout=1)
    with raises("DEADLINE_EXCEEDED"):
        await fake.client.get("a", timeout=0.1)
    await fake.stop()
    await eventually(lambda: not fake.client._cluster.stores[1].is_connected)
    with raises("DEADLINE_EXCEEDED"):
        await fake.client.put("a", 1, timeout=0.3)
    with raises("DEADLINE_EXCEEDED"):
        await fake.client.atomic().put("a", 1).delete("z").commit(timeout=0.3)


async def test_a_retry_delay_beyond_the_deadline_fails_at_once(fake: FakeCluster) -> None:
    put = asyncio.create_task(fake.client.put("a", 1))
    fake.fail(await fake.next_op(), kv.Error(server_is_busy=kv.ServerIsBusy(retry_after_ms=3_600_000)))
    with raises("SERVER_BUSY"):
        await put


async def test_the_queues_are_bounded(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "IN_FLIGHT_OPERATIONS_MAX", 2)
    monkeypatch.setattr(limits, "QUEUED_BYTES_MAX", 5 * (limits.OPERATION_OVERHEAD_BYTES + 1))
    await fake.client.connect()
    gets = [asyncio.create_task(fake.client.get(key)) for key in "abcde"]
    in_flight = [await fake.next_op(), await fake.next_op()]
    with raises("CLIENT_OVERLOADED"):
        await fake.client.get("f")
    assert len(fake.client._cluster.stores[1]._attempts) == 2
    gets.pop(2).cancel()
    for op in in_flight:
        fake.succeed(op)
    for key in (b"d", b"e"):
        op = await fake.next_op()
        assert op.get == key
        fake.succeed(op)
    await asyncio.gather(*gets)


async def test_close_fails_the_unfinished_calls(fake: FakeCluster) -> None:
    client = fake.client
    put, get = (asyncio.create_task(client.put("a", 1)), asyncio.create_task(client.get("a")))
    commit = asyncio.create_task(client.atomic().put("a", 1).delete("z").commit())
    acquire, change = (asyncio.create_task(client.lock("a").acquire()), asyncio.create_task(client.watch("a").next()))
    await asyncio.gather(fake.next_op(), fake.next_op(), fake.next_call(), fake.next_call(), fake.next_call())
    await client.close()
    for write in (put, commit):
        with raises("CLIENT_CLOSED", may_be_applied=True):
            await write
    for other in (get, acquire, change, client.put("a", 1)):
        with raises("CLIENT_CLOSED"):
            await other


async def test_calls_to_placement_name_its_generation(fake: FakeCluster) -> None:
    fake.generation = 3
    await fake.client.connect()
    assert fake.placement_metadata["skerry-generation"] == "3"


async def test_a_client_rejects_another_event_loop(fake: FakeCluster) -> None:
    await fake.client.connect()
    with raises("FAILED_PRECONDITION", "WRONG_EVENT_LOOP"):
        await asyncio.to_thread(asyncio.run, fake.client.get("a"))


def test_an_old_route_never_replaces_a_newer_one() -> None:
    routes = Routes()

    def find_ids() -> list[int | None]:
        return [None if found is None else found.id for found in map(routes.find, (b"a", b"m", b"z"))]

    routes.add_route(kv.ShardRoute(shard=shard(1, b"", b""), leader_store_id=1, term=2), now=0)
    routes.add_route(kv.ShardRoute(shard=shard(1, b"", b""), leader_store_id=0, term=1), now=0)
    routes.add_shard(shard(1, b"", b"m", version=2))
    routes.add_shard(shard(1, b"", b"", conf_ver=9))
    assert find_ids() == [1, None, None]
    routes.add_shard(shard(3, b"x", b"", version=3))
    routes.add_shard(shard(2, b"m", b"", version=2))
    assert find_ids() == [1, None, 3]
    routes.add_shard(shard(1, b"", b"x", version=4))
    assert find_ids() == [1, 1, 3]
    found = routes.find(b"a")
    assert found is not None
    assert (found.leader, found.term) == (1, 2)


async def test_a_call_at_a_silent_store_asks_placement_for_a_new_leader(fake: FakeCluster) -> None:
    call = asyncio.ensure_future(fake.client.get("a"))
    op = await fake.next_op()
    lookups: list[bytes] = []

    def list_routes(request: kv.ListRoutesRequest) -> kv.ListRoutesResponse:
        lookups.append(request.start_key)
        return fake.page(fake.shards)

    fake.list_routes = list_routes
    await eventually(lambda: len(lookups) > 0)
    assert lookups[0] == b""
    fake.succeed(op)
    await call
