package skerry

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
)

const gatewayService = "/skerry.gateway.v1.Gateway/"

// gatewayError converts the error of a call to the Gateway service. If the result is Retryable, the call may
// succeed at another store. Unlike an error for the caller, it can also be MayBeApplied.
func gatewayError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	s := status.Convert(err)
	for _, detail := range s.Details() {
		info, ok := detail.(*errdetails.ErrorInfo)
		if !ok || info.Domain != "skerry" {
			continue
		}
		e := &Error{Code: Code(info.Reason), Message: s.Message(), Details: info.Metadata}
		e.MayBeApplied = info.Metadata["may_be_applied"] == "true"
		switch reason := Code(info.Metadata["reason"]); {
		case reason == ErrLockHeld || reason == ErrLockLost:
			e.Code = reason
		// The client inside the store is closed when the store stops.
		case e.Code == ErrUndetermined || e.Code == ErrClientClosed || e.Code == ErrAborted:
			e.Retryable = true
		default:
			e.Retryable = info.Metadata["retryable"] == "true"
		}
		delete(e.Details, "retryable")
		delete(e.Details, "may_be_applied")
		return e
	}
	switch s.Code() {
	case codes.Unimplemented:
		return versionError("the store is too old for this call of the Gateway service")
	case codes.ResourceExhausted:
		if strings.HasPrefix(s.Message(), "Received message larger than max") {
			return invalidArgument("request", "BATCH_TOO_LARGE", "%s: divide the request into several", s.Message())
		}
		// It has no ErrorInfo, so it comes from a proxy.
		return &Error{Code: ErrServerBusy, Message: s.Message(), Retryable: true, MayBeApplied: true}
	case codes.Unauthenticated:
		return &Error{Code: ErrUnauthenticated, Message: s.Message()}
	case codes.PermissionDenied:
		return &Error{Code: ErrPermissionDenied, Message: s.Message()}
	}
	if err == io.EOF {
		s = status.New(codes.Unavailable, "the store ended the stream")
	}
	return &Error{Code: "STORE_UNAVAILABLE", Message: s.Message(), Retryable: true, MayBeApplied: true}
}

// failOver runs attempt at one store after another, until it succeeds, fails permanently or ctx ends. The first
// attempt avoids the store with the id last. mayBeApplied says whether any attempt had an unknown outcome.
func (c *Client) failOver(ctx context.Context, last uint64, attempt func(*store, *connection) error) (_ *Error, mayBeApplied bool) {
	var problem error
	outdatedStores, fullStores := map[uint64]bool{}, map[uint64]bool{}
	for retries := 0; c.ctx.Err() == nil; retries++ {
		if ctx.Err() != nil {
			return interruptedError(ctx, problem), mayBeApplied
		}
		began := time.Now()
		target, count := c.stores.chooseAny(last)
		e := &Error{Message: "placement has not named any store", Retryable: true}
		if target != nil {
			last, e = target.id, attemptAt(ctx, target, attempt)
		}
		if e == nil {
			return nil, false
		}
		mayBeApplied = mayBeApplied || e.MayBeApplied
		// During an upgrade, another store may already have the call.
		if e.Details["reason"] == "VERSION_UNSUPPORTED" {
			outdatedStores[last] = true
			e.Retryable = len(outdatedStores) < count
		}
		if e.Code == ErrClientOverloaded && e.Details["limit"] == "streams" {
			if fullStores[last] {
				return e, mayBeApplied
			}
			fullStores[last] = true
			continue
		}
		if !e.Retryable {
			e.MayBeApplied = false
			return e, mayBeApplied
		}
		if problem == nil || ctx.Err() == nil {
			problem = e
			c.config.Logger.DebugContext(ctx, "skerry: retrying at another store", "store", last, "error", e)
		}
		// A stream that has worked for a while starts with the shortest delay again.
		if time.Since(began) > gatewayAttemptMin {
			retries = 0
			clear(fullStores)
		}
		delay := backoffDelay(retries)
		if e.Code == ErrServerBusy {
			retryAfter, _ := time.ParseDuration(e.Details["retry_after_ms"] + "ms")
			delay = max(delay, retryAfter)
			if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= delay {
				return e, mayBeApplied
			}
		}
		sleep(ctx, c.ctx.Done(), delay)
	}
	return closedError(), mayBeApplied
}

func attemptAt(ctx context.Context, target *store, attempt func(*store, *connection) error) *Error {
	conn, err := target.connect(ctx, time.Now().Add(connectTimeout))
	if err != nil {
		return &Error{Code: "STORE_UNAVAILABLE", Message: err.Error(), Retryable: true}
	}
	conn.calls.Add(1)
	defer conn.calls.Add(-1)
	if err := attempt(target, conn); err != nil {
		return gatewayError(err)
	}
	return nil
}

// callGateway makes a unary call that is safe to repeat.
func (c *Client) callGateway(ctx context.Context, method string, request, response any) (_ *Error, mayBeApplied bool) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	attempt := unaryAttempt(ctx, method, request, response)
	if method == "RenewLease" || method == "ReleaseLease" {
		return c.failOver(ctx, 0, func(target *store, conn *connection) error { return attempt(target, conn, nil) })
	}
	return c.failOverQueued(ctx, c.listDependencies(request), nil, attempt)
}

func unaryAttempt(ctx context.Context, method string, request, response any) gatedAttempt {
	deadline, _ := ctx.Deadline()
	return func(_ *store, conn *connection, _ func(bool)) error {
		// A store that is cut off from the others must not use up all the time.
		ctx, cancel := context.WithTimeout(ctx, min(max(gatewayAttemptMin, time.Until(deadline)/2), gatewayAttemptMax))
		defer cancel()
		return conn.Invoke(ctx, gatewayService+method, request, response)
	}
}

// followGateway passes the responses of a stream to receive, until that returns false. begin is called for each
// attempt, and returns its request.
func followGateway[Response any, Pointer interface {
	*Response
	streamResponse
}](ctx context.Context, c *Client, method string, begin func() any, receive func(Pointer) bool) *Error {
	e, _ := c.failOver(ctx, 0, func(_ *store, conn *connection) error {
		stream, err := conn.openLongStream(ctx, method, begin(), false)
		if err != nil {
			return err
		}
		defer stream.close()
		defer context.AfterFunc(ctx, stream.close)()
		for err == nil {
			if err = ctx.Err(); err != nil {
				break
			}
			response := Pointer(new(Response))
			if err = stream.receive(response); err == nil && !receive(response) {
				return nil
			}
		}
		return err
	})
	return e
}

func decodeEntry(entry *gatewaypb.Entry) Entry {
	value := entry.GetValue()
	if entry != nil && value == nil {
		value = []byte{}
	}
	return Entry{
		Key:       decodeKey(entry.GetKey()),
		Value:     Value{Tag(entry.GetTag()), value},
		Revision:  Revision(entry.GetRevision()),
		ExpiresAt: expiryTime(entry.GetExpiresAtMs()),
	}
}
