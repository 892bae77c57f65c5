package skerry

import (
	"context"
	"encoding/binary"
	"time"

	"skerry/internal/pb/kvpb"
)

// Get returns the entry of a key. If there is none, it returns [ErrNotFound] and an entry with revision 0,
// which [Atomic.Check] accepts.
func (c *Client) Get(ctx context.Context, key Key) (Entry, error) {
	op, err := newOperation(key)
	if err != nil {
		return Entry{}, err
	}
	defer op.recycle()
	if err := c.execute(ctx, op); err != nil {
		return Entry{}, err
	}
	if op.entry.Key = key; !op.entry.Exists() {
		return op.entry, notFoundError()
	}
	return op.entry, nil
}

// Put sets the value of a key. A []byte, a [Text], a [Counter] and a [Value] are stored as such, and any other
// value as JSON. Without a [TTL], the entry never expires.
func (c *Client) Put(ctx context.Context, key Key, value any, options ...WriteOption) (Revision, error) {
	stored, expiry, err := encodePut(value, options, false)
	if err != nil {
		return 0, err
	}
	mutation := keyMutation{kind: mutationSet, content: stored.Bytes, tag: stored.Tag, ttlMs: expiry.ttlMs}
	revision, _, err := c.write(ctx, key, &mutation, expiry.lease, false)
	return revision, err
}

// Delete removes a key. It succeeds whether or not the key exists.
func (c *Client) Delete(ctx context.Context, key Key) error {
	_, _, err := c.write(ctx, key, &keyMutation{kind: mutationDelete}, nil, false)
	return err
}

// Increment adds to a counter, which starts at 0, and returns its new value. Without a [TTL], the counter keeps
// its expiry and its lease. It fails with [ErrFailedPrecondition] if the entry is not a counter or if the sum overflows.
func (c *Client) Increment(ctx context.Context, key Key, by int64, options ...WriteOption) (int64, error) {
	expiry, err := collectCounterExpiry(options)
	if err != nil {
		return 0, err
	}
	if (expiry.keepsExisting || expiry.ttlMs == 0) && c.mayBeLeased(key) {
		return c.incrementLeased(ctx, key, by, options)
	}
	mutation := keyMutation{kind: mutationFold, content: encodeSum(by), ttlMs: expiry.ttlMs}
	if expiry.keepsExisting && expiry.ttlMs > 0 {
		mutation.kind = mutationFoldKeepingExpiry
	}
	_, findings, err := c.write(ctx, key, &mutation, expiry.lease, true)
	if err != nil {
		return 0, err
	}
	if len(findings) != 1 || len(findings[0].Counter) != 8 {
		return 0, missingCounterError()
	}
	return int64(binary.BigEndian.Uint64(findings[0].Counter)), nil
}

func (c *Client) mayBeLeased(key Key) bool {
	// A client without leases does not encode the key.
	for range c.leases.Range {
		encoded, err := appendKey(nil, key)
		return err == nil && len(c.listLeases(encoded)) > 0
	}
	return false
}

func (c *Client) incrementLeased(ctx context.Context, key Key, by int64, options []WriteOption) (int64, error) {
	result, err := c.Atomic().Increment(key, by, options...).Commit(ctx)
	if err != nil {
		return 0, err
	}
	if len(result.Results) != 1 {
		return 0, missingCounterError()
	}
	return result.Results[0].Counter, nil
}

func missingCounterError() *Error {
	return &Error{Code: ErrInternal, Message: "the store did not return the new value", MayBeApplied: true}
}

// write keeps its stack frame small. A call that outgrows the first 4 KiB of a new goroutine's stack costs several
// times as much, which matters when most calls are refused or queued.
func (c *Client) write(ctx context.Context, key Key, mutation *keyMutation, lease *Lease, wantsReport bool) (Revision, []*kvpb.Finding, error) {
	op, err := newOperation(key)
	if err != nil {
		return 0, nil, err
	}
	defer op.recycle()
	if err := c.checkNestedWrite(ctx); err != nil {
		return 0, nil, err
	}
	op.setMutation(mutation)
	op.wantsReport = wantsReport
	if lease != nil {
		err = c.executeLeased(ctx, op, mutation, lease)
	} else {
		err = c.execute(ctx, op)
	}
	if err != nil {
		return 0, nil, err
	}
	return Revision(op.written.Revision), op.written.Findings, nil
}

