"""Renews and settles the messages that a consumer has accepted, at any store."""

import asyncio
from collections import deque
from collections.abc import Callable

from skerry import _limits as limits
from skerry._errors import SkerryError
from skerry._gateway import Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import logger, now


class Claim:
    """It outlives the stream that delivered its message."""

    def __init__(self, state: pb.Claim, sent_at: float, on_expiry: Callable[[], None]) -> None:
        self.receipt = state.receipt
        self.valid_until = 0.0
        self.is_over = False
        self._on_expiry: Callable[[], None] | None = on_expiry
        self._timer: asyncio.TimerHandle | None = None
        self.update(state, sent_at)

    def update(self, state: pb.Claim, sent_at: float) -> None:
        """`sent_at` is the time of the request to which `state` is the response."""
        if self.is_over:
            return
        self.receipt = state.receipt or self.receipt
        self.valid_until = sent_at + state.valid_for_ms / 1000
        if self._timer is not None:
            self._timer.cancel()
        if self.valid_until <= now():
            self.expire()
        else:
            self._timer = asyncio.get_running_loop().call_later(self.valid_until - now(), self.expire)

    def expire(self) -> None:
        if self._on_expiry is not None:
            self._on_expiry()
        self.end()

    def end(self) -> None:
        # The callback refers to the message, which a cycle would keep in memory.
        self.is_over, self._on_expiry = True, None
        if self._timer is not None:
            self._timer.cancel()


class ClaimKeeper:
    """The claims of one consumer. It must be closed."""

    def __init__(self, gateway: Gateway, start: pb.StartConsumer) -> None:
        self.is_stopping = False
        """If true, an outcome is no longer retried for as long as its claim is valid."""
        self._gateway = gateway
        self._start = start
        self._claims: set[Claim] = set()
        self._unsent: deque[tuple[pb.Settlement, Claim | None, Callable[[], None]]] = deque()
        self._has_unsent = asyncio.Event()
        self._tasks = [gateway.cluster.tasks.spawn(self._settle_repeatedly())]
        if not start.no_renew:
            self._tasks.append(gateway.cluster.tasks.spawn(self._renew_repeatedly()))

    def add(self, claim: Claim) -> None:
        self._claims.add(claim)

    def settle(self, outcome: pb.Settlement, claim: Claim | None, on_done: Callable[[], None]) -> None:
        """Records an outcome, and ends its claim. Those that arrive during a call share the next one."""
        self._unsent.append((outcome, claim, on_done))
        self._has_unsent.set()

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for claim in self._claims:
            claim.expire()

    async def _renew_repeatedly(self) -> None:
        timeout = self._start.visibility_timeout_ms / 1000
        interval, size = timeout / limits.RENEWALS_PER_TTL, limits.CLAIM_BATCH_MAX
        while True:
            await asyncio.sleep(interval / 2)
            due = [one for one in self._claims if not one.is_over and one.valid_until - now() < timeout - interval]
            each = max(interval, limits.LEASE_ATTEMPT_MIN)
            await asyncio.gather(*(self._renew(due[at : at + size], each) for at in range(0, len(due), size)))

    async def _renew(self, claims: list[Claim], each: float) -> None:
        request = pb.RenewClaimsRequest(consumer=self._start, receipts=[claim.receipt for claim in claims])
        # The validity counts from the start of the call, so a call that takes long is begun again.
        while not all(claim.is_over for claim in claims):
            sent_at = now()
            try:
                response = await self._gateway.call("RenewClaims", request, pb.RenewClaimsResponse, each)
            except SkerryError as error:
                logger.warning("cannot renew the claims of a consumer: %s", error)
                if error.retryable:
                    continue
                return
            for claim, state in zip(claims, response.claims, strict=False):
                claim.update(state, sent_at)
            return

    async def _settle_repeatedly(self) -> None:
        while True:
            while not self._unsent:
                self._has_unsent.clear()
                await self._has_unsent.wait()
            batch = [self._unsent.popleft() for _ in range(min(len(self._unsent), limits.CLAIM_BATCH_MAX))]
            for outcome, claim, _ in batch:
                outcome.receipt = outcome.receipt if claim is None else claim.receipt
            should_retry = await self._send([outcome for outcome, _, _ in batch])
            for outcome, claim, on_done in batch:
                if claim is not None:
                    if should_retry and not claim.is_over and not self.is_stopping:
                        self._unsent.append((outcome, claim, on_done))
                        continue
                    claim.end()
                    self._claims.discard(claim)
                on_done()

    async def _send(self, outcomes: list[pb.Settlement]) -> bool:
        """Returns true after a failure that may pass."""
        request, timeout = pb.SettleClaimsRequest(consumer=self._start, settlements=outcomes), limits.SETTLE_TIMEOUT
        try:
            await self._gateway.call("SettleClaims", request, pb.SettleClaimsResponse, timeout, each=timeout / 2)
        except SkerryError as error:
            logger.warning("cannot record the outcomes of messages: %s", error)
            return error.retryable or error.may_be_applied
        return False
