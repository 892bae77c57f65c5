"""Serves the first attempt of a transaction without a stream.

It reads from the leaders, and commits with a check for each read. At the first request that needs more,
such as a range, a contended key or a key that the attempt has written, the attempt moves to a gateway.
"""

import asyncio
from collections.abc import Iterable, Sequence

from skerry import _limits as limits
from skerry._commit import Commit
from skerry._duplex import Duplex
from skerry._errors import SkerryError
from skerry._gateway import Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._runtime import now
from skerry._values import message_from_row

type Write = pb.Mutation | pb.NewMessage | pb.HeldLock


def conflict_error() -> SkerryError:
    return SkerryError("ABORTED", "the attempt had a conflict, and the function will run again", retryable=True)


class LocalAttempt:
    def __init__(self, gateway: Gateway, deadline: float) -> None:
        self._gateway, self._deadline = gateway, deadline
        self._results: dict[bytes, pb.GetResponse] = {}

    async def serve(self, request: pb.TransactionRequest, writes: Sequence[Write]) -> pb.TransactionResponse | None:
        """`writes` has all of the attempt so far. Returns None if the request needs a gateway."""
        if request.rollback:
            return await self._validate(pb.TransactionResponse(rolled_back=True))
        if request.commit:
            return await (self._commit(writes) if writes else self._validate(_to_committed(0)))
        keys = list(request.get_many.keys)
        if (
            not keys
            or len(self._results) + len(keys) > limits.LOCAL_READS_MAX
            or len(writes) > limits.REQUEST_WRITES_MAX
        ):
            return None
        written = {one.key for one in writes if isinstance(one, pb.Mutation)}
        if any(key in written or self._gateway.contention.has(key) for key in keys):
            return None
        return pb.TransactionResponse(get_many=pb.GetManyResponse(results=await self.read(keys)))

    async def read(self, keys: list[bytes]) -> list[pb.GetResponse]:
        """Returns the same result for a key each time."""
        if missing := [key for key in keys if key not in self._results]:
            self._results.update(zip(missing, await self._fetch(missing), strict=True))
        return [self._results[key] for key in keys]

    async def repeat_reads(self, stream: Duplex[pb.TransactionResponse]) -> None:
        """Makes the gateway validate what the attempt has read so far."""
        keys = list(self._results)
        while keys:
            request = pb.TransactionRequest(get_many=pb.GetManyRequest(keys=keys))
            results = (await stream.send(request, self._deadline)).get_many.results
            if not results:
                raise conflict_error()
            self._compare(keys, results)
            del keys[: len(results)]

    async def _fetch(self, keys: list[bytes]) -> list[pb.GetResponse]:
        if len(keys) == 1:
            return [await self._fetch_one(keys[0])]
        return await asyncio.gather(*map(self._fetch_one, keys))

    async def _fetch_one(self, key: bytes) -> pb.GetResponse:
        router, timeout = self._gateway.router, self._deadline - now()
        if not self._results:
            await router.admit_transaction(key, timeout)
        row = (await router.execute(key, None, 0, timeout, is_continued=bool(self._results))).get.row
        return pb.GetResponse(entry=message_from_row(key, row) if row else None)

    def _compare(self, keys: list[bytes], current: Iterable[pb.GetResponse]) -> None:
        for key, result in zip(keys, current, strict=False):
            if result.entry.revision != self._results[key].entry.revision:
                raise conflict_error()

    async def _validate(self, outcome: pb.TransactionResponse) -> pb.TransactionResponse | None:
        """Returns the outcome if the reads were a snapshot."""
        if len(keys := list(self._results)) > 1:
            # A second read would not show that a missing key was created and deleted in between.
            if not all(result.HasField("entry") for result in self._results.values()):
                return None
            self._compare(keys, await self._fetch(keys))
        return outcome

    async def _commit(self, writes: Sequence[Write]) -> pb.TransactionResponse | None:
        request, messages = pb.WriteRequest(is_transaction=True), []
        for write in writes:
            if isinstance(write, pb.Mutation):
                request.mutations.append(write)
            elif isinstance(write, pb.NewMessage):
                messages.append(write)
            else:
                request.holding.append(write)
        if not (request.mutations or messages):
            return None
        for key, result in self._results.items():
            request.checks.add(key=key, revision=result.entry.revision)
        response = await Commit(self._gateway, request, messages).send(self._deadline)
        # The gateway also reports a lost lock.
        if response is None or response.lost_locks:
            return None
        if not response.applied:
            self._gateway.contention.record_failures(request.checks, response.failed_checks)
            raise conflict_error()
        return _to_committed(response.revision)


def _to_committed(revision: int) -> pb.TransactionResponse:
    return pb.TransactionResponse(committed=pb.TransactionCommitted(revision=revision))
