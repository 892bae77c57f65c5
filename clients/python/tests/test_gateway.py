"""How the client continues calls of the Gateway service, with scripted responses."""

import asyncio
from datetime import timedelta
from unittest.mock import AsyncMock

import grpc
import pytest
from clusters import TIMEOUT, eventually, raises
from fake_cluster import FakeCluster, Stream
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

import skerry
from skerry import _limits as limits
from skerry._gateway import to_error
from skerry._proto import gateway_pb2 as pb
from skerry._proto import kv_pb2 as kv

BROKEN = grpc.StatusCode.UNAVAILABLE


def put(key: bytes, revision: int) -> pb.Change:
    entry = pb.Entry(key=key, revision=revision)
    return pb.Change(type=pb.CHANGE_TYPE_PUT, key=key, revision=revision, entry=entry)


def deletion(key: bytes) -> pb.Change:
    return pb.Change(type=pb.CHANGE_TYPE_DELETE, key=key)


async def respond(fake: FakeCluster, *streams: list[object]) -> Stream:
    for responses in streams:
        stream = await fake.next_call()
        for response in responses:
            stream.send(pb.WatchResponse(changes=response) if isinstance(response, list) else response)
    return stream


async def take(watch: skerry.AsyncSubscription[list[skerry.Change]], count: int) -> list[list[str]]:
    return [[f"{change.type} {change.key!s}" for change in await anext(watch)] for _ in range(count)]


async def test_an_old_cluster_is_refused(fake: FakeCluster) -> None:
    fake.version = 12
    with pytest.raises(skerry.SkerryError, match="has version 12, but this client needs 13: upgrade the servers"):
        await fake.client.connect()


