"""An update changes only what it was told to, a value is stored completely, and a slip writes nothing."""

import asyncio
import collections
import contextlib
import dataclasses
import datetime
import decimal
import enum
import itertools
import json
import random
import time
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from clusters import TIMEOUT, Cluster, raises, read

import skerry
from skerry import AsyncTransaction as Tx
from skerry._arguments import OMITTED, to_deleted_range
from skerry._change import ValueChange
from skerry._values import decode_value, encode_value

NUMBERS = ["9007199254740993", "0.1234567890123456789012", "1e400", "1e-400", "-0", "1.50", "1E2", "2.5", "7"]


def create_json(rng: random.Random, depth: int = 0) -> str:
    match rng.randrange(4 if depth < 3 else 2):
        case 0:
            return rng.choice(NUMBERS)
        case 1:
            return rng.choice(['"é"', '"\\ud800"', "null", "true"])
        case 2:
            return "[" + ",".join(create_json(rng, depth + 1) for _ in range(rng.randrange(4))) + "]"
    return "{" + ",".join(f'"f{at}":{create_json(rng, depth + 1)}' for at in range(rng.randrange(4))) + "}"


async def fetch(kv: skerry.AsyncClient, key: skerry.Key) -> skerry.Entry:
    entry = await kv.get(key)
    assert entry is not None
    return entry


@pytest.mark.parametrize("seed", range(12))
async def test_an_update_of_one_field_keeps_the_others_the_expiry_and_the_lease(
    kv: skerry.AsyncClient, seed: int
) -> None:
    rng, key = random.Random(seed), ("one field", seed)
    rest = ",".join(create_json(rng) for _ in range(8))
    async with kv.lease(600) as lease:
        lifetimes: list[dict[str, Any]] = [{}, {"ttl": 3600}, {"lease": lease}]
        lifetime = lifetimes[seed % 3]
        await kv.put(key, skerry.Raw(f'{{"n":0,"rest":[{rest}]}}'.encode(), 1), **lifetime)
        before, count = await fetch(kv, key), rng.randint(1, 6)
        await asyncio.gather(*(kv.update(key, lambda old: {**old, "n": old["n"] + 1}) for _ in range(count)))
        after = await fetch(kv, key)
        assert after.raw.data.decode() == f'{{"n":{count},"rest":[{rest}]}}'
        assert after.expires_at is not None if "lease" in lifetime else after.expires_at == before.expires_at
    assert (await kv.get(key) is None) == ("lease" in lifetime)


def apply_change(data: bytes, tag: int, change: Callable[[Any], Any]) -> tuple[bytes, int]:
    begun = ValueChange(skerry.Entry(b"key", data, tag, 1, 0))
    return encode_value(begun.encode(change(begun.old)))


def test_an_update_keeps_the_digits_of_moved_and_copied_numbers_and_the_encoding() -> None:
    stored = b"[0.10000000000000000001,0.10000000000000000002]"
    assert apply_change(stored, 1, lambda old: [0.1, *old[::-1], 0.1])[0] == (
        b"[0.10000000000000000001,0.10000000000000000002,0.10000000000000000001,0.1]"
    )
    assert apply_change(stored, 1, lambda old: json.loads(json.dumps(old))) == (stored, 1)
    for value in (skerry.Text("a"), b"a", "a", skerry.Counter(2)):
        assert apply_change(*encode_value(value), lambda old: old * 2)[1] == encode_value(value)[1]
    with raises("INVALID_ARGUMENT", "WRONG_TYPE"):
        apply_change(*encode_value(skerry.Counter(3)), lambda old: old / 2)
    for data, tag in (b"\xff", 2), (b"a", 3), (b"a", 16):
        with raises("UNREADABLE"):
            apply_change(data, tag, lambda old: old)


async def test_an_option_replaces_or_removes_the_expiry_and_the_lease(kv: skerry.AsyncClient) -> None:
    async with kv.lease(600) as lease:
        for key in "replaced", "removed", "initial":
            await kv.put(key, 1, lease=lease)
        await kv.update("replaced", lambda old: old, ttl=datetime.timedelta(days=1))
        await kv.update("removed", lambda old: old, keep_expiry=False)
        await kv.update("initial", lambda old: old, ttl=86_400, keep_expiry=True)
    assert ((await fetch(kv, "replaced")).expires_at or 0) > time.time() + 3600
    assert ((await fetch(kv, "removed")).expires_at, await kv.get("initial")) == (None, None)


