package skerry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

// Atomic collects checks and mutations, in any number of shards. It can change each key once, and is not safe
// for concurrent use. Commit reports the first invalid argument.
type Atomic struct {
	client    *Client
	checks    []*gatewaypb.Check
	holding   []*gatewaypb.HeldLock
	mutations []*gatewaypb.Mutation
	err       error
}

// AtomicResult is the outcome of an atomic write.
type AtomicResult struct {
	// Applied is false if a check failed or a lock was not held. The write then had no effect.
	Applied  bool
	Revision Revision
	// FailedChecks and LostLocks count the calls of Check and of Holding from 0. Others may have failed too.
	FailedChecks, LostLocks []int
	// Results has an element for each mutation, if the write was applied.
	Results []MutationResult
}

// MutationResult is the result of one mutation of an atomic write.
type MutationResult struct {
	// Found says whether the entry existed before a Delete or an Increment.
	Found bool
	// Counter is the new value after an Increment.
	Counter int64
}

// Atomic begins a write whose mutations are applied together, and only if all of its checks pass.
func (c *Client) Atomic() *Atomic { return &Atomic{client: c} }

// Check requires that the entry has this revision. Revision 0 requires that the entry does not exist.
func (a *Atomic) Check(key Key, revision Revision) *Atomic {
	a.checks = append(a.checks, &gatewaypb.Check{Key: a.encodeKey(key), Revision: uint64(revision)})
	return a
}

// Holding requires that the lock is still held when the write is applied. The stores check its fencing token.
func (a *Atomic) Holding(lock *Lock) *Atomic {
	if lock == nil || lock.client.config.Keyspace != a.client.config.Keyspace {
		a.err = cmp.Or[error](a.err, invalidArgument("lock", "WRONG_KEYSPACE", "Holding needs a lock of the same keyspace"))
		return a
	}
	a.holding = append(a.holding, &gatewaypb.HeldLock{Name: lock.name, Token: lock.token})
	return a
}

// Put sets a value, like [Client.Put].
func (a *Atomic) Put(key Key, value any, options ...WriteOption) *Atomic {
	stored, expiry, err := encodePut(value, options)
	put := &gatewaypb.Mutation_Put{Put: bytes.Clone(stored.Bytes)}
	return a.add(key, &gatewaypb.Mutation{Op: put, Tag: uint32(stored.Tag), TtlMs: expiry.ttlMs}, err)
}

// Delete removes a key, like [Client.Delete].
func (a *Atomic) Delete(key Key) *Atomic {
	return a.add(key, &gatewaypb.Mutation{Op: &gatewaypb.Mutation_Delete{Delete: true}}, nil)
}

// Increment adds to a counter, like [Client.Increment].
func (a *Atomic) Increment(key Key, by int64, options ...WriteOption) *Atomic {
	expiry, err := collectExpiry(options)
	increment := &gatewaypb.Mutation_Increment{Increment: by}
	return a.add(key, &gatewaypb.Mutation{Op: increment, TtlMs: expiry.ttlMs, KeepExpiry: expiry.keepsExisting}, err)
}

func (a *Atomic) add(key Key, mutation *gatewaypb.Mutation, err error) *Atomic {
	mutation.Key = a.encodeKey(key)
	a.mutations, a.err = append(a.mutations, mutation), cmp.Or(a.err, err)
	return a
}

func (a *Atomic) encodeKey(key Key) []byte {
	encoded, err := appendKey(nil, key)
	a.err = cmp.Or(a.err, err)
	return encoded
}

// Commit sends the write. A failed check is not an error, so the caller must test [AtomicResult.Applied]. Each
// call of Commit is a new write, which its own retries apply at most once.
func (a *Atomic) Commit(ctx context.Context) (AtomicResult, error) {
	if a.err != nil {
		return AtomicResult{}, a.err
	}
	ctx, cancel := a.client.withTimeout(ctx)
	defer cancel()
	ctx, cancelRetries := context.WithTimeout(ctx, atomicRetryMax)
	defer cancelRetries()
	request := &gatewaypb.WriteRequest{
		Keyspace:       a.client.config.Keyspace,
		Checks:         a.checks,
		Holding:        a.holding,
		Mutations:      a.mutations,
		IdempotencyKey: rand.Text(),
	}
	if size := proto.Size(request); size > messageBytesMax {
		return AtomicResult{}, invalidArgument("request", "BATCH_TOO_LARGE", "the write has %d bytes: divide it into several", size)
	}
	var response gatewaypb.WriteResponse
	if e, mayBeApplied := a.client.callGateway(ctx, "Write", request, &response); mayBeApplied {
		return AtomicResult{}, afterUncertainAttempt(e)
	} else if e != nil {
		return AtomicResult{}, e
	}
	result := AtomicResult{Applied: response.Applied, Revision: Revision(response.Revision)}
	result.FailedChecks, result.LostLocks = toInts(response.FailedChecks), toInts(response.LostLocks)
	for _, one := range response.Results {
		result.Results = append(result.Results, MutationResult{one.Found, one.Counter})
	}
	return result, nil
}

func toInts(indexes []uint32) (ints []int) {
	for _, index := range indexes {
		ints = append(ints, int(index))
	}
	return ints
}
