"""Queues, leases and the holders of locks of the asyncio client with a real cluster."""

import asyncio
import concurrent.futures
from typing import Any

import pytest
from clusters import TIMEOUT, Cluster, eventually, raises, read

import skerry


async def take(queue: skerry.AsyncQueue) -> skerry.Message:
    stop, messages = asyncio.Event(), []

    def handle(message: skerry.Message) -> None:
        messages.append(message)
        stop.set()

    await queue.consume(handle, stop=stop)
    (message,) = messages
    return message


async def test_a_failing_message_is_retried_and_becomes_a_dead_letter(kv: skerry.AsyncClient) -> None:
    queue, stop, attempts = kv.queue("failing"), asyncio.Event(), []
    message_id = await queue.enqueue({"n": 1})

    async def fail(message: skerry.Message) -> None:
        attempts.append((message.id, message.attempt, message.last_error))
        raise ValueError("no \ud800")

    consuming = asyncio.create_task(queue.consume(fail, stop=stop, max_attempts=2, backoff=[0]))
    dead = await take(queue.dead_letters)
    stop.set()
    await consuming
    assert attempts == [(message_id, 1, None), (message_id, 2, "ValueError: no ?")]
    assert (dead.value, dead.last_error) == ({"n": 1}, "ValueError: no ?")
    assert (await queue.count(), await queue.dead_letters.count()) == (0, 0)


async def test_stopping_waits_for_the_handlers(kv: skerry.AsyncClient) -> None:
    queue, stop, values = kv.queue("stopping"), asyncio.Event(), []
    for at in range(4):
        await queue.enqueue(at)

    async def handle(message: skerry.Message) -> None:
        values.append(message.value)
        if len(values) == 3:
            stop.set()
        await stop.wait()
        await kv.increment("stopping")

    await queue.consume(handle, stop=stop, concurrency=3)
    assert (len(values), await read(kv, "stopping"), await queue.count()) == (3, 3, 1)


async def test_expiry_and_cancellation_cancel_a_handler(kv: skerry.AsyncClient) -> None:
    queue = kv.queue("expiring")
    messages: list[skerry.Message] = []
    await queue.enqueue("job")

    async def stall(message: skerry.Message) -> None:
        messages.append(message)
        await asyncio.Event().wait()

    options: dict[str, Any] = {"visibility_timeout": 1, "renew": False, "backoff": [0], "max_attempts": 1000}
    consuming = asyncio.create_task(queue.consume(stall, **options))
    await eventually(lambda: len(messages) >= 2)
    assert messages[0].expired
    consuming.cancel()
    with pytest.raises(asyncio.CancelledError):
        await consuming
    assert (await take(queue)).attempt > 2


@pytest.mark.parametrize(
    "options",
    [{"concurrency": 0}, {"visibility_timeout": 0.5}, {"backoff": 1}, {"backoff": [-1]}, {"stop": True}],
)
async def test_bad_options_of_a_consumer(kv: skerry.AsyncClient, options: dict[str, Any]) -> None:
    with raises("INVALID_ARGUMENT", match=next(iter(options))):
        await kv.queue("options").consume(print, **options)


async def test_a_lease_renews_and_deletes_its_entries(kv: skerry.AsyncClient) -> None:
    keys = ["lease/put", "lease/atomic", "lease/update", "lease/replaced"]
    async with kv.lease(600) as lease:
        await kv.put(keys[0], 1, lease=lease)
        await kv.atomic().put(keys[1], 1, lease=lease).put(keys[3], 1, lease=lease).commit()
        await kv.update(keys[2], lambda _: 1, lease=lease)
        await kv.put(keys[3], 2)
        before = await kv.get_many(keys[:3])
        await lease._keeper._renew()
        for old, new in zip(before, await kv.get_many(keys[:3]), strict=True):
            assert ((old and old.expires_at) or 0) < ((new and new.expires_at) or 0)
        with raises("INVALID_ARGUMENT", "CONTRADICTORY"):
            await kv.put(keys[0], 1, lease=lease, ttl=1)
        assert not await lease.wait_lost(0)
    assert [one and one.value for one in await kv.get_many(keys)] == [None, None, None, 2]
    with raises("FAILED_PRECONDITION", "LEASE_OVER"):
        await kv.put(keys[0], 1, lease=lease)


