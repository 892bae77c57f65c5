"""Which way an atomic write takes, with scripted responses."""

import asyncio
from typing import Any

import grpc
import pytest
from clusters import VECTORS, raises
from fake_cluster import FakeCluster, shard

import skerry
from skerry import _limits as limits
from skerry._contention import Contention
from skerry._proto import gateway_pb2 as pb
from skerry._proto import kv_pb2 as kv
from skerry._router import FENCE_REVISION
from skerry._tickets import CounterUses

UNDETERMINED = kv.Error(undetermined=kv.Undetermined())
SPLIT = kv.Error(epoch_not_match=kv.EpochNotMatch(current_shards=[shard(1, b"", b"f", 2), shard(3, b"f", b"m", 2)]))


async def serve_write(fake: FakeCluster, applied: bool = True) -> Any:
    call = await fake.next_call()
    call.send(pb.WriteResponse(applied=applied, revision=7))
    call.send(grpc.StatusCode.OK)
    return await call.receive()


@pytest.mark.parametrize("was_applied", [True, False])
@pytest.mark.parametrize("error", [SPLIT, kv.Error(session_expired=kv.SessionExpired())], ids=["split", "refused"])
async def test_a_fence_settles_an_unknown_outcome(fake: FakeCluster, error: kv.Error, was_applied: bool) -> None:
    commit = asyncio.create_task(fake.client.atomic().put("a", 1).put("k", 1).commit())
    fake.fail(first := await fake.next_op(), UNDETERMINED)
    fake.fail(await fake.next_op(), error)
    fence = await fake.next_op()
    assert (fence.write.sequence, fence.write.retry, len(fence.write.mutations)) == (first.write.sequence, True, 0)
    assert list(fence.write.checks) == [kv.Check(key=b"a", revision=FENCE_REVISION)]
    if was_applied:
        fake.succeed(fence)
    else:
        fake.fail_check(fence)
        await serve_write(fake)
    assert (await commit).revision == 7


async def test_a_ticket_is_retried_until_it_is_used_up(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TICKET_WAIT_MAX", 600)
    await fake.client.connect()
    commit = asyncio.create_task(fake.client.atomic().put("a", 1).increment("z").commit())
    call = await fake.next_call()
    first = await call.receive()
    call.send(grpc.StatusCode.UNAVAILABLE)
    assert (first.ticket.key, first.idempotency_key) == (b"z", "")
    assert await serve_write(fake, applied=False) == first
    last = await serve_write(fake)
    assert (last.HasField("ticket"), bool(last.idempotency_key), (await commit).applied) == (False, True, True)


async def test_a_ticket_takes_the_shared_counter(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    async def add(tx: skerry.AsyncTransaction) -> None:
        tx.increment("a3")
        tx.increment("z")
        tx.put("b", 1)

    monkeypatch.setattr(limits, "TICKET_WAIT_MAX", 600)
    await fake.client.connect()
    for own, expected in (("a1", b"a1"), ("a2", b"z")):
        commit = asyncio.create_task(fake.client.atomic().increment(own).increment("z").commit())
        assert (await serve_write(fake)).ticket.key == expected
        await commit
    transaction = asyncio.create_task(fake.client.transaction(add))
    assert (await serve_write(fake)).ticket.key == b"z"
    await transaction


def test_the_keys_of_tickets_follow_the_vectors() -> None:
    for vector in VECTORS["ticket_keys"]:
        uses = CounterUses()
        for commit in vector["commits"]:
            assert uses.choose_key([key.encode() for key in commit["counters"]], b"plain").decode() == commit["chosen"]


def test_the_counted_keys_are_bounded() -> None:
    uses = CounterUses()
    uses.choose_key([b"z"], b"")
    for own in range(3 * limits.COUNTED_KEYS_MAX):
        assert uses.choose_key([b"%d" % own, b"z"], b"") == b"z"
        assert len(uses._counts) <= limits.COUNTED_KEYS_MAX


async def test_a_writer_that_has_lost_retries_at_the_leader(fake: FakeCluster) -> None:
    write = fake.client.atomic().check("a", 5).put("a", 1)
    commit = asyncio.create_task(write.commit())
    fake.fail_check(await fake.next_op())
    assert (await commit).failed_checks == ("a",)
    commit = asyncio.create_task(write.commit())
    fake.succeed(retry := await fake.next_op())
    assert (await commit).applied
    assert not retry.write.HasField("writer")


def test_the_contended_keys_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "CONTENDED_KEYS_MAX", 2)
    contention, keys = Contention(), (b"a", b"b", b"c")
    contention.record_failures([pb.Check(key=key, revision=5) for key in keys], range(3))
    assert [contention.has(key) for key in keys] == [False, False, True]


async def test_a_local_commit_with_an_unknown_outcome_is_not_repeated(fake: FakeCluster) -> None:
    update = asyncio.create_task(fake.client.update("a", lambda _: 1))
    fake.succeed(await fake.next_op())
    fake.fail(await fake.next_op(), UNDETERMINED)
    fake.fail(await fake.next_op(), kv.Error(permission_denied=kv.PermissionDenied()))
    with raises("UNDETERMINED", may_be_applied=True):
        await update
