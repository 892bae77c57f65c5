package skerry

import (
	"context"
	"errors"
	"fmt"
)

// Code is the kind of an [Error], for use with [errors.Is].
type Code string

// The codes that callers usually handle. Apart from the last four, they are those of the JavaScript client.
const (
	// ErrUndetermined matches every error of a write that may have been applied, or may be applied later.
	// A write that fails with any other error had no effect.
	ErrUndetermined Code = "UNDETERMINED"
	// ErrDeadlineExceeded means that the call timed out and had no effect.
	ErrDeadlineExceeded Code = "DEADLINE_EXCEEDED"
	// ErrAborted means that the context of the call was cancelled.
	ErrAborted Code = "ABORTED"
	// ErrInvalidArgument means that the request can never succeed.
	ErrInvalidArgument Code = "INVALID_ARGUMENT"
	// ErrFailedPrecondition means that the state of the data or of the cluster does not allow the request.
	ErrFailedPrecondition Code = "FAILED_PRECONDITION"
	// ErrServerBusy means that a store is overloaded, or that the keyspace has reached its rate limit.
	ErrServerBusy Code = "SERVER_BUSY"
	// ErrClientOverloaded means that more than [Config.MaxPendingCalls] calls are in progress, or that the
	// client has too many watches, feeds, locks, transactions and consumers.
	ErrClientOverloaded Code = "CLIENT_OVERLOADED"
	// ErrClientClosed means that [Client.Close] was called.
	ErrClientClosed Code = "CLIENT_CLOSED"
	// ErrQuotaExceeded means that the keyspace has reached its storage quota.
	ErrQuotaExceeded Code = "QUOTA_EXCEEDED"
	// ErrPermissionDenied means that the user lacks the grant that the message names.
	ErrPermissionDenied Code = "PERMISSION_DENIED"
	// ErrUnauthenticated means that the cluster requires a valid token or certificate.
	ErrUnauthenticated Code = "UNAUTHENTICATED"
	// ErrKeyspaceNotFound means that no keyspace has the configured name.
	ErrKeyspaceNotFound Code = "KEYSPACE_NOT_FOUND"
	// ErrPlacementUnavailable means that no placement member responded in time.
	ErrPlacementUnavailable Code = "PLACEMENT_UNAVAILABLE"
	// ErrClusterMismatch means that a server belongs to another cluster.
	ErrClusterMismatch Code = "CLUSTER_MISMATCH"
	// ErrUnreadable means that a value cannot be decoded into the given type.
	ErrUnreadable Code = "UNREADABLE"
	// ErrInternal means that the client cannot interpret a response.
	ErrInternal Code = "INTERNAL"
	// ErrNotFound means that the key does not exist.
	ErrNotFound Code = "NOT_FOUND"
	// ErrLockHeld means that another caller holds a lock, and that [LockOptions.NoWait] was set.
	ErrLockHeld Code = "LOCK_HELD"
	// ErrLockLost means that a lock has expired or may have, so another caller may hold it.
	ErrLockLost Code = "LOCK_LOST"
	// ErrLeaseLost means that a lease could not be renewed in time, so its entries may have expired.
	ErrLeaseLost Code = "LEASE_LOST"
)

func (c Code) Error() string { return "skerry: " + string(c) }

// Error is the type of all errors that the client returns. If the call timed out or was cancelled, it also
// matches [context.DeadlineExceeded] or [context.Canceled].
type Error struct {
	Code    Code
	Message string
	// Retryable says whether the call had no effect and may succeed if it is repeated later.
	Retryable bool
	// MayBeApplied says whether a write may have been applied, or may be applied later.
	MayBeApplied bool
	// Details has stable values for programs, such as "reason", "field" and "limit".
	Details map[string]string

	cause error
	// isShedHere spares the refusals of this client a lookup in Details, which adds a tenth to their cost.
	isShedHere bool
}

func (e *Error) Error() string { return e.Code.Error() + ": " + e.Message }

// Unwrap returns the error of the context or of the JSON codec, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// Is makes the error match its code, and also [ErrUndetermined] if it may be applied. A transaction whose lock was
// not held also matches [ErrLockLost].
func (e *Error) Is(target error) bool {
	return target == e.Code || target == ErrUndetermined && e.MayBeApplied ||
		target == ErrLockLost && e.Details["reason"] == "LOCK_NOT_HELD"
}

func invalidArgument(field, reason, format string, args ...any) *Error {
	details := map[string]string{"field": field, "reason": reason}
	return &Error{Code: ErrInvalidArgument, Message: fmt.Sprintf(format, args...), Details: details}
}

func notFoundError() *Error {
	return &Error{Code: ErrNotFound, Message: "the key does not exist"}
}

func closedError() *Error {
	return &Error{Code: ErrClientClosed, Message: "the client was closed"}
}

// interruptedError is the error of a call whose context has ended. last is its latest failure, or nil.
func interruptedError(ctx context.Context, last error) *Error {
	e := &Error{Code: ErrDeadlineExceeded, Message: "timed out", Retryable: true, cause: context.DeadlineExceeded}
	if errors.Is(ctx.Err(), context.Canceled) {
		e = &Error{Code: ErrAborted, Message: "cancelled by the caller", cause: context.Canceled}
	}
	if last != nil {
		e.Message += " (last failure: " + describe(last) + ")"
	}
	return e
}

func describe(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Message
	}
	return err.Error()
}

// afterUncertainAttempt converts the last error of a write of which some attempt may have been applied.
func afterUncertainAttempt(last *Error) *Error {
	// All attempts of an invalid request were rejected.
	if last.Code == ErrInvalidArgument {
		return last
	}
	e := *last
	e.Message += "; the write may or may not be applied"
	e.MayBeApplied, e.Retryable = true, false
	if e.Code != ErrAborted && e.Code != ErrClientClosed {
		e.Code = ErrUndetermined
	}
	return &e
}
