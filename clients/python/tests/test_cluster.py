"""The asyncio client with a real cluster."""

import asyncio
import codecs
import os
import time
from collections.abc import AsyncIterator, Awaitable
from itertools import pairwise
from pathlib import Path

import pytest
from clusters import TIMEOUT, Cluster, eventually, raises, read

import skerry
from skerry._liveness import GuardedCall
from skerry._proto.gateway_pb2 import WriteResponse


async def list_keys(entries: AsyncIterator[skerry.Entry]) -> list[skerry.Key]:
    return [entry.key async for entry in entries]


async def test_single_keys(kv: skerry.AsyncClient) -> None:
    assert await kv.get("single") is None
    revision = await kv.put("single", {"a": 1}, ttl=3600)
    entry = await kv.get("single")
    assert entry is not None
    assert (entry.key, entry.value, entry.revision) == ("single", {"a": 1}, revision)
    assert entry.expires_at == pytest.approx(time.time() + 3600, abs=600)
    with raises("FAILED_PRECONDITION", "NOT_A_COUNTER"):
        await kv.increment("single")
    assert [await kv.delete("single"), await kv.delete("single")] == [True, False]
    assert await kv.increment("single", -5, ttl=3600, keep_expiry=True) == -5
    assert await kv.increment("single", ttl=0.001, keep_expiry=True) == -4
    assert await read(kv, "single") == -4
    await kv.put("single", b"")
    assert await read(kv, "single") == b""


async def test_keys_and_values_are_shared_with_javascript(cluster: Cluster, kv: skerry.AsyncClient) -> None:
    parts = (7, -1.5, skerry.BigInt(-300), True, b"\x00\x01")
    await cluster.act("writeSamples")
    assert [await read(kv, key) for key in (("js", *parts), "js text", b"js")] == [{"list": [1, "é"]}, "é", b"\x00\xff"]
    with raises("UNREADABLE", match="entry.raw"):
        await read(kv, "js v8")
    await kv.put(("py", *parts), {"list": [1, "é"]})
    await kv.put("py text", skerry.Text("é"))
    await kv.put(b"py", b"\x00\xff")
    await kv.increment("shared counter", 2)
    assert await cluster.act("readSamples") == [{"list": [1, "é"]}, "é", {"type": "Buffer", "data": [0, 255]}, "42n"]


async def test_the_largest_value(kv: skerry.AsyncClient) -> None:
    value = os.urandom(8 * 2**20)
    await kv.put("{large}1", value)
    assert await kv.atomic().put("{large}2", value).commit()
    assert await read(kv, "{large}2") == value
    assert [entry.value == value async for entry in kv.range("{large}")] == [True, True]
    assert await kv.atomic().delete("{large}1").delete("{large}2").commit()


async def test_more_callers_on_one_key_than_may_be_in_flight(kv: skerry.AsyncClient) -> None:
    counts = await asyncio.gather(*(kv.increment("hot") for _ in range(5000)))
    assert sorted(counts) == list(range(1, 5001))


async def test_ranges(ordered: skerry.AsyncClient) -> None:
    keys = [("row", number) for number in range(1100)]
    await asyncio.gather(*(ordered.put(key, key[1]) for key in keys), ordered.put(("row",), "not in its prefix"))
    assert [(entry.key, entry.value) async for entry in ordered.range(("row",))] == [(key, key[1]) for key in keys]
    assert await list_keys(ordered.range(("row",), limit=1001, reverse=True)) == keys[:98:-1]
    assert await list_keys(ordered.range(("row",), after=("row", 7), limit=2)) == keys[8:10]
    assert [entry.value async for entry in ordered.range(start=("row", 3), end=("row", 5), keys_only=True)] == [
        None
    ] * 2


