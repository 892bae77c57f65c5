"""The queues of an overloaded client."""

import asyncio
import random
from collections import deque
from collections.abc import Callable
from typing import Any

import pytest
from clusters import VECTORS, eventually, raises
from fake_cluster import FakeCluster

from skerry import _limits as limits
from skerry._gateway_lanes import GatewayLanes
from skerry._lanes import Lane
from skerry._load import LoadShedder, Refusals, WaitQueue
from skerry._proto import kv_pb2 as kv
from skerry._runtime import now


def simulate(seconds: int, arrivals: Callable[[int, int], int]) -> tuple[int, int]:
    """Serves one call in each millisecond. Returns the refused calls and the final length of the queue."""
    queue, refused, turns = WaitQueue(limits.WAITING_CALLS_MIN), 0, []
    for ms in range(seconds * 1000):
        time = ms / 1000
        for _ in range(arrivals(ms, len(queue.waiters))):
            if queue.shedder.admits(10, len(queue.waiters), 0, time):
                turns.append(queue.join(0, time + 10, time))
            else:
                refused += 1
        if queue.admit(time) is not None:
            queue.shedder.record_served(1, time)
    return refused + sum(turn.done() and turn.exception() is not None for turn in turns), len(queue.waiters)


def replay(trace: dict[str, Any]) -> list[dict[str, int]]:
    shedder, ms, timeout_ms, phases = LoadShedder(limits.WAITING_CALLS_MIN), 0, trace["timeout_ms"], []
    queue: deque[int] = deque()
    for phase in trace["phases"]:
        verdicts = {"refused": 0, "dropped": 0, "expired": 0, "served": 0}
        for _ in range(phase["steps"]):
            ms += 7
            for _ in range(phase["arrive"]):
                if shedder.admits(timeout_ms / 1000, len(queue), 0, ms / 1000):
                    queue.append(ms)
                else:
                    verdicts["refused"] += 1
            served_max = verdicts["served"] + phase["serve"]
            while queue and (ms - queue[0] >= timeout_ms or verdicts["served"] < served_max):
                waited_ms = ms - queue.popleft()
                if waited_ms >= timeout_ms:
                    verdicts["expired"] += 1
                    shedder.record_dropped(ms / 1000)
                elif shedder.has_waited_too_long(timeout_ms / 1000, waited_ms / 1000, len(queue)):
                    verdicts["dropped"] += 1
                    shedder.record_dropped(ms / 1000)
                else:
                    verdicts["served"] += 1
                    shedder.record_served(1, ms / 1000)
        phases.append(verdicts)
    return phases


@pytest.mark.parametrize("trace", VECTORS["shedding"], ids=lambda trace: trace["name"])
def test_shedding_matches_the_vectors(trace: dict[str, Any]) -> None:
    assert replay(trace) == [phase["verdicts"] for phase in trace["phases"]]


async def test_only_sustained_overload_is_shed() -> None:
    refused, waiting = simulate(20, lambda *_: 3)
    assert refused > 39_000
    assert 80 < waiting <= 110
    assert simulate(9, lambda ms, _: 4000 if ms in (0, 500) else 0) == (0, 0)
    assert simulate(20, lambda _, waiting: 8000 - waiting)[0] == 0


@pytest.mark.parametrize("seed", range(5))
async def test_a_spike_that_fits_into_the_timeout_is_not_shed(seed: int) -> None:
    draw = random.Random(seed).randint
    factor = draw(2, 5)
    spike_ms = 9000 // (factor - 1)
    assert simulate(20, lambda ms, _: draw(0, 2 * factor) if ms < spike_ms else 0) == (0, 0)


def find_refusing_iterations(arrivals: list[int]) -> list[bool]:
    """Each arrival keeps the event loop busy for 50 microseconds, and no response is read meanwhile."""
    shedder, time, waiting, refusing = LoadShedder(limits.WAITING_CALLS_MIN), 0.0, 0, []
    for count in arrivals:
        shedder.tick_scheduled_at, time = time, time + count * 50e-6
        admitted = sum(shedder.admits(10, waiting + at, 0, time) for at in range(count))
        waiting += admitted
        refusing.append(admitted < count)
        shedder.record_tick(time)
    return refusing


def test_a_flood_is_shed_however_long_the_iterations_of_the_loop_take() -> None:
    assert find_refusing_iterations([2500, 5000, 10_000, 30_000, 30_000]) == [False, False, False, True, True]
    assert not any(find_refusing_iterations([5000] * 6))
    assert not any(find_refusing_iterations([100_000]))
    assert find_refusing_iterations([6000, 7000, 8000, 9000]) == [False, False, False, True]


