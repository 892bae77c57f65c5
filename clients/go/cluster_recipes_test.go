//go:build cluster

package skerry

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestClusterTransactions(t *testing.T) {
	db, ctx := connectTo(t, "ordered"), t.Context()
	const count = 2*requestWritesMax + 1
	rows := Range{Prefix: Tuple{"tx"}}
	check(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error {
		for i := range count {
			check(t, tx.Put(Tuple{"tx", i}, []byte{}))
		}
		check(t, tx.Delete(Tuple{"tx", 0}))
		entries := must(tx.GetMany(Tuple{"tx", 0}, Tuple{"tx", 1}))
		expect(t, []bool{entries[0].Exists(), entries[1].Exists()}, []bool{false, true})
		listed := int64(0)
		for _, err := range tx.List(rows, ListOptions{}) {
			check(t, err)
			listed++
		}
		expect(t, []int64{listed, must(tx.Count(rows))}, []int64{count - 1, count - 1})
		return nil
	}))
	expect(t, must(db.Count(ctx, rows)), count-1)
	check(t, db.DeleteRange(ctx, rows))

	failure := errors.New("sold out")
	expect(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error { tx.Put(Tuple{"tx", 0}, 1); return failure }), failure)
	// An invalid write fails the transaction even if the function ignores it.
	expectError(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error {
		tx.Put(Tuple{"tx", 0}, 1)
		tx.Put(Tuple{"tx", 1}, nil)
		return nil
	}), ErrInvalidArgument)
	lock := must(db.Lock(ctx, "tx", LockOptions{}))
	check(t, lock.Unlock(ctx))
	err := db.Transaction(ctx, func(_ context.Context, tx *Tx) error { return errors.Join(tx.Holding(lock), tx.Put(Tuple{"tx", 0}, 1)) })
	expect(t, errors.Is(err, ErrLockLost), true)
	brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	err = db.Transaction(brief, func(ctx context.Context, tx *Tx) error { <-ctx.Done(); return tx.Put(Tuple{"tx", 0}, 1) })
	expect(t, errors.Is(expectError(t, err, ErrDeadlineExceeded), context.DeadlineExceeded), true)
	check(t, db.View(ctx, func(_ context.Context, tx *ReadTx) error { expect(t, must(tx.Count(rows)), 0); return nil }))
}

func TestClusterUpdates(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	must(db.Increment(ctx, "stock", 0))
	var updaters sync.WaitGroup
	for range 20 {
		updaters.Go(func() { must(Update(ctx, db, "stock", addOne)) })
	}
	updaters.Wait()
	expect(t, must(db.Increment(ctx, "stock", 1)), 21)

	_, err := Update(ctx, db, "stock", func(ctx context.Context, old int64, _ bool) (int64, error) {
		_, err := db.Increment(ctx, "stock", 1)
		return old, err
	})
	expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], "NESTED_WRITE")
	must(Update(ctx, db, "stock", func(context.Context, int64, bool) (int64, error) { return 0, DeleteEntry }))
	expect(t, must(db.GetMany(ctx, "stock"))[0].Exists(), false)
}

// The JavaScript test has enqueued to "from js", and checks "from go".
func TestClusterQueues(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	check(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error {
		return tx.Enqueue(db.Queue("from go"), map[string]int{"order": 8})
	}))
	consume := func(queue *Queue, handle func(Message) error) (last Message) {
		running, stop := context.WithCancel(ctx)
		defer stop()
		options := ConsumeOptions{MaxAttempts: 2, Backoff: []time.Duration{0}}
		check(t, queue.Consume(running, func(_ context.Context, message Message) error {
			if last = message; message.Attempt == 2 || message.LastError != "" {
				stop()
			}
			return handle(message)
		}, options))
		return last
	}
	queue := db.Queue("from js")
	failed := consume(queue, func(message Message) error {
		if message.Attempt == 1 {
			panic("broken")
		}
		return errors.New("bad \xff")
	})
	expect(t, strings.HasPrefix(failed.LastError, "panic: broken"), true)
	dead := consume(queue.DeadLetters(), func(Message) error { return nil })
	expect(t, []string{dead.ID, string(dead.Value.Bytes), dead.LastError}, []string{failed.ID, `{"order":7}`, "bad \uFFFD"})
	expect(t, must(queue.Count(ctx))+must(queue.DeadLetters().Count(ctx)), 0)
}