async def increment_around_a_read(tx: Tx, key: skerry.Key) -> None:
    tx.increment(key)
    await tx.get(key)
    tx.increment(key, 0)


KEEPING_WRITES: dict[str, Callable[[skerry.AsyncClient, Any], Awaitable[object]]] = {
    "update": lambda kv, key: kv.update(key, lambda old: skerry.Counter((old or 0) + 1)),
    "increment": lambda kv, key: kv.increment(key),
    "atomic": lambda kv, key: kv.atomic().increment(key).put((*key, "other"), 1).commit(),
    "transaction": lambda kv, key: kv.transaction(lambda tx: tx.increment(key)),
    "stream": lambda kv, key: kv.transaction(lambda tx: increment_around_a_read(tx, key)),
}


@pytest.mark.parametrize("name", KEEPING_WRITES)
async def test_a_write_that_keeps_the_expiry_keeps_only_an_own_lease(
    kv: skerry.AsyncClient, other: skerry.AsyncClient, name: str
) -> None:
    keys = kept, overwritten, deleted, detached = [("keeping", name, at) for at in range(4)]
    async with kv.lease(600) as lease:
        for key in keys:
            await kv.put(key, skerry.Counter(0), lease=lease)
        await other.put(overwritten, skerry.Counter(0))
        await other.delete(deleted)
        await kv.put(detached, skerry.Counter(0))
        await asyncio.gather(*(KEEPING_WRITES[name](kv, key) for key in keys * 8))
        assert await read(kv, kept) == 8
    assert [one and (one.value, one.expires_at) for one in await kv.get_many(keys)] == [None, *[(8, None)] * 3]


async def test_the_writes_of_one_transaction_pass_on_or_end_a_lease(kv: skerry.AsyncClient) -> None:
    def body(tx: Tx) -> None:
        tx.put("passed on", 1, lease=lease)
        tx.put("ended", 1)
        for key in "passed on", "ended":
            tx.put(key, 2, keep_expiry=True)

    async with kv.lease(600) as lease:
        await kv.put("ended", 0, lease=lease)
        await kv.transaction(body)
        await kv.put("checked", skerry.Counter(0), lease=lease)
        assert (await kv.atomic().check("checked", None).increment("checked").commit()).failed_checks == ("checked",)
    assert [one and one.value for one in await kv.get_many(["passed on", "ended", "checked"])] == [None, 2, None]


class Level(enum.IntEnum):
    HIGH = 3


Point = collections.namedtuple("Point", "x y")


def with_state(base: type, content: object) -> object:
    value = type("Annotated", (base,), {})(content)
    value.note = "lost"
    return value


class Slotted(list[int]):
    __slots__ = ("note",)

    def __init__(self) -> None:
        self.note = "lost"


ALLOWED: list[object] = [
    *("é", "\ud800", 2**80, -0.0, 1e300, True, None, (1, 2), Point(1, 2), Level.HIGH),
    *(collections.OrderedDict(a=1), collections.defaultdict(list, a=[1]), collections.Counter("aab")),
]
REFUSED: list[object] = [
    *({1: "a"}, {None: 1}, {True: 1}, {1.5: 1}, float("nan"), float("inf"), chr(0xD83D) + chr(0xDE00), 10**5000),
    *({1}, frozenset({1}), range(2), 1j, decimal.Decimal(1), datetime.date.min, ValueError("a"), object()),
    *(dataclasses.make_dataclass("Data", ["a"])(1), collections.deque([1]), time.gmtime(0), Slotted()),
    *(with_state(base, content) for base, content in ((dict, {}), (list, []), (str, "a"), (int, 1), (float, 1))),
    *(with_state(tuple, ()), with_state(bytes, b"a"), {with_state(str, "a"): 1}),
]


def as_json(value: object) -> object:
    if isinstance(value, dict):
        return {name: as_json(item) for name, item in value.items()}
    return [as_json(item) for item in value] if isinstance(value, (list, tuple)) else value


def test_a_value_reads_back_equal_or_is_refused() -> None:
    rng = random.Random(1)
    for at, leaf in enumerate((ALLOWED + REFUSED) * 10):
        value = leaf
        for _ in range(rng.randint(leaf is None, 3)):
            sibling = rng.choice(ALLOWED)
            value = rng.choice([[sibling, value], (value, sibling), {"a": value, "b": sibling}])
        if at % len(ALLOWED + REFUSED) < len(ALLOWED):
            assert decode_value(*encode_value(value)) == as_json(value)
        else:
            with raises("INVALID_ARGUMENT", "CODEC"):
                encode_value(value)


