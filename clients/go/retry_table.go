package skerry

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"skerry/internal/pb/kvpb"
)

// failureKind is the JSON name of a detail in error.proto, or one of the kinds that only a client sees.
type failureKind string

const (
	// connectionLost means that the stream was lost after the operation had been written to it.
	connectionLost failureKind = "connectionLost"
	// unreachable means that the operation was not written to any stream.
	unreachable    failureKind = "unreachable"
	undetermined   failureKind = "undetermined"
	sessionExpired failureKind = "sessionExpired"
	keyLocked      failureKind = "keyLocked"
	quotaExceeded  failureKind = "quotaExceeded"
	// unknownFailure is a response that this client cannot interpret.
	unknownFailure failureKind = "unknown"
)

type retryAction string

const (
	// redirect retries at the leader that the response names, or backs off if it names none.
	redirect retryAction = "redirect"
	// refresh updates the route from the response or by a lookup, and retries.
	refresh retryAction = "refresh"
	backOff retryAction = "backOff"
	// rotate retries at another placement member.
	rotate retryAction = "rotate"
	fail   retryAction = "fail"
)

type retryRule struct {
	action retryAction
	// If certain is false, the attempt may have been applied, and a retry must keep its sequence number.
	certain bool
	code    Code
}

// retryTable is the policy of all of Skerry's clients. A test compares it with clients/vectors.json.
var retryTable = map[failureKind]retryRule{
	"notLeader":            {redirect, true, "NOT_LEADER"},
	"epochNotMatch":        {refresh, true, "STALE_ROUTE"},
	"shardNotFound":        {refresh, true, "SHARD_NOT_FOUND"},
	"keyNotInShard":        {refresh, true, "STALE_ROUTE"},
	"storeNotMatch":        {refresh, true, "STALE_ROUTE"},
	"serverIsBusy":         {backOff, true, ErrServerBusy},
	keyLocked:              {backOff, true, "KEY_LOCKED"},
	"diskFull":             {backOff, true, "DISK_FULL"},
	"deadlineExceeded":     {backOff, true, ErrDeadlineExceeded},
	undetermined:           {redirect, false, ErrUndetermined},
	connectionLost:         {refresh, false, "STORE_UNAVAILABLE"},
	unreachable:            {refresh, true, "STORE_UNAVAILABLE"},
	"placementUnavailable": {rotate, true, ErrPlacementUnavailable},
	sessionExpired:         {fail, false, ErrUndetermined},
	"clusterMismatch":      {fail, true, ErrClusterMismatch},
	"invalidArgument":      {fail, true, ErrInvalidArgument},
	"keyspaceNotFound":     {fail, true, ErrKeyspaceNotFound},
	"alreadyExists":        {fail, true, "ALREADY_EXISTS"},
	"failedPrecondition":   {fail, true, ErrFailedPrecondition},
	quotaExceeded:          {fail, true, ErrQuotaExceeded},
	"storeNotFound":        {fail, true, "STORE_NOT_FOUND"},
	"operatorNotFound":     {fail, true, "OPERATOR_NOT_FOUND"},
	"permissionDenied":     {fail, true, ErrPermissionDenied},
	"unauthenticated":      {fail, true, ErrUnauthenticated},
	unknownFailure:         {fail, false, ErrInternal},
}

// failure is the outcome of an attempt that did not succeed.
type failure struct {
	kind    failureKind
	message string
	// reply is nil unless the server responded with an error.
	reply *kvpb.Error
}

func classify(reply *kvpb.Error) *failure {
	f := &failure{kind: unknownFailure, message: reply.GetMessage(), reply: reply}
	if reply.GetFailedPrecondition().GetReason() == "QUOTA_EXCEEDED" {
		f.kind = quotaExceeded
	} else if field := detailField(reply); field != nil {
		if _, known := retryTable[failureKind(field.JSONName())]; known {
			f.kind = failureKind(field.JSONName())
		}
	}
	return f
}

func detailField(reply *kvpb.Error) protoreflect.FieldDescriptor {
	message := reply.ProtoReflect()
	return message.WhichOneof(message.Descriptor().Oneofs().ByName("detail"))
}

func (f *failure) toError() *Error {
	rule := retryTable[f.kind]
	details := map[string]string{}
	if field := detailField(f.reply); field != nil {
		for field, value := range f.reply.ProtoReflect().Get(field).Message().Range {
			if !field.IsList() && field.Kind() != protoreflect.BytesKind {
				details[string(field.Name())] = fmt.Sprint(value.Interface())
			}
		}
	}
	message := cmp.Or(f.message, string(f.kind))
	return &Error{Code: rule.code, Message: message, Retryable: rule.action != fail, Details: details}
}

// isCounterError means that no attempt is applied, because a shard finds and records it after deduplication.
func (f *failure) isCounterError() bool {
	reason := f.reply.GetFailedPrecondition().GetReason()
	return reason == "NOT_A_COUNTER" || reason == "COUNTER_OVERFLOW"
}

// backoffDelay doubles with each retry. Its upper half is jitter, so that callers that failed together do not
// retry together.
func backoffDelay(retries int) time.Duration {
	ceiling := min(retryDelayMax, retryDelayFirst<<min(retries, 16))
	return ceiling/2 + rand.N(ceiling/2)
}

// sleep returns early if ctx ends or done is closed.
// retryHint returns how long a busy server has asked to be left alone, with jitter. It is 0 for other replies.
func retryHint(reply *kvpb.Error) time.Duration {
	retryAfter := time.Duration(reply.GetServerIsBusy().GetRetryAfterMs()) * time.Millisecond
	return retryAfter + rand.N(retryAfter/4+1)
}

func sleep(ctx context.Context, done <-chan struct{}, duration time.Duration) {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	case <-done:
	}
}