func TestClusterLeasesAndHolders(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	lease := must(db.Lease(ctx, 10*time.Second))
	must(db.Put(ctx, "lease/put", 1, WithLease(lease)))
	must(db.Atomic().Put("lease/atomic", 1, WithLease(lease)).Put("lease/detached", 1, WithLease(lease)).Commit(ctx))
	must(Update(ctx, db, "lease/update", addOne, WithLease(lease)))
	must(db.Put(ctx, "lease/detached", 2))
	first := must(db.Get(ctx, "lease/update")).ExpiresAt
	eventually(t, func() bool { return must(db.Get(ctx, "lease/update")).ExpiresAt.After(first) })
	check(t, lease.Release(ctx))
	expect(t, must(db.Count(ctx, Range{Prefix: "lease/", FullScan: true})), 1)
	_, err := db.Put(ctx, "lease/put", 1, WithLease(lease))
	expect(t, expectError(t, err, ErrFailedPrecondition).Details["reason"], "LEASE_OVER")

	lock := must(db.Lock(ctx, "leader", LockOptions{Value: "host a"}))
	held := LockHolder{true, lock.Token(), Value{TagJSON, []byte(`"host a"`)}}
	expect(t, must(db.LockHolder(ctx, "leader")), held)
	for holder, err := range db.WatchLock(ctx, "leader") {
		if check(t, err); !holder.Held {
			break
		}
		expect(t, holder, held)
		check(t, lock.Unlock(ctx))
	}
}

func TestClusterUpdateKeepsEncodingAndExpiry(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	extend := func(_ context.Context, old string, _ bool) (string, error) { return old + "b", nil }
	for _, value := range []any{Text("a"), []byte("a"), "a"} {
		must(db.Put(ctx, "encoded", value, TTL(time.Hour)))
		before := must(db.Get(ctx, "encoded"))
		updated, revision, err := UpdateWithRevision(ctx, db, "encoded", extend)
		check(t, err)
		after := must(db.Get(ctx, "encoded"))
		expect(t, []any{updated, after.Value.Tag, after.ExpiresAt, after.Revision}, []any{"ab", before.Value.Tag, before.ExpiresAt, revision})
	}
	must(Update(ctx, db, "encoded/new", extend, InitialTTL(time.Hour)))
	created := must(db.Get(ctx, "encoded/new"))
	expect(t, created.Value.Tag == TagJSON && !created.ExpiresAt.IsZero(), true)
	revision := must(db.TransactionWithRevision(ctx, func(_ context.Context, tx *Tx) error { return tx.Put("encoded", 1) }))
	expect(t, must(db.Get(ctx, "encoded")).Revision, revision)
	_, err := db.Put(ctx, "encoded", 1, KeepTTL())
	expectError(t, err, ErrInvalidArgument)
}

func TestClusterEnqueueing(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	queue := db.Queue("several")
	expect(t, len(must(queue.EnqueueMany(ctx, []any{1, 2, 3}))), 3)
	for _, isApplied := range []bool{true, false} {
		result := must(db.Atomic().Check("several", 0).Put("several", 1).Enqueue(queue, 4).Commit(ctx))
		expect(t, result.Applied, isApplied)
	}
	_, err := db.Atomic().Enqueue(queue, 5).Enqueue(queue, nil).Commit(ctx)
	expectError(t, err, ErrInvalidArgument)
	expect(t, must(queue.Count(ctx)), 4)
}
