package main

import (
	"context"

	"skerry"
)

// skerryClient uses Skerry's Go client with its default settings. All callers share one client.
type skerryClient struct{ client *skerry.Client }

func connectSkerry(placement []string) (skerryClient, error) {
	client, err := skerry.Connect(context.Background(), skerry.Config{Placement: placement})
	return skerryClient{client}, err
}

func (s skerryClient) run(r request) (*recorder, error) {
	run := newRecorder(r)
	switch r.Operation {
	case "put":
		return run.runCallers(func(ctx context.Context, _, key int) error {
			_, err := s.client.Put(ctx, string(appendKey(nil, key)), run.value)
			return err
		}), nil
	case "get":
		return run.runCallers(func(ctx context.Context, _, key int) error {
			_, err := s.client.Get(ctx, string(appendKey(nil, key)))
			return err
		}), nil
	}
	return nil, unknownOperation(r)
}
