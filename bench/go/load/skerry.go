package main

import (
	"context"
	"errors"

	"skerry"
)

// skerryClient uses Skerry's Go client with its default settings. All callers share one client.
type skerryClient struct{ client *skerry.Client }

func connectSkerry(placement []string, keyspace string) (skerryClient, error) {
	client, err := skerry.Connect(context.Background(), skerry.Config{Placement: placement, Keyspace: keyspace})
	return skerryClient{client}, err
}

func (s skerryClient) run(r request) (*recorder, error) {
	run := newRecorder(r)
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
	case "checked update":
		return run.runCallers(func(ctx context.Context, _, _ int) error { return s.updateWithCheck(ctx) }), nil
	}
	return nil, unknownOperation(r)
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
