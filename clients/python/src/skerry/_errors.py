"""The error type of the client."""

from collections.abc import Mapping
from typing import Literal

ErrorCode = Literal[
    "ABORTED",
    "ALREADY_EXISTS",
    "CLIENT_CLOSED",
    "CLIENT_OVERLOADED",
    "CLUSTER_MISMATCH",
    "DEADLINE_EXCEEDED",
    "DISK_FULL",
    "FAILED_PRECONDITION",
    "INTERNAL",
    "INVALID_ARGUMENT",
    "KEYSPACE_NOT_FOUND",
    "KEY_LOCKED",
    "NOT_LEADER",
    "OPERATOR_NOT_FOUND",
    "PERMISSION_DENIED",
    "PLACEMENT_UNAVAILABLE",
    "QUOTA_EXCEEDED",
    "SERVER_BUSY",
    "SHARD_NOT_FOUND",
    "STALE_ROUTE",
    "STORE_NOT_FOUND",
    "STORE_UNAVAILABLE",
    "UNAUTHENTICATED",
    "UNDETERMINED",
    "UNREADABLE",
]


class SkerryError(Exception):
    """A failed call. The codes are those of the JavaScript client."""

    def __init__(
        self,
        code: ErrorCode,
        message: str,
        *,
        may_be_applied: bool = False,
        retryable: bool = False,
        details: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code: ErrorCode = code
        self.message = message
        self.may_be_applied = may_be_applied
        """True if the call was a write that may have been applied, or may still be."""
        self.retryable = retryable
        """True if the call had no effect, and may succeed later."""
        self.details: Mapping[str, str] = dict(details or {})

    @property
    def reason(self) -> str | None:
        """A stable name of the cause, such as KEY_TOO_LARGE, NOT_A_COUNTER or LOCK_LOST."""
        return self.details.get("reason")

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


def invalid_argument(field: str, reason: str, message: str) -> SkerryError:
    return SkerryError("INVALID_ARGUMENT", message, details={"field": field, "reason": reason})


def closed_error(may_be_applied: bool = False) -> SkerryError:
    return SkerryError("CLIENT_CLOSED", "the client was closed", may_be_applied=may_be_applied)


def timeout_error(last: SkerryError | None, may_be_applied: bool) -> SkerryError:
    """The error of a call whose deadline has passed. `last` is the failure of its last attempt."""
    message = "timed out " + ("waiting for a response" if last is None else f"after this failure: {last}")
    if may_be_applied:
        error = SkerryError("UNDETERMINED", f"{message}; the write may or may not be applied", may_be_applied=True)
    else:
        error = SkerryError("DEADLINE_EXCEEDED", f"{message}; the call had no effect", retryable=True)
    error.__cause__ = last
    return error


def final_error(failure: SkerryError, may_be_applied: bool) -> SkerryError:
    """The error of a call whose last attempt failed in a way that is not retried."""
    # The earlier attempts of an invalid request were rejected too.
    if not may_be_applied or failure.code == "INVALID_ARGUMENT":
        return failure
    message = f"an attempt of the write may have been applied, so read before you write again: {failure.message}"
    error = SkerryError("UNDETERMINED", message, may_be_applied=True, details=failure.details)
    error.__cause__ = failure
    return error
