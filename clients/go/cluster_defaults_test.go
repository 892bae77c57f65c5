//go:build cluster

package skerry

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

func TestClusterUpdateKeepsTheOtherFieldsTheExpiryAndTheLease(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		key, text, count := Tuple{"one field", seed}, randomOrder(random), 1+random.IntN(6)
		lease := must(db.Lease(ctx, time.Hour))
		must(db.Put(ctx, key, Value{TagJSON, []byte(text([4]int{}))}, []WriteOption{NoTTL(), TTL(time.Hour), WithLease(lease)}[seed%3]))
		before := must(db.Get(ctx, key))
		var updaters sync.WaitGroup
		for range count {
			updaters.Go(func() {
				must(Update(ctx, db, key, func(_ context.Context, o order, _ bool) (order, error) { o.Lines[1].Count++; return o, nil }))
			})
		}
		updaters.Wait()
		after, isLeased := must(db.Get(ctx, key)), seed%3 == 2
		expect(t, string(after.Value.Bytes), text([4]int{1: count}))
		expect(t, after.ExpiresAt.Equal(before.ExpiresAt) || isLeased && after.ExpiresAt.After(before.ExpiresAt), true)
		check(t, lease.Release(ctx))
		expect(t, must(db.GetMany(ctx, key))[0].Exists(), !isLeased)
	}
}

func TestClusterOptionsReplaceOrRemoveTheExpiry(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	lease := must(db.Lease(ctx, time.Minute))
	for key, option := range map[string]WriteOption{"replaced": TTL(time.Hour), "removed": NoTTL(), "initial": InitialTTL(time.Hour)} {
		must(db.Put(ctx, key, 1, WithLease(lease)))
		must(Update(ctx, db, key, addOne, option))
	}
	must(db.Put(ctx, "ended", 1, WithLease(lease)))
	check(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error {
		return errors.Join(tx.Put("passed on", 1, WithLease(lease)), tx.Put("passed on", 2, KeepTTL()), tx.Put("ended", 1), tx.Put("ended", 2, KeepTTL()))
	}))
	must(db.Increment(ctx, "checked", 1, WithLease(lease)))
	expect(t, must(db.Atomic().Check("checked", 0).Increment("checked", 1).Commit(ctx)).FailedChecks, []int{0})
	check(t, lease.Release(ctx))
	expect(t, time.Until(must(db.Get(ctx, "replaced")).ExpiresAt) > time.Minute, true)
	expect(t, must(db.Get(ctx, "removed")).ExpiresAt.IsZero() && must(db.Get(ctx, "ended")).ExpiresAt.IsZero(), true)
	for _, entry := range must(db.GetMany(ctx, "initial", "passed on", "checked")) {
		expect(t, entry.Exists(), false)
	}
	_, err := db.Increment(ctx, "checked", 1, NoTTL())
	expectError(t, err, ErrInvalidArgument)
}

func TestClusterWritesThatKeepTheExpiryKeepOnlyAnOwnLease(t *testing.T) {
	db, other, ctx := connectTo(t, "default"), connectTo(t, "default"), t.Context()
	for name, write := range map[string]func(key Tuple){
		"update": func(key Tuple) {
			must(Update(ctx, db, key, func(_ context.Context, old Counter, _ bool) (Counter, error) { return old + 1, nil }))
		},
		"increment": func(key Tuple) { must(db.Increment(ctx, key, 1)) },
		"atomic":    func(key Tuple) { must(db.Atomic().Increment(key, 1).Put(Tuple{"keeping"}, 1).Commit(ctx)) },
		"transaction": func(key Tuple) {
			must(db.TransactionWithRevision(ctx, func(_ context.Context, tx *Tx) error {
				return errors.Join(tx.Increment(key, 1), tx.Increment(key, 0))
			}))
		},
	} {
		lease := must(db.Lease(ctx, time.Hour))
		kept, overwritten, deleted, detached := Tuple{name, 0}, Tuple{name, 1}, Tuple{name, 2}, Tuple{name, 3}
		keys := []Tuple{kept, overwritten, deleted, detached}
		for _, key := range keys {
			must(db.Put(ctx, key, Counter(0), WithLease(lease)))
		}
		must(other.Put(ctx, overwritten, Counter(0)))
		check(t, other.Delete(ctx, deleted))
		must(db.Put(ctx, detached, Counter(0)))
		var writers sync.WaitGroup
		for i := range 8 * len(keys) {
			writers.Go(func() { write(keys[i%len(keys)]) })
		}
		writers.Wait()
		expect(t, read[int](t, db, kept), 8)
		check(t, lease.Release(ctx))
		expect(t, must(db.GetMany(ctx, kept))[0].Exists(), false)
		for _, key := range keys[1:] {
			expect(t, read[int](t, db, key) == 8 && must(db.Get(ctx, key)).ExpiresAt.IsZero(), true)
		}
	}
}

