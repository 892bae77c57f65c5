"""Runs an operation on one shard: it chooses the store, learns from failures, and retries."""

import asyncio
from collections.abc import Sequence

from skerry import _limits as limits
from skerry._cluster import Cluster
from skerry._errors import SkerryError, closed_error, final_error, timeout_error
from skerry._keys import hash_prefix
from skerry._lanes import Budget, Lane
from skerry._load import Refusals
from skerry._proto.kv_pb2 import BatchResult, Check, WriteCommand
from skerry._retry import RULES, Failure, classify
from skerry._routes import Shard
from skerry._runtime import Process, back_off, now
from skerry._session import Session, weigh_write
from skerry._store import Store

FENCE_REVISION = 2**53 - 2
"""A revision that no entry has."""


class Retries:
    """The state of an operation that has not succeeded at once."""

    __slots__ = ("attempts", "backoffs", "failure", "may_be_applied", "redirects")

    def __init__(self) -> None:
        self.attempts = self.backoffs = self.redirects = 0
        self.may_be_applied = False
        self.failure: Failure | None = None


_FIRST_ATTEMPT = Retries()


class Router:
    def __init__(self, cluster: Cluster) -> None:
        self.read_refusals, self.write_refusals = Refusals(), Refusals()
        self._cluster = cluster
        self._session = Session()
        self._allocation: asyncio.Task[None] | None = None
        self._budget = Budget()

    async def execute(
        self,
        key: bytes,
        write: WriteCommand | None,
        size: int,
        timeout: float,
        atomic_keys: Sequence[bytes] = (),
        is_continued: bool = False,
    ) -> BatchResult:
        """Applies a write to the key, or without one reads the key. `size` is that of the written value.

        `atomic_keys` has all keys of an atomic write. Its result is empty if it was not applied and never
        will be, although no check is known to have failed. That happens if the keys are in several shards.

        A later request of a transaction `is_continued`. Shedding it would waste the earlier ones.
        """
        cluster, session = self._cluster, self._session
        deadline = (entered_at := now()) + timeout
        if not cluster.is_open or cluster.tasks.loop is not asyncio.get_running_loop() or Process.is_forked:
            await cluster.open(deadline)
        size += len(key) + limits.OPERATION_OVERHEAD_BYTES
        sort_key = hash_prefix(key) + key if cluster.is_hashed else key
        refusals = self.read_refusals if write is None else self.write_refusals
        if refusals.is_flooded and not is_continued:
            refusals.record_admitted()
        if self._budget.used_bytes + size > limits.QUEUED_BYTES_MAX:
            await self._reclaim(sort_key, write is not None, size, timeout)
        weight = weigh_write(len(write.mutations)) if atomic_keys and write is not None and write.report else 1
        lane: Lane | None = None
        is_served = False
        state, admitted_at = _FIRST_ATTEMPT, None
        sequence, numbered_at, is_fence = 0, 0.0, False
        self._budget.used_bytes += size
        try:
            if write is not None and session.id == 0:
                await self._open_session(deadline)
            while True:
                shard = cluster.routes.find(sort_key)
                if atomic_keys and shard is not None and not self._can_send(atomic_keys, shard, state):
                    if not state.may_be_applied:
                        return BatchResult()
                    # A fence has the sequence of the write and always fails. The shard returns the result of
                    # the write, or else records that it must never be applied.
                    write = WriteCommand(checks=[Check(key=key, revision=FENCE_REVISION)])
                    atomic_keys, is_fence = (), True
                # A numbered write does not queue again, because those ahead may be waiting for its outcome.
                if (
                    shard is not None
                    and not sequence
                    and (own := self._open_lane(shard, write is not None)) is not lane
                ):
                    if lane is not None:
                        lane.leave(size, entered_at, is_served=True)
                    if (lane := own if own.try_enter(size) else None) is None:
                        if not is_continued and not own.admits(deadline - now()):
                            refusals.record_refused(own.queue.shedder, deadline - now(), "shard", len(cluster.routes))
                            await refusals.refuse()
                        await own.wait(size, deadline, is_continued)
                        lane, entered_at = own, now()
                        await self._check_usable(state, deadline)
                        continue
                store = None if shard is None else cluster.stores.get(shard.leader)
                if shard is not None and (store is None or store.problem is not None):
                    store = self._choose_store(shard, state.attempts)
                if shard is None or store is None:
                    state = Retries() if state is _FIRST_ATTEMPT else state
                    await self._wait_for_route(sort_key, state, deadline)
                # A retry does not queue, because its shard remembers only a limited number of later writes.
                elif store.is_full() and store is not admitted_at and not state.may_be_applied:
                    if not is_continued and not store.admits(deadline - now()):
                        refusals.record_refused(store.shedder, deadline - now(), "store", len(cluster.stores))
                        await refusals.refuse()
                    admitted_at = store if await store.wait_for_capacity(size, deadline, is_continued) else None
                elif write is not None and not (sequence := sequence or session.begin(shard, sort_key, weight)):
                    admitted_at = None
                    await session.wait_for_oldest(shard, deadline)
                else:
                    if write is not None:
                        if not state.may_be_applied:
                            numbered_at = now()
                        self._stamp(write, shard, sequence, numbered_at, state.may_be_applied)
                    outcome = await store.send(shard, key if write is None else write, size, deadline)
                    if not isinstance(outcome, Failure) and outcome.HasField("get" if write is None else "write"):
                        if shard.leader == 0:
                            shard.leader = store.id
                        is_served = True
                        return BatchResult() if is_fence and not outcome.write.applied else outcome
                    state, admitted_at = Retries() if state is _FIRST_ATTEMPT else state, None
                    failure = _record_failure(outcome, state, is_write=write is not None, can_fence=bool(atomic_keys))
                    if not state.may_be_applied:
                        # The next attempt may go to a shard whose acked_below has passed this sequence.
                        session.finish(sequence)
                        sequence = 0
                        if failure.kind == "key_locked" and lane is not None:
                            # The shard serves its other keys meanwhile.
                            lane.leave(size, entered_at, is_served=True)
                            lane = None
                    await self._recover(failure, sort_key, shard, store, state, deadline)
                await self._check_usable(state, deadline)
        except SkerryError as error:
            # A final rejection, such as a failed precondition, is a service too.
            is_served = not (error.retryable or state.may_be_applied)
            if error.may_be_applied or not state.may_be_applied:
                raise
            if error.code == "CLIENT_CLOSED":
                raise closed_error(may_be_applied=True) from None
            raise final_error(error, may_be_applied=True) from error.__cause__
        finally:
            self._budget.used_bytes -= size
            if sequence:
                session.finish(sequence)
            if lane is not None:
                lane.leave(size, entered_at, is_served)

    async def admit_transaction(self, key: bytes, timeout: float) -> None:
        """Refuses the first read of a transaction if its commit, which cannot be shed, would be too late."""
        cluster = self._cluster
        shard = cluster.routes.find(hash_prefix(key) + key if cluster.is_hashed else key) if cluster.is_open else None
        if shard is not None and shard.writes is not None and not shard.writes.admits(timeout):
            await self.read_refusals.refuse()

    async def _reclaim(self, sort_key: bytes, is_write: bool, size: int, timeout: float) -> None:
        """The lane decides first, because it must see an overload, and its refusals cost less."""
        routes, refusals = self._cluster.routes, self.write_refusals if is_write else self.read_refusals
        lane = None if (shard := routes.find(sort_key)) is None else self._open_lane(shard, is_write)
        if lane is not None and not lane.admits(timeout):
            refusals.record_refused(lane.queue.shedder, timeout, "shard", len(routes))
            await refusals.refuse()
        self._budget.reclaim(size, lane)

    def _open_lane(self, shard: Shard, is_write: bool) -> Lane:
        if (lane := shard.writes if is_write else shard.reads) is None:
            lane = Lane(self._budget, limits.LANE_CALLS_MIN, limits.LANE_CALLS_FIRST)
            shard.reads, shard.writes = (shard.reads, lane) if is_write else (lane, shard.writes)
        return lane

    async def _check_usable(self, state: Retries, deadline: float) -> None:
        """Raises an error if the client has closed or the time has run out during a wait."""
        if not self._cluster.is_open:
            await self._cluster.open(deadline)
        if now() >= deadline:
            raise timeout_error(state.failure and state.failure.to_error(), state.may_be_applied)

    def _can_send(self, keys: Sequence[bytes], shard: Shard, state: Retries) -> bool:
        # A shard also reports an expired session if an attempt has failed a check that would now pass.
        if state.may_be_applied and state.failure is not None and state.failure.kind == "session_expired":
            return False
        is_hashed = self._cluster.is_hashed
        return all(key == keys[0] or shard.contains(hash_prefix(key) + key if is_hashed else key) for key in keys)

    def _stamp(self, write: WriteCommand, shard: Shard, sequence: int, numbered_at: float, is_retry: bool) -> None:
        write.session_id = self._session.id
        write.sequence = sequence
        write.acked_below = self._session.acked_below(shard)
        write.shard_version = shard.version
        if is_retry:
            write.retry = True
            write.is_recent = now() - numbered_at <= limits.RECENT_RETRY_MAX

    async def _open_session(self, deadline: float) -> None:
        async def allocate() -> None:
            self._session.id = await self._cluster.placement.allocate_session(deadline)

        while self._session.id == 0:
            if now() >= deadline:
                raise timeout_error(self._cluster.placement.unavailable_error(), may_be_applied=False)
            if self._allocation is None or self._allocation.done():
                self._allocation = self._cluster.tasks.spawn(allocate())
            await self._cluster.join(self._allocation, deadline)

    def _choose_store(self, shard: Shard, attempts: int) -> Store | None:
        """Tries the voters in turn. A lost store reconnects in the background, and is the last resort."""
        voters = [store for store_id in shard.voters if (store := self._cluster.stores.get(store_id))]
        for store in voters:
            if store.problem is not None:
                shard.forget_leader(store.id)
                store.connect()
        if shard.leader != 0 and shard.leader not in self._cluster.stores:
            self._cluster.look_up(shard.start)
        candidates = [store for store in voters if store.problem is None] or voters
        return candidates[attempts % len(candidates)] if candidates else None

    async def _wait_for_route(self, key: bytes, state: Retries, deadline: float) -> None:
        cluster = self._cluster
        is_missing = cluster.routes.find(key) is None
        await cluster.join(cluster.fetch_route(key) if is_missing else cluster.look_up(key), deadline)
        shard = cluster.routes.find(key)
        if shard is None or not any(store_id in cluster.stores for store_id in shard.voters):
            state.failure = Failure("placement_unavailable", "placement has not provided a route for the key")
            await back_off(state.backoffs, deadline)
            state.backoffs += 1

    async def _recover(
        self, failure: Failure, key: bytes, shard: Shard, store: Store, state: Retries, deadline: float
    ) -> None:
        """Updates the routes, and backs off unless another store or route is worth trying at once."""
        if RULES[failure.kind].action in ("redirect", "refresh"):
            self._learn(failure, shard, store)
            has_alternative = (
                self._cluster.routes.find(key) is not shard
                or failure.kind in ("connection_lost", "unreachable")
                or (shard.leader not in (0, store.id) and self._is_reachable(shard.leader))
            )
            if has_alternative and state.redirects < limits.REDIRECTS_MAX:
                state.redirects += 1
                return
            # The operation does not wait for the lookup, so it can succeed while placement is down.
            self._cluster.look_up(shard.start)
        retry_after_ms = 0 if failure.reply is None else failure.reply.server_is_busy.retry_after_ms
        if retry_after_ms and now() + retry_after_ms / 1000 >= deadline and not state.may_be_applied:
            raise failure.to_error()
        await back_off(state.backoffs, deadline, at_least=retry_after_ms / 1000)
        state.backoffs += 1
        state.redirects = 0

    def _is_reachable(self, store_id: int) -> bool:
        store = self._cluster.stores.get(store_id)
        return store is not None and store.problem is None

    def _learn(self, failure: Failure, shard: Shard, store: Store) -> None:
        reply = failure.reply
        if reply is not None and failure.kind == "epoch_not_match":
            for current in reply.epoch_not_match.current_shards:
                self._cluster.routes.add_shard(current)
        elif failure.kind == "key_not_in_shard":
            self._cluster.routes.remove(shard)
        else:
            shard.forget_leader(store.id)
            if reply is not None and failure.kind == "not_leader" and reply.not_leader.leader_store_id != store.id:
                shard.learn_leader(reply.not_leader.leader_store_id, reply.not_leader.term)
            elif reply is not None and failure.kind == "undetermined":
                shard.learn_leader(reply.undetermined.leader_store_id, shard.term)


def _record_failure(outcome: BatchResult | Failure, state: Retries, is_write: bool, can_fence: bool) -> Failure:
    """Raises the failure if it is final."""
    failure = state.failure = outcome if isinstance(outcome, Failure) else classify(outcome.error)
    rule = RULES[failure.kind]
    state.attempts += 1
    if failure.kind == "session_expired" and is_write and not state.may_be_applied:
        # The shard rejected the only attempt with this sequence, so the write can take a new one.
        return failure
    state.may_be_applied |= is_write and rule.may_be_applied
    if failure.reply is not None and failure.reply.failed_precondition.reason in ("NOT_A_COUNTER", "COUNTER_OVERFLOW"):
        # A shard finds these errors after deduplication and records them, so no attempt is applied.
        state.may_be_applied = False
    if rule.action == "fail" and not (can_fence and failure.kind == "session_expired"):
        raise failure.to_error()
    return failure