def test_an_overload_outlasts_a_long_iteration_in_which_calls_only_end() -> None:
    shedder = LoadShedder(limits.WAITING_CALLS_MIN)
    for step in range(20):
        shedder.admits(10, 1000 * step, 0, step / 5)
        shedder.record_served(1, step / 5)
    shedder.tick_scheduled_at = 4
    for step in range(20, 40):
        shedder.record_served(1, step / 5)
    assert not shedder.admits(10, 1000, 0, 8)


async def test_refusals_spare_the_loop_and_a_transaction_that_has_read(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    update = asyncio.create_task(fake.client.update("a", lambda _: 1))
    read, blocking = await fake.next_op(), asyncio.create_task(fake.client.put("b", 1))
    blocking_op = await fake.next_op()
    monkeypatch.setattr(limits, "IN_FLIGHT_BYTES_MAX", 1)
    monkeypatch.setattr(LoadShedder, "admits", lambda *_: False)

    # The last value is refused before its encoding could fail.
    values = [0, object()]
    for put in [asyncio.create_task(fake.client.put("c", value)) for value in values]:
        with raises("CLIENT_OVERLOADED"):
            await put

    fake.succeed(read)
    while not any(store._queue.waiters for store in fake.client._cluster.stores.values()):
        assert not update.done()
        with raises("CLIENT_OVERLOADED"):
            await fake.client.get("d")
    fake.succeed(blocking_op)
    fake.succeed(await fake.next_op())
    assert await update == 1
    await blocking


async def test_a_transaction_is_shed_for_the_backlog_of_commits(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    put = asyncio.create_task(fake.client.put("a", 1))
    fake.succeed(await fake.next_op())
    await put
    monkeypatch.setattr(Lane, "admits", lambda *_: False)
    with raises("CLIENT_OVERLOADED"):
        await fake.client.update("a", lambda _: 1)


async def test_a_flood_limits_each_iteration_until_it_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    refusals = Refusals()

    async def count_admitted() -> int:
        admitted = 0
        while admitted < 2000 and refusals.timeout < limits.TIMEOUT_DEFAULT:
            admitted += 1
            if refusals.is_flooded:
                refusals.record_admitted()
        await asyncio.sleep(0)
        return admitted

    refusals.record_refused(LoadShedder(1), 10, "shard", 8)
    assert await count_admitted() == 2000
    monkeypatch.setattr(LoadShedder, "is_flooded", True)
    monkeypatch.setattr(limits, "OVERLOAD_GAP", 3600)
    refusals.record_refused(LoadShedder(1), 10, "shard", 8)
    assert [await count_admitted() for _ in range(3)] == [limits.FLOOD_CALLS_PER_ITERATION] * 3
    monkeypatch.setattr(limits, "OVERLOAD_GAP", -1)
    assert await count_admitted() == 2000


async def test_a_hot_key_waits_in_a_lane_of_its_own() -> None:
    gates, entered, finish = GatewayLanes(Refusals()), list[int](), asyncio.Event()

    async def call(number: int, key: bytes, timeout: float = 60) -> None:
        async with gates.entered(now() + timeout, [key]):
            entered.append(number)
            await finish.wait()

    calls = [asyncio.create_task(call(number, b"hot" if number < 200 else b"other")) for number in range(201)]
    with raises("DEADLINE_EXCEEDED"):
        await asyncio.create_task(call(201, b"hot", timeout=0.05))
    assert entered == [*range(limits.CONTENDED_CALLS_MIN + 1), 200]
    calls.pop(100).cancel()
    finish.set()
    await eventually(lambda: len(entered) == 200)
    assert [number for number in entered if number != 200] == [number for number in range(200) if number != 100]
    await asyncio.gather(*calls)
    assert not gates._lanes


async def test_later_writes_do_not_evict_a_retry(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skerry._session.SESSION_SEQUENCES_MAX", 2)
    puts = [asyncio.create_task(fake.client.put("a", 1))]
    fake.fail(await fake.next_op(), kv.Error(undetermined=kv.Undetermined()))
    retry = await fake.next_op()
    puts += [asyncio.create_task(fake.client.put(key, 1)) for key in "bc"]
    fake.succeed(await fake.next_op())
    get = asyncio.create_task(fake.client.get("d"))
    fake.succeed(read := await fake.next_op())
    assert read.get == b"d"
    fake.succeed(retry)
    fake.succeed(last := await fake.next_op())
    assert last.write.acked_below > retry.write.sequence
    await asyncio.gather(get, *puts)
