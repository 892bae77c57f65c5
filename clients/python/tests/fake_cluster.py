"""A gRPC server that is a placement member and a store. The tests decide how it responds."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
from clusters import TIMEOUT

import skerry
from skerry._proto import gateway_pb2 as gateway
from skerry._proto import kv_pb2 as kv


def shard(shard_id: int, start: bytes, end: bytes, version: int = 1, conf_ver: int = 1) -> kv.Shard:
    epoch = kv.Epoch(version=version, conf_ver=conf_ver)
    replicas = [kv.Replica(store_id=1, role=kv.REPLICA_ROLE_VOTER)]
    return kv.Shard(shard_id=shard_id, keyspace_id=1, start_key=start, end_key=end, epoch=epoch, replicas=replicas)


class Stream:
    """A call that the client has made."""

    def __init__(self) -> None:
        self.requests: asyncio.Queue[Any] = asyncio.Queue()
        self.responses: asyncio.Queue[Any] = asyncio.Queue()
        self.ended = asyncio.Event()
        self.half_closed = asyncio.Event()
        self.metadata: dict[str, Any] = {}

    async def receive(self) -> Any:
        return await asyncio.wait_for(self.requests.get(), TIMEOUT)

    def send(self, response: object) -> None:
        """Sends a message, or ends the call with a status code."""
        self.responses.put_nowait(response)


def named_keyspace(keyspace_id: int) -> kv.GetKeyspaceResponse:
    return kv.GetKeyspaceResponse(keyspace=kv.Keyspace(keyspace_id=keyspace_id, partitioning=kv.PARTITIONING_RANGE))


class FakeCluster:
    def __init__(self) -> None:
        self.shards = [shard(1, b"", b"m"), shard(2, b"m", b"")]
        self.time_ms = 0
        """The cluster time. With 0, the store is too old to tell it."""
        self.time_requests = 0
        self.generation = 0
        self.version = 13
        self.list_routes: Callable[[kv.ListRoutesRequest], kv.ListRoutesResponse] = lambda _: self.page(self.shards)
        self.get_keyspace: Callable[[kv.GetKeyspaceRequest], kv.GetKeyspaceResponse] = lambda _: named_keyspace(1)
        self.probe_error = kv.Error(invalid_argument=kv.InvalidArgument())
        self.health_checks: asyncio.Queue[str] = asyncio.Queue()
        self.is_responsive: Callable[[str], bool] = lambda _: True
        """Says whether the health checks from a peer get a response."""
        self.placement_metadata: dict[str, Any] = {}
        self._ops: asyncio.Queue[kv.BatchOp] = asyncio.Queue()
        self._calls: asyncio.Queue[Stream] = asyncio.Queue()
        self._batch = Stream()
        self._server = grpc.aio.server()
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self.client = skerry.AsyncClient(self.address, timeout=TIMEOUT)

    async def next_op(self) -> kv.BatchOp:
        return await asyncio.wait_for(self._ops.get(), TIMEOUT)

    async def next_call(self) -> Stream:
        return await asyncio.wait_for(self._calls.get(), TIMEOUT)

    def succeed(self, op: kv.BatchOp) -> None:
        result = kv.BatchResult(id=op.id)
        if op.HasField("write"):
            result.write.CopyFrom(kv.WriteResult(applied=True, revision=7))
        else:
            result.get.SetInParent()
        self._batch.send(kv.BatchResponse(results=[result]))

    def fail(self, op: kv.BatchOp, error: kv.Error) -> None:
        self._batch.send(kv.BatchResponse(results=[kv.BatchResult(id=op.id, error=error)]))

    def fail_check(self, op: kv.BatchOp) -> None:
        self._batch.send(kv.BatchResponse(results=[kv.BatchResult(id=op.id, write=kv.WriteResult(failed_checks=[0]))]))

    def break_stream(self) -> None:
        self._batch.send(grpc.StatusCode.UNAVAILABLE)

    def page(self, shards: list[kv.Shard], more: bool = False) -> kv.ListRoutesResponse:
        routes = [kv.ShardRoute(shard=one, leader_store_id=1, term=1) for one in shards]
        return kv.ListRoutesResponse(routes=routes, stores=[kv.Store(store_id=1, address=self.address)], more=more)

    def _placement(self, respond: Callable[[bytes], Any]) -> Any:
        async def handle(request: bytes, context: Any) -> Any:
            self.placement_metadata = dict(context.invocation_metadata())
            return respond(request).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(handle)

    def _streaming(self, request_type: Any, on_request: Callable[[Stream, Any], Awaitable[None]]) -> Any:
        """On the wire, every kind of call is a stream in both directions."""

        async def handle(requests: AsyncIterator[bytes], context: Any) -> None:
            stream = Stream()
            stream.metadata = dict(context.invocation_metadata())

            async def read() -> None:
                async for request in requests:
                    await on_request(stream, request_type.FromString(request))
                stream.half_closed.set()

            reader = asyncio.create_task(read())
            try:
                while not isinstance(response := await stream.responses.get(), grpc.StatusCode):
                    await context.write(response.SerializeToString())
                context.set_code(response)
            finally:
                reader.cancel()
                stream.ended.set()

        return grpc.stream_stream_rpc_method_handler(handle)

    async def _check_health(self, _: bytes, context: Any) -> bytes:
        self.health_checks.put_nowait(context.peer())
        if not self.is_responsive(context.peer()):
            await asyncio.Event().wait()
        return b""

    async def _on_batch(self, stream: Stream, request: kv.BatchRequest) -> None:
        self._batch = stream
        for op in request.ops:
            if op.shard_id == 0:
                self.fail(op, self.probe_error)
            else:
                await self._ops.put(op)

    async def _on_gateway(self, stream: Stream, request: Any) -> None:
        await stream.requests.put(request)
        is_duplex = isinstance(request, (gateway.LockRequest, gateway.ConsumeRequest))
        if not is_duplex or request.WhichOneof("request") in ("acquire", "start"):
            await self._calls.put(stream)

    async def _get_time(self, _request: bytes, context: Any) -> bytes:
        self.time_requests += 1
        if self.time_ms == 0:
            await context.abort(grpc.StatusCode.UNIMPLEMENTED)
        return gateway.GetTimeResponse(time_ms=self.time_ms).SerializeToString()

    async def __aenter__(self) -> FakeCluster:
        placement: dict[str, Callable[[bytes], Any]] = {
            "GetClusterInfo": lambda _: kv.GetClusterInfoResponse(
                cluster_id=1,
                member_list=kv.MemberList(generation=self.generation),
                cluster_version=kv.ClusterVersion(active=self.version),
            ),
            "GetKeyspace": lambda request: self.get_keyspace(kv.GetKeyspaceRequest.FromString(request)),
            "AllocateIds": lambda _: kv.AllocateIdsResponse(first_id=99),
            "ListRoutes": lambda request: self.list_routes(kv.ListRoutesRequest.FromString(request)),
        }
        services: dict[str, dict[str, Any]] = {
            "skerry.v1.Placement": {name: self._placement(respond) for name, respond in placement.items()},
            "grpc.health.v1.Health": {"Check": grpc.unary_unary_rpc_method_handler(self._check_health)},
            "skerry.v1.Kv": {"Batch": self._streaming(kv.BatchRequest, self._on_batch)},
            "skerry.gateway.v1.Gateway": {
                name: self._streaming(getattr(gateway, f"{name}Request"), self._on_gateway)
                for name in ("Write", "Watch", "Changes", "Lock", "Consume")
            }
            | {"GetTime": grpc.unary_unary_rpc_method_handler(self._get_time)},
        }
        self._server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(name, methods) for name, methods in services.items()]
        )
        await self._server.start()
        return self

    async def stop(self) -> None:
        await self._server.stop(None)

    async def __aexit__(self, *_: object) -> None:
        await self.client.close()
        await self.stop()
