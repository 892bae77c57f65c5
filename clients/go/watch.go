package skerry

import (
	"context"
	"iter"
	"maps"
	"slices"

	"skerry/internal/pb/gatewaypb"
)

// Watch iterates over the current state of keys and then over their changes. A key that does not exist starts
// with a [ChangeDelete]. A watch always delivers the latest state of each key, even across failures of stores,
// but may skip intermediate states. The iteration ends with an error when ctx ends.
func (c *Client) Watch(ctx context.Context, keys ...Key) iter.Seq2[Batch, error] {
	if len(keys) == 0 {
		return failedIterator[Batch](invalidArgument("keys", "MISSING", "Watch needs a key: use WatchRange for a range"))
	}
	request := &gatewaypb.WatchRequest{Keyspace: c.config.Keyspace, HeartbeatMs: heartbeatMs}
	for _, key := range keys {
		encoded, err := appendKey(nil, key)
		if err != nil {
			return failedIterator[Batch](err)
		}
		request.Keys = append(request.Keys, encoded)
	}
	return c.watch(ctx, request)
}

// WatchRange is like [Client.Watch] for a range. It delivers the existing entries in batches with
// [Batch.Initial], followed by an empty batch. It keeps the range's keys in memory, to detect those that are
// deleted while it moves to another store.
func (c *Client) WatchRange(ctx context.Context, r Range) iter.Seq2[Batch, error] {
	keyRange, err := r.encode()
	if err != nil {
		return failedIterator[Batch](err)
	}
	return c.watch(ctx, &gatewaypb.WatchRequest{Keyspace: c.config.Keyspace, HeartbeatMs: heartbeatMs, Range: keyRange})
}

func (c *Client) watch(ctx context.Context, request *gatewaypb.WatchRequest) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		w := &watcher{isRange: request.Range != nil, isInitial: request.Range != nil, delivered: map[string]keyState{}}
		begin := func() any {
			w.attempt++
			w.isListing = w.isRange
			return request
		}
		receive := func(response *gatewaypb.WatchResponse) bool {
			for _, batch := range w.receive(response.Changes) {
				if !yield(batch, nil) {
					return false
				}
			}
			return true
		}
		if e := followGateway(ctx, c, "Watch", begin, receive); e != nil {
			yield(Batch{}, e)
		}
	}
}

// watcher joins the streams of a watch. Each stream begins with the whole current state, which the watcher
// compares with what it has delivered.
type watcher struct {
	isRange bool
	// isListing is true until the current stream has sent all existing entries of the range, and isInitial
	// until any stream has.
	isListing, isInitial bool
	attempt              int
	delivered            map[string]keyState
}

type keyState struct {
	// revision is 0 for a key that does not exist. Only a watch of keys remembers those.
	revision, expiresAtMs uint64
	// attempt is the latest one that has reported the key.
	attempt int
}

// receive returns the batches to deliver for a response.
func (w *watcher) receive(changes []*gatewaypb.Change) (batches []Batch) {
	batch := Batch{Initial: w.isInitial}
	for _, change := range changes {
		if w.record(change) {
			batch.Changes = append(batch.Changes, decodeChange(change))
		}
	}
	endsListing := w.isListing && len(changes) == 0
	if endsListing {
		batch.Changes, w.isListing = w.removeUnlisted(), false
	}
	if len(batch.Changes) > 0 {
		batches = append(batches, batch)
	}
	if endsListing && w.isInitial {
		batches, w.isInitial = append(batches, Batch{}), false
	}
	return batches
}

// record notes a change, and says whether it differs from the delivered state of its key.
func (w *watcher) record(change *gatewaypb.Change) bool {
	key := string(change.Key)
	old, isKnown := w.delivered[key]
	state := keyState{change.Entry.GetRevision(), change.Entry.GetExpiresAtMs(), w.attempt}
	if w.isRange && change.Entry == nil {
		delete(w.delivered, key)
		return isKnown
	}
	w.delivered[key] = state
	return !isKnown || old.revision != state.revision || old.expiresAtMs != state.expiresAtMs
}

// removeUnlisted returns deletions for the keys that earlier streams delivered and the current one did not.
func (w *watcher) removeUnlisted() (deletions []Change) {
	for _, key := range slices.Sorted(maps.Keys(w.delivered)) {
		if w.delivered[key].attempt != w.attempt {
			delete(w.delivered, key)
			deletions = append(deletions, Change{Type: ChangeDelete, Key: decodeKey([]byte(key))})
		}
	}
	return deletions
}
