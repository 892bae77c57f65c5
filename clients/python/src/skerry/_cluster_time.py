"""Dates messages and tickets, so that the clock of this machine decides nothing.

The time comes from a gateway, and the monotonic clock advances it.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable

from skerry import _limits as limits
from skerry._cluster import Cluster
from skerry._errors import SkerryError, timeout_error
from skerry._runtime import now, wait_until


class ClusterTime:
    def __init__(self, cluster: Cluster, fetch_ms: Callable[[], Awaitable[int]]) -> None:
        self._cluster, self._fetch_ms = cluster, fetch_ms
        # The cluster time and both local clocks at the last response, in seconds.
        self._sample = self._sampled_at = self._sampled_wall = -math.inf
        self._latest = 0.0
        self._request: asyncio.Task[SkerryError | None] | None = None

    async def read_ms(self, deadline: float) -> int:
        """Returns milliseconds since the Unix epoch. After a small correction, messages still keep their order."""
        while not self._is_confirmed():
            if self._request is None or self._request.done():
                self._request = self._cluster.tasks.spawn(self._confirm())
            request = self._request
            await wait_until(deadline, request)
            if request.cancelled():
                # The client is closed, and this raises that.
                await self._cluster.open(deadline)
            elif not request.done():
                raise timeout_error(None, False)
            elif (error := request.result()) is not None and (error.code != "DEADLINE_EXCEEDED" or now() >= deadline):
                raise error
        current = self._sample + now() - self._sampled_at
        if current > self._latest or current < self._latest - limits.CLOCK_STEP_MIN:
            self._latest = current
        return int(self._latest * 1000)

    def _is_confirmed(self) -> bool:
        """The monotonic clock drifts, and stops while the machine is suspended, which shows as a jump of the other."""
        age, wall_age = now() - self._sampled_at, time.time() - self._sampled_wall
        return age <= limits.CONFIRMED_TIME_MAX and abs(wall_age - age) <= limits.CLOCK_STEP_MIN

    async def _confirm(self) -> SkerryError | None:
        """Returns its error, because no caller may be left to take it."""
        try:
            self._sample = await self._fetch_ms() / 1000
        except SkerryError as error:
            if error.reason != "NO_GATEWAY":
                return error
            # Stores of release 0.7.0 do not tell the time.
            self._sample = time.time()
        self._sampled_at, self._sampled_wall = now(), time.time()
        return None
