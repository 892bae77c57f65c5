"""A lock on an event loop whose iterations take long, on virtual time."""

import asyncio
from collections.abc import Sequence
from itertools import cycle
from unittest.mock import AsyncMock, Mock

import pytest

from skerry import _limits as limits
from skerry._lock import Tenure
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import Tasks

TTL_MS = int(limits.LOCK_TTL_DEFAULT * 1000)


class PromptCall:
    """The store responds at once. As in gRPC, the next iteration finds a completion and wakes its task."""

    def __init__(self) -> None:
        self.is_frozen = False
        self.send_iterations = 0
        """The iterations for which a request waits in this process."""
        self._responses: asyncio.Queue[bytes] = asyncio.Queue()

    async def write(self, _: pb.LockRequest) -> None:
        for _iteration in range(self.send_iterations):
            await asyncio.sleep(0)
        if not self.is_frozen:
            response = pb.LockResponse(token=5, valid_for_ms=TTL_MS * 3 // 4)
            asyncio.get_running_loop().call_soon(self._responses.put_nowait, response.SerializeToString())
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    async def read(self) -> bytes:
        return await self._responses.get()

    def cancel(self) -> None:
        self.is_frozen = True


@pytest.mark.parametrize(
    ("iterations", "send_iterations"),
    [([0.5], 0), ([1.5], 0), ([0.5, 2.5, 0.1], 0), ([4, *[0.01] * 6], 0), ([0.1], 45)],
)
async def test_a_lock_leaves_only_a_store_that_is_slow_itself(
    monkeypatch: pytest.MonkeyPatch, iterations: list[float], send_iterations: int
) -> None:
    time, calls = 0.0, [PromptCall(), PromptCall(), PromptCall()]
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time)
    for module in ("_lock", "_runtime"):
        monkeypatch.setattr(f"skerry.{module}.now", lambda: time)

    async def spend(seconds: float, steps: Sequence[float]) -> None:
        nonlocal time
        end, lengths = time + seconds, cycle(steps)
        while time < end:
            time += next(lengths)
            await asyncio.sleep(0)

    store, open_call = Mock(liveness=Mock(long_streams=0, calls=set())), Mock(side_effect=calls)
    store.channel.stream_stream.return_value = open_call
    gateway = Mock(cluster=Mock(tasks=Tasks()), find_store=AsyncMock(return_value=store))
    tenure = Tenure(gateway, pb.AcquireLock(name=b"a", ttl_ms=TTL_MS), set())
    try:
        await spend(1, [0.01])
        calls[0].send_iterations = send_iterations
        await spend(120, iterations)
        await spend(3, [0.01])
        assert (tenure.is_held(), open_call.call_count) == (True, 1)
        calls[0].is_frozen = True
        await spend(30, [0.01])
        assert (tenure.is_held(), open_call.call_count) == (True, 2)
        calls[1].is_frozen = True
        await spend(30, [0.05])
        assert (tenure.is_held(), open_call.call_count) == (True, 3)
    finally:
        await gateway.cluster.tasks.close()
