"""Calls the Gateway service, and fails over between the stores."""

import asyncio
import math
import random
from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, closing, nullcontext
from typing import TYPE_CHECKING, cast
from weakref import WeakValueDictionary

import grpc
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from skerry import _limits as limits
from skerry._arguments import Duration, to_seconds
from skerry._cluster import Cluster
from skerry._cluster_time import ClusterTime
from skerry._contention import Contention
from skerry._errors import ErrorCode, SkerryError, final_error, invalid_argument, timeout_error
from skerry._gateway_lanes import GatewayLanes, list_dependencies
from skerry._liveness import GuardedCall
from skerry._load import SHED_LIMIT, Refusals
from skerry._proto.gateway_pb2 import ChangesResponse, GetTimeRequest, GetTimeResponse, WatchLockResponse, WatchResponse
from skerry._router import Router
from skerry._runtime import back_off, logger, now
from skerry._store import Store
from skerry._tickets import Tickets
from skerry._transport import serialize

if TYPE_CHECKING:
    from skerry._lease import Keeper

SERVICE = "/skerry.gateway.v1.Gateway/"
# These calls keep or end earlier work, so they neither wait for others nor give up under overload.
_URGENT_METHODS = frozenset(
    {"RenewLease", "ReleaseLease", "GetTime", "RenewClaims", "SettleClaims", "ResolveTransaction"}
)


class Gateway:
    def __init__(self, cluster: Cluster, router: Router) -> None:
        self.cluster = cluster
        self.router = router
        """It serves the commits and reads that need no gateway."""
        self.time = ClusterTime(cluster, self._fetch_time_ms)
        self.tickets = Tickets(cluster, self.time)
        self.contention = Contention()
        self.keepers: set[Keeper] = set()
        """The leases that are being renewed."""
        self.inheriting: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()
        """It queues the writes that inherit the lease of a key, which would otherwise fail each other's checks."""
        self.lanes = GatewayLanes(Refusals())
        # Clients start at different stores, and each stays at its store until a call fails there.
        self._position = random.getrandbits(32)

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """With the id of the cluster, a store of another one rejects the call."""
        return (*self.cluster.transport.metadata, ("skerry-cluster-id", str(self.cluster.placement.cluster_id)))

    def to_timeout(self, timeout: Duration | None) -> float:
        return self.cluster.timeout if timeout is None else to_seconds(timeout, "timeout")

    def leave(self, store: Store) -> None:
        if self._current() is store:
            self._position += 1

    def _current(self) -> Store | None:
        stores = list(self.cluster.stores.values())
        return stores[self._position % len(stores)] if stores else None

    async def find_store(self, deadline: float) -> Store:
        """Returns a connected store, so that a call whose request was never sent is not undetermined."""
        await self.cluster.open(deadline)
        problem = "no store has responded"
        for _ in range(len(self.cluster.stores)):
            store = self._current()
            if store is None:
                break
            if store.is_connected or (store.problem is None and await store.wait_for_connection(deadline)):
                return store
            store.connect()
            problem = store.problem or problem
            self.leave(store)
        self.cluster.look_up(b"")
        raise SkerryError("STORE_UNAVAILABLE", problem, retryable=True)

    def entered(self, request: Message, deadline: float) -> AbstractAsyncContextManager[None]:
        return self.lanes.entered(deadline, dependencies=list_dependencies(self.cluster, request))

    async def call[Response: Message](
        self,
        method: str,
        request: Message,
        response_type: type[Response],
        timeout: float,
        is_write: bool = False,
        *,
        each: float = math.inf,
        is_repeatable: bool = True,
        has_entered: bool = False,
    ) -> Response:
        """Makes a unary call, and gives one store at most `each` seconds.

        A repeatable write must have a ticket or an idempotency key, because it is retried like a read.
        With `has_entered`, the caller is already within entered().
        """
        deadline = now() + timeout
        await self.cluster.open(deadline)
        async with nullcontext() if has_entered or method in _URGENT_METHODS else self.entered(request, deadline):
            call = self._call(method, request, deadline, is_write, each, is_repeatable)
            return response_type.FromString(await self.cluster.tasks.run(call, is_write))

    async def _fetch_time_ms(self) -> int:
        timeout = limits.TIMEOUT_DEFAULT
        return (
            await self.call("GetTime", GetTimeRequest(), GetTimeResponse, timeout, each=limits.TIME_ATTEMPT_MAX)
        ).time_ms

    async def _call(
        self, method: str, request: Message, deadline: float, is_write: bool, each: float, is_repeatable: bool
    ) -> bytes:
        failover, may_be_applied = Failover(self, is_refusable=method not in _URGENT_METHODS), False
        while now() < deadline:
            try:
                store = await failover.find_store(deadline)
                call = store.channel.unary_unary(SERVICE + method, serialize, bytes)
                with closing(GuardedCall(store.liveness, is_long=False)) as guard:
                    response = call(request, timeout=min(each, deadline - now()), metadata=self.metadata)
                    return await guard.wait(response, is_write)
            except (grpc.aio.AioRpcError, SkerryError) as cause:
                error = to_error(cause, is_write)
            may_be_applied |= error.may_be_applied
            # The client's own clock replaces the time, so it need not wait for a newer store that may be down.
            is_final = (may_be_applied and not is_repeatable) or (method, error.reason) == ("GetTime", "NO_GATEWAY")
            if is_final or not await failover.recover(error, deadline):
                raise final_error(error, may_be_applied)
        raise timeout_error(failover.last_error, may_be_applied)

    async def read_stream[StreamResponse: (WatchResponse, ChangesResponse, WatchLockResponse)](
        self, store: Store, method: str, request: Message, response_type: type[StreamResponse]
    ) -> AsyncGenerator[StreamResponse]:
        """Yields the responses, but not the heartbeats, of a stream that only ends with an error."""
        with closing(GuardedCall(store.liveness, is_long=True)) as guard:
            stream = store.channel.unary_stream(SERVICE + method, serialize, bytes)(request, metadata=self.metadata)
            try:
                while isinstance(encoded := await guard.wait(stream.read()), bytes):
                    if not (response := response_type.FromString(encoded)).heartbeat:
                        yield response
            finally:
                stream.cancel()
        raise SkerryError("STORE_UNAVAILABLE", f"the store at {store.address} closed the stream", retryable=True)


