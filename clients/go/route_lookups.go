package skerry

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"skerry/internal/pb/kvpb"
)

// lookupQueue collects the sort keys whose routes are missing or suspect. One lookup runs at a time, and the
// keys that arrive meanwhile share the next.
type lookupQueue struct {
	mutex sync.Mutex
	next  *lookup
	// isDue is full while next has keys.
	isDue chan struct{}
}

type lookup struct {
	keys map[string]struct{}
	// isAwaited is set if an operation cannot continue without it.
	isAwaited bool
	done      chan struct{}
}

// add returns a channel that is closed when the next lookup has ended. If that lookup is full, it omits the key.
func (q *lookupQueue) add(key []byte, isAwaited bool) <-chan struct{} {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	if q.next == nil {
		q.next = &lookup{keys: map[string]struct{}{}, done: make(chan struct{})}
		q.isDue <- struct{}{}
	}
	if len(q.next.keys) < queuedLookupsMax {
		q.next.keys[string(key)] = struct{}{}
	}
	q.next.isAwaited = q.next.isAwaited || isAwaited
	return q.next.done
}

func (q *lookupQueue) take() *lookup {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	taken := q.next
	q.next = nil
	return taken
}

// requestLookup updates the route of a sort key in the background. Operations do not wait for it, because the
// cached route may be right while placement is unavailable.
func (k *keyspace) requestLookup(key []byte) {
	// The operations on one shard share a key.
	if r := k.find(key); r != nil {
		key = r.start
	}
	k.lookups.add(key, false)
}

// fetchRoute looks up a route that is not cached. It returns nil if that fails or the deadline passes.
func (k *keyspace) fetchRoute(ctx context.Context, key []byte, deadline time.Time) *route {
	select {
	case <-k.lookups.add(key, true):
	case <-time.After(time.Until(deadline)):
	case <-ctx.Done():
	case <-k.ctx.Done():
	}
	return k.find(key)
}

func (k *keyspace) serveLookups() {
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-k.lookups.isDue:
			next := k.lookups.take()
			e := k.findRoutes(slices.Sorted(maps.Keys(next.keys)))
			k.problem.Store(e)
			if e != nil && e.Code == ErrKeyspaceNotFound {
				k.isDropped.Store(true)
			}
			close(next.done)
			// During an election, every waiting operation requests lookups.
			if !next.isAwaited {
				sleep(k.ctx, nil, retryDelayFirst)
			}
		}
	}
}

// findRoutes caches the routes of keys in ascending order. A page may end before the last key.
func (k *keyspace) findRoutes(keys []string) *Error {
	k.shrink()
	for len(keys) > 0 {
		request := &kvpb.ListRoutesRequest{Limit: lookupKeysMax}
		for _, key := range keys[:min(len(keys), lookupKeysMax)] {
			request.Keys = append(request.Keys, []byte(key))
		}
		request.StartKey, request.EndKey = request.Keys[0], []byte(keys[len(request.Keys)-1]+"\x00")
		ctx, cancel := context.WithTimeout(k.ctx, placementCallTimeout)
		page, e := k.listRoutes(ctx, request)
		cancel()
		if e != nil {
			return e
		}
		if page.More {
			keys = keys[1:]
		} else {
			keys = keys[len(request.Keys):]
		}
		if len(page.Routes) > 0 {
			end := page.Routes[len(page.Routes)-1].GetShard().GetEndKey()
			for len(keys) > 0 && (len(end) == 0 || bytes.Compare([]byte(keys[0]), end) < 0) {
				keys = keys[1:]
			}
		}
	}
	return nil
}

func (k *keyspace) listRoutes(ctx context.Context, request *kvpb.ListRoutesRequest) (*kvpb.ListRoutesResponse, *Error) {
	var page kvpb.ListRoutesResponse
	request.ClusterId, request.KeyspaceId = k.client.clusterID, k.id
	if e := k.client.placement.call(ctx, "ListRoutes", request, &page); e != nil {
		return nil, e
	}
	k.applyRoutes(page.Routes, page.Stores)
	for _, route := range page.Routes {
		if k.evictDisputed(route.GetShard(), time.Now()) {
			k.applyRoute(route)
		}
	}
	return &page, nil
}
