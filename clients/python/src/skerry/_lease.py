"""Leases: entries with a TTL that their writer keeps renewing. The stores keep no other state."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

from skerry import _limits as limits
from skerry._arguments import Duration, to_seconds, to_ttl_ms, to_wait
from skerry._errors import SkerryError, invalid_argument, timeout_error
from skerry._gateway import Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._rewrites import Rewrites
from skerry._runtime import Holding, Process, logger, now, wait_until


class LeasedPut(NamedTuple):
    """What a write stores under a lease."""

    lease: BaseLease
    data: bytes
    tag: int
    is_inherited: bool = False
    """The caller did not name the lease."""


class Keeper:
    """Renews the entries of one lease, from its first use until it is released or lost."""

    def __init__(self, gateway: Gateway, holdings: set[Holding], ttl: Duration) -> None:
        self.gateway = gateway
        self.ttl_ms = math.ceil(to_seconds(ttl, "ttl") * 1000)
        if self.ttl_ms < limits.LOCK_TTL_MIN * 1000:
            message = f"the ttl of a lease must be at least {limits.LOCK_TTL_MIN:.0f} second, to outlast an election"
            raise invalid_argument("ttl", "OUT_OF_RANGE", message)
        self.loss: str | None = None
        """Why the lease was lost."""
        self.task: asyncio.Task[None] | None = None
        self.finished: asyncio.Future[None]
        self._holdings = holdings
        self._interval = self.ttl_ms / 1000 / limits.RENEWALS_PER_TTL
        self._each = max(self._interval, limits.LEASE_ATTEMPT_MIN)
        # The revision of each entry, and the time until which it cannot expire.
        self._entries: dict[bytes, tuple[int, float]] = {}
        # A renewal has found another revision for these. They stay, and their time keeps running, until
        # none of the lease's own writes can be the cause.
        self._outdated: set[bytes] = set()
        self._rewrites: dict[bytes, Rewrites] = {}
        self._adding = 0
        self._keyspace_id = 0
        self._safe_for = 0.0
        self._safe_until = math.inf
        self._is_released = False
        self._wake_up: asyncio.Future[None] | None = None

    def is_held(self) -> bool:
        """Any thread may call it. Once it has found the lease expired, no later renewal revives it."""
        if not self._is_released and self.loss is None and now() >= self._safe_until:
            unproven = "a write of one of its entries had an unknown outcome and was not repeated in time"
            self.loss = unproven if self._outdated else "no store renewed it in time"
        return self.loss is None and not self._is_released and not self.gateway.cluster.tasks.is_closed

    async def start(self, deadline: float) -> None:
        self.gateway.cluster.tasks.check_loop()
        if self.task is None and self.is_held():
            # A renewal without entries shows that the stores support leases, and how long they guarantee one.
            self._safe_for = (await self._send_renewal([], deadline)).valid_for_ms / 1000
        if self.task is None and self.is_held():
            self.finished = asyncio.get_running_loop().create_future()
            self.finished.add_done_callback(lambda _: self._holdings.discard(self))
            self.task = self.gateway.cluster.tasks.spawn(self._run())
            self.task.add_done_callback(self._on_task_done)
            self.task.add_done_callback(lambda _: self.gateway.keepers.discard(self))
            self._holdings.add(self)
            self.gateway.keepers.add(self)
        if not self.is_held():
            await self.gateway.cluster.open(deadline)
            message = "the lease has ended: create a new one and write its entries again"
            raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "LEASE_OVER"})

    async def _send_renewal(self, entries: list[pb.LeasedEntry], deadline: float) -> pb.RenewLeaseResponse:
        request = pb.RenewLeaseRequest(keyspace=self.gateway.cluster.keyspace, ttl_ms=self.ttl_ms, entries=entries)
        request.keyspace_id, left = self._keyspace_id, deadline - now()
        response = await self.gateway.call("RenewLease", request, pb.RenewLeaseResponse, left, each=self._each)
        self._keyspace_id = response.keyspace_id
        return response

    async def _run(self) -> None:
        try:
            while self.is_held():
                self._wake_up = asyncio.get_running_loop().create_future()
                await wait_until(min(self._safe_until, self._find_next_renewal()), self._wake_up)
                if self._entries and self.is_held():
                    await self._renew()
        except SkerryError as error:
            self.loss = self.loss or str(error)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        if self._is_released:
            return
        if task.cancelled() or self.loss is None:
            # A program that shuts down cancels all tasks. A release still deletes the entries.
            self.loss = self.loss or "its renewal was cancelled"
        else:
            logger.warning("lost a lease: %s", self.loss)
            self._is_released = True
            self.finished.set_result(None)

    async def _renew(self) -> None:
        sent, sent_at = self._list_entries(), now()
        response = await self._send_renewal(sent, self._safe_until)
        if not self.is_held():
            return
        dropped = set(response.dropped)
        for at, entry in enumerate(sent):
            # Another revision means that the entry was written again meanwhile.
            if self._entries.get(entry.key, (0,))[0] == entry.revision:
                if at in dropped:
                    self._outdated.add(entry.key)
                    self._settle(entry.key)
                else:
                    self._entries[entry.key] = entry.revision, sent_at + response.valid_for_ms / 1000
        await self._drop_replaced()
        self._update_safe_until()

    def _update_safe_until(self) -> None:
        if self.is_held():
            self._safe_until = min((until for _, until in self._entries.values()), default=math.inf)

    def _find_next_renewal(self) -> float:
        times = [until - self._safe_for for key, (_, until) in self._entries.items() if key not in self._outdated]
        for key in self._outdated:
            # Another renewal tells nothing about an outdated entry until its writes have ended.
            if self._rewrites[key].unconfirmed:
                times.append(max(self._entries[key][1] - self._safe_for, self._rewrites[key].matched_at))
        return min(times, default=math.inf) + self._interval

    async def _drop_replaced(self) -> None:
        """Reads the outdated entries with unconfirmed writes, and drops those with another value."""
        keys = [key for key in self._outdated if self._rewrites[key].unconfirmed]
        if not keys:
            return
        keys.sort(key=lambda key: self._rewrites[key].matched_at)
        request = pb.GetManyRequest(keyspace=self.gateway.cluster.keyspace, keys=keys)
        left = self._safe_until - now()
        response = await self.gateway.call("GetMany", request, pb.GetManyResponse, left, each=self._each)
        # The next round reads the entries that did not fit into this response.
        for key, result in zip(keys, response.results, strict=False):
            if key in self._outdated and self._rewrites[key].may_have_written(result.entry):
                # Another client may have written an equal value, so only a confirmed write keeps the entry.
                self._rewrites[key].matched_at = now()
            elif key in self._outdated:
                self._rewrites[key].unconfirmed.clear()
                self._settle(key)

    def _settle(self, key: bytes) -> None:
        """Forgets what the lease no longer needs of a key."""
        rewrites = self._rewrites.get(key)
        if rewrites is not None and (rewrites.in_flight or (rewrites.unconfirmed and key in self._entries)):
            return
        self._rewrites.pop(key, None)
        if key in self._outdated:
            self._outdated.remove(key)
            del self._entries[key]

    def _list_entries(self) -> list[pb.LeasedEntry]:
        return [pb.LeasedEntry(key=key, revision=revision) for key, (revision, _) in self._entries.items()]

    def _renew_now(self) -> None:
        if self._wake_up is not None and not self._wake_up.done():
            self._wake_up.set_result(None)

    def may_hold(self, key: bytes) -> bool:
        return (key in self._entries or key in self._rewrites) and self.is_held()

    async def holds(self, key: bytes, entry: pb.Entry, deadline: float) -> bool:
        """Waits for the writes in flight, if one of them may have produced the entry."""
        while (known := self._entries.get(key, (0,))[0]) < entry.revision and (rewrites := self._rewrites.get(key)):
            if not rewrites.in_flight:
                # This write repeats one whose outcome is unknown.
                return rewrites.may_have_written(entry)
            if now() >= deadline:
                raise timeout_error(None, may_be_applied=False)
            rewrites.ended = rewrites.ended or asyncio.get_running_loop().create_future()
            await wait_until(deadline, rewrites.ended)
        return known == entry.revision

    def reserve(self, puts: Mapping[bytes, LeasedPut]) -> Callable[[int | None], None]:
        """Precedes a write. Call the result with its revision, 0 after a conflict, or None after an error."""
        added, sent_at = sum(key not in self._entries for key in puts), now()
        if len(self._entries) + self._adding + added > limits.LEASE_ENTRIES_MAX:
            # A renewal drops the entries that were deleted, so that a retry can succeed.
            self._renew_now()
            message = f"a lease can have {limits.LEASE_ENTRIES_MAX} entries: use several leases"
            raise invalid_argument("lease", "LEASE_FULL", message)
        self._adding += added
        for key in puts:
            self._rewrites.setdefault(key, Rewrites()).in_flight += 1

        def finish(revision: int | None) -> None:
            self._adding -= added
            was_outdated = not self._outdated.isdisjoint(puts)
            if revision is None:
                self._add_unconfirmed(puts)
            elif revision:
                self._retain(list(puts), revision, sent_at)
            for key in puts:
                self._rewrites[key].end_one()
                self._settle(key)
            if was_outdated:
                self._update_safe_until()
                self._renew_now()

        return finish

    def _add_unconfirmed(self, puts: Mapping[bytes, LeasedPut]) -> None:
        for key, put in puts.items():
            self._rewrites[key].add_unconfirmed(put.data, put.tag)

    def _retain(self, keys: list[bytes], revision: int, sent_at: float) -> None:
        safe_until = sent_at + self._safe_for
        if self.is_held():
            for key in keys:
                self._rewrites[key].supersede(sent_at)
                if revision > self._entries.get(key, (0,))[0]:
                    self._entries[key] = revision, safe_until
                    self._outdated.discard(key)
            if safe_until < self._safe_until:
                self._safe_until = safe_until
                self._renew_now()
        elif not self.gateway.cluster.tasks.is_closed:
            late = [pb.LeasedEntry(key=key, revision=revision) for key in keys]
            self.gateway.cluster.tasks.spawn(self._delete(late))

    def release(self) -> None:
        self.is_held()
        was_released, self._is_released = self._is_released, True
        if was_released or self.task is None:
            return
        self.task.cancel()
        if self.gateway.cluster.tasks.is_closed or not self._entries:
            self.finished.set_result(None)
        else:
            deletion = self.gateway.cluster.tasks.spawn(self._delete(self._list_entries()))
            deletion.add_done_callback(lambda _: self.finished.set_result(None))

    async def _delete(self, entries: list[pb.LeasedEntry]) -> None:
        request = pb.ReleaseLeaseRequest(keyspace=self.gateway.cluster.keyspace, entries=entries)
        try:
            await self.gateway.call("ReleaseLease", request, pb.ReleaseLeaseResponse, limits.LOCK_RELEASE_TIMEOUT)
        except SkerryError as error:
            logger.warning("could not release a lease, so its entries expire within its TTL: %s", error)


class BaseLease:
    """What the leases of both clients share."""

    def __init__(self, keeper: Keeper) -> None:
        self._keeper = keeper

    @property
    def held(self) -> bool:
        """It becomes false before any entry can have expired, even if this process was paused."""
        return self._keeper.is_held() and not Process.is_forked


class AsyncLease(BaseLease):
    """Keeps the entries that are written with `lease=` alive. Leaving `async with` deletes them."""

    async def release(self) -> None:
        """Ends the lease and deletes its entries. If no store responds, they expire after the TTL."""
        self._keeper.gateway.cluster.tasks.check_loop()
        self._keeper.release()
        if self._keeper.task is not None:
            await wait_until(now() + limits.LOCK_RELEASE_TIMEOUT, self._keeper.finished)

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until the lease is lost or released. Returns false if `timeout` seconds pass first."""
        deadline = now() + to_wait(timeout)
        if self.held:
            await self.__aenter__()
        if self._keeper.task is not None and self.held:
            await wait_until(deadline, self._keeper.task)
        return not self.held

    async def __aenter__(self) -> AsyncLease:
        await self._keeper.start(now() + self._keeper.gateway.cluster.timeout)
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        await self.release()
        if self._keeper.loss is not None and error_type is None:
            raise SkerryError("ABORTED", f"the lease was lost: {self._keeper.loss}", details={"reason": "LEASE_LOST"})


