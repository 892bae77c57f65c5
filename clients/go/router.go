package skerry

import (
	"container/list"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"skerry/internal/pb/kvpb"
)

// operation is a get, or a write to one shard. The caller's goroutine takes it through all of its attempts.
type operation struct {
	// key has the user key after hashBytes free bytes, and sortKey is a part of it.
	key, sortKey []byte
	// mutation and then content form an encoded Mutation. A get has neither. content may belong to the caller.
	mutation, content []byte
	mutationBuffer    []byte
	wantsReport       bool
	// atomicKeys has all keys of an atomic write. mutation then has the encoded fields of its WriteCommand. If the
	// keys are in several shards, the operation ends with an empty result.
	atomicKeys [][]byte
	isFence    bool
	deadline   time.Time
	keyspace   *keyspace
	// isContinued marks a later request of a transaction. It is not shed, because that would waste the earlier ones.
	isContinued bool
	// beginsTransaction marks the first read of a transaction.
	beginsTransaction bool
	// lane is where the operation has had a slot since enteredAt, or nil.
	lane      *lane
	enteredAt time.Time

	sessionID uint64
	ticket    ticket
	// mayBeApplied is set once an attempt of a write has ended with an unknown outcome.
	mayBeApplied bool

	// The route and the store of the current attempt.
	route   *route
	storeID uint64
	// The batch stream's mutex guards the following six fields.
	queued    *list.Element
	id        uint64
	sentAt    time.Time
	isStalled bool
	// queuedAt is set if the operation has joined a long queue.
	queuedAt    time.Time
	respondedAt time.Time
	outcome     chan *failure

	// The result of a get and of a write.
	entry   Entry
	written kvpb.WriteResult
}

var operations = sync.Pool{New: func() any {
	return &operation{key: make([]byte, hashBytes, 64), mutationBuffer: make([]byte, 0, 64), outcome: make(chan *failure, 1)}
}}

func newOperation(key Key) (*operation, error) {
	op := operations.Get().(*operation)
	var err error
	op.key, err = appendKey(op.key[:hashBytes], key)
	return op, err
}

func (op *operation) recycle() {
	*op = operation{key: op.key, mutationBuffer: op.mutationBuffer, outcome: op.outcome}
	operations.Put(op)
}

// fitsRoute says whether all keys are in the shard of the current attempt.
func (op *operation) fitsRoute() bool {
	buffer := make([]byte, hashBytes, 64)
	for _, key := range op.atomicKeys[1:] {
		buffer = append(buffer[:hashBytes], key...)
		if !op.route.contains(op.keyspace.sortKey(buffer)) {
			return false
		}
	}
	return true
}

func (op *operation) leaveLane(isServed bool) {
	if op.lane != nil {
		// A smaller window would not shorten the time for which this goroutine has waited to run.
		latency := op.respondedAt.Sub(op.enteredAt)
		if latency <= 0 {
			latency = time.Since(op.enteredAt)
		}
		op.lane.leave(latency, isServed)
		op.lane = nil
	}
}

// becomeFence replaces an atomic write with an unknown outcome by one that has its sequence number and always
// fails. The shard returns the result of the original, or else records that it must never be applied. After a
// split, both halves can do so.
func (op *operation) becomeFence() {
	op.mutation, op.atomicKeys, op.isFence = encodeFence(op.atomicKeys[0]), op.atomicKeys[:1], true
}

// execute runs an operation until it succeeds, fails permanently or runs out of time.
func (c *Client) execute(ctx context.Context, op *operation) error {
	e := c.budget.take(func() *lane {
		k := c.keyspace.Load()
		if r := k.find(k.sortKey(op.key)); r != nil {
			return r.lanes.open(&c.budget, op.mutation != nil)
		}
		return nil
	})
	if e == nil {
		e = c.retry(ctx, op)
	}
	c.session.finish(&op.ticket)
	// A final rejection, such as a failed precondition, is a service too.
	op.leaveLane(e == nil || !e.Retryable && ctx.Err() == nil && time.Now().Before(op.deadline))
	c.budget.calls.Add(-1)
	if e.isShed() && rand.IntN(shedPauseDivisor) == 0 {
		if pause := min(shedPause, time.Until(op.deadline)); ctx.Done() == nil {
			// This needs no timer and no channel. The call has ended, so it need not notice Close.
			time.Sleep(pause)
		} else {
			sleep(ctx, nil, pause)
		}
	}
	switch {
	case e == nil:
		return nil
	case op.mayBeApplied:
		return afterUncertainAttempt(e)
	default:
		return e
	}
}

