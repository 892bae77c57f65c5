package skerry

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// Transaction runs body as a strictly serializable transaction, and returns once its writes are durable. After a
// conflict or the failure of a store, body runs again, so it must have no other effects. If body returns an error
// or panics, nothing is written, and Transaction returns that error or continues the panic. It does so only if the
// reads of that attempt were consistent, and otherwise runs body again.
//
// The deadline covers all attempts, and is at most 30 minutes. body should use the context that it receives. It ends
// with the attempt, and lets the client detect writes that bypass tx.
func (c *Client) Transaction(ctx context.Context, body func(ctx context.Context, tx *Tx) error) error {
	_, err := c.transact(ctx, nil, body)
	return err
}

// TransactionWithRevision is like [Client.Transaction], and also returns the revision of the writes, or 0 if there
// were none.
func (c *Client) TransactionWithRevision(ctx context.Context, body func(ctx context.Context, tx *Tx) error) (Revision, error) {
	return c.transact(ctx, nil, body)
}

// View is like [Client.Transaction] for a function that only reads. If it returns nil, the reads of the last call of
// body were a consistent snapshot.
func (c *Client) View(ctx context.Context, body func(ctx context.Context, tx *ReadTx) error) error {
	if body == nil {
		return c.Transaction(ctx, nil)
	}
	return c.Transaction(ctx, func(ctx context.Context, tx *Tx) error { return body(ctx, &tx.ReadTx) })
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
	// revision and result are what the call returns, once runAt has returned nil.
	revision uint64
	result   error
}

func (c *Client) transact(ctx context.Context, declared []byte, body func(context.Context, *Tx) error) (Revision, error) {
	if body == nil {
		return 0, invalidArgument("body", "MISSING", "a transaction needs a function")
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
		return 0, e
	}
	return Revision(t.revision), t.result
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
func (t *transaction) attempt(ctx context.Context, tx *Tx) (response *gatewaypb.TransactionResponse, err error) {
	hasReturned := false
	// The decision precedes the recovery, so that a genuine panic keeps its stack.
	defer func() {
		if hasReturned {
			return
		}
		response, err = t.conclude(ctx, tx, &Error{Code: ErrAborted, Message: "the function of the transaction has panicked"})
		if response.GetRolledBack() || tx.misuse != nil {
			return
		}
		if thrown := recover(); thrown != nil {
			const message = "skerry: ignoring the panic of an attempt whose reads may have been inconsistent"
			t.client.config.Logger.DebugContext(ctx, message, "panic", thrown)
		}
	}()
	bodyError := tx.run(ctx, t.body)
	hasReturned = true
	return t.conclude(ctx, tx, bodyError)
}

// conclude commits or rolls back an attempt whose function has ended.
func (t *transaction) conclude(ctx context.Context, tx *Tx, bodyError error) (*gatewaypb.TransactionResponse, error) {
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
		t.revision, err = t.resolve(ctx, gatewayError(err))
		// An outcome that is still unknown is in the result.
		finish(Revision(t.revision), t.result)
		return nil, err
	}
	t.revision = response.GetCommitted().GetRevision()
	finish(Revision(t.revision), nil)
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