def test_a_deletion_is_refused_if_it_has_no_range_or_an_empty_part() -> None:
    keys: list[Any] = ["a", b"\0", ("",)]
    slips: list[Any] = [None, "", b"", ()]
    for parts in itertools.product([OMITTED, *keys, *slips], repeat=3):
        is_valid = any(part in keys for part in parts) and not any(part in slips for part in parts)
        with contextlib.nullcontext() if is_valid else raises("INVALID_ARGUMENT", "RANGE_UNBOUNDED"):
            selection = to_deleted_range(parts[0], parts[1], parts[2], False)
            assert [*map(bool, (selection.prefix, selection.start, selection.end))] == [one in keys for one in parts]


BYPASSES: list[Callable[[Any], Any]] = [
    lambda kv: kv.put("bypass/new", 1),
    lambda kv: kv.delete("bypass/old"),
    lambda kv: kv.increment("bypass/new"),
    lambda kv: kv.atomic().put("bypass/new", 1).commit(),
    lambda kv: kv.atomic().enqueue("bypass", 1).commit(),
    lambda kv: kv.delete_range("bypass/"),
    lambda kv: kv.queue("bypass").enqueue(1),
    lambda kv: kv.update("bypass/new", lambda _: 1),
    lambda kv: kv.transaction(lambda tx: tx.put("bypass/new", 1)),
    lambda kv: kv.transaction(lambda tx: tx.enqueue("bypass", 1)),
]


@pytest.mark.parametrize("bypass", BYPASSES, ids=range(len(BYPASSES)))
async def test_a_write_that_forgot_tx_fails_the_transaction(
    cluster: Cluster, ordered: skerry.AsyncClient, bypass: Callable[[Any], Any]
) -> None:
    async def ignore(_: object) -> int:
        with raises("INVALID_ARGUMENT", "NESTED_WRITE"):
            await asyncio.create_task(bypass(ordered))
        return 2

    def ignore_blocking(_: object) -> int:
        with raises("INVALID_ARGUMENT", "NESTED_WRITE"):
            bypass(blocking)
        return 2

    def ignore_in_thread(_: object) -> int:
        return asyncio.run(asyncio.to_thread(ignore_blocking, None))

    await ordered.put("bypass/old", 1)
    blocking = skerry.Client(cluster.placement, keyspace="ordered", timeout=TIMEOUT)
    with contextlib.closing(blocking):
        for call in (
            lambda: ordered.transaction(ignore),
            lambda: ordered.update("bypass/old", ignore),
            lambda: ordered.update("bypass/old", lambda old: asyncio.create_task(ignore(old))),
            lambda: asyncio.to_thread(blocking.transaction, ignore_blocking),
            lambda: asyncio.to_thread(blocking.update, "bypass/old", ignore_in_thread),
        ):
            with raises("INVALID_ARGUMENT", "NESTED_WRITE"):
                await call()
    assert [(one.key, one.value) async for one in ordered.range("bypass/")] == [("bypass/old", 1)]
    assert await ordered.queue("bypass").count() == 0


async def test_a_function_may_read_lock_use_another_client_and_start_later_work(
    kv: skerry.AsyncClient, other: skerry.AsyncClient
) -> None:
    has_ended, tasks = asyncio.Event(), list[asyncio.Task[None]]()

    async def write_later() -> None:
        await has_ended.wait()
        await kv.put("allowed/later", 1)

    async def body(tx: Tx) -> None:
        await other.put("allowed/other", 1)
        async with kv.lock("allowed"):
            assert await kv.transaction(lambda inner: inner.get("allowed/other"))
            assert await kv.atomic().check("allowed/none", None).commit()
        await lease._keeper._renew()
        await lease.release()
        tasks.append(asyncio.create_task(write_later()))
        tx.put("allowed/own", await read(kv, "allowed/other"))

    lease = kv.lease(600)
    await kv.put("allowed/leased", 1, lease=lease)
    await kv.transaction(body)
    has_ended.set()
    await asyncio.gather(*tasks)
    entries = await kv.get_many(["allowed/own", "allowed/later", "allowed/leased"])
    assert [one and one.value for one in entries] == [1, 1, None]
