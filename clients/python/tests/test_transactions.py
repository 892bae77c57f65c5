"""Transactions of the asyncio client with a real cluster."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from clusters import TIMEOUT, Cluster, eventually, raises, read

import skerry
from skerry import AsyncTransaction as Tx
from skerry._duplex import Duplex
from skerry._gateway import Gateway


async def test_reads_see_the_own_writes(ordered: skerry.AsyncClient) -> None:
    await ordered.atomic().put("own/a", 1).put("own/b", 2).commit()

    async def body(tx: Tx) -> object:
        tx.delete("own/a")
        tx.put("own/c", 3)
        tx.increment("own/d", 4)
        tx.enqueue("own", "message")
        many, count = await asyncio.gather(tx.get_many(["own/a", "own/b", "own/d"]), tx.count("own/"))
        return [one and one.value for one in many], count, [one.key async for one in tx.range("own/", limit=2)]

    assert await ordered.transaction(body) == ([None, 2, 4], 3, ["own/b", "own/c"])
    assert [one and one.value for one in await ordered.get_many(["own/a", "own/c"])] == [None, 3]
    assert (await ordered.count("own/"), await ordered.queue("own").count()) == (3, 1)
    await ordered.delete_range("own/", end="own/d")
    assert [one.key async for one in ordered.range("own/")] == ["own/d"]
    with raises("INVALID_ARGUMENT", "WRONG_TYPE"):
        await ordered.get_many("own/d")


async def test_writes_and_reads_may_exceed_one_request(ordered: skerry.AsyncClient) -> None:
    def body(tx: Tx) -> None:
        for at in range(1001):
            tx.put(("many", at), bytes(1 << 20) if at < 4 else at)

    await ordered.transaction(body)
    entries = await ordered.get_many([("many", at) for at in range(1002)])
    assert [one and one.value for one in entries] == [*[bytes(1 << 20)] * 4, *range(4, 1001), None]


async def test_update(kv: skerry.AsyncClient) -> None:
    results = await asyncio.gather(*(kv.update("updated", lambda old: (old or 0) + 1) for _ in range(8)))
    assert sorted(results) == list(range(1, 9))
    with raises("INVALID_ARGUMENT", "VALUE_MISSING"):
        await kv.update("updated", lambda _: None)
    assert await kv.update("updated", lambda _: skerry.DELETE) is None
    await kv.increment("updated", ttl=3600)
    assert await kv.update("updated", lambda old: asyncio.sleep(0, old * 5)) == 5
    assert await kv.increment("updated") == 6
    assert (entry := await kv.get("updated"))
    assert entry.expires_at is not None


async def test_an_exception_is_final_only_after_consistent_reads(
    kv: skerry.AsyncClient, other: skerry.AsyncClient
) -> None:
    seen = []

    async def body(tx: Tx) -> None:
        entry = await tx.get("raising/a")
        seen.append(entry and entry.value)
        if entry is None:
            await other.atomic().put("raising/a", 1).put("raising/b", 1).commit()
        await tx.get("raising/b")
        tx.put("raising/c", 1)
        raise KeyError(len(seen))

    with pytest.raises(KeyError, match="2"):
        await kv.transaction(body)
    assert (seen, await kv.get("raising/c")) == ([None, 1], None)


async def test_misuse_is_detected(kv: skerry.AsyncClient) -> None:
    tasks = []

    async def write_later(tx: Tx) -> None:
        await tx.get("misuse")
        tx.put("misuse", 1)

    async def forget_task(tx: Tx) -> None:
        tasks.append(asyncio.create_task(write_later(tx)))

    async def forget_await(tx: Tx) -> object:
        return write_later(tx)

    async def generate(tx: Tx) -> AsyncIterator[None]:
        yield

    async def bypass(tx: Tx) -> None:
        await tx.get("misuse/nested")
        await kv.increment("misuse/nested")
        tx.put("misuse", 1)

    async def nest(tx: Tx) -> None:
        await tx.get("misuse/nested")
        await kv.transaction(lambda inner: inner.increment("misuse/nested"))
        tx.put("misuse", 1)

    bodies: list[tuple[Any, str]] = [(forget_task, "MISSING_AWAIT"), (forget_await, "MISSING_AWAIT")]
    for body, reason in [*bodies, (generate, "WRONG_TYPE"), (bypass, "NESTED_WRITE"), (nest, "NESTED_WRITE")]:
        with raises("INVALID_ARGUMENT", reason):
            await kv.transaction(body)
    with raises("INVALID_ARGUMENT", "TRANSACTION_ENDED"):
        await tasks[0]
    with raises("INVALID_ARGUMENT", "TRANSACTION_ENDED"):
        (await kv.transaction(lambda tx: tx)).put("misuse", 1)
    with raises("INVALID_ARGUMENT", "READ_ONLY"):
        await kv.transaction(write_later, read_only=True)
    assert await kv.get_many(["misuse", "misuse/nested"]) == [None, None]


async def test_a_cancelled_read_does_not_shift_the_responses(kv: skerry.AsyncClient) -> None:
    await kv.atomic().put("shift/a", "a").put("shift/b", "b").commit()

    async def body(tx: Tx) -> object:
        first = asyncio.create_task(tx.get("shift/a"))
        for _ in range(4):
            await asyncio.sleep(0)
        first.cancel()
        return (entry := await tx.get("shift/b")) and entry.value

    assert await kv.transaction(body) == "b"


async def test_a_stalled_function_ends_and_holds_nothing(cluster: Cluster, kv: skerry.AsyncClient) -> None:
    running = asyncio.Event()

    async def stall(_: object) -> None:
        running.set()
        await asyncio.Event().wait()

    with raises("DEADLINE_EXCEEDED"):
        await kv.update("stalled", stall, timeout=0.3)
    async with skerry.AsyncClient(cluster.placement, timeout=TIMEOUT) as other:
        running.clear()
        call = asyncio.create_task(other.update("stalled", stall))
        await running.wait()
    with raises("CLIENT_CLOSED"):
        await call
    assert await kv.update("stalled", lambda old: [old]) == [None]


async def test_a_lost_lock_fails_the_commit(kv: skerry.AsyncClient) -> None:
    def body(tx: Tx) -> None:
        tx.holding(lock)
        tx.increment("fenced transaction")

    async with kv.lock("fenced transaction", ttl=600) as lock:
        await kv.transaction(body)
    with pytest.raises(skerry.LockLostError):
        await kv.transaction(body)
    assert await read(kv, "fenced transaction") == 1


async def increment_at_gateway(tx: Tx, key: skerry.Key) -> None:
    tx.increment(key)
    await tx.get(key)


@pytest.mark.parametrize("is_changed", [False, True])
async def test_an_attempt_keeps_its_reads_when_it_moves_to_a_gateway(
    kv: skerry.AsyncClient, other: skerry.AsyncClient, is_changed: bool
) -> None:
    key, seen = ("moving", is_changed), list[object]()

    async def body(tx: Tx) -> None:
        seen.append((entry := await tx.get(key)) and entry.value)
        if is_changed and entry is None:
            await other.put(key, 1)
        await increment_at_gateway(tx, (*key, "count"))

    await kv.transaction(body)
    assert (seen, await read(kv, (*key, "count"))) == ([None, 1] if is_changed else [None], 1)


@pytest.mark.parametrize("lost", ["request", "response", "outcome"])
async def test_a_lost_commit(kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch, lost: str) -> None:
    runs: list[Tx] = []
    send, failure = Duplex.send, skerry.SkerryError("STORE_UNAVAILABLE", "lost", retryable=True)

    async def lose_commit(stream: Any, request: Any, deadline: float) -> Any:
        if not request.commit or len(runs) > 1:
            return await send(stream, request, deadline)
        if lost != "request":
            await send(stream, request, deadline)
        raise failure

    async def fail(*_: object, **__: object) -> None:
        raise failure

    async def body(tx: Tx) -> None:
        runs.append(tx)
        await increment_at_gateway(tx, ("lost", lost))

    monkeypatch.setattr(Duplex, "send", lose_commit)
    if lost == "outcome":
        monkeypatch.setattr(Gateway, "call", fail)
        with raises("UNDETERMINED", may_be_applied=True):
            await kv.transaction(body)
    else:
        await kv.transaction(body)
    assert (len(runs), await read(kv, ("lost", lost))) == (2 if lost == "request" else 1, 1)


async def test_a_response_counts_if_its_stream_ends_before_the_write_has_returned(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = Duplex.write

    async def write_slowly(stream: Any, request: Any) -> None:
        await write(stream, request)
        if request.commit:
            await eventually(stream._responses.qsize)
            stream.is_rejected = True
            stream.ended.cancel()
            monkeypatch.undo()
            await asyncio.Event().wait()

    monkeypatch.setattr(Duplex, "write", write_slowly)
    await kv.transaction(lambda tx: increment_at_gateway(tx, "overtaken"))
    assert await read(kv, "overtaken") == 1