def to_expiry_ms(gateway: Gateway, ttl: Duration | None, lease: BaseLease | None, keep_expiry: bool = False) -> int:
    """Returns the TTL of a write."""
    if lease is None:
        return to_ttl_ms(ttl)
    if not isinstance(lease, BaseLease):
        raise invalid_argument(
            "lease", "WRONG_TYPE", f"lease must come from lease(), and not be {type(lease).__name__}"
        )
    if lease._keeper.gateway is not gateway:
        raise invalid_argument("lease", "OTHER_CLIENT", "a write can use only the leases of its own client")
    if ttl is not None or keep_expiry:
        raise invalid_argument("lease", "CONTRADICTORY", "a write with a lease cannot have ttl or keep_expiry")
    return lease._keeper.ttl_ms


async def write_leased[T](
    puts: Mapping[bytes, LeasedPut], deadline: float, write: Callable[[], Awaitable[T]], revision: Callable[[T], int]
) -> T:
    """Adds keys to their leases if a write succeeds. A new entry that a failed write has created expires."""
    by_keeper: dict[Keeper, dict[bytes, LeasedPut]] = {}
    for key, put in puts.items():
        by_keeper.setdefault(put.lease._keeper, {})[key] = put
    for keeper, own in by_keeper.items():
        # The end of a lease fails only the writes that have named it.
        if not all(put.is_inherited for put in own.values()):
            await keeper.start(deadline)
    finishes = []
    written: int | None = None
    try:
        for keeper, own in by_keeper.items():
            finishes.append(keeper.reserve(own))
        result = await write()
        written = revision(result)
        return result
    finally:
        # No error counts as proof: a wrong "not applied" would let an entry expire under a held lease.
        for finish in finishes:
            finish(written)