async def test_a_lease_that_is_not_renewed_is_lost(kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang(*_: object) -> None:
        await asyncio.Event().wait()

    lease = await kv.lease(1).__aenter__()
    monkeypatch.setattr(lease._keeper, "_send_renewal", hang)
    await kv.put("lease/lost", 1, lease=lease)
    await eventually(lambda: not lease.held)
    with pytest.raises(skerry.LeaseLostError):
        await lease.__aexit__(None)


async def test_closing_releases_a_lease(cluster: Cluster, kv: skerry.AsyncClient) -> None:
    async with skerry.AsyncClient(cluster.placement, timeout=TIMEOUT) as other:
        lease = other.lease(600)
        await other.put("lease/closed", 1, lease=lease)
        with raises("INVALID_ARGUMENT", "OTHER_CLIENT"):
            await kv.put("lease/closed", 1, lease=lease)
    assert (lease.held, await kv.get("lease/closed")) == (False, None)


async def test_the_holder_of_a_lock_is_observed(kv: skerry.AsyncClient) -> None:
    free = skerry.LockHolder(False, 0, None)
    async with kv.watch_lock("leader") as holders:
        assert await holders.next() == await kv.lock_holder("leader") == free
        async with kv.lock("leader", ttl=600, value={"host": "é"}) as lock:
            expected = skerry.LockHolder(True, lock.token, {"host": "é"})
            assert await holders.next() == await kv.lock_holder("leader") == expected
        assert await holders.next() == free
    with raises("INVALID_ARGUMENT", "CODEC"):
        kv.lock("leader", value=b"bytes")


async def test_work_that_a_handler_returns_decides_its_outcome(kv: skerry.AsyncClient) -> None:
    queue, stop, errors = kv.queue("returning"), asyncio.Event(), []
    await queue.enqueue("job")

    async def fail() -> None:
        raise ValueError("task")

    async def handle(message: skerry.Message) -> object:
        errors.append(message.last_error)
        if message.attempt == 1:
            return asyncio.create_task(fail())
        if message.attempt == 2:
            future: concurrent.futures.Future[None] = concurrent.futures.Future()
            future.set_exception(ValueError("future"))
            return future
        return (errors.pop() for _ in "a")

    with raises("INVALID_ARGUMENT", "WRONG_TYPE", match="generator"):
        await queue.consume(handle, stop=stop, backoff=[0])
    assert errors == [None, "ValueError: task", "ValueError: future"]
    assert (await take(queue)).attempt == 4


async def test_a_handler_outlives_the_store_of_its_consumer(cluster: Cluster, kv: skerry.AsyncClient) -> None:
    queue, stop, attempts = kv.queue("outliving"), asyncio.Event(), []
    await queue.enqueue("job")

    async def handle(message: skerry.Message) -> None:
        attempts.append(message.attempt)
        store = cluster.find_gateway(kv)
        await cluster.act("kill", store)
        await cluster.act("start", store)
        stop.set()

    await queue.consume(handle, stop=stop, visibility_timeout=600)
    assert (attempts, await queue.count()) == ([1], 0)


async def test_several_messages_are_enqueued_atomically(kv: skerry.AsyncClient) -> None:
    queue = kv.queue("several")
    ids = await queue.enqueue_many(range(3))
    assert (len(ids), await queue.enqueue_many([])) == (3, [])
    for is_applied in True, False:
        write = kv.atomic().check("several", None).put("several", 1).enqueue(queue, 3).enqueue("several", 4)
        assert (await write.commit()).applied == is_applied
    for values in "text", [5, None]:
        with raises("INVALID_ARGUMENT"):
            await queue.enqueue_many(values)
    assert (await queue.count(), (await take(queue)).id) == (5, ids[0])


async def test_a_commit_has_the_revision_of_its_writes(kv: skerry.AsyncClient) -> None:
    updated = await kv.update_with_revision("revised/update", lambda _: 1)
    committed = await kv.transaction_with_revision(lambda tx: tx.put("revised/put", 1))
    revisions = [entry and entry.revision for entry in await kv.get_many(["revised/update", "revised/put"])]
    assert [updated, committed] == [(1, revisions[0]), (None, revisions[1])]
    assert await kv.transaction_with_revision(lambda _: "read") == ("read", 0)
