// Command worker lets the tests of other languages drive the Go client.
//
//	worker PLACEMENT_ADDRESSES KEYSPACE
//
// It reads one JSON request per line from stdin, runs the requests concurrently, and writes one JSON response
// per line to stdout. It exits when stdin has ended and all requests have their responses.
// SKERRY_TEST_CA names a CA file and enables TLS, and SKERRY_TEST_TOKEN holds an access token.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"skerry"
)

type request struct {
	ID, Handle, Holding *int64
	Op                  string
	// A key is a string, or an array for a tuple.
	Key              skerry.Key
	Value            json.RawMessage
	TimeoutMs, TTLMs int64
	Checks           []struct {
		Key      skerry.Key
		Revision skerry.Revision
	}
	Puts []struct {
		Key   skerry.Key
		Value json.RawMessage
	}
	Increments []skerry.Key
}

type response map[string]any

type worker struct {
	client *skerry.Client
	// locks maps the id of a "lock" request to its *skerry.Lock.
	locks sync.Map
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: worker PLACEMENT_ADDRESSES KEYSPACE")
	}
	config := skerry.Config{Placement: []string{os.Args[1]}, Keyspace: os.Args[2], Token: os.Getenv("SKERRY_TEST_TOKEN")}
	if ca := os.Getenv("SKERRY_TEST_CA"); ca != "" {
		var err error
		if config.TLS, err = skerry.LoadTLS(ca, "", ""); err != nil {
			log.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	client, err := skerry.Connect(ctx, config)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	w := &worker{client: client}
	input := json.NewDecoder(os.Stdin)
	// A logger serializes the writes of its callers.
	output := log.New(os.Stdout, "", 0)
	var running sync.WaitGroup
	for {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		running.Go(func() {
			line, err := json.Marshal(w.respond(r))
			if err != nil {
				log.Fatal(err)
			}
			output.Printf("%s", line)
		})
	}
	running.Wait()
	if err := client.Close(); err != nil {
		log.Print(err)
	}
}

func (w *worker) respond(r request) response {
	ctx := context.Background()
	if r.TimeoutMs > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(r.TimeoutMs)*time.Millisecond)
		defer cancel()
	}
	result, err := w.run(ctx, r)
	if e, ok := errors.AsType[*skerry.Error](err); ok {
		result = response{"error": string(e.Code), "message": e.Message, "mayBeApplied": e.MayBeApplied}
	} else if err != nil {
		result = response{"error": string(skerry.ErrInvalidArgument), "message": err.Error(), "mayBeApplied": false}
	}
	result["id"] = r.ID
	return result
}

func (w *worker) run(ctx context.Context, r request) (response, error) {
	switch r.Op {
	case "get":
		return w.get(ctx, r.Key)
	case "put":
		revision, err := w.client.Put(ctx, r.Key, r.Value)
		return response{"revision": revision}, err
	case "delete":
		return response{}, w.client.Delete(ctx, r.Key)
	case "increment":
		value, err := w.client.Increment(ctx, r.Key, 1)
		return response{"value": value}, err
	case "atomic":
		return w.commit(ctx, r)
	case "lock":
		lock, err := w.client.Lock(ctx, r.Key, skerry.LockOptions{TTL: time.Duration(r.TTLMs) * time.Millisecond})
		if err != nil {
			return nil, err
		}
		w.locks.Store(*r.ID, lock)
		return response{"token": lock.Token()}, nil
	case "held", "unlock":
		lock, err := w.findLock(r.Handle)
		if err != nil {
			return nil, err
		}
		if r.Op == "held" {
			return response{"held": lock.Context().Err() == nil}, nil
		}
		// A lost lock needs no release.
		if err := lock.Unlock(ctx); !errors.Is(err, skerry.ErrLockLost) {
			return response{}, err
		}
		return response{}, nil
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

func (w *worker) get(ctx context.Context, key skerry.Key) (response, error) {
	entry, err := w.client.Get(ctx, key)
	if errors.Is(err, skerry.ErrNotFound) {
		return response{"value": nil, "revision": 0}, nil
	} else if err != nil {
		return nil, err
	}
	var value json.RawMessage
	err = entry.Value.Decode(&value)
	return response{"value": value, "revision": entry.Revision}, err
}

func (w *worker) commit(ctx context.Context, r request) (response, error) {
	write := w.client.Atomic()
	for _, check := range r.Checks {
		write.Check(check.Key, check.Revision)
	}
	for _, put := range r.Puts {
		write.Put(put.Key, put.Value)
	}
	for _, key := range r.Increments {
		write.Increment(key, 1)
	}
	if r.Holding != nil {
		lock, err := w.findLock(r.Holding)
		if err != nil {
			return nil, err
		}
		write.Holding(lock)
	}
	result, err := write.Commit(ctx)
	return response{"applied": result.Applied, "revision": result.Revision}, err
}

func (w *worker) findLock(handle *int64) (*skerry.Lock, error) {
	if handle != nil {
		if lock, ok := w.locks.Load(*handle); ok {
			return lock.(*skerry.Lock), nil
		}
	}
	return nil, errors.New("the handle is not the id of a lock request that succeeded")
}
