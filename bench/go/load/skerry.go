package main

import (
	"context"
	"errors"
	"time"

	"skerry"
)

// skerryClient uses Skerry's Go client with its default settings. All callers share one client.
type skerryClient struct{ client *skerry.Client }

func connectSkerry(placement []string, keyspace string) (skerryClient, error) {
	client, err := skerry.Connect(context.Background(), skerry.Config{Placement: placement, Keyspace: keyspace})
	return skerryClient{client}, err
}

func (s skerryClient) run(r request) (*recorder, error) {
	if r.LockTtlMs == 0 {
		return s.runOperation(r)
	}
	lock, err := s.client.Lock(context.Background(), "load", skerry.LockOptions{TTL: time.Duration(r.LockTtlMs) * time.Millisecond})
	if err != nil {
		return nil, err
	}
	run, err := s.runOperation(r)
	if err != nil {
		return nil, err
	}
	if run.counts.IsLockLost = lock.Context().Err() != nil; run.counts.IsLockLost {
		return run, nil
	}
	return run, lock.Unlock(context.Background())
}

func (s skerryClient) runOperation(r request) (*recorder, error) {
	run := newRecorder(r)
	run.hasOwnTimeout = true
	put := func(ctx context.Context, _, key int) error {
		_, err := s.client.Put(ctx, string(appendKey(nil, key)), run.value)
		return err
	}
	get := func(ctx context.Context, _, key int) error {
		_, err := s.client.Get(ctx, string(appendKey(nil, key)))
		return err
	}
	switch r.Operation {
	case "fill", "put":
		return run.runCallers(put), nil
	case "get":
		return run.runCallers(get), nil
	case "put or get":
		return run.runCallers(run.putOrGet(put, get)), nil
	case "counter":
		return run.runCallers(func(ctx context.Context, _, key int) error {
			_, err := s.client.Increment(ctx, skerry.Tuple{"counter", key}, 1)
			return err
		}), nil
	case "atomic":
		return run.runCallers(func(ctx context.Context, _, key int) error {
			head, line := skerry.Tuple{"order", key, "head"}, skerry.Tuple{"order", key, "line"}
			_, err := s.client.Atomic().Put(head, run.value).Put(line, run.value).Commit(ctx)
			return err
		}), nil
	case "transaction":
		return run.runCallers(func(ctx context.Context, _, key int) error { return s.update(ctx, skerry.Tuple{"account", key}) }), nil
	case "update":
		return run.runCallers(func(ctx context.Context, _, _ int) error { return s.update(ctx, skerry.Tuple{"updated"}) }), nil
	case "random update":
		return run.runCallers(func(ctx context.Context, _, key int) error { return s.update(ctx, tallyKey(key)) }), nil
	case "checked write":
		tallies := make([]tally, r.Callers)
		return run.runCallers(func(ctx context.Context, caller, _ int) error {
			return s.writeChecked(ctx, tallyKey(caller), &tallies[caller])
		}), nil
	case "transfer":
		return run.runCallers(func(ctx context.Context, _, from int) error { return s.transfer(ctx, chooseAccounts(from, r.Keys)) }), nil
	case "checked update":
		return run.runCallers(func(ctx context.Context, _, _ int) error { return s.updateWithCheck(ctx) }), nil
	}
	return nil, unknownOperation(r)
}

func (s skerryClient) update(ctx context.Context, key skerry.Key) error {
	_, err := skerry.Update(ctx, s.client, key, func(_ context.Context, old int, _ bool) (int, error) { return old + 1, nil })
	return err
}

// updateWithCheck adds 1 to the number that the "update" operation of the Node.js generator changes.
func (s skerryClient) updateWithCheck(ctx context.Context) error {
	key := skerry.Tuple{"updated"}
	for {
		var number int
		entry, err := s.client.Get(ctx, key)
		if err == nil {
			err = entry.Value.Decode(&number)
		}
		if err != nil && !errors.Is(err, skerry.ErrNotFound) {
			return err
		}
		result, err := s.client.Atomic().Check(key, entry.Revision).Put(key, number+1).Commit(ctx)
		if err != nil || result.Applied {
			return err
		}
	}
}

func (s skerryClient) writeChecked(ctx context.Context, key string, known *tally) error {
	for {
		result, err := s.client.Atomic().Check(key, skerry.Revision(known.revision)).Put(key, known.count+1).Commit(ctx)
		if err != nil {
			return err
		}
		if result.Applied {
			*known = tally{known.count + 1, int64(result.Revision)}
			return nil
		}
		entry, err := s.client.Get(ctx, key)
		if err != nil {
			return err
		}
		known.revision = int64(entry.Revision)
		if err := entry.Value.Decode(&known.count); err != nil {
			return err
		}
	}
}

func (s skerryClient) transfer(ctx context.Context, keys []string) error {
	return s.client.Transaction(ctx, func(_ context.Context, tx *skerry.Tx) error {
		entries, err := tx.GetMany(keys[0], keys[1])
		for i, entry := range entries {
			balance := 0
			if entry.Exists() {
				err = errors.Join(err, entry.Value.Decode(&balance))
			}
			err = errors.Join(err, tx.Put(entry.Key, balance+2*i-1))
		}
		return err
	})
}
