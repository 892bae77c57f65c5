"""What a client knows about its cluster: the keyspace, its routes and its stores."""

import asyncio
from bisect import bisect_left

from skerry import _limits as limits
from skerry._errors import SkerryError, closed_error
from skerry._placement import Placement
from skerry._proto import kv_pb2
from skerry._routes import Routes
from skerry._runtime import Process, Tasks, now, shared_result, wait_until
from skerry._store import Store
from skerry._transport import Transport


class Cluster:
    def __init__(self, addresses: list[str], keyspace: str, transport: Transport, timeout: float) -> None:
        self.keyspace = keyspace
        self.timeout = timeout
        self.transport = transport
        self.tasks = Tasks()
        self.placement = Placement(addresses, transport)
        self.routes = Routes()
        self.stores: dict[int, Store] = {}
        self.is_hashed = False
        self.is_open = False
        """True from the first response with routes until the client is closed or the keyspace is dropped."""
        self._keyspace_id = 0
        self._is_dropped = False
        self._opening: asyncio.Task[None] | None = None
        self._lookups: dict[bytes, asyncio.Task[None]] = {}
        # The keys for the fetch that has not begun yet.
        self._missing: set[bytes] = set()
        self._last_fetch: asyncio.Task[None] | None = None

    def shares_keyspace(self, other: Cluster) -> bool:
        """A client that has not connected yet may belong to any cluster."""
        ids = {self.placement.cluster_id, other.placement.cluster_id} - {0}
        return self.keyspace == other.keyspace and len(ids) <= 1

    async def open(self, deadline: float) -> None:
        """Connects unless the client is connected. Raises if it cannot be used."""
        self.tasks.check_loop()
        while not self.is_open:
            Process.check_threads()
            if self.tasks.is_closed:
                raise closed_error()
            if self._is_dropped:
                message = f"the keyspace {self.keyspace} was dropped: create a new client if it exists again"
                raise SkerryError("KEYSPACE_NOT_FOUND", message)
            if now() >= deadline:
                raise self.placement.unavailable_error()
            if self._opening is None or self._opening.done():
                self._opening = self.tasks.spawn(self._find_keyspace(min(deadline, now() + self.timeout)))
            await self.join(self._opening, deadline)

    async def join(self, task: asyncio.Task[None], deadline: float) -> None:
        """Waits for a shared call to placement. If it times out first, the caller has to retry."""
        await wait_until(deadline, task)
        try:
            if task.done():
                shared_result(task)
        except SkerryError as error:
            if error.code != "PLACEMENT_UNAVAILABLE":
                raise

    async def _find_keyspace(self, deadline: float) -> None:
        keyspace = await self.placement.find_keyspace(self.keyspace, deadline)
        self._keyspace_id = keyspace.keyspace_id
        self.is_hashed = keyspace.partitioning == kv_pb2.PARTITIONING_HASH
        request = kv_pb2.ListRoutesRequest(limit=limits.LISTED_SHARDS_MAX, partial_limit=limits.INITIAL_ROUTES_MAX)
        await self._read_routes(request, deadline)
        self.tasks.spawn(self.placement.follow_members())
        self.is_open = True

    def look_up(self, key: bytes) -> asyncio.Task[None]:
        """Refreshes the routes from a key onwards. The keys of one shard or gap share a lookup."""
        start = self.routes.find_start(key)
        if start not in self._lookups:
            request = kv_pb2.ListRoutesRequest(start_key=key, limit=limits.REFRESHED_ROUTES_MAX)
            task = self._lookups[start] = self.tasks.spawn(self._refresh(request, now() + limits.TIMEOUT_DEFAULT))
            task.add_done_callback(lambda _: task.get_loop().call_later(limits.REFRESH_PAUSE, self._lookups.pop, start))
        return self._lookups[start]

    async def _refresh(self, request: kv_pb2.ListRoutesRequest, deadline: float) -> None:
        self.routes.shrink()
        await self._read_routes(request, deadline)

    def fetch_route(self, key: bytes) -> asyncio.Task[None]:
        """Fetches a missing route. The keys that arrive during one fetch share the next."""
        if self._last_fetch is None or self._last_fetch.done() or not self._missing:
            self._last_fetch = self.tasks.spawn(self._fetch_missing(self._last_fetch))
        self._missing.add(key)
        return self._last_fetch

    async def _fetch_missing(self, previous: asyncio.Task[None] | None) -> None:
        if previous is not None:
            await asyncio.wait([previous])
        # A finished task would keep all earlier ones in memory.
        del previous
        keys = sorted(key for key in self._missing if self.routes.find(key) is None)
        self._missing = set()
        self.routes.shrink()
        while batch := keys[: limits.LOOKUP_KEYS_MAX]:
            request = kv_pb2.ListRoutesRequest(
                start_key=batch[0], end_key=batch[-1] + b"\0", keys=batch, limit=limits.LOOKUP_KEYS_MAX
            )
            page = await self._read_routes(request, now() + limits.TIMEOUT_DEFAULT)
            # A page may end before the last key.
            done = 1 if page.more else len(batch)
            if page.routes:
                end = page.routes[-1].shard.end_key
                done = max(done, bisect_left(keys, end)) if end else len(keys)
            del keys[:done]

    async def _read_routes(self, request: kv_pb2.ListRoutesRequest, deadline: float) -> kv_pb2.ListRoutesResponse:
        request.keyspace_id = self._keyspace_id
        try:
            page = await self.placement.list_routes(request, deadline)
        except SkerryError as error:
            if error.code == "KEYSPACE_NOT_FOUND":
                self._is_dropped, self.is_open = True, False
            raise
        for store in page.stores:
            known = self.stores.get(store.store_id)
            if known is not None and known.address != store.address:
                self.stores.pop(known.id).retire()
            if store.store_id not in self.stores and store.address:
                self.stores[store.store_id] = Store(
                    self.placement.cluster_id, store.store_id, store.address, self.transport, self.tasks, self.look_up
                )
        for route in page.routes:
            self.routes.add_route(route, now())
        return page

    async def close(self) -> None:
        self.is_open = False
        await self.tasks.close()
        for store in self.stores.values():
            store.retire()
            await store.channel.close(None)
            await store.liveness.close()
        await self.placement.close()
