package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"skerry"
)

// runRecipe serves the requests for transactions, queues, leases, the holders of locks and ranges.
func (w *worker) runRecipe(ctx context.Context, r request) (response, error) {
	switch r.Op {
	case "getMany":
		entries, err := w.client.GetMany(ctx, r.Keys...)
		values := make([]json.RawMessage, len(entries))
		for i, entry := range entries {
			values[i] = entry.Value.Bytes
		}
		return response{"values": values}, err
	case "count":
		count, err := w.client.Count(ctx, skerry.Range{Prefix: r.Key})
		return response{"value": count}, err
	case "deleteRange":
		return response{}, w.client.DeleteRange(ctx, skerry.Range{Prefix: r.Key})
	case "append":
		return w.appendText(ctx, r)
	case "lists":
		return w.appendToLists(ctx, r)
	case "transfer":
		return response{}, w.transfer(ctx, r)
	case "enqueue":
		_, err := w.client.Queue(r.Key).Enqueue(ctx, r.Value)
		return response{}, err
	case "consume":
		return w.consume(r).next()
	case "lease":
		lease, err := w.client.Lease(ctx, time.Duration(r.TTLMs)*time.Millisecond)
		if err != nil {
			return nil, err
		}
		w.leases.Store(*r.ID, lease)
		_, err = w.client.Put(ctx, r.Key, r.Value, skerry.WithLease(lease))
		return response{}, err
	case "holder":
		holder, err := w.client.LockHolder(ctx, r.Key)
		return response{"token": holder.Token}, err
	case "watchLock":
		return w.watchLock(r).next()
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

func (w *worker) appendToLists(ctx context.Context, r request) (response, error) {
	var added string
	if err := json.Unmarshal(r.Value, &added); err != nil {
		return nil, err
	}
	var texts []string
	err := w.client.Transaction(ctx, func(_ context.Context, tx *skerry.Tx) (err error) {
		texts = make([]string, len(r.Keys))
		for i, key := range r.Keys {
			entry, err := tx.Get(key)
			if err == nil {
				err = entry.Value.Decode(&texts[i])
			} else if errors.Is(err, skerry.ErrNotFound) {
				err = nil
			}
			if err == nil && i < r.Writes {
				err = tx.Put(key, texts[i]+added)
			}
			if err != nil {
				return err
			}
		}
		if r.Key != nil {
			_, err = tx.Count(skerry.Range{Prefix: r.Key})
		}
		return err
	})
	return response{"values": texts}, err
}

func useLease(ctx context.Context, op string, lease *skerry.Lease) (response, error) {
	if op == "held" {
		return response{"held": lease.Context().Err() == nil}, nil
	}
	// A lost lease needs no release.
	if err := lease.Release(ctx); !errors.Is(err, skerry.ErrLeaseLost) {
		return response{}, err
	}
	return response{}, nil
}

func (w *worker) appendText(ctx context.Context, r request) (response, error) {
	var suffix, text string
	if err := json.Unmarshal(r.Value, &suffix); err != nil {
		return nil, err
	}
	err := w.client.Transaction(ctx, func(ctx context.Context, tx *skerry.Tx) error {
		text = ""
		entry, err := tx.Get(r.Key)
		if err == nil {
			err = entry.Value.Decode(&text)
		}
		if err != nil && !errors.Is(err, skerry.ErrNotFound) {
			return err
		}
		time.Sleep(time.Duration(r.PauseMs) * time.Millisecond)
		text += suffix
		if err := tx.Put(r.Key, text); err != nil || r.Queue == "" {
			return err
		}
		return tx.Enqueue(w.client.Queue(r.Queue), suffix)
	})
	return response{"value": text}, err
}

func (w *worker) transfer(ctx context.Context, r request) error {
	return w.client.Transaction(ctx, func(_ context.Context, tx *skerry.Tx) error {
		for i, key := range r.Keys {
			var balance int
			entry, err := tx.Get(key)
			if err == nil {
				err = entry.Value.Decode(&balance)
			}
			if err == nil {
				err = tx.Put(key, balance+2*i-1)
			}
			if err != nil {
				return err
			}
		}
		return errors.Join(tx.Put(r.Key, r.Value), tx.Enqueue(w.client.Queue(r.Queue), r.Value))
	})
}

func (w *worker) consume(r request) *stream {
	ctx, cancel := context.WithCancel(context.Background())
	s := &stream{cancel: cancel, values: make(chan json.RawMessage)}
	// The handler of a delivery that was passed on has put a channel here, and returns when that is closed.
	running := make(chan chan struct{}, 1)
	isFirst := true
	s.finish = func() {
		if !isFirst {
			close(<-running)
		}
		isFirst = false
	}
	handle := func(handlerCtx context.Context, message skerry.Message) error {
		finished := make(chan struct{})
		select {
		case s.values <- message.Value.Bytes:
			running <- finished
		case <-handlerCtx.Done():
		case <-ctx.Done():
		}
		select {
		case <-finished:
			return nil
		case <-handlerCtx.Done():
			return handlerCtx.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	w.streams.Store(*r.ID, s)
	go func() {
		defer close(s.values)
		s.err = w.client.Queue(r.Key).Consume(ctx, handle, skerry.ConsumeOptions{VisibilityTimeout: time.Duration(r.TTLMs) * time.Millisecond})
	}()
	return s
}

func (w *worker) watchLock(r request) *stream {
	ctx, cancel := context.WithCancel(context.Background())
	s := &stream{cancel: cancel, values: make(chan json.RawMessage)}
	w.streams.Store(*r.ID, s)
	go func() {
		defer close(s.values)
		for holder, err := range w.client.WatchLock(ctx, r.Key) {
			if s.err = err; err != nil {
				return
			}
			state := json.RawMessage(`"free"`)
			if holder.Held {
				state = json.RawMessage(`"held"`)
			}
			select {
			case s.values <- state:
			case <-ctx.Done():
			}
		}
	}()
	return s
}
