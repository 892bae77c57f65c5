package skerry

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"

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
	messages  []*gatewaypb.NewMessage
	leased    leasedKeys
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
func (c *Client) Atomic() *Atomic { return &Atomic{client: c, leased: leasedKeys{}} }

// Check requires that the entry has this revision. Revision 0 requires that the entry does not exist.
func (a *Atomic) Check(key Key, revision Revision) *Atomic {
	a.checks = append(a.checks, &gatewaypb.Check{Key: a.encodeKey(key), Revision: uint64(revision)})
	return a
}

// Holding requires that the lock is still held when the write is applied. The stores check its fencing token.
func (a *Atomic) Holding(lock *Lock) *Atomic {
	held, err := a.client.encodeHeldLock(lock)
	a.holding, a.err = append(a.holding, held), cmp.Or(a.err, err)
	return a
}

func (c *Client) encodeHeldLock(lock *Lock) (*gatewaypb.HeldLock, error) {
	if lock == nil || lock.client.config.Keyspace != c.config.Keyspace {
		return nil, invalidArgument("lock", "WRONG_KEYSPACE", "Holding needs a lock of the same keyspace")
	}
	return &gatewaypb.HeldLock{Name: lock.name, Token: lock.token}, nil
}

// Put sets a value, like [Client.Put].
func (a *Atomic) Put(key Key, value any, options ...WriteOption) *Atomic {
	return a.add(putMutation(key, value, options, false))
}

// Delete removes a key, like [Client.Delete].
func (a *Atomic) Delete(key Key) *Atomic { return a.add(deleteMutation(key)) }

// Increment adds to a counter, like [Client.Increment].
func (a *Atomic) Increment(key Key, by int64, options ...WriteOption) *Atomic {
	return a.add(incrementMutation(key, by, options))
}

// Enqueue adds a message to a queue if the write is applied. A write can have up to 1,000 messages.
func (a *Atomic) Enqueue(queue *Queue, value any, options ...EnqueueOption) *Atomic {
	if a.err = cmp.Or(a.err, queue.checkClient(a.client, "queue")); a.err == nil {
		var message *gatewaypb.NewMessage
		message, a.err = queue.newMessage(value, options)
		a.messages = append(a.messages, message)
	}
	return a
}

func (a *Atomic) add(m mutation, err error) *Atomic {
	if a.err = cmp.Or(a.err, err); err == nil {
		a.mutations = append(a.mutations, m.Mutation)
		a.leased.record(m)
	}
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
	if len(a.mutations)+len(a.messages) > 0 {
		if err := a.client.checkNestedWrite(ctx); err != nil {
			return AtomicResult{}, err
		}
	}
	ctx, cancel := a.client.withTimeout(ctx)
	defer cancel()
	ctx, cancelRetries := context.WithTimeout(ctx, atomicRetryMax)
	defer cancelRetries()
	if indexes := a.listInheriting(); len(indexes) > 0 {
		return a.commitInheriting(ctx, indexes)
	}
	return a.send(ctx)
}

func (a *Atomic) clone() *Atomic {
	cloned := *a
	cloned.checks, cloned.mutations, cloned.leased = slices.Clone(a.checks), slices.Clone(a.mutations), maps.Clone(a.leased)
	return &cloned
}

func (a *Atomic) send(ctx context.Context) (AtomicResult, error) {
	request := &gatewaypb.WriteRequest{
		Keyspace:  a.client.config.Keyspace,
		Checks:    a.checks,
		Holding:   a.holding,
		Mutations: a.mutations,
	}
	withMessages := &gatewaypb.WriteAndEnqueueRequest{Write: request, Messages: a.messages}
	if size := proto.Size(withMessages); size > messageBytesMax {
		return AtomicResult{}, invalidArgument("request", "BATCH_TOO_LARGE", "the write has %d bytes: divide it into several", size)
	}
	nowMs, e := a.client.dateMessages(ctx, a.messages)
	if e != nil {
		return AtomicResult{}, e
	}
	finish, err := a.leased.beginWrite(a.client)
	if err != nil {
		return AtomicResult{}, err
	}
	response, err := a.client.sendCommit(ctx, planCommit(request, a.messages, nowMs))
	if response == nil && err == nil {
		response, err = a.sendWithRecord(ctx, withMessages)
	}
	if finish(Revision(response.GetRevision()), err); err != nil {
		return AtomicResult{}, err
	}
	a.client.contended.recordFailures(a.checks, response.FailedChecks)
	result := AtomicResult{Applied: response.Applied, Revision: Revision(response.Revision)}
	result.FailedChecks, result.LostLocks = toInts(response.FailedChecks), toInts(response.LostLocks)
	for _, one := range response.Results {
		result.Results = append(result.Results, MutationResult{one.Found, one.Counter})
	}
	return result, nil
}

// sendWithRecord uses the older call if it can, because every store has that.
func (a *Atomic) sendWithRecord(ctx context.Context, request *gatewaypb.WriteAndEnqueueRequest) (*gatewaypb.WriteResponse, error) {
	request.Write.IdempotencyKey = rand.Text()
	var response gatewaypb.WriteAndEnqueueResponse
	var e *Error
	var mayBeApplied bool
	if len(request.Messages) == 0 {
		response.Write = new(gatewaypb.WriteResponse)
		e, mayBeApplied = a.client.callGateway(ctx, "Write", request.Write, response.Write)
	} else {
		e, mayBeApplied = a.client.callGateway(ctx, "WriteAndEnqueue", request, &response)
	}
	if mayBeApplied {
		return nil, afterUncertainAttempt(e)
	} else if e != nil {
		return nil, e
	}
	return cmp.Or(response.Write, new(gatewaypb.WriteResponse)), nil
}

func toInts(indexes []uint32) (ints []int) {
	for _, index := range indexes {
		ints = append(ints, int(index))
	}
	return ints
}
