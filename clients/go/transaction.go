package skerry

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"reflect"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// Transaction runs body as a strictly serializable transaction, and returns once its writes are durable. After a
// conflict or the failure of a store, body runs again, so it must have no other effects. If body returns an error
// or panics, nothing is written, and Transaction returns that error or continues the panic.
//
// The deadline covers all attempts, and is at most 30 minutes. body should use the context that it receives. It ends
// with the attempt, and lets the client detect writes that bypass tx.
func (c *Client) Transaction(ctx context.Context, body func(ctx context.Context, tx *Tx) error) error {
	return c.transact(ctx, nil, body)
}

// View is like [Client.Transaction] for a function that only reads. If it returns nil, the reads of the last call of
// body were a consistent snapshot.
func (c *Client) View(ctx context.Context, body func(ctx context.Context, tx *ReadTx) error) error {
	if body == nil {
		return c.transact(ctx, nil, nil)
	}
	return c.transact(ctx, nil, func(ctx context.Context, tx *Tx) error { return body(ctx, &tx.ReadTx) })
}

// DeleteEntry is returned as the error of the function of [Update], to delete the entry.
var DeleteEntry = errors.New("skerry: delete the entry")

// Update is a transaction that reads one key and writes it, and returns the new value. change receives the current
// value, or the zero value if the key does not exist. It may be called again after a conflict. Concurrent updates of
// a key wait in a queue. A counter stays a counter if T is an integer. Without an option, the entry never expires.
func Update[T any](ctx context.Context, c *Client, key Key, change func(ctx context.Context, old T, exists bool) (T, error), options ...WriteOption) (T, error) {
	var updated, none T
	encoded, err := appendKey(nil, key)
	if err != nil {
		return none, err
	}
	if err := c.checkNestedWrite(ctx, encoded); err != nil {
		return none, err
	}
	err = c.transact(ctx, encoded, func(ctx context.Context, tx *Tx) (err error) {
		var old T
		if tx.declared.Exists() {
			if err := tx.declared.Value.Decode(&old); err != nil {
				return err
			}
		}
		if updated, err = change(ctx, old, tx.declared.Exists()); errors.Is(err, DeleteEntry) {
			updated = none
			return tx.Delete(key)
		} else if err != nil {
			return err
		}
		if tx.declared.Value.Tag == TagCounter {
			return tx.Put(key, asCounter(updated), options...)
		}
		return tx.Put(key, updated, options...)
	})
	if err != nil {
		return none, err
	}
	return updated, nil
}

// asCounter converts an integer, and returns any other value unchanged.
func asCounter(value any) any {
	switch number := reflect.ValueOf(value); {
	case number.CanInt():
		return Counter(number.Int())
	case number.CanUint() && number.Uint() <= math.MaxInt64:
		return Counter(number.Uint())
	}
	return value
}

// transaction is one call of Transaction. The store retries, queues and commits, and asks for each attempt.
type transaction struct {
	client *Client
	body   func(context.Context, *Tx) error
	// declared is nil, or the key that the transaction is known to read and write.
	declared []byte
	// selfConflict is the first attempt that wrote, through the client, a key that it had read.
	selfConflict atomic.Pointer[ReadTx]
	// id and storeID belong to the current stream.
	id      string
	storeID uint64
	// result is what the call returns, once runAt has returned nil.
	result error
}

