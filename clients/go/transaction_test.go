package skerry

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
)

// nextTransaction returns the next stream and its id, after starting an attempt.
func (c *fakeCluster) nextTransaction() (fakeCall, string) {
	var request gatewaypb.TransactionRequest
	call := c.nextCall(&request)
	attempt := &gatewaypb.TransactionResponse_Attempt{Attempt: &gatewaypb.TransactionAttempt{Number: 1}}
	check(c.t, call.SendMsg(&gatewaypb.TransactionResponse{Response: attempt}))
	return call, request.GetBegin().TransactionId
}

func (call fakeCall) nextRequest(t *testing.T) *gatewaypb.TransactionRequest {
	request := new(gatewaypb.TransactionRequest)
	check(t, call.RecvMsg(request))
	return request
}

func TestLostCommitIsResolvedAtAnotherStore(t *testing.T) {
	cluster := startFakeCluster(t)
	db, runs := cluster.connectWithoutTickets(), 0
	result := start(func() error {
		return db.Transaction(t.Context(), func(_ context.Context, tx *Tx) error { runs++; return errors.Join(tx.Put("a", 1), tx.Put("z", 1)) })
	})
	ids := map[string]bool{}
	for _, hasCommitted := range []bool{false, true} {
		call, id := cluster.nextTransaction()
		expect(t, call.nextRequest(t).GetCommit(), true)
		call.end <- errBroken
		var request gatewaypb.ResolveTransactionRequest
		resolution := cluster.nextCall(&request)
		expect(t, request.TransactionId == id && resolution.storeID != call.storeID, true)
		check(t, resolution.SendMsg(&gatewaypb.ResolveTransactionResponse{Committed: hasCommitted}))
		resolution.end <- nil
		ids[id] = true
	}
	check(t, receive(t, result))
	expect(t, []int{runs, len(ids)}, []int{2, 2})
}

func TestInterruptedTransactionIsUndeterminedOnlyAfterItsCommit(t *testing.T) {
	cluster := startFakeCluster(t)
	db := cluster.connectWithoutTickets()
	for _, reads := range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		result := start(func() error {
			return db.Transaction(ctx, func(_ context.Context, tx *Tx) (err error) {
				if err = errors.Join(tx.Put("a", 1), tx.Put("z", 1)); reads {
					_, err = tx.Get("a")
				}
				return err
			})
		})
		call, _ := cluster.nextTransaction()
		call.nextRequest(t)
		cancel()
		err := receive(t, result)
		expect(t, []bool{errors.Is(err, context.Canceled), errors.Is(err, ErrUndetermined)}, []bool{true, !reads})
	}
}

func TestCancellationIsNotBlamedOnTheFunction(t *testing.T) {
	cluster := startFakeCluster(t)
	db := cluster.connect(Config{})
	ctx, cancel := context.WithCancel(t.Context())
	result := start(func() error {
		return db.Transaction(ctx, func(context.Context, *Tx) error { cancel(); return nil })
	})
	expect(t, expectError(t, receive(t, result), ErrAborted).Message, "cancelled by the caller")
}

func TestFunctionMustWaitForItsReads(t *testing.T) {
	cluster := startFakeCluster(t)
	db, isReading := cluster.connect(Config{}), make(chan struct{})
	var escaped *Tx
	var read <-chan error
	result := start(func() error {
		return db.Transaction(t.Context(), func(_ context.Context, tx *Tx) error {
			escaped, read = tx, start(func() error { _, err := tx.Get("a"); return err })
			<-isReading
			return nil
		})
	})
	cluster.nextOp()
	close(isReading)
	expect(t, expectError(t, receive(t, result), ErrInvalidArgument).Details["reason"], "MISSING_AWAIT")
	for _, err := range []error{receive(t, read), escaped.Put("a", 1)} {
		expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], "TRANSACTION_ENDED")
	}
}

func TestOlderStoresAreReportedWithoutAnUnknownOutcome(t *testing.T) {
	cluster := startFakeCluster(t)
	db, ctx := cluster.connect(Config{}), t.Context()
	go func() {
		for {
			select {
			case call := <-cluster.calls:
				call.end <- status.Error(codes.Unimplemented, "unknown method")
			case <-ctx.Done():
				return
			}
		}
	}()
	db.contended.add([]byte("a"))
	_, updateError := Update(ctx, db, "a", addOne)
	_, enqueueError := db.Atomic().Delete("a").Enqueue(db.Queue("q"), 1).Commit(ctx)
	_, leaseError := db.Lease(ctx, time.Minute)
	consumeError := db.Queue("q").Consume(ctx, func(context.Context, Message) error { return nil }, ConsumeOptions{})
	for _, err := range []error{updateError, enqueueError, leaseError, consumeError, db.DeleteRange(ctx, Range{Prefix: "a"})} {
		e := expectError(t, err, ErrFailedPrecondition)
		expect(t, !e.MayBeApplied && strings.Contains(e.Message, "upgrade"), true)
	}
}

func TestRangeDeletionIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	cluster := startFakeCluster(t)
	db := cluster.connect(Config{})
	result := start(func() error { return db.DeleteRange(t.Context(), Range{Prefix: "a"}) })
	cluster.nextCall(&gatewaypb.DeleteRangeRequest{}).end <- errBroken
	expectError(t, receive(t, result), ErrUndetermined)
}

func TestPanicContinuesOnlyAfterConsistentReads(t *testing.T) {
	cluster := startFakeCluster(t)
	db, runs := cluster.connect(Config{}), 0
	thrown := make(chan any, 1)
	go func() {
		defer func() { thrown <- recover() }()
		_ = db.View(t.Context(), func(_ context.Context, tx *ReadTx) error {
			if runs++; runs == 1 {
				must(tx.GetMany("a", "b"))
			}
			panic(runs)
		})
	}()
	for _, revision := range []byte{7, 7, 8, 8} {
		cluster.nextOp().find(revision)
	}
	broken, _ := cluster.nextTransaction()
	expect(t, broken.nextRequest(t).GetRollback(), true)
	broken.end <- errBroken
	call, _ := cluster.nextTransaction()
	for _, response := range []*gatewaypb.TransactionResponse{
		{Response: &gatewaypb.TransactionResponse_Attempt{Attempt: &gatewaypb.TransactionAttempt{Number: 2}}},
		{Response: &gatewaypb.TransactionResponse_RolledBack{RolledBack: true}},
	} {
		expect(t, call.nextRequest(t).GetRollback(), true)
		check(t, call.SendMsg(response))
	}
	expect(t, receive(t, thrown), 4)
}