async def test_an_atomic_write_is_retried_with_the_same_idempotency_key(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Placement provides no session for tickets.
    monkeypatch.setattr(fake.client._gateway.tickets, "open_session", AsyncMock(return_value=False))
    write, keys = fake.client.atomic().put("a", 1).delete("z"), []
    for attempts in (2, 1):
        commit = asyncio.create_task(write.commit())
        for _ in range(attempts - 1):
            keys.append((await (await respond(fake, [BROKEN])).receive()).idempotency_key)
        stream = await respond(fake, [pb.WriteResponse(applied=True), grpc.StatusCode.OK])
        keys.append((await stream.receive()).idempotency_key)
        assert await commit
    assert keys[0] == keys[1] != keys[2]
    with raises("INVALID_ARGUMENT", "NOT_COMMITTED"):
        bool(write)


@pytest.mark.parametrize("may_be_applied", [False, True])
def test_a_store_that_closes_its_own_client_counts_as_unavailable(may_be_applied: bool) -> None:
    status, metadata = Status(), {"retryable": "false", "may_be_applied": str(may_be_applied).lower()}
    status.details.add().Pack(ErrorInfo(domain="skerry", reason="CLIENT_CLOSED", metadata=metadata))
    trailers = grpc.aio.Metadata(("grpc-status-details-bin", status.SerializeToString()))
    error = to_error(grpc.aio.AioRpcError(BROKEN, grpc.aio.Metadata(), trailers, "the client was closed", ""))
    assert (error.code, error.retryable) == ("STORE_UNAVAILABLE", not may_be_applied)
    assert error.may_be_applied == may_be_applied


async def test_a_cluster_without_the_service_is_reported(fake: FakeCluster) -> None:
    with raises("FAILED_PRECONDITION", "NO_GATEWAY", match="upgrade"):
        await anext(fake.client.range())


async def test_an_old_store_is_left_for_one_that_was_restarted(fake: FakeCluster) -> None:
    page = fake.page(fake.shards)
    page.stores.add(store_id=2, address=fake.address)
    fake.list_routes = lambda _: page
    commit = asyncio.create_task(fake.client.atomic().put("a", 1).delete("z").commit())
    at_old_store = await fake.next_call()
    (restarted,) = (one for one in fake.client._cluster.stores.values() if one is not fake.client._gateway._current())
    restarted.problem = "it closed the stream"
    at_old_store.send(grpc.StatusCode.UNIMPLEMENTED)
    result, _ = await asyncio.gather(commit, respond(fake, [pb.WriteResponse(applied=True), grpc.StatusCode.OK]))
    assert result


async def test_a_resumed_watch_of_a_range_delivers_only_what_it_missed(fake: FakeCluster) -> None:
    first = [[put(b"a", 1), put(b"b", 1), put(b"c", 1)], [], BROKEN]
    second = [[put(b"a", 1)], BROKEN]
    third: list[object] = [[put(b"a", 1), put(b"c", 2)], [], [deletion(b"a")]]
    batches, _ = await asyncio.gather(take(fake.client.watch(start="a"), 5), respond(fake, first, second, third))
    assert batches == [["put a", "put b", "put c"], [], ["put c"], ["delete b"], ["delete a"]]


async def test_a_resumed_watch_of_keys_delivers_only_what_it_missed(fake: FakeCluster) -> None:
    first = [[put(b"a", 1), deletion(b"b")], BROKEN]
    second: list[object] = [[deletion(b"b"), deletion(b"a")]]
    batches, stream = await asyncio.gather(take(fake.client.watch("a", "b"), 2), respond(fake, first, second))
    assert batches == [["put a", "delete b"], ["delete a"]]
    # The last reference to the watch is gone.
    await asyncio.wait_for(stream.ended.wait(), TIMEOUT)


async def test_a_watch_remembers_a_limited_number_of_keys(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "WATCHED_KEYS_MAX", 1)
    with raises("CLIENT_OVERLOADED"):
        await asyncio.gather(take(fake.client.watch(start="a"), 1), respond(fake, [[put(b"a", 1), put(b"b", 1)]]))


async def test_a_cancelled_wait_does_not_end_a_watch(fake: FakeCluster) -> None:
    watch = fake.client.watch("a")
    _, stream = await asyncio.gather(take(watch, 1), respond(fake, [[deletion(b"a")]]))
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(anext(watch), 0.01)
    for timeout in (0.01, timedelta(milliseconds=10), 0):
        assert await watch.next(timeout) is None
    stream.send(pb.WatchResponse(changes=[put(b"a", 1)]))
    assert await take(watch, 1) == [["put a"]]
    waiting = asyncio.create_task(watch.next())
    await asyncio.sleep(0)
    await watch.aclose()
    assert await waiting is None


async def test_a_feed_resumes_after_its_last_whole_batch(fake: FakeCluster) -> None:
    part = pb.ChangesResponse(changes=[put(b"a", 1)], continues=True)
    first = [pb.ChangesResponse(cursor="one"), part, BROKEN]
    responding = asyncio.create_task(
        respond(fake, first, [part, pb.ChangesResponse(changes=[put(b"b", 1)], cursor="two")])
    )
    async with fake.client.changes() as feed:
        batches = [await anext(feed), await anext(feed)]
    assert [(batch.cursor, len(batch.changes)) for batch in batches] == [("one", 0), ("two", 2)]
    assert (await (await responding).receive()).after == "one"


async def grant(fake: FakeCluster, token: int, resume_token: int = 0) -> Stream:
    """Responds to a request for a lock, and waits for its first `confirm`."""
    stream = await fake.next_call()
    assert (await stream.receive()).acquire.resume_token == resume_token
    stream.send(pb.LockResponse(token=token))
    assert (await stream.receive()).confirm
    return stream


async def expect_release(fake: FakeCluster, token: int) -> None:
    """Expects a new stream that resumes a lock only to release it."""
    stream = await fake.next_call()
    assert (await stream.receive()).acquire.resume_token == token
    stream.send(pb.LockResponse(token=token))
    assert (await stream.receive()).release
    stream.send(grpc.StatusCode.OK)


async def test_an_unconfirmed_lock_is_released_and_a_confirmed_one_is_resumed(fake: FakeCluster) -> None:
    lock = fake.client.lock("a", ttl=3600)
    acquire = asyncio.create_task(lock.acquire())
    (await grant(fake, 5)).send(BROKEN)
    await expect_release(fake, 5)
    stream = await grant(fake, 6)
    assert not acquire.done()
    stream.send(pb.LockResponse(token=6, valid_for_ms=2_000_000))
    assert await acquire
    stream.send(BROKEN)
    stream = await grant(fake, 6, resume_token=6)
    stream.send(pb.LockResponse(token=6, valid_for_ms=2_000_000))
    assert (lock.held, lock.token) == (True, 6)
    release = asyncio.create_task(lock.release())
    assert (await stream.receive()).release
    assert not lock.held
    stream.send(grpc.StatusCode.OK)
    await release


async def test_a_lock_is_lost_when_its_confirmation_runs_out(fake: FakeCluster) -> None:
    async def hold() -> None:
        async with fake.client.lock("a", ttl=3600) as lock:
            assert await lock.wait_lost(timedelta(seconds=TIMEOUT))

    holder = asyncio.create_task(hold())
    (await grant(fake, 5)).send(pb.LockResponse(token=5, valid_for_ms=2000))
    with raises("ABORTED", "LOCK_LOST"):
        await holder


async def test_a_cancelled_acquisition_releases_the_lock(fake: FakeCluster) -> None:
    acquire = asyncio.create_task(fake.client.lock("a", ttl=3600).acquire())
    stream = await grant(fake, 5)
    acquire.cancel()
    await asyncio.wait([acquire])
    stream.send(pb.LockResponse(token=5, valid_for_ms=2_000_000))
    assert (await stream.receive()).release
    stream.send(grpc.StatusCode.OK)


async def test_a_cancelled_acquisition_releases_the_lock_after_its_stream_breaks(fake: FakeCluster) -> None:
    acquire = asyncio.create_task(fake.client.lock("a", ttl=3600).acquire())
    stream = await grant(fake, 5)
    acquire.cancel()
    await asyncio.wait([acquire])
    stream.send(BROKEN)
    await respond(fake, [BROKEN])
    await expect_release(fake, 5)


async def test_a_store_of_another_cluster_gets_no_call(fake: FakeCluster, caplog: pytest.LogCaptureFixture) -> None:
    usual, fake.probe_error = fake.probe_error, kv.Error(cluster_mismatch=kv.ClusterMismatch())
    commit = asyncio.create_task(fake.client.atomic().put("a", 1).delete("z").commit())
    await eventually(lambda: "another cluster" in caplog.text)
    assert fake._calls.empty()
    fake.probe_error = usual
    stream = await respond(fake, [pb.WriteResponse(applied=True), grpc.StatusCode.OK])
    assert await commit
    assert stream.metadata["skerry-cluster-id"] == "1"


async def test_calls_leave_a_store_that_only_acknowledges_pings(fake: FakeCluster) -> None:
    batches = asyncio.create_task(take(fake.client.watch(start="a"), 2))
    stream = await respond(fake, [pb.WatchResponse(heartbeat=True), [put(b"a", 1)]])
    assert (await stream.receive()).heartbeat_ms > 0
    fake.is_responsive = lambda _: False
    await asyncio.wait_for(stream.ended.wait(), TIMEOUT)
    fake.is_responsive = lambda _: True
    await respond(fake, [[put(b"a", 2)]])
    assert await batches == [["put a"], ["put a"]]


async def test_a_congested_connection_is_kept_while_the_store_responds_on_another(fake: FakeCluster) -> None:
    get = asyncio.create_task(fake.client.get("a"))
    op = await fake.next_op()
    congested = await fake.health_checks.get()
    fake.is_responsive = lambda peer: peer != congested
    for _ in range(2):
        while await asyncio.wait_for(fake.health_checks.get(), TIMEOUT) == congested:
            pass
    fake.succeed(op)
    assert await get is None


@pytest.mark.parametrize(
    ("message", "code", "may_be_applied"),
    [
        ("a proxy is overloaded", "SERVER_BUSY", True),
        ("Received message larger than max (2 vs 1)", "INVALID_ARGUMENT", False),
    ],
)
def test_bare_rejections_say_whether_a_write_may_be_applied(message: str, code: str, may_be_applied: bool) -> None:
    status = grpc.StatusCode.RESOURCE_EXHAUSTED
    error = to_error(grpc.aio.AioRpcError(status, grpc.aio.Metadata(), grpc.aio.Metadata(), message, ""), is_write=True)
    assert (error.code, error.may_be_applied, error.retryable) == (code, may_be_applied, False)


async def test_streams_are_bounded(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LONG_STREAMS_MAX", 1)
    for _ in range(2):
        watch = fake.client.watch("a")
        _, stream = await asyncio.gather(take(watch, 1), respond(fake, [[deletion(b"a")]]))
        with pytest.raises(skerry.OverloadedError):
            await fake.client.lock("a").acquire()
        await watch.aclose()
        await asyncio.wait_for(stream.ended.wait(), TIMEOUT)


async def test_only_a_failed_caller_cannot_release_a_shared_lock(fake: FakeCluster) -> None:
    lock = fake.client.lock("a", ttl=3600)
    acquire = asyncio.create_task(lock.acquire())
    stream = await fake.next_call()
    request = (await stream.receive()).acquire
    assert (request.will_confirm, request.heartbeat_ms) == (True, limits.HEARTBEAT_MS)
    stream.send(pb.LockResponse(heartbeat=True))
    stream.send(pb.LockResponse(token=5))
    assert (await stream.receive()).confirm
    stream.send(pb.LockResponse(token=5, valid_for_ms=2_000_000))
    assert await acquire
    with raises("INVALID_ARGUMENT", "ALREADY_ACQUIRED"):
        await lock.acquire()
    await lock.release()
    assert (lock.held, lock.token) == (True, 5)
    release = asyncio.create_task(lock.release())
    assert (await stream.receive()).release
    await asyncio.wait_for(stream.half_closed.wait(), TIMEOUT)
    stream.send(grpc.StatusCode.OK)
    await release


async def test_a_lock_is_released_after_the_tasks_of_the_client_were_cancelled(fake: FakeCluster) -> None:
    lock = fake.client.lock("a", ttl=3600)
    acquire = asyncio.create_task(lock.acquire())
    (await grant(fake, 5)).send(pb.LockResponse(token=5, valid_for_ms=2_000_000))
    assert await acquire
    for task in fake.client._cluster.tasks._running:
        task.cancel()
    assert await lock.wait_lost()
    await asyncio.gather(lock.release(), expect_release(fake, 5))
