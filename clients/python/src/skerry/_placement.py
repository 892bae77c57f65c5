"""Calls the placement service, at whichever member responds."""

import asyncio

import grpc
from google.protobuf.message import Message

from skerry import _limits as limits
from skerry._errors import SkerryError
from skerry._proto import kv_pb2
from skerry._retry import RULES, classify
from skerry._runtime import back_off, now
from skerry._transport import Transport, serialize

# The lowest cluster version at which the stores understand all requests of this client.
_CLUSTER_VERSION_MIN = 13

type Response = (
    kv_pb2.GetClusterInfoResponse | kv_pb2.GetKeyspaceResponse | kv_pb2.AllocateIdsResponse | kv_pb2.ListRoutesResponse
)


class Placement:
    def __init__(self, addresses: list[str], transport: Transport) -> None:
        self.cluster_id = 0
        self.last_problem = "no member has responded"
        self._configured = addresses
        self._addresses = list(addresses)
        self._transport = transport
        self._channels: dict[str, grpc.aio.Channel] = {}
        self._list_version = (0, 0)

    async def find_keyspace(self, name: str, deadline: float) -> kv_pb2.Keyspace:
        """Prefers the response of a quorum, because a member that lags may still know a dropped keyspace."""
        await self._read_members(deadline)
        request = kv_pb2.GetKeyspaceRequest(cluster_id=self.cluster_id, name=name)
        response = await self._call("GetKeyspace", request, kv_pb2.GetKeyspaceResponse, deadline)
        responder = self._addresses[0]
        request.linearizable = True
        soon = now() + min(limits.CONFIRMED_LOOKUP_MAX, (deadline - now()) / 2)
        try:
            response = await self._call("GetKeyspace", request, kv_pb2.GetKeyspaceResponse, soon)
        except SkerryError as error:
            if error.code != "PLACEMENT_UNAVAILABLE":
                raise
            self._addresses.sort(key=lambda address: address != responder)
        return response.keyspace

    async def allocate_session(self, deadline: float) -> int:
        request = kv_pb2.AllocateIdsRequest(cluster_id=self.cluster_id, count=1, session=True)
        return (await self._call("AllocateIds", request, kv_pb2.AllocateIdsResponse, deadline)).first_id

    async def list_routes(self, request: kv_pb2.ListRoutesRequest, deadline: float) -> kv_pb2.ListRoutesResponse:
        request.cluster_id = self.cluster_id
        return await self._call("ListRoutes", request, kv_pb2.ListRoutesResponse, deadline)

    async def follow_members(self) -> None:
        """Keeps the member list current, so that the client outlives the members that it was given."""
        while True:
            await asyncio.sleep(limits.MEMBERS_REFRESH_INTERVAL)
            try:
                await self._read_members(now() + limits.TIMEOUT_DEFAULT)
            except SkerryError as error:
                self.last_problem = error.message

    async def _read_members(self, deadline: float) -> None:
        request = kv_pb2.GetClusterInfoRequest()
        info = await self._call("GetClusterInfo", request, kv_pb2.GetClusterInfoResponse, deadline)
        self.cluster_id = info.cluster_id
        version = (info.member_list.generation, info.member_list.version)
        if version < self._list_version:
            return
        self._list_version = version
        listed = [member.address for member in info.member_list.members if member.address]
        # The configured addresses stay, because after a long disconnection they may be the only valid ones.
        known = [*self._configured, *listed[: limits.PLACEMENT_MEMBERS_MAX]]
        self._addresses = list(dict.fromkeys([*(one for one in self._addresses if one in known), *known]))

    async def _call[
        R: (
            kv_pb2.GetClusterInfoResponse,
            kv_pb2.GetKeyspaceResponse,
            kv_pb2.AllocateIdsResponse,
            kv_pb2.ListRoutesResponse,
        )
    ](self, method: str, request: Message, response_type: type[R], deadline: float) -> R:
        attempts = retry_after_ms = 0
        while (left := deadline - now()) > 0:
            address = self._addresses[0]
            try:
                response = response_type.FromString(await self._send(address, method, request, left))
                problem = self._find_problem(response)
                if problem is None:
                    return response
                retry_after_ms = max(retry_after_ms, response.error.server_is_busy.retry_after_ms)
            except grpc.aio.AioRpcError as error:
                if error.code() == grpc.StatusCode.UNIMPLEMENTED:
                    problem = "it is not a placement member; is it the address of a store?"
                elif error.code() == grpc.StatusCode.DEADLINE_EXCEEDED and attempts > 0 and now() >= deadline:
                    # The previous failure says more than an attempt that had no time.
                    break
                else:
                    problem = f"{error.details()}; check the address and the TLS settings"
            self.last_problem = f"{address}: {problem}"
            if self._addresses[0] == address:
                self._addresses.append(self._addresses.pop(0))
            attempts += 1
            if attempts % len(self._addresses) == 0:
                await back_off(attempts // len(self._addresses), deadline, at_least=retry_after_ms / 1000)
                retry_after_ms = 0
        raise self.unavailable_error()

    async def _send(self, address: str, method: str, request: Message, timeout: float) -> bytes:
        if address not in self._channels:
            self._channels[address] = self._transport.open(address)
        generation = self._list_version[0]
        metadata = (*self._transport.metadata, *([("skerry-generation", str(generation))] if generation else []))
        call = self._channels[address].unary_unary(f"/skerry.v1.Placement/{method}", serialize, bytes)
        return await call(request, timeout=min(timeout, limits.PLACEMENT_CALL_TIMEOUT), metadata=metadata)

    def _find_problem(self, response: Response) -> str | None:
        """Returns why another member has to be tried, if it has. Raises an error that is final."""
        if response.HasField("error"):
            failure = classify(response.error)
            if RULES[failure.kind].action == "fail" and failure.kind != "cluster_mismatch":
                raise failure.to_error()
            return failure.message
        if isinstance(response, kv_pb2.GetClusterInfoResponse):
            if response.cluster_id == 0:
                return "the cluster has no stores yet"
            if self.cluster_id not in (0, response.cluster_id):
                return "it now belongs to another cluster"
            if (version := max(1, response.cluster_version.active)) < _CLUSTER_VERSION_MIN:
                problem = f"the cluster has version {version}, but this client needs {_CLUSTER_VERSION_MIN}"
                # A member that supports the version may be about to reach it, or may lag behind the others.
                if response.supported_versions.max >= _CLUSTER_VERSION_MIN:
                    return problem
                message = f"{problem}: upgrade the servers first (docs/upgrading.md)"
                raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "VERSION_UNSUPPORTED"})
        return None

    def unavailable_error(self) -> SkerryError:
        message = f"no placement member served the request in time ({self.last_problem})"
        return SkerryError("PLACEMENT_UNAVAILABLE", message, retryable=True)

    async def close(self) -> None:
        for channel in self._channels.values():
            await channel.close(None)
