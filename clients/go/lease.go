package skerry

import (
	"context"
	"errors"
	"sync"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// Lease keeps entries alive while this process runs and reaches the cluster. Write them with [WithLease]. It is
// renewed in the background until it is released or lost, and is safe for concurrent use.
type Lease struct {
	client *Client
	ttl    time.Duration
	// safeFor is how long an entry cannot expire after its write or renewal was sent.
	safeFor time.Duration
	ctx     context.Context
	end     context.CancelCauseFunc
	// overdue starts a renewal before the next regular one.
	overdue chan struct{}
	// finished is closed when the client has stopped renewing the lease, and has set releaseError.
	finished     chan struct{}
	releaseError error
	// keyspaceID is from the last response to a renewal. Only the goroutine that renews the lease uses it.
	keyspaceID uint32

	mu      sync.Mutex
	entries map[string]leasedEntry
	// rewrites has the keys with a write in flight, and the entries with an unconfirmed write.
	rewrites map[string]*rewrites
	// adding is the number of new keys whose writes are in flight.
	adding int
	// safeUntil is at most that of any entry, and expiry fires then. It is zero without entries.
	safeUntil time.Time
	expiry    *time.Timer
}

type leasedEntry struct {
	revision  uint64
	safeUntil time.Time
	// isOutdated says that a renewal has found another revision, which may be that of the lease's own write.
	isOutdated bool
}

// Lease creates a lease. Its entries expire within ttl after this process has died or was disconnected. The minimum
// is 1 second, but a lease survives the failure of a store only if its TTL is several seconds. ctx limits only this
// call.
func (c *Client) Lease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if ttl < lockTTLMin || ttl > lockTTLMax {
		return nil, invalidArgument("ttl", "OUT_OF_RANGE", "the TTL is %v, and must be from %v to %v", ttl, lockTTLMin, lockTTLMax)
	}
	// A renewal without entries shows that the stores support leases, and how long they guarantee one.
	var response gatewaypb.RenewLeaseResponse
	request := &gatewaypb.RenewLeaseRequest{Keyspace: c.config.Keyspace, TtlMs: uint32(ttl.Milliseconds())}
	if e, _ := c.callGateway(ctx, "RenewLease", request, &response); e != nil {
		return nil, e
	}
	l := &Lease{client: c, ttl: ttl, safeFor: time.Duration(response.ValidForMs) * time.Millisecond}
	l.overdue, l.finished, l.entries = make(chan struct{}, 1), make(chan struct{}), map[string]leasedEntry{}
	l.rewrites, l.keyspaceID = map[string]*rewrites{}, response.KeyspaceId
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	l.expiry = time.AfterFunc(ttl, l.checkExpiry)
	c.leases.Store(l, nil)
	go l.keep()
	return l, nil
}

// Context returns a context that ends when the lease is released or lost, before any of its entries can have
// expired. If the lease was lost, its [context.Cause] matches [ErrLeaseLost].
func (l *Lease) Context() context.Context { return checkedContext{l.ctx, l.checkExpiry} }

// Release ends the lease and deletes its entries, and may be called more than once. It returns [ErrLeaseLost] if the
// lease had been lost. ctx limits only the wait. Entries that cannot be deleted expire.
func (l *Lease) Release(ctx context.Context) error {
	l.checkExpiry()
	l.end(nil)
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLeaseLost) {
		return cause
	}
	select {
	case <-l.finished:
		return l.releaseError
	case <-ctx.Done():
		return interruptedError(ctx, nil)
	}
}

func (l *Lease) checkExpiry() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkExpiryLocked()
}

func (l *Lease) checkExpiryLocked() {
	if l.safeUntil.IsZero() || !hasPassed(l.safeUntil) {
		return
	}
	message := "no store renewed the lease in time"
	for key, r := range l.rewrites {
		if l.entries[key].isOutdated && len(r.unconfirmed) > 0 {
			message = "a write of a leased entry had an unknown outcome and was not repeated in time"
		}
	}
	l.end(&Error{Code: ErrLeaseLost, Message: message})
}

func (l *Lease) shortenLocked(until time.Time) {
	if l.safeUntil.IsZero() || until.Before(l.safeUntil) {
		l.safeUntil = until
		l.expiry.Reset(time.Until(until))
	}
}