// executeLeased reports a write to its lease.
func (c *Client) executeLeased(ctx context.Context, op *operation, mutation *keyMutation, lease *Lease) error {
	value := Value{Tag: TagCounter}
	if mutation.kind == mutationSet {
		value = Value{mutation.tag, mutation.content}
	}
	finish, err := leasedKeys{string(op.key[hashBytes:]): {lease: lease, value: value}}.beginWrite(c)
	if err != nil {
		return err
	}
	err = c.execute(ctx, op)
	finish(Revision(op.written.Revision), err)
	return err
}

// WriteOption sets the expiry of an entry.
type WriteOption struct {
	ttl           time.Duration
	keepsExisting bool
	hasNoTTL      bool
	hasLease      bool
	lease         *Lease
}

// TTL makes the entry expire this long after the write.
func TTL(ttl time.Duration) WriteOption { return WriteOption{ttl: ttl} }

// NoTTL makes [Update] remove the expiry of the entry, and detach it from its lease.
func NoTTL() WriteOption { return WriteOption{hasNoTTL: true} }

// KeepTTL makes [Tx.Put] keep the expiry and the lease of an existing entry, as [Update] does by default. A new entry
// never expires.
func KeepTTL() WriteOption { return WriteOption{keepsExisting: true, hasNoTTL: true} }

// InitialTTL makes an entry expire this long after the write that creates it, as in a rate limit with fixed
// windows. An existing entry keeps its expiry and its lease. It applies to increments, [Update] and [Tx.Put].
func InitialTTL(ttl time.Duration) WriteOption { return WriteOption{ttl: ttl, keepsExisting: true} }

// WithLease makes the entry live for as long as the lease. A later write of this client that keeps the expiry
// also keeps the lease. Any other write detaches the entry.
func WithLease(lease *Lease) WriteOption { return WriteOption{hasLease: true, lease: lease} }

type expiry struct {
	ttlMs         uint64
	keepsExisting bool
	lease         *Lease
}

func collectExpiry(options []WriteOption) (e expiry, _ error) {
	for _, option := range options {
		switch {
		case option.hasLease && option.lease == nil:
			return e, invalidArgument("lease", "MISSING", "the lease is nil: check the error of Client.Lease")
		case option.hasLease:
			option.ttl = option.lease.ttl
		case e.lease != nil:
			return e, invalidArgument("lease", "CONTRADICTORY", "the lease sets the expiry: remove the option after WithLease")
		}
		if option.ttl < time.Millisecond && !option.hasNoTTL {
			return e, invalidArgument("ttl", "OUT_OF_RANGE", "the TTL is %v, and must be at least 1ms", option.ttl)
		}
		e = expiry{uint64(option.ttl.Milliseconds()), option.keepsExisting, option.lease}
	}
	return e, nil
}

func collectCounterExpiry(options []WriteOption) (expiry, error) {
	e, err := collectExpiry(options)
	if err == nil && len(options) > 0 && e == (expiry{}) {
		return e, invalidArgument("ttl", "CONTRADICTORY", "an increment cannot remove an expiry: pass NoTTL to Update")
	}
	return e, err
}

func encodePut(value any, options []WriteOption, isInTransaction bool) (Value, expiry, error) {
	e, err := collectExpiry(options)
	if err != nil {
		return Value{}, e, err
	}
	if e.keepsExisting && !isInTransaction {
		return Value{}, e, invalidArgument("ttl", "CONTRADICTORY", "this Put cannot keep an expiry: use TTL, or call Update")
	}
	stored, err := encodeValue(value)
	return stored, e, err
}
