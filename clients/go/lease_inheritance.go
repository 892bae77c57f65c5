package skerry

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

// A write that keeps the expiry of a leased entry inherits its lease. The lease may not know yet that the entry was
// replaced, so the write reads the entry first, and commits only if the entry still has that revision. It then sets the
// lease's TTL, because steady writes would make every renewal miss the current revision.

func keepsExpiry(m *gatewaypb.Mutation) bool {
	_, isIncrement := m.Op.(*gatewaypb.Mutation_Increment)
	return m.KeepExpiry || isIncrement && m.TtlMs == 0
}

// inherit returns a copy of the mutation that keeps its entry in the lease.
func inherit(m *gatewaypb.Mutation, lease *Lease) mutation {
	leased := proto.CloneOf(m)
	leased.TtlMs, leased.KeepExpiry = uint64(lease.ttl.Milliseconds()), false
	return mutation{Mutation: leased, lease: lease, isInherited: true}
}

// listLeases returns the leases that may hold the entry of an encoded key.
func (c *Client) listLeases(key []byte) (leases []*Lease) {
	for one := range c.leases.Range {
		l := one.(*Lease)
		l.mu.Lock()
		if _, isKnown := l.entries[string(key)]; (isKnown || l.rewrites[string(key)] != nil) && l.ctx.Err() == nil {
			leases = append(leases, l)
		}
		l.mu.Unlock()
	}
	return leases
}

// findLease returns the lease that holds an entry that was read, or nil.
func (c *Client) findLease(ctx context.Context, key []byte, entry Entry) (*Lease, error) {
	if entry.Revision == 0 {
		return nil, nil
	}
	for _, lease := range c.listLeases(key) {
		if isHeld, err := lease.holds(ctx, string(key), entry); err != nil {
			return nil, err
		} else if isHeld {
			return lease, nil
		}
	}
	return nil, nil
}

// holds waits for the writes in flight, if one of them may have produced the entry.
func (l *Lease) holds(ctx context.Context, key string, entry Entry) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		known, r := Revision(l.entries[key].revision), l.rewrites[key]
		if known >= entry.Revision || r == nil {
			return known == entry.Revision, nil
		}
		if r.inFlight == 0 {
			// This write repeats one whose outcome is unknown.
			return !entry.ExpiresAt.IsZero() && r.mayHaveWritten(entry.Value), nil
		}
		if r.ended == nil {
			r.ended = make(chan struct{})
		}
		ended := r.ended
		l.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
		if l.mu.Lock(); ctx.Err() != nil {
			return false, interruptedError(ctx, nil)
		}
	}
}

// inheritLease reads the entry through the transaction, whose commit then validates it.
func (tx *Tx) inheritLease(m mutation) (mutation, error) {
	if !keepsExpiry(m.Mutation) {
		return m, nil
	}
	tx.mu.Lock()
	earlier, isLeased := tx.leased[string(m.Key)]
	tx.mu.Unlock()
	if isLeased {
		m = inherit(m.Mutation, earlier.lease)
		m.isInherited = earlier.isInherited
		return m, nil
	}
	c := tx.transaction.client
	if len(c.listLeases(m.Key)) == 0 {
		return m, nil
	}
	entry, err := tx.Get(RawKey(m.Key))
	if err != nil && !errors.Is(err, ErrNotFound) {
		return m, err
	}
	lease, err := c.findLease(tx.ctx, m.Key, entry)
	if lease == nil {
		return m, err
	}
	return inherit(m.Mutation, lease), nil
}

// listInheriting returns the indexes of the mutations that may inherit a lease.
func (a *Atomic) listInheriting() (indexes []int) {
	for i, m := range a.mutations {
		if keepsExpiry(m) && len(a.client.listLeases(m.Key)) > 0 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// commitInheriting adds a check for each of these mutations, and repeats the write until those checks pass.
func (a *Atomic) commitInheriting(ctx context.Context, indexes []int) (AtomicResult, error) {
	defer a.client.awaitTurn(ctx, a.mutations[indexes[0]].Key)()
	for {
		checked := a.clone()
		for _, i := range indexes {
			key := a.mutations[i].Key
			entry, err := a.client.Get(ctx, RawKey(key))
			if err != nil && !errors.Is(err, ErrNotFound) {
				return AtomicResult{}, err
			}
			if lease, err := a.client.findLease(ctx, key, entry); err != nil {
				return AtomicResult{}, err
			} else if lease != nil {
				m := inherit(a.mutations[i], lease)
				checked.mutations[i] = m.Mutation
				checked.leased.record(m)
			}
			checked.Check(RawKey(key), entry.Revision)
		}
		result, err := checked.send(ctx)
		result.FailedChecks = slices.DeleteFunc(result.FailedChecks, func(i int) bool { return i >= len(a.checks) })
		if err != nil || result.Applied || len(result.FailedChecks)+len(result.LostLocks) > 0 {
			return result, err
		}
	}
}

// awaitTurn queues the inheriting writes of a key, which would otherwise fail each other's checks. It also returns when
// ctx ends. The result ends the turn.
func (c *Client) awaitTurn(ctx context.Context, key []byte) func() {
	own := make(chan struct{})
	if previous, isBusy := c.inheriting.Swap(string(key), own); isBusy {
		select {
		case <-previous.(chan struct{}):
		case <-ctx.Done():
		}
	}
	return func() {
		c.inheriting.CompareAndDelete(string(key), own)
		close(own)
	}
}