async def test_atomic_writes(ordered: skerry.AsyncClient) -> None:
    result = await ordered.atomic().check("a", None).put("a", 1).increment("z", 3).commit()
    assert (result.applied, result.counters) == (True, {"z": 3})
    rejected = await ordered.atomic().check("a", None).delete("z").commit()
    assert (bool(rejected), rejected.failed_checks) == (False, ("a",))
    assert await ordered.atomic().check("a", result.revision).touch("a", 3600).delete("z").commit()
    assert await ordered.get("z") is None
    with raises("FAILED_PRECONDITION", "NOT_A_COUNTER"):
        await ordered.atomic().increment("a").commit()


class ResponseLoser:
    """Drops the first response to every third addition, so that the client repeats the write at another store."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.repeated = 0
        self._lost: dict[int, bytes] = {}
        wait = GuardedCall.wait

        async def wait_or_lose(guard: GuardedCall, call: Awaitable[bytes], is_write: bool = False) -> bytes:
            encoded = await wait(guard, call, is_write)
            return self._lose(encoded) if is_write else encoded

        monkeypatch.setattr(GuardedCall, "wait", wait_or_lose)

    def _lose(self, encoded: bytes) -> bytes:
        count = WriteResponse.FromString(encoded).results[-1].counter
        if count % 3 != 0:
            return encoded
        if count not in self._lost:
            self._lost[count] = encoded
            raise skerry.SkerryError("STORE_UNAVAILABLE", "the response was lost", may_be_applied=True)
        assert encoded == self._lost[count]
        self.repeated += 1
        return encoded


async def test_group_commits_give_each_write_its_revision(ordered: skerry.AsyncClient) -> None:
    """The gateway commits waiting writes as a group if they share counters in several shards."""
    burst, bursts_max = 16, 20
    counters = ("a-group/count", "z-group/count")
    revisions: list[int] = []
    lease = await ordered.lease(3600).__aenter__()

    async def write(number: int) -> tuple[int, int]:
        own = (f"a-group/{number}", f"z-group/{number}")
        # The first counter of a write is not the one that it shares.
        atomic = ordered.atomic().increment(own[0]).put(own[1], number, lease=lease)
        result = await atomic.increment(counters[0]).increment(counters[1]).commit()
        assert result.counters[own[0]] == 1
        assert result.counters[counters[0]] == result.counters[counters[1]]
        for key in own:
            entry = await ordered.get(key)
            assert entry is not None
            assert entry.revision == result.revision
        return result.counters[counters[0]], result.revision

    async with ordered.changes("z-group/", snapshot=True) as feed:
        while (start := await anext(feed)).initial:
            pass

    # The revisions are in the order of the additions. Only the members of a group have consecutive ones.
    while not any(later == earlier + 1 for earlier, later in pairwise(revisions)):
        assert len(revisions) < burst * bursts_max, "no burst has formed a group"
        numbers = range(len(revisions) + 1, len(revisions) + burst + 1)
        with pytest.MonkeyPatch.context() as monkeypatch:
            loser = ResponseLoser(monkeypatch)
            results = sorted(await asyncio.gather(*map(write, numbers)))
        assert loser.repeated == sum(number % 3 == 0 for number in numbers)
        assert [count for count, _ in results] == list(numbers)
        revisions += [revision for _, revision in results]
        assert revisions == sorted(set(revisions))

    for counter in counters:
        assert await read(ordered, counter) == len(revisions)
        passed = [one for one in revisions if await ordered.atomic().check(counter, one).put("a-checked", 1).commit()]
        assert passed == revisions[-1:]

    # The feed has each addition at the revision that its write returned.
    fed: dict[int, int] = {}
    async with ordered.changes("z-group/", after=start.cursor, transactions=True) as feed:
        while len(revisions) not in fed:
            for change in (await anext(feed)).changes:
                if isinstance(change, skerry.Change) and change.entry is not None and change.key == counters[1]:
                    fed[change.entry.value] = change.revision
    assert fed == dict(enumerate(revisions, 1))

    # A lease renews and deletes an entry only if it knows its revision.
    leased = [f"z-group/{number}" for number in fed]
    before = await ordered.get_many(leased)
    await lease._keeper._renew()
    for old, new in zip(before, await ordered.get_many(leased), strict=True):
        assert 0 < ((old and old.expires_at) or 0) < ((new and new.expires_at) or 0)
    await lease.release()
    assert await ordered.get_many(leased) == [None] * len(leased)


async def test_locks(kv: skerry.AsyncClient) -> None:
    other = kv.lock("job", ttl=600)
    async with kv.lock("job", ttl=600) as lock:
        assert not await other.acquire(wait=False)
        with raises("DEADLINE_EXCEEDED"):
            await kv.lock("job", ttl=5, timeout=0.2).acquire()
        with raises("INVALID_ARGUMENT", "ALREADY_ACQUIRED"):
            await lock.acquire()
        waiting = asyncio.create_task(other.acquire())
        assert await kv.atomic().holding(lock).put("fenced", 1).commit()
    assert await waiting
    assert other.token > lock.token
    assert (await kv.atomic().holding(lock).put("fenced", 2).commit()).lost_locks == ("job",)
    await kv.close()
    assert not other.held


async def test_the_change_feed(cluster: Cluster, ordered: skerry.AsyncClient) -> None:
    await ordered.put("feed/a", 1)
    async with ordered.changes("feed/", snapshot=True) as feed:
        batch = await anext(feed)
        assert (batch.initial, len(batch.changes)) == (True, 1)
    await cluster.act("deleteRange", "feed/a")
    async for later in ordered.changes("feed/", after=batch.cursor):
        deletions = [change for change in later.changes if isinstance(change, skerry.RangeDeletion)]
        if deletions:
            assert ["feed/a" in deletions[0], "feed/b" in deletions[0]] == [True, False]
            break
    with raises("INVALID_ARGUMENT"):
        await anext(ordered.changes("feed/", after="typo"))


@pytest.mark.parametrize(("fault", "repair"), [("kill", "start"), ("freeze", "thaw")])
async def test_everything_continues_when_a_store_fails(
    cluster: Cluster, ordered: skerry.AsyncClient, fault: str, repair: str
) -> None:
    kv, prefix = ordered, f"{fault}/"
    counts = dict.fromkeys((f"a{fault}", f"z{fault}", f"zz{fault}"), 0)
    is_running = True

    async def count(key: str) -> None:
        while is_running:
            counts[key] += 1
            if key.startswith("zz"):
                assert (await kv.atomic().increment(key).commit()).counters == {key: counts[key]}
            else:
                assert await kv.increment(key) == counts[key]

    async def advance() -> None:
        goals = {key: done + 3 for key, done in counts.items()}
        await eventually(lambda: counting.done() or all(counts[key] > goal for key, goal in goals.items()))

    await kv.put(prefix + "old", 1)
    async with kv.watch(prefix=prefix) as watch, kv.changes(prefix) as feed, kv.lock(fault, ttl=600) as lock:
        assert [len(await anext(watch)), len(await anext(watch))] == [1, 0]
        counting = asyncio.gather(*map(count, counts))
        await advance()
        store = cluster.find_gateway(kv)
        await cluster.act(fault, store)
        try:
            await kv.delete(prefix + "old")
            await advance()
            assert [(change.type, change.key) for change in await anext(watch)] == [("delete", prefix + "old")]
            while not (changes := (await anext(feed)).changes):
                pass
            assert changes[0].type == "delete"
            assert await kv.atomic().holding(lock).put(f"fenced{fault}", 1).commit()
        finally:
            await cluster.act(repair, store)
        await cluster.act("split", "n" if fault == "kill" else "zz")
        await advance()
        is_running = False
        await counting
    async with kv.lock(fault, timeout=TIMEOUT) as successor:
        assert successor.token > lock.token


async def test_known_routes_work_without_placement(cluster: Cluster, kv: skerry.AsyncClient) -> None:
    await kv.put("routes", 1)
    await cluster.act("killPlacement")
    try:
        await kv.put("routes", 2)
        assert await read(kv, "routes") == 2
        with raises("PLACEMENT_UNAVAILABLE", match=cluster.placement):
            await skerry.AsyncClient(cluster.placement, timeout=1).__aenter__()
    finally:
        await cluster.act("startPlacement")


async def test_a_wrong_or_dropped_keyspace(cluster: Cluster) -> None:
    with raises("KEYSPACE_NOT_FOUND", match="typo"):
        await skerry.AsyncClient(cluster.placement, keyspace="typo", timeout=TIMEOUT).__aenter__()
    await cluster.act("create", "brief")
    async with skerry.AsyncClient(cluster.placement, keyspace="brief", timeout=TIMEOUT) as kv:

        async def read_repeatedly() -> None:
            while True:
                await kv.get("a")

        lease = await kv.lease(3600).__aenter__()
        await kv.put("worker", 1, lease=lease)
        await cluster.act("drop", "brief")
        with raises("KEYSPACE_NOT_FOUND"):
            await asyncio.wait_for(read_repeatedly(), TIMEOUT)
        await cluster.act("create", "brief")
        lease._keeper._renew_now()
        assert await lease.wait_lost(TIMEOUT)
        with raises("ABORTED", "LEASE_LOST", match="was dropped"):
            await lease.__aexit__(None)


async def test_get_many_reads_one_instant(kv: skerry.AsyncClient) -> None:
    keys: list[skerry.Key] = [("instant", at) for at in range(10_001)]
    is_done = False

    async def write(value: int) -> None:
        await kv.atomic().put(keys[0], value).put(keys[-1], value).commit()

    async def write_steadily() -> None:
        value = 0
        while not is_done:
            await write(value := value + 1)

    await write(0)
    writer = asyncio.create_task(write_steadily())
    try:
        for some in ([keys[0], keys[-1]], keys):
            first, *_, last = await kv.get_many(some)
            assert first is not None
            assert last is not None
            assert first.value == last.value
    finally:
        is_done = True
        await writer


async def test_tls_and_tokens() -> None:
    with Cluster("secure") as cluster:
        ca, cert, key = (cluster.settings[f"SKERRY_TLS_{name}"] for name in ("CA", "CERT", "KEY"))
        token = await cluster.act("createToken")

        def open_client(
            tls: skerry.Tls | bool, token: str | None = None, timeout: float = TIMEOUT
        ) -> skerry.AsyncClient:
            return skerry.AsyncClient(cluster.placement, tls=tls, token=token, timeout=timeout)

        async with open_client(skerry.Tls(ca=ca, cert=cert, key=key)) as admin:
            await admin.put("secret", 1)
        for wrong_token in (None, "wrong"):
            with raises("UNAUTHENTICATED"):
                await open_client(skerry.Tls(ca=ca), wrong_token).__aenter__()
        for wrong_tls in (False, True, skerry.Tls(ca=ca, server_name="other")):
            with raises("PLACEMENT_UNAVAILABLE"):
                await open_client(wrong_tls, token["token"], timeout=0.5).__aenter__()
        # Some editors save files with a byte order mark, and with a carriage return.
        saved_ca = codecs.BOM_UTF8 + await asyncio.to_thread(Path(ca).read_bytes)
        await (await open_client(skerry.Tls(ca=saved_ca), f"\ufeff{token['token']} \r\n").__aenter__()).close()
        async with open_client(skerry.Tls(ca=ca), token["token"]) as kv:
            await kv.put("open", 1)
            with raises("PERMISSION_DENIED"):
                await kv.put("secret", 2)
            with raises("PERMISSION_DENIED"):
                await kv.atomic().put("secret", 2).commit()
            async with kv.watch("open") as watch:
                await anext(watch)
                await cluster.act("revoke", token["tokenId"])
                with raises("UNAUTHENTICATED"):
                    await anext(watch)
            with raises("UNAUTHENTICATED"):
                await kv.get("open")