func (c *Client) transact(ctx context.Context, declared []byte, body func(context.Context, *Tx) error) error {
	if body == nil {
		return invalidArgument("body", "MISSING", "a transaction needs a function")
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	ctx, cancelRetries := context.WithTimeout(ctx, transactionTimeoutMax)
	defer cancelRetries()
	defer context.AfterFunc(c.ctx, cancel)()
	t := &transaction{client: c, body: body, declared: declared}
	isContended := false
	if declared != nil {
		isContended = c.updates.add(declared, 1) > 1
		defer c.updates.add(declared, -1)
	}
	run := func(target *store, conn *connection, leaveGate func(bool)) error {
		return t.runAt(ctx, target, conn, leaveGate)
	}
	if e, _ := c.failOverGated(ctx, isContended, run); e != nil {
		e.MayBeApplied = false
		return e
	}
	return t.result
}

// runAt runs attempts at one store. If it returns an error, nothing was written, and another store may be tried.
func (t *transaction) runAt(ctx context.Context, target *store, conn *connection, leaveGate func(isServed bool)) error {
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	begin := &gatewaypb.BeginTransaction{Keyspace: t.client.config.Keyspace, TransactionId: rand.Text(), HeartbeatMs: heartbeatMs}
	begin.TimeoutMs = uint32(max(1, (left - min(deadlineMargin, left/deadlineMarginDivisor)).Milliseconds()))
	t.id, t.storeID = begin.TransactionId, target.id
	if t.declared != nil {
		begin.Keys = [][]byte{t.declared}
	}
	first := &gatewaypb.TransactionRequest{Request: &gatewaypb.TransactionRequest_Begin{Begin: begin}}
	stream, err := conn.openLongStream(ctx, "Transaction", first, false)
	if err != nil {
		return err
	}
	stopClosing := context.AfterFunc(ctx, stream.close)
	response := new(gatewaypb.TransactionResponse)
	defer func() {
		if stopClosing(); response.GetCommitted() != nil || response.GetRolledBack() {
			go stream.closeGracefully()
		} else {
			stream.close()
		}
	}()
	err = stream.receive(response)
	// The function may take long, or make calls of its own. The store serves a transaction that has begun first.
	leaveGate(err == nil)
	for err == nil && response.GetAttempt() != nil {
		response, err = t.attempt(ctx, newTx(t, stream, response.GetAttempt()))
	}
	// The store's deadline is that of the call, so no time is left for another store.
	if err != nil && gatewayError(err).Code == ErrDeadlineExceeded {
		e := gatewayError(err)
		e.cause, t.result = context.DeadlineExceeded, e
		return nil
	}
	return err
}

// attempt calls the function once. It returns the request for the next attempt, or sets the result.
func (t *transaction) attempt(ctx context.Context, tx *Tx) (*gatewaypb.TransactionResponse, error) {
	bodyError := tx.run(ctx, t.body)
	if tx.misuse != nil {
		t.result = tx.misuse
		return nil, nil
	}
	if tx.next != nil || tx.failure != nil {
		return tx.next, tx.failure
	}
	// Close cancels the context too, and failOver reports that.
	if errors.Is(ctx.Err(), context.Canceled) && t.client.ctx.Err() == nil {
		t.result = interruptedError(ctx, nil)
		return nil, nil
	}
	if ctx.Err() != nil {
		return nil, &Error{Code: ErrAborted, Message: "the function of the transaction did not return in time", Retryable: true}
	}
	finish := func(Revision, error) {}
	if bodyError = cmp.Or(bodyError, tx.invalidWrite); bodyError == nil {
		finish, bodyError = tx.leased.beginWrite(t.client)
	}
	if t.result = bodyError; bodyError != nil {
		// The error may be the result of inconsistent reads. The store then asks for another attempt.
		return tx.exchange(&gatewaypb.TransactionRequest{Request: &gatewaypb.TransactionRequest_Rollback{Rollback: true}})
	}
	request := tx.takeWrites()
	request.Request = &gatewaypb.TransactionRequest_Commit{Commit: true}
	response, err := tx.exchange(request)
	if err != nil && tx.hasWritten && gatewayError(err).MayBeApplied {
		revision, err := t.resolve(ctx, gatewayError(err))
		finish(Revision(revision), err)
		return nil, err
	}
	finish(Revision(response.GetCommitted().GetRevision()), nil)
	return response, err
}

// resolve determines the outcome of a commit whose response was lost. It returns an error only if the transaction
// has not committed and no longer can.
func (t *transaction) resolve(ctx context.Context, failure *Error) (revision uint64, _ error) {
	var outcome gatewaypb.ResolveTransactionResponse
	request := &gatewaypb.ResolveTransactionRequest{Keyspace: t.client.config.Keyspace, TransactionId: t.id}
	e, _ := t.client.failOver(ctx, t.storeID, func(_ *store, conn *connection) error {
		ctx, cancel := context.WithTimeout(ctx, resolveAttemptMax)
		defer cancel()
		return conn.Invoke(ctx, gatewayService+"ResolveTransaction", request, &outcome)
	})
	if e != nil {
		t.result = afterUncertainAttempt(e)
	} else if !outcome.Committed {
		return 0, &Error{Code: "STORE_UNAVAILABLE", Message: "the commit failed: " + failure.Message, Retryable: true}
	}
	return outcome.Revision, nil
}

// closeGracefully lets the store end the stream, because a store limits the resets of a connection.
func (s *longStream) closeGracefully() {
	defer s.close()
	defer time.AfterFunc(releaseTimeout, s.close).Stop()
	_ = s.CloseSend()
	for s.RecvMsg(new(gatewaypb.TransactionResponse)) == nil {
	}
}