// keep renews the lease until it ends, and then releases it.
func (l *Lease) keep() {
	defer close(l.finished)
	defer l.client.leases.Delete(l)
	defer l.expiry.Stop()
	ticker := time.NewTicker(l.ttl / renewalsPerTTL)
	defer ticker.Stop()
	for l.Context().Err() == nil {
		select {
		case <-ticker.C:
			l.renew()
		case <-l.overdue:
			l.renew()
		case <-l.ctx.Done():
		}
	}
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLeaseLost) {
		l.client.config.Logger.Warn("skerry: lost a lease", "error", cause)
		return
	}
	l.releaseError = l.deleteEntries(l.listEntries())
}

func (l *Lease) listEntries() (entries []*gatewaypb.LeasedEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, entry := range l.entries {
		entries = append(entries, &gatewaypb.LeasedEntry{Key: []byte(key), Revision: entry.revision})
	}
	return entries
}

func (l *Lease) renew() {
	request := &gatewaypb.RenewLeaseRequest{Keyspace: l.client.config.Keyspace, TtlMs: uint32(l.ttl.Milliseconds()), KeyspaceId: l.keyspaceID}
	if request.Entries = l.listEntries(); l.Context().Err() != nil {
		return
	}
	var response gatewaypb.RenewLeaseResponse
	if len(request.Entries) == 0 {
		// The time of an entry that has left the lease must not end it.
		l.recordRenewal(nil, &response, time.Time{})
	} else if sentAt, ok := l.call("RenewLease", request, &response); ok {
		l.keyspaceID = response.KeyspaceId
		l.recordRenewal(request.Entries, &response, sentAt)
		l.dropReplaced()
	}
}

// call tries the stores until one responds, and returns when it sent that attempt. A failure ends the lease.
func (l *Lease) call(method string, request, response any) (sentAt time.Time, ok bool) {
	e, _ := l.client.failOver(l.ctx, 0, func(_ *store, conn *connection) error {
		ctx, cancel := context.WithTimeout(l.ctx, min(max(l.ttl/renewalsPerTTL, leaseAttemptMin), gatewayAttemptMax))
		defer cancel()
		sentAt = time.Now()
		return conn.Invoke(ctx, gatewayService+method, request, response)
	})
	if e != nil {
		l.end(&Error{Code: ErrLeaseLost, Message: e.Message})
	}
	return sentAt, e == nil
}

func (l *Lease) recordRenewal(entries []*gatewaypb.LeasedEntry, response *gatewaypb.RenewLeaseResponse, sentAt time.Time) {
	dropped := map[int]bool{}
	for _, index := range response.Dropped {
		dropped[int(index)] = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, sent := range entries {
		switch key := string(sent.Key); {
		// The entry was written again meanwhile.
		case l.entries[key].revision != sent.Revision:
		case dropped[i]:
			l.entries[key] = leasedEntry{sent.Revision, l.entries[key].safeUntil, true}
			l.settleLocked(key)
		default:
			l.entries[key] = leasedEntry{sent.Revision, sentAt.Add(time.Duration(response.ValidForMs) * time.Millisecond), false}
		}
	}
	l.updateExpiryLocked()
}

// updateExpiryLocked follows the entries' times, unless the lease has already expired.
func (l *Lease) updateExpiryLocked() {
	l.checkExpiryLocked()
	l.safeUntil = time.Time{}
	for _, entry := range l.entries {
		l.shortenLocked(entry.safeUntil)
	}
}

func (l *Lease) deleteEntries(entries []*gatewaypb.LeasedEntry) error {
	if len(entries) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	request := &gatewaypb.ReleaseLeaseRequest{Keyspace: l.client.config.Keyspace, Entries: entries}
	if e, _ := l.client.callGateway(ctx, "ReleaseLease", request, new(gatewaypb.ReleaseLeaseResponse)); e != nil {
		e.Message = "the lease was not released, and its entries expire within its TTL: " + e.Message
		return e
	}
	return nil
}

func (l *Lease) renewSoon() {
	select {
	case l.overdue <- struct{}{}:
	default:
	}
}
