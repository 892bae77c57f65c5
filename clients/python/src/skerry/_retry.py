"""What follows a failed attempt. The table is that of the JavaScript client (clients/vectors.json).

redirect   retry at the leader that the response names, or back off if it names none
refresh    update the route from the response or by a lookup, and retry
back_off   retry after a delay
rotate     retry at another placement member
fail       raise the error
"""

from typing import Literal, NamedTuple

from skerry._errors import ErrorCode, SkerryError
from skerry._proto.kv_pb2 import Error


class Rule(NamedTuple):
    action: Literal["redirect", "refresh", "back_off", "rotate", "fail"]
    code: ErrorCode
    may_be_applied: bool = False


RULES = {
    "not_leader": Rule("redirect", "NOT_LEADER"),
    "epoch_not_match": Rule("refresh", "STALE_ROUTE"),
    "shard_not_found": Rule("refresh", "SHARD_NOT_FOUND"),
    "key_not_in_shard": Rule("refresh", "STALE_ROUTE"),
    "store_not_match": Rule("refresh", "STALE_ROUTE"),
    "server_is_busy": Rule("back_off", "SERVER_BUSY"),
    "key_locked": Rule("back_off", "KEY_LOCKED"),
    "disk_full": Rule("back_off", "DISK_FULL"),
    "deadline_exceeded": Rule("back_off", "DEADLINE_EXCEEDED"),
    "undetermined": Rule("redirect", "UNDETERMINED", may_be_applied=True),
    "connection_lost": Rule("refresh", "STORE_UNAVAILABLE", may_be_applied=True),
    "unreachable": Rule("refresh", "STORE_UNAVAILABLE"),
    "placement_unavailable": Rule("rotate", "PLACEMENT_UNAVAILABLE"),
    "session_expired": Rule("fail", "UNDETERMINED", may_be_applied=True),
    "cluster_mismatch": Rule("fail", "CLUSTER_MISMATCH"),
    "invalid_argument": Rule("fail", "INVALID_ARGUMENT"),
    "keyspace_not_found": Rule("fail", "KEYSPACE_NOT_FOUND"),
    "already_exists": Rule("fail", "ALREADY_EXISTS"),
    "failed_precondition": Rule("fail", "FAILED_PRECONDITION"),
    "quota_exceeded": Rule("fail", "QUOTA_EXCEEDED"),
    "store_not_found": Rule("fail", "STORE_NOT_FOUND"),
    "operator_not_found": Rule("fail", "OPERATOR_NOT_FOUND"),
    "permission_denied": Rule("fail", "PERMISSION_DENIED"),
    "unauthenticated": Rule("fail", "UNAUTHENTICATED"),
    "unknown": Rule("fail", "INTERNAL", may_be_applied=True),
}


class Failure(NamedTuple):
    """A failed attempt. `kind` is a row of the table, and `reply` is None if no server has responded."""

    kind: str
    message: str
    reply: Error | None = None

    def to_error(self) -> SkerryError:
        rule = RULES[self.kind]
        detail = None if self.reply is None else self.reply.WhichOneof("detail")
        fields = [] if detail is None else getattr(self.reply, detail).ListFields()
        details = {field.name: str(value) for field, value in fields if isinstance(value, (str, int))}
        return SkerryError(rule.code, self.message or self.kind, retryable=rule.action != "fail", details=details)


def classify(reply: Error) -> Failure:
    kind = reply.WhichOneof("detail")
    if reply.failed_precondition.reason == "QUOTA_EXCEEDED":
        kind = "quota_exceeded"
    return Failure(kind if kind in RULES else "unknown", reply.message, reply)
