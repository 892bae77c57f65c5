package skerry

import (
	"crypto/sha256"
	"maps"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// fingerprint identifies a value. The result of an increment is unknown, so all counters have the same one.
type fingerprint struct {
	tag    Tag
	digest [sha256.Size]byte
}

// anyValue stands for the values that exceed the limit, and matches every value.
var anyValue = fingerprint{tag: TagCounter, digest: [sha256.Size]byte{1}}

func (v Value) fingerprint() fingerprint {
	if v.Tag == TagCounter {
		return fingerprint{tag: TagCounter}
	}
	return fingerprint{v.Tag, sha256.Sum256(v.Bytes)}
}

// rewrites are the writes of one key that may give its entry a revision which the lease has not seen. An outdated
// entry stays in the lease, and its time keeps running, until none of them can be the cause.
type rewrites struct {
	inFlight int
	// ended is closed when the next write ends. It is nil unless a caller waits for that.
	ended chan struct{}
	// unconfirmed has the values of the writes that ended with an error, and when the last of each failed.
	unconfirmed map[fingerprint]time.Time
}

// supersede forgets the unconfirmed writes that a successful one, sent at this time, has replaced. A store may still
// be working on those that failed shortly before, so they are kept.
func (r *rewrites) supersede(sentAt time.Time) {
	sentAt = sentAt.Add(-attemptTimeoutMax)
	maps.DeleteFunc(r.unconfirmed, func(_ fingerprint, failedAt time.Time) bool { return !failedAt.After(sentAt) })
}

func (r *rewrites) endOne() {
	if r.inFlight--; r.ended != nil {
		close(r.ended)
		r.ended = nil
	}
}

func (r *rewrites) mayHaveWritten(value Value) bool {
	return !r.unconfirmed[anyValue].IsZero() || !r.unconfirmed[value.fingerprint()].IsZero()
}

// endWrite takes the revision of a write, or 0 and its error.
type endWrite func(Revision, error)

// beginWrite reserves room for the keys of a write. A new entry that a failed write has created anyway expires by
// itself.
func (l *Lease) beginWrite(values map[string]Value) (endWrite, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.checkExpiryLocked(); l.ctx.Err() != nil {
		const message = "the lease has ended: create a new one and write its entries again"
		return nil, &Error{Code: ErrFailedPrecondition, Message: message, Details: map[string]string{"reason": "LEASE_OVER"}}
	}
	added := 0
	for key := range values {
		if _, isKnown := l.entries[key]; !isKnown {
			added++
		}
	}
	if len(l.entries)+l.adding+added > leaseEntriesMax {
		// A renewal drops the entries that were deleted, so that a retry can succeed.
		l.renewSoon()
		return nil, invalidArgument("lease", "LEASE_FULL", "a lease can have %d entries: use several leases", leaseEntriesMax)
	}
	l.adding += added
	for key := range values {
		if l.rewrites[key] == nil {
			l.rewrites[key] = &rewrites{unconfirmed: map[fingerprint]time.Time{}}
		}
		l.rewrites[key].inFlight++
	}
	sentAt := time.Now()
	return func(revision Revision, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.adding -= added
		if revision != 0 {
			l.retainLocked(values, revision, sentAt)
		} else if err != nil {
			// No error counts as proof: a wrong "not applied" would let an entry expire under a lease that is held.
			l.addUnconfirmedLocked(values)
		}
		for key := range values {
			l.rewrites[key].endOne()
			if l.settleLocked(key) {
				l.renewSoon()
			}
		}
	}, nil
}

func (l *Lease) retainLocked(values map[string]Value, revision Revision, sentAt time.Time) {
	written := leasedEntry{revision: uint64(revision), safeUntil: sentAt.Add(l.safeFor)}
	if l.ctx.Err() != nil {
		var late []*gatewaypb.LeasedEntry
		for key := range values {
			late = append(late, &gatewaypb.LeasedEntry{Key: []byte(key), Revision: written.revision})
		}
		go func() {
			if err := l.deleteEntries(late); err != nil {
				l.client.config.Logger.Warn("skerry: a write outlasted its lease", "error", err)
			}
		}()
		return
	}
	wasOutdated := false
	for key := range values {
		if l.entries[key].revision < written.revision {
			wasOutdated = wasOutdated || l.entries[key].isOutdated
			l.entries[key] = written
		}
		l.rewrites[key].supersede(sentAt)
	}
	if wasOutdated {
		l.updateExpiryLocked()
	}
	l.shortenLocked(written.safeUntil)
	// The response was slow, so a renewal is already due.
	if time.Until(written.safeUntil) <= l.safeFor-l.ttl/renewalsPerTTL {
		l.renewSoon()
	}
}

func (l *Lease) addUnconfirmedLocked(values map[string]Value) {
	for key, value := range values {
		unconfirmed := l.rewrites[key].unconfirmed
		if len(unconfirmed) < leaseUnconfirmedWritesMax {
			unconfirmed[value.fingerprint()] = time.Now()
		} else {
			unconfirmed[anyValue] = time.Now()
		}
	}
}

// settleLocked forgets what the lease no longer needs of a key. It returns whether the entry is outdated, so that
// the deadline of the lease may depend on the next renewal.
func (l *Lease) settleLocked(key string) bool {
	entry, isKnown := l.entries[key]
	if r := l.rewrites[key]; r == nil || r.inFlight == 0 && (!isKnown || len(r.unconfirmed) == 0) {
		delete(l.rewrites, key)
		if entry.isOutdated {
			delete(l.entries, key)
		}
	}
	return entry.isOutdated
}

// dropReplaced reads the outdated entries with unconfirmed writes, and drops those that have none of their values.
// The others stay outdated until they are written again, because another client may have written an equal value.
func (l *Lease) dropReplaced() {
	request := &gatewaypb.GetManyRequest{Keyspace: l.client.config.Keyspace}
	l.mu.Lock()
	for key, r := range l.rewrites {
		if l.entries[key].isOutdated && len(r.unconfirmed) > 0 {
			request.Keys = append(request.Keys, []byte(key))
		}
	}
	l.mu.Unlock()
	if len(request.Keys) == 0 {
		return
	}
	var response gatewaypb.GetManyResponse
	if _, ok := l.call("GetMany", request, &response); !ok {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, result := range response.Results[:min(len(response.Results), len(request.Keys))] {
		key, found := string(request.Keys[i]), result.GetEntry()
		entry, r := l.entries[key], l.rewrites[key]
		// The entry was written again meanwhile.
		if !entry.isOutdated {
			continue
		}
		value := Value{Tag(found.GetTag()), found.GetValue()}
		if !r.mayHaveWritten(value) || found.GetExpiresAtMs() == 0 {
			clear(r.unconfirmed)
			l.settleLocked(key)
			// The next round extends the lease, and reads the entries that did not fit into this response.
			l.renewSoon()
		}
	}
}

// leasedValue is what a write stores under a lease. An increment stores any counter.
type leasedValue struct {
	lease       *Lease
	value       Value
	isInherited bool
}

// leasedKeys has each encoded key that a write attaches to a lease.
type leasedKeys map[string]leasedValue

func (k leasedKeys) record(m mutation) {
	if m.lease == nil {
		delete(k, string(m.Key))
	} else if put, isPut := m.Op.(*gatewaypb.Mutation_Put); isPut {
		k[string(m.Key)] = leasedValue{m.lease, Value{Tag(m.Tag), put.Put}, m.isInherited}
	} else {
		k[string(m.Key)] = leasedValue{m.lease, Value{Tag: TagCounter}, m.isInherited}
	}
}

// beginWrite calls [Lease.beginWrite] for each of the leases.
func (k leasedKeys) beginWrite(c *Client) (endWrite, error) {
	byLease, isNamed := map[*Lease]map[string]Value{}, map[*Lease]bool{}
	for key, one := range k {
		if one.lease.client != c {
			return nil, invalidArgument("lease", "OTHER_CLIENT", "a write can use only the leases of its own client")
		}
		if byLease[one.lease] == nil {
			byLease[one.lease] = map[string]Value{}
		}
		byLease[one.lease][key] = one.value
		isNamed[one.lease] = isNamed[one.lease] || !one.isInherited
	}
	var begun []endWrite
	end := func(revision Revision, err error) {
		for _, endOne := range begun {
			endOne(revision, err)
		}
	}
	for lease, values := range byLease {
		endOne, err := lease.beginWrite(values)
		if err != nil && !isNamed[lease] && lease.ctx.Err() != nil {
			// The caller did not ask for the lease that has just ended. The entries expire within its TTL.
			continue
		} else if err != nil {
			end(0, nil)
			return nil, err
		}
		begun = append(begun, endOne)
	}
	return end, nil
}
