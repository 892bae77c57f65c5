"""Messages are dated by the cluster time, with scripted responses."""

import asyncio
import time

import pytest
from fake_cluster import FakeCluster

DAY_MS = 86_400_000


async def enqueue_at_ms(fake: FakeCluster) -> int:
    """Returns the due time of a message with a delay of a minute."""
    sent = asyncio.create_task(fake.client.queue("jobs").enqueue(1, delay=60))
    fake.succeed(op := await fake.next_op())
    await sent
    return int.from_bytes(op.write.mutations[0].key[-24:-16])


async def test_a_wrong_clock_that_jumps_changes_no_due_time(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    fake.time_ms = int(time.time() * 1000) - DAY_MS
    for _ in range(2):
        assert round((await enqueue_at_ms(fake) - fake.time_ms) / 60_000) == 1
    assert fake.time_requests == 1
    # The jump may also have been a suspension, during which the cluster time went on.
    read_clock = time.time
    monkeypatch.setattr(time, "time", lambda: read_clock() + 7_200)
    fake.time_ms += 3_600_000
    assert round((await enqueue_at_ms(fake) - fake.time_ms) / 60_000) == 1


async def test_an_old_store_leaves_the_time_to_the_client(fake: FakeCluster) -> None:
    assert round((await enqueue_at_ms(fake) - time.time() * 1000) / 60_000) == 1
    assert fake.time_requests == 1