class Failover:
    """The retries of one call or stream."""

    def __init__(self, gateway: Gateway, *, is_refusable: bool = False) -> None:
        self._is_refusable = is_refusable
        self.last_error: SkerryError | None = None
        self._gateway = gateway
        self._store: Store | None = None
        self._backoffs = 0
        self._outdated: set[int] = set()
        self._full: set[int] = set()

    async def find_store(self, deadline: float) -> Store:
        self._store = None
        self._store = await self._gateway.find_store(deadline)
        return self._store

    def succeeded(self) -> None:
        self._backoffs = 0
        self._full.clear()

    async def recover(self, error: SkerryError, deadline: float) -> bool:
        """Moves on to the next store and backs off. Returns false if the error is final."""
        self.last_error = error
        if error.reason == "NO_GATEWAY" and self._store is not None:
            # During a rolling upgrade, another store may have the service. That includes a store whose
            # connection was lost, because the upgrade restarts it.
            self._outdated.add(self._store.id)
            if self._outdated.issuperset(self._gateway.cluster.stores):
                return False
        elif error.code == "CLIENT_OVERLOADED" and error.details.get("limit") == "streams" and self._store is not None:
            if self._store.id in self._full:
                return False
            self._full.add(self._store.id)
            self._gateway.leave(self._store)
            return True
        elif self._is_refusable and error.details.get("limit") == SHED_LIMIT:
            # Moving on would take the whole overload to a store that has yet to notice it.
            return False
        elif not (error.retryable or error.may_be_applied) or error.reason == "LOCK_HELD":
            return False
        logger.debug("retrying at another store after this failure: %s", error)
        retry_after = float(error.details.get("retry_after_ms", 0)) / 1000
        if self._store is not None:
            self._gateway.leave(self._store)
        await back_off(self._backoffs, deadline, retry_after)
        self._backoffs += 1
        return True


def to_error(cause: grpc.aio.AioRpcError | SkerryError, is_write: bool = False) -> SkerryError:
    if isinstance(cause, SkerryError):
        return cause
    message = cause.details() or cause.code().name
    status = (cause.trailing_metadata() or grpc.aio.Metadata()).get("grpc-status-details-bin")
    for detail in Status.FromString(status).details if isinstance(status, bytes) else ():
        info = ErrorInfo()
        if detail.Unpack(info) and info.domain == "skerry":
            details = dict(info.metadata)
            uncertain = details.pop("may_be_applied", "") == "true"
            if info.reason == "CLIENT_CLOSED":
                # This is the client inside the store, and another store can serve the call.
                message = "the store is shutting down"
                return SkerryError("STORE_UNAVAILABLE", message, may_be_applied=uncertain, retryable=not uncertain)
            return SkerryError(
                cast(ErrorCode, info.reason),
                message,
                may_be_applied=uncertain,
                retryable=details.pop("retryable", "") == "true",
                details=details,
            )
    if cause.code() == grpc.StatusCode.UNIMPLEMENTED:
        message = "the stores do not have this call of the Gateway service: upgrade the cluster"
        return SkerryError("FAILED_PRECONDITION", message, details={"reason": "NO_GATEWAY"})
    # gRPC rejects such a request before the call runs.
    if message.startswith("Received message larger than max"):
        return invalid_argument("request", "BATCH_TOO_LARGE", f"{message}: divide the request into several")
    if cause.code() == grpc.StatusCode.RESOURCE_EXHAUSTED:
        return SkerryError("SERVER_BUSY", message, may_be_applied=is_write, retryable=not is_write)
    return SkerryError("STORE_UNAVAILABLE", message, may_be_applied=is_write, retryable=not is_write)