func (c *Client) retry(ctx context.Context, op *operation) *Error {
	now := time.Now()
	var hasDeadline bool
	if op.deadline, hasDeadline = ctx.Deadline(); !hasDeadline {
		op.deadline = now.Add(c.config.Timeout)
	}
	var last error
	for redirects, backoffs := 0, 0; ; now = time.Now() {
		if c.ctx.Err() != nil {
			return closedError()
		}
		if ctx.Err() != nil || !now.Before(op.deadline) {
			return interruptedError(ctx, last)
		}
		if e := c.prepare(ctx, op); e != nil {
			return e
		}
		if op.route = op.keyspace.find(op.sortKey); op.route == nil {
			op.route, now = op.keyspace.fetchRoute(ctx, op.sortKey, op.deadline), time.Now()
		}
		if op.route != nil {
			if op.atomicKeys != nil && !op.fitsRoute() {
				if !op.mayBeApplied {
					return nil
				}
				op.becomeFence()
			}
			if isReady, e := c.admit(ctx, op, now); e != nil {
				return e
			} else if !isReady {
				continue
			}
		}
		f := c.attempt(ctx, op)
		if f == nil {
			return nil
		}
		if f == shedFailure {
			return shedError()
		}
		rule := retryTable[f.kind]
		if op.storeID == 0 {
			last = f.toError()
		} else if last == nil || ctx.Err() == nil {
			last = fmt.Errorf("store %d: %s: %s", op.storeID, f.kind, f.message)
		}
		if f.kind == sessionExpired && !op.mayBeApplied {
			// No attempt was applied, but the shard's watermark has passed the number. A new one will do.
			rule = retryRule{action: backOff, certain: true}
		} else if f.kind == sessionExpired && op.atomicKeys != nil && !op.isFence {
			// A shard also responds so if an earlier attempt has failed a check that would now pass.
			op.becomeFence()
			continue
		}
		op.mayBeApplied = op.mutation != nil && (op.mayBeApplied || !rule.certain) && !f.isCounterError()
		if !op.mayBeApplied {
			c.session.finish(&op.ticket)
		}
		if f.kind == keyLocked && !op.mayBeApplied {
			// The shard serves its other keys meanwhile.
			op.leaveLane(true)
		}
		if rule.action == fail {
			return f.toError()
		}
		if ctx.Err() != nil || time.Now().After(op.deadline) {
			continue
		}
		if rule.action == redirect || rule.action == refresh {
			learnRoutes(op, f)
			if redirects++; redirects <= redirectsMax && c.hasBetterRoute(op, f) {
				continue
			}
			op.keyspace.requestLookup(op.sortKey)
		}
		delay := backoffDelay(backoffs)
		if busy := f.reply.GetServerIsBusy(); busy != nil {
			retryAfter := time.Duration(busy.RetryAfterMs) * time.Millisecond
			if !op.mayBeApplied && time.Until(op.deadline) <= retryAfter {
				return f.toError()
			}
			delay = max(delay, retryHint(f.reply))
		}
		sleep(ctx, c.ctx.Done(), min(delay, time.Until(op.deadline)))
		redirects, backoffs = 0, backoffs+1
	}
}

// prepare gives an operation what it needs from placement: its keyspace, and a session if it is a write.
func (c *Client) prepare(ctx context.Context, op *operation) (e *Error) {
	k := c.keyspace.Load()
	op.sessionID = c.sessionID.Load()
	if needsSession := op.mutation != nil && op.sessionID == 0; needsSession || k.isDropped.Load() {
		ctx, cancel := context.WithDeadline(ctx, op.deadline)
		defer cancel()
		if needsSession {
			op.sessionID, e = c.openSession(ctx)
		}
		if e == nil && k.isDropped.Load() {
			k, e = c.openKeyspace(ctx, k)
		}
		if e != nil {
			return e
		}
	}
	if k != op.keyspace {
		// The new keyspace may have been restored from a backup that contains the write.
		if op.mayBeApplied {
			return &Error{Code: ErrKeyspaceNotFound, Message: "the keyspace was dropped and created again"}
		}
		op.keyspace, op.sortKey = k, k.sortKey(op.key)
	}
	return nil
}

// openSession returns the session's id. Concurrent callers share one request for it.
func (c *Client) openSession(ctx context.Context) (uint64, *Error) {
	select {
	case c.sessionRequest <- struct{}{}:
		defer func() { <-c.sessionRequest }()
	case <-ctx.Done():
		return 0, interruptedError(ctx, fmt.Errorf("the first write needs a session, and placement has not provided one"))
	}
	if c.sessionID.Load() == 0 {
		id, e := c.allocateSession(ctx)
		if e != nil {
			return 0, e
		}
		c.sessionID.Store(id)
	}
	return c.sessionID.Load(), nil
}

