"""The error types of the client."""

from collections.abc import Mapping
from typing import Any, Literal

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
    """A failed call. The codes are those of the JavaScript client, and the common ones have subclasses."""

    def __new__(cls, *args: Any, **options: Any) -> SkerryError:
        # Like OSError, the constructor chooses the subclass.
        if cls is not SkerryError:
            return super().__new__(cls, *args)
        chosen = _CLASSES.get(args[0] if args else options.get("code", ""), SkerryError)
        if options.get("may_be_applied"):
            chosen = UndeterminedError
        else:
            chosen = _REASON_CLASSES.get((options.get("details") or {}).get("reason", ""), chosen)
        return super().__new__(chosen, *args)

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


class InvalidArgumentError(SkerryError):
    """The call can never succeed."""


class FailedPreconditionError(SkerryError):
    """The state of the data, the cluster or this process does not allow the call."""


class DeadlineExceededError(SkerryError):
    """The call timed out, and had no effect."""


class UndeterminedError(SkerryError):
    """The write may have been applied, or may still be. Every error with `may_be_applied` has this class."""


class UnavailableError(SkerryError):
    """No placement member or store could serve the call."""


class OverloadedError(SkerryError):
    """A store or this client has reached a limit."""


class QuotaExceededError(SkerryError):
    """The keyspace has reached its storage quota."""


class KeyspaceNotFoundError(SkerryError):
    """The keyspace does not exist."""


class UnauthenticatedError(SkerryError):
    """The cluster requires a valid token or certificate."""


class PermissionDeniedError(SkerryError):
    """The user lacks the grant that the message names."""


class ClientClosedError(SkerryError):
    """The client was closed."""


class UnreadableError(SkerryError):
    """A key or value cannot be decoded."""


class LockLostError(SkerryError):
    """A lock has expired or may have, so another client may hold it."""


class LeaseLostError(SkerryError):
    """A lease was not renewed in time, so its entries have expired or soon will."""


_REASON_CLASSES: Mapping[str, type[SkerryError]] = {
    "LOCK_LOST": LockLostError,
    "LOCK_NOT_HELD": LockLostError,
    "LEASE_LOST": LeaseLostError,
}
_CLASSES: Mapping[str, type[SkerryError]] = {
    "INVALID_ARGUMENT": InvalidArgumentError,
    "FAILED_PRECONDITION": FailedPreconditionError,
    "DEADLINE_EXCEEDED": DeadlineExceededError,
    "UNDETERMINED": UndeterminedError,
    "PLACEMENT_UNAVAILABLE": UnavailableError,
    "STORE_UNAVAILABLE": UnavailableError,
    "SERVER_BUSY": OverloadedError,
    "CLIENT_OVERLOADED": OverloadedError,
    "QUOTA_EXCEEDED": QuotaExceededError,
    "KEYSPACE_NOT_FOUND": KeyspaceNotFoundError,
    "UNAUTHENTICATED": UnauthenticatedError,
    "PERMISSION_DENIED": PermissionDeniedError,
    "CLIENT_CLOSED": ClientClosedError,
    "UNREADABLE": UnreadableError,
}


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
