"""An atomic write, an enqueue and the commit of a transaction take the first of three ways that is open:

1. Straight to the leader, if all keys are in one shard. The session deduplicates it, as for a put.
2. Through a gateway with a ticket. The gateway coordinates the shards.
3. Through a gateway with an idempotency record. This is for large writes and older clusters, and for invalid
   writes, whose errors the gateway reports.
"""

from collections.abc import Sequence

from skerry import _limits as limits
from skerry._errors import SkerryError
from skerry._gateway import Gateway
from skerry._proto import gateway_pb2 as pb
from skerry._proto.kv_pb2 import FOLDING_SUM, WriteCommand
from skerry._reserved_rows import create_message_id, encode_lock_key, encode_message
from skerry._router import FENCE_REVISION
from skerry._runtime import now
from skerry._tickets import TICKET_EXPIRED
from skerry._values import decode_counter, encode_counter


class Commit:
    """A write whose locks become checks, and whose messages become mutations. The caller's own come first."""

    def __init__(self, gateway: Gateway, write: pb.WriteRequest, messages: Sequence[pb.NewMessage]) -> None:
        self.message_ids: list[str] = []
        self._gateway, self._write, self._messages = gateway, write, messages
        self._checks, self._mutations = list(write.checks), list(write.mutations)
        self._keys: list[bytes] = []
        self._size = 0

    async def send(self, deadline: float) -> pb.WriteResponse | None:
        """Returns None if the write must take the third way. No attempt is then applied, now or later."""
        if not self._plan(await self._gateway.time.read_ms(deadline) if self._messages else 0):
            return None
        response = await self._send_to_leader(deadline)
        if response is None and self._mutations:
            response = await self._send_with_ticket(deadline)
        if response is None or response.applied:
            return response
        own, failed = len(self._write.checks), response.failed_checks
        return pb.WriteResponse(
            failed_checks=[at for at in failed if at < own], lost_locks=[at - own for at in failed if at >= own]
        )

    def _plan(self, now_ms: int) -> bool:
        checks, mutations, holding = self._checks, self._mutations, self._write.holding
        if not 0 < len(checks) + len(holding) + len(mutations) + len(self._messages) <= limits.REQUEST_WRITES_MAX:
            return False
        if self._messages and not self._add_messages(now_ms):
            return False
        checks += [pb.Check(key=encode_lock_key(held.name), revision=held.token) for held in holding]
        written = [one.key for one in mutations]
        self._keys = written + [one.key for one in checks]
        self._size = sum(map(len, self._keys)) + sum(len(one.put) for one in mutations)
        return (
            self._size + limits.TOUCH_BYTES * sum(one.touch for one in mutations) <= limits.COMMIT_BYTES_MAX
            and len(set(written)) == len(written)
            and max(map(len, self._keys)) <= limits.KEY_BYTES_MAX
            and all(one.revision < FENCE_REVISION for one in checks)
        )

    def _add_messages(self, now_ms: int) -> bool:
        notifications = {}
        for message in self._messages:
            if len(message.value) > limits.QUEUED_VALUE_BYTES_MAX or message.delay_ms > limits.QUEUE_DELAY_MS_MAX:
                return False
            message_id = create_message_id()
            row, notifications[message.queue] = encode_message(message, message_id, now_ms)
            self._mutations.append(row)
            self.message_ids.append(message_id.hex())
        self._mutations += notifications.values()
        return True

    async def _send_to_leader(self, deadline: float) -> pb.WriteResponse | None:
        # The retry of a transaction runs at a gateway, so it could not use a retry hold.
        command = WriteCommand(writer=0 if self._write.is_transaction else None)
        for mutation in self._mutations:
            _add_mutation(command, mutation)
        for check in self._checks:
            command.checks.add(key=check.key, revision=check.revision)
        command.report = not self._write.is_transaction and any(one.HasField("increment") for one in self._mutations)
        keys, router = self._keys, self._gateway.router
        is_continued = self._write.is_transaction and bool(self._write.checks)
        result = (await router.execute(keys[0], command, self._size, deadline - now(), keys, is_continued)).write
        if not result.applied:
            return pb.WriteResponse(failed_checks=result.failed_checks) if result.failed_checks else None
        response = pb.WriteResponse(applied=True, revision=result.revision)
        for finding in result.findings:
            response.results.add(found=finding.found, counter=decode_counter(finding.counter) if finding.counter else 0)
        return response

    async def _send_with_ticket(self, deadline: float) -> pb.WriteResponse | None:
        if not await self._gateway.tickets.open_session(deadline):
            return None
        gateway, checked = self._gateway, {one.key for one in self._checks}
        # Other writers may share a checked key.
        plain_key = max(self._mutations, key=lambda one: one.key in checked).key
        counters = [one.key for one in self._mutations if one.HasField("increment")]
        key = gateway.tickets.uses.choose_key(counters, plain_key)
        request = pb.WriteRequest(
            keyspace=gateway.cluster.keyspace,
            checks=self._checks,
            mutations=self._mutations,
            reserved_keys=True,
            is_transaction=self._write.is_transaction,
        )
        # A ticket that was issued before the wait could be older than the shard remembers.
        async with gateway.entered(request, deadline), gateway.tickets.issued(key, deadline) as ticket:
            if ticket is None:
                return None
            request.ticket.CopyFrom(ticket)
            try:
                response = await gateway.call(
                    "Write", request, pb.WriteResponse, deadline - now(), is_write=True, has_entered=True
                )
            except SkerryError as error:
                if error.may_be_applied or error.reason != TICKET_EXPIRED:
                    raise
                return None
        return response if response.applied or response.failed_checks else None


def _add_mutation(command: WriteCommand, mutation: pb.Mutation) -> None:
    added = command.mutations.add(key=mutation.key, tag=mutation.tag, expire_in_ms=mutation.ttl_ms)
    match mutation.WhichOneof("op"):
        case "put" if mutation.keep_expiry:
            added.set_keeping_expiry = mutation.put
        case "put":
            added.set = mutation.put
        case "delete":
            added.delete = True
        case "touch":
            added.touch = True
        case "increment":
            fold = added.fold_keeping_expiry if mutation.keep_expiry and mutation.ttl_ms else added.fold
            fold.by, fold.operand = FOLDING_SUM, encode_counter(mutation.increment, "by")