func TestClusterWriteThatForgotTxFailsTheTransaction(t *testing.T) {
	db, ctx := connectTo(t, "ordered"), t.Context()
	queue, revision := db.Queue("bypass"), must(db.Put(ctx, "bypass/old", 1))
	second := func(_ any, err error) error { return err }
	for _, bypass := range []func(context.Context) error{
		func(ctx context.Context) error { return second(db.Put(ctx, "bypass/new", 1)) },
		func(ctx context.Context) error { return db.Delete(context.WithoutCancel(ctx), "bypass/old") },
		func(ctx context.Context) error { return second(db.Increment(ctx, "bypass/new", 1)) },
		func(ctx context.Context) error { return second(db.Atomic().Put("bypass/new", 1).Commit(ctx)) },
		func(ctx context.Context) error { return second(db.Atomic().Enqueue(queue, 1).Commit(ctx)) },
		func(ctx context.Context) error { return db.DeleteRange(ctx, Range{Prefix: "bypass/"}) },
		func(ctx context.Context) error { return second(queue.Enqueue(ctx, 1)) },
		func(ctx context.Context) error { return second(Update(ctx, db, "bypass/new", addOne)) },
		func(ctx context.Context) error {
			return db.Transaction(ctx, func(_ context.Context, tx *Tx) error { return tx.Put("bypass/new", 1) })
		},
		func(ctx context.Context) error {
			return db.Transaction(ctx, func(_ context.Context, tx *Tx) error { tx.Enqueue(queue, 1); return nil })
		},
	} {
		var ignored [2]error
		_, updateError := Update(ctx, db, "bypass/old", func(ctx context.Context, _ int, _ bool) (int, error) { ignored[0] = bypass(ctx); return 2, nil })
		viewError := db.View(ctx, func(ctx context.Context, _ *ReadTx) error { ignored[1] = bypass(ctx); return nil })
		for _, err := range append(ignored[:], updateError, viewError) {
			expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], "NESTED_WRITE")
		}
	}
	expect(t, []int64{must(db.Count(ctx, Range{Prefix: "bypass/"})), must(queue.Count(ctx))}, []int64{1, 0})
	expect(t, must(db.Get(ctx, "bypass/old")).Revision, revision)
}

func TestClusterFunctionMayReadLockUseAnotherClientAndStartLaterWork(t *testing.T) {
	db, other, ctx := connectTo(t, "default"), connectTo(t, "default"), t.Context()
	lease := must(db.Lease(ctx, time.Hour))
	must(db.Put(ctx, "allowed/leased", 1, WithLease(lease)))
	var later context.Context
	check(t, db.Transaction(ctx, func(ctx context.Context, tx *Tx) error {
		later = context.WithoutCancel(ctx)
		must(other.Put(ctx, "allowed/other", 1))
		must(db.Get(ctx, "allowed/other"))
		must(db.Atomic().Check("allowed/none", 0).Commit(ctx))
		nested := db.Transaction(ctx, func(_ context.Context, tx *Tx) error { _, err := tx.Get("allowed/other"); return err })
		return errors.Join(nested, must(db.Lock(ctx, "allowed", LockOptions{})).Unlock(ctx), lease.Release(ctx), tx.Put("allowed/own", 1))
	}))
	must(db.Put(later, "allowed/later", read[int](t, db, "allowed/own")))
}
