"""The callers of one client compete for a key, in simulated time."""

import asyncio
import random
import selectors
from collections.abc import Coroutine
from typing import Any

import pytest

from skerry._proto.gateway_pb2 import Check
from skerry._write_rounds import WriteRounds


class SimulatedClock(selectors.DefaultSelector):
    """A selector that advances a clock instead of waiting."""

    time = 0.0

    def select(self, timeout: float | None = None) -> Any:
        assert timeout is not None, "all callers wait, and no timer is set"
        self.time += timeout
        return []


def simulate(*callers: Coroutine[Any, Any, int]) -> list[int]:
    clock = SimulatedClock()

    class Loop(asyncio.SelectorEventLoop):
        def time(self) -> float:
            return clock.time

    async def run() -> list[int]:
        return list(await asyncio.gather(*callers))

    loop = Loop(clock)
    try:
        return loop.run_until_complete(run())
    finally:
        loop.close()


class Register:
    """A key whose reads and writes take a millisecond each."""

    def __init__(self) -> None:
        self.rounds, self.revision = WriteRounds(), 2

    async def read(self) -> int:
        await asyncio.sleep(0.001)
        return self.revision

    async def write(self, revision: int, ttl_ms: int = 0) -> bool:
        async def apply() -> bool:
            await asyncio.sleep(0.001)
            is_applied = revision == self.revision
            self.revision += is_applied
            return is_applied

        checks = [Check(key=b"k", revision=revision)]
        return await self.rounds.run(
            checks, [b"k"], [ttl_ms], 10, apply(), lambda is_applied: revision + 1 if is_applied else [0]
        )


def is_before(seconds: float) -> bool:
    return asyncio.get_running_loop().time() < seconds


@pytest.mark.parametrize("seed", range(10))
def test_every_caller_wins_within_bounded_attempts(seed: int) -> None:
    generator, register = random.Random(seed), Register()

    async def compete(think: float) -> int:
        losses = longest = 0
        while is_before(3):
            revision = await register.read()
            await asyncio.sleep(think)
            losses = 0 if await register.write(revision) or is_before(0.55) else losses + 1
            longest = max(longest, losses)
        return longest

    thinks = [generator.randrange(2) * generator.uniform(0, 0.04) for _ in range(generator.randint(2, 8))]
    assert max(simulate(*map(compete, thinks))) <= 8 + 3 * len(thinks)


def test_a_caller_that_cannot_win_costs_the_others_little() -> None:
    register = Register()

    async def count_wins(is_stale: bool) -> int:
        wins = 0
        while is_before(5):
            wins += await register.write(1 if is_stale else await register.read())
        return wins

    assert sum(simulate(count_wins(True), count_wins(False))) >= 2000


def test_a_write_returns_long_before_its_entry_expires() -> None:
    register = Register()

    async def measure_slowest_ms() -> int:
        loop, slowest = asyncio.get_running_loop(), 0.0
        while is_before(2):
            revision = await register.read()
            await asyncio.sleep(0.06)
            sent = loop.time()
            await register.write(revision, ttl_ms=400)
            slowest = max(slowest, loop.time() - sent)
        return round(slowest * 1000)

    assert max(simulate(*(measure_slowest_ms() for _ in range(14)))) <= 100
