// Command worker lets the tests of other languages drive the Go client.
//
//	worker PLACEMENT_ADDRESSES KEYSPACE
//
// It reads one JSON request per line from stdin, runs the requests concurrently, and writes one JSON response
// per line to stdout. When stdin ends, it closes the client and waits for the remaining responses.
// SKERRY_TEST_CA names a CA file and enables TLS, SKERRY_TEST_CERT and SKERRY_TEST_KEY name the files of a
// certificate, and SKERRY_TEST_TOKEN holds an access token. test/clients/workers.ts defines the requests.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"os"
	"sync"
	"time"

	"skerry"
)

type request struct {
	ID, Handle, Holding *int64
	Op, Name, Queue     string
	// A key is a string, or an array for a tuple.
	Key                       skerry.Key
	Value                     json.RawMessage
	TimeoutMs, TTLMs, PauseMs int64
	Checks                    []struct {
		Key      skerry.Key
		Revision skerry.Revision
	}
	Puts []struct {
		Key   skerry.Key
		Value json.RawMessage
	}
	Increments, Keys []skerry.Key
	Writes           int
}

type response map[string]any

type worker struct {
	client *skerry.Client
	// locks maps the id of a "lock" request to its *skerry.Lock.
	locks sync.Map
	// leases maps the id of a "lease" request to its *skerry.Lease.
	leases sync.Map
	// streams maps the id of a request for a watch, feed or consumer to its *stream.
	streams sync.Map
}

// stream passes on values only as they are requested.
type stream struct {
	cancel context.CancelFunc
	// values is closed when the source has ended, after err has been set.
	values chan json.RawMessage
	// finish, if it is not nil, ends the handler of the last message.
	finish func()
	err    error
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: worker PLACEMENT_ADDRESSES KEYSPACE")
	}
	config := skerry.Config{Placement: []string{os.Args[1]}, Keyspace: os.Args[2], Token: os.Getenv("SKERRY_TEST_TOKEN")}
	if ca := os.Getenv("SKERRY_TEST_CA"); ca != "" {
		var err error
		if config.TLS, err = skerry.LoadTLS(ca, os.Getenv("SKERRY_TEST_CERT"), os.Getenv("SKERRY_TEST_KEY")); err != nil {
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
	if err := client.Close(); err != nil {
		log.Print(err)
	}
	running.Wait()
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
		if lease, ok := w.leases.Load(*r.Handle); ok {
			return useLease(ctx, r.Op, lease.(*skerry.Lease))
		}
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
	case "watch", "watchPrefix", "feed":
		return w.follow(r).next()
	case "next", "cancel":
		s, ok := w.streams.Load(*r.Handle)
		if !ok {
			return nil, errors.New("the handle is not the id of an open stream")
		}
		if r.Op == "next" {
			return s.(*stream).next()
		}
		w.streams.Delete(*r.Handle)
		s.(*stream).cancel()
		return response{}, nil
	case "list":
		keys, err := w.list(ctx, skerry.Range{Start: r.Key})
		return response{"keys": keys}, err
	case "sample":
		isKept, err := w.trySample(ctx, r.Key, r.Name)
		return response{"applied": isKept}, err
	}
	return w.runRecipe(ctx, r)
}

func (w *worker) follow(r request) *stream {
	ctx, cancel := context.WithCancel(context.Background())
	var batches iter.Seq2[skerry.Batch, error]
	switch r.Op {
	case "watch":
		batches = w.client.Watch(ctx, r.Keys...)
	case "watchPrefix":
		batches = w.client.WatchRange(ctx, skerry.Range{Prefix: r.Key})
	default:
		batches = w.client.Changes(ctx, skerry.Range{Prefix: r.Key}, skerry.ChangesOptions{})
	}
	s := &stream{cancel: cancel, values: make(chan json.RawMessage)}
	w.streams.Store(*r.ID, s)
	go func() {
		defer close(s.values)
		for batch, err := range batches {
			if s.err = err; err != nil {
				return
			}
			var value json.RawMessage
			if count := len(batch.Changes); count > 0 && batch.Changes[count-1].Type == skerry.ChangePut {
				value = batch.Changes[count-1].Entry.Value.Bytes
			}
			select {
			case s.values <- value:
			case <-ctx.Done():
			}
		}
	}()
	return s
}

func (s *stream) next() (response, error) {
	if s.finish != nil {
		s.finish()
	}
	value, isOpen := <-s.values
	if !isOpen {
		return response{}, s.err
	}
	return response{"value": value}, nil
}

func (w *worker) list(ctx context.Context, r skerry.Range) ([]string, error) {
	keys := []string{}
	for entry, err := range w.client.List(ctx, r, skerry.ListOptions{KeysOnly: true}) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, fmt.Sprint(entry.Key))
	}
	return keys, nil
}

// trySample says whether a value or bound has kept its meaning.
func (w *worker) trySample(ctx context.Context, key skerry.Key, name string) (bool, error) {
	var value any
	var want, got string
	switch name {
	case "invalid UTF-8":
		value, want = "\xff\xfe", "\xff\xfe"
	case "a buffer":
		value, want = bytes.NewBufferString("content"), "content"
	case "a nil bound":
		if _, err := w.client.Put(ctx, []byte("a"), 1); err != nil {
			return false, err
		}
		keys, err := w.list(ctx, skerry.Range{Start: []byte("a"), End: []byte(nil)})
		return len(keys) > 0, errors.Join(err, w.client.Delete(ctx, []byte("a")))
	default:
		log.Fatalf("unknown sample %q", name)
	}
	if _, err := w.client.Put(ctx, key, value); err != nil {
		return false, err
	}
	entry, err := w.client.Get(ctx, key)
	return entry.Value.Decode(&got) == nil && got == want, err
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