func (c *Client) allocateSession(ctx context.Context) (uint64, *Error) {
	var response kvpb.AllocateIdsResponse
	request := &kvpb.AllocateIdsRequest{ClusterId: c.clusterID, Count: 1, Session: true}
	if e := c.placement.call(ctx, "AllocateIds", request, &response); e != nil {
		return 0, e
	}
	return response.FirstId, nil
}

// admit gives an operation a slot in the lane of its route, and a write its sequence number. It returns false after
// a wait, during which the route may have changed.
func (c *Client) admit(ctx context.Context, op *operation, now time.Time) (isReady bool, e *Error) {
	// A numbered write must not queue again, because the writes ahead of it may be waiting for its outcome.
	if l := op.route.lanes.open(&c.budget, op.mutation != nil); l != op.lane && !op.mayBeApplied {
		if !op.isContinued && l.refusesAtOnce(now, op.deadline) || c.stores.refusesAtOnce(op, now) {
			return false, shedError()
		}
		if op.beginsTransaction && op.route.lanes.open(&c.budget, true).refusesTransaction(now, op.deadline) {
			return false, shedError()
		}
		op.leaveLane(true)
		if op.enteredAt, e = l.enter(ctx, now, op.deadline, op.isContinued); e != nil {
			return false, e
		}
		if op.lane = l; op.enteredAt.After(now) {
			return false, nil
		}
	}
	if op.mutation == nil {
		return true, nil
	}
	results := 0
	if op.wantsReport {
		results = len(op.atomicKeys)
	}
	isReady, blocker := c.session.beginAttempt(&op.ticket, op.route.writes, op.sortKey, results, now)
	if blocker != nil {
		sleep(ctx, blocker, op.deadline.Sub(now))
	}
	return isReady, nil
}

// attempt sends the operation to the store that should serve it. The result is nil if it has succeeded.
func (c *Client) attempt(ctx context.Context, op *operation) *failure {
	var target *store
	if op.route != nil {
		target = c.stores.chooseFor(op.route, op.storeID)
	}
	if target == nil {
		op.route, op.storeID = nil, 0
		if problem := op.keyspace.problem.Load(); problem != nil {
			return &failure{kind: unreachable, message: "the key has no route: " + problem.Message}
		}
		return &failure{kind: unreachable, message: "placement has not provided a route for the key"}
	}
	op.storeID = target.id
	stream, err := target.openBatchStream(ctx, op.deadline, c.clusterID)
	if err != nil {
		return &failure{kind: unreachable, message: err.Error()}
	}
	f := stream.attempt(ctx, op)
	if f == nil && op.route.leader != target.id {
		op.keyspace.invalidateLeader(op.route.shardID, op.sortKey, op.route.leader)
		op.keyspace.applyLeader(op.route.shardID, op.sortKey, target.id, op.route.term)
	}
	return f
}

// learnRoutes updates the route cache from an attempt that went to the wrong store or had a stale route.
func learnRoutes(op *operation, f *failure) {
	if op.route == nil {
		return
	}
	k, shardID := op.keyspace, op.route.shardID
	leader, term := uint64(0), op.route.term
	switch detail := f.reply.GetDetail().(type) {
	case *kvpb.Error_EpochNotMatch:
		for _, shard := range detail.EpochNotMatch.GetCurrentShards() {
			if shard.KeyspaceId == k.id {
				k.applyShard(shard)
			}
		}
		// A replica that is behind the client's route is not the leader.
		if now := k.find(op.sortKey); now == nil || !now.hasEpochOf(op.route) {
			return
		}
	case *kvpb.Error_KeyNotInShard:
		k.evict(op.route, op.sortKey)
	case *kvpb.Error_NotLeader:
		leader, term = detail.NotLeader.GetLeaderStoreId(), detail.NotLeader.GetTerm()
	case *kvpb.Error_Undetermined:
		leader = detail.Undetermined.GetLeaderStoreId()
	}
	k.invalidateLeader(shardID, op.sortKey, op.storeID)
	if leader != op.storeID {
		k.applyLeader(shardID, op.sortKey, leader, term)
	}
}

// hasBetterRoute says whether an immediate retry is worthwhile.
func (c *Client) hasBetterRoute(op *operation, f *failure) bool {
	now := op.keyspace.find(op.sortKey)
	if now == nil || op.route == nil {
		return false
	}
	if !now.hasEpochOf(op.route) {
		return true
	}
	next := c.stores.chooseFor(now, op.storeID)
	return next != nil && next.id != op.storeID && !next.isLost() && (next.id == now.leader || f.reply == nil)
}
