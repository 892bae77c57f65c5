package skerry

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// Transaction runs body as a strictly serializable transaction, and returns once its writes are durable. After a
// conflict or the failure of a store, body runs again, so it must have no other effects. If body returns an error
// or panics, nothing is written, and Transaction returns that error or continues the panic. It does so only if the
// reads of that attempt were consistent, and otherwise runs body again.
//
// The deadline covers all attempts, and is at most 30 minutes. body must use the context that it receives. A write
// through c with that context fails the transaction with the reason NESTED_WRITE. The context ends with the attempt, so
// give [context.WithoutCancel] of it to work that runs later.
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

// transaction is one call of Transaction. Its first attempt is usually local (local_attempt.go). After that a
// store retries, queues and commits, and asks for each attempt.
type transaction struct {
	client *Client
	body   func(context.Context, *Tx) error
	// declared is nil, or the key that the transaction is known to read and write.
	declared []byte
	// needsRecord is set once a shard has rejected a ticket.
	needsRecord bool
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
	updates := 0
	if declared != nil {
		updates = c.updates.add(declared, 1)
		defer c.updates.add(declared, -1)
	}
	if updates <= localUpdatesMax && ctx.Err() == nil && c.ctx.Err() == nil {
		err := t.endAtDeadline(t.runLocally(ctx))
		if err == nil {
			return Revision(t.revision), t.result
		}
		// An overloaded client must not move its load to the gateways.
		if e := gatewayError(err); !e.Retryable || e.isShed() || e.Code == ErrClientOverloaded {
			return 0, e
		}
	}
	run := func(target *store, conn *connection, leaveGate func(bool)) error {
		return t.endAtDeadline(t.runAt(ctx, target, conn, leaveGate))
	}
	dependencies, hotKey := c.nameShards("", declared), []byte(nil)
	if updates > 1 {
		dependencies, hotKey = nil, declared
	}
	if e, _ := c.failOverQueued(ctx, dependencies, hotKey, run); e != nil {
		e.MayBeApplied = false
		return 0, e
	}
	return Revision(t.revision), t.result
}

// transactionStream is closed when the context with which it was opened ends, unless stopClosing is called.
type transactionStream struct {
	*longStream
	id          string
	storeID     uint64
	stopClosing func() bool
}

// open returns a new stream, and the store's request for the first attempt.
func (t *transaction) open(ctx context.Context, target *store, conn *connection) (*transactionStream, *gatewaypb.TransactionAttempt, error) {
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	begin := &gatewaypb.BeginTransaction{Keyspace: t.client.config.Keyspace, TransactionId: rand.Text(), HeartbeatMs: heartbeatMs}
	begin.TimeoutMs = uint32(max(1, (left - min(deadlineMargin, left/deadlineMarginDivisor)).Milliseconds()))
	if t.declared != nil {
		begin.Keys = [][]byte{t.declared}
	}
	first := &gatewaypb.TransactionRequest{Request: &gatewaypb.TransactionRequest_Begin{Begin: begin}}
	opened, err := conn.openLongStream(ctx, "Transaction", first, false)
	if err != nil {
		return nil, nil, err
	}
	stream := &transactionStream{opened, begin.TransactionId, target.id, context.AfterFunc(ctx, opened.close)}
	response := new(gatewaypb.TransactionResponse)
	if err := stream.receive(response); err != nil {
		stream.stopClosing()
		stream.close()
		return nil, nil, err
	}
	return stream, response.GetAttempt(), nil
}

// runLocally is like runAt, but begins with a local attempt.
func (t *transaction) runLocally(ctx context.Context) (err error) {
	end := t.client.contended.beginLocal(ctx, t.declared)
	if end == nil {
		return conflictError()
	}
	defer end()
	ctx, closeStream := context.WithCancel(ctx)
	defer closeStream()
	local := &localAttempt{client: t.client, ctx: ctx, results: map[string]*gatewaypb.GetResponse{}, writes: new(gatewaypb.TransactionRequest)}
	first := new(gatewaypb.TransactionAttempt)
	if t.declared != nil {
		if first.Results, err = local.read([][]byte{t.declared}); err != nil {
			return err
		}
	}
	tx := newTx(t, nil, first)
	tx.local = local
	return t.runAttempts(ctx, tx)
}

// runAt runs attempts at one store. If it returns an error, nothing was written, and another store may be tried.
func (t *transaction) runAt(ctx context.Context, target *store, conn *connection, leaveGate func(isServed bool)) error {
	ctx, closeStream := context.WithCancel(ctx)
	defer closeStream()
	stream, first, err := t.open(ctx, target, conn)
	// The function may take long, or make calls of its own. The store serves a transaction that has begun first.
	if leaveGate(err == nil); err != nil {
		return err
	}
	return t.runAttempts(ctx, newTx(t, stream, first))
}

func (t *transaction) runAttempts(ctx context.Context, tx *Tx) error {
	response, err := t.attempt(ctx, tx)
	for err == nil && response.GetAttempt() != nil {
		response, err = t.attempt(ctx, newTx(t, tx.stream, response.GetAttempt()))
	}
	if (response.GetCommitted() != nil || response.GetRolledBack()) && tx.stream != nil && tx.stream.stopClosing() {
		go tx.stream.closeGracefully()
	}
	return err
}

// endAtDeadline makes a timeout the result of the call, and returns any other error.
func (t *transaction) endAtDeadline(err error) error {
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
	response, err := t.commit(ctx, tx, request)
	finish(Revision(t.revision), cmp.Or(t.result, err))
	return response, err
}

// commit sets the revision, or the result if the outcome remains unknown.
func (t *transaction) commit(ctx context.Context, tx *Tx, request *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	response, err := tx.serveLocally(request)
	if errors.Is(err, ErrUndetermined) {
		t.result = err
		return nil, nil
	}
	if response == nil && err == nil {
		if tx.writtenKey != nil && !t.needsRecord {
			var finish func()
			request.Ticket, finish = t.client.issueTicket(ctx, t.client.tickets.uses.chooseKey(tx.counters, tx.writtenKey))
			defer finish()
		}
		response, err = tx.exchange(request)
	}
	if t.revision = response.GetCommitted().GetRevision(); err == nil {
		return response, nil
	}
	e := gatewayError(err)
	if tx.hasWritten && e.MayBeApplied {
		t.revision, err = t.resolve(ctx, tx.stream, request.Ticket, e)
		return nil, err
	}
	if e.Details["reason"] == ticketExpired {
		t.needsRecord, e.Retryable = true, true
	}
	return nil, e
}

// resolve determines the outcome of a commit whose response was lost. It returns an error only if the transaction
// has not committed and no longer can.
func (t *transaction) resolve(ctx context.Context, stream *transactionStream, issued *gatewaypb.Ticket, failure *Error) (revision uint64, _ error) {
	var outcome gatewaypb.ResolveTransactionResponse
	request := &gatewaypb.ResolveTransactionRequest{Keyspace: t.client.config.Keyspace, TransactionId: stream.id, Ticket: issued}
	e, _ := t.client.failOver(ctx, stream.storeID, func(_ *store, conn *connection) error {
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
