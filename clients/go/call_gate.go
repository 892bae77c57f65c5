package skerry

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// callGate bounds the calls of the Gateway service that one store works on, and queues the others in order. A call
// costs a store much even if it is refused there, and thousands at once would delay the renewals of this client.
//
// The bound follows the mean latency of the served calls. It is twice the running calls while that is low, so that
// calls that wait for an unavailable shard do not hold up the others. It is half of them while that is high.
type callGate struct {
	mutex   sync.Mutex
	shedder loadShedder
	waiting list.List
	running int
	// limit counts only above limitMin.
	limit, limitMin int
	// The latencies are those of the calls that were served since the limit was decided.
	latencySum        time.Duration
	latencyCount      int
	decidedAt, doneAt time.Time
	isWatching        bool
}

// newCallGate returns a gate at which callsMin calls may always run, and as many may always wait.
func newCallGate(callsMin int) *callGate {
	return &callGate{limitMin: callsMin, shedder: loadShedder{waitingMin: callsMin}}
}

type gateWaiter struct {
	queuedAt time.Time
	timeout  time.Duration
	// element is nil once the waiter has been told whether it is admitted.
	element    *list.Element
	isAdmitted chan bool
}

// enter waits until a call may begin. ctx must have a deadline. leave says whether the store has served the call,
// and only its first use counts.
func (g *callGate) enter(ctx context.Context, conn *connection) (leave func(isServed bool), _ *Error) {
	deadline, _ := ctx.Deadline()
	g.mutex.Lock()
	now := time.Now()
	w := &gateWaiter{queuedAt: now, timeout: deadline.Sub(now), isAdmitted: make(chan bool, 1)}
	if g.waiting.Len() > 0 && !g.shedder.admits(w.timeout, g.waiting.Len(), g.running, now) {
		g.shedder.recordDropped(now)
		g.mutex.Unlock()
		return nil, shedError()
	}
	w.element = g.waiting.PushBack(w)
	g.admitWaiters(now)
	g.mutex.Unlock()

	var e *Error
	select {
	case isAdmitted := <-w.isAdmitted:
		if !isAdmitted {
			return nil, shedError()
		}
		var once sync.Once
		began := time.Now()
		return func(isServed bool) { once.Do(func() { g.leave(began, isServed) }) }, nil
	case <-ctx.Done():
		e = interruptedError(ctx, nil)
	case <-conn.ctx.Done():
		e = &Error{Code: "STORE_UNAVAILABLE", Message: context.Cause(conn.ctx).Error(), Retryable: true}
	}
	g.withdraw(w)
	return nil, e
}

func (g *callGate) withdraw(w *gateWaiter) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	now := time.Now()
	if w.element != nil {
		g.waiting.Remove(w.element)
		g.shedder.recordDropped(now)
	} else if <-w.isAdmitted {
		g.running--
		g.admitWaiters(now)
	}
}

func (g *callGate) leave(began time.Time, isServed bool) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	now := time.Now()
	if g.doneAt = now; isServed {
		g.shedder.recordServed(1, now)
		g.observe(began, now)
	}
	g.running--
	g.admitWaiters(now)
}

func (g *callGate) observe(began, now time.Time) {
	g.latencySum += now.Sub(began)
	if g.latencyCount++; now.Sub(g.decidedAt) < overloadInterval {
		return
	}
	if mean := g.latencySum / time.Duration(g.latencyCount); mean > gateLatencyTarget {
		g.limit = g.running / 2
	} else if mean < gateLatencyTarget/2 {
		g.limit = 2 * g.running
	}
	g.latencySum, g.latencyCount, g.decidedAt = 0, 0, now
}

// admitWaiters requires the mutex.
func (g *callGate) admitWaiters(now time.Time) {
	for g.waiting.Len() > 0 && g.running < min(max(g.limit, g.limitMin), gateCallsMax) {
		w := g.waiting.Remove(g.waiting.Front()).(*gateWaiter)
		isDropped := g.shedder.hasWaitedTooLong(w.timeout, now.Sub(w.queuedAt), g.waiting.Len())
		if w.element = nil; isDropped {
			g.shedder.recordDropped(now)
		} else {
			g.running++
		}
		w.isAdmitted <- !isDropped
	}
	if g.waiting.Len() > 0 && !g.isWatching {
		g.isWatching = true
		time.AfterFunc(gateLatencyTarget, g.checkProgress)
	}
}

// checkProgress raises the limit if no call has ended lately. A busy store would have finished some, so they are
// waiting for something else.
func (g *callGate) checkProgress() {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	now := time.Now()
	if g.isWatching = false; now.Sub(g.doneAt) >= gateLatencyTarget {
		g.limit = 2 * g.running
	}
	g.admitWaiters(now)
}

type gatedAttempt = func(target *store, conn *connection, leave func(isServed bool)) error

// failOverQueued is like failOverGated, but first waits in the call's lane.
func (c *Client) failOverQueued(ctx context.Context, dependencies []string, hotKey []byte, attempt gatedAttempt) (*Error, bool) {
	pass, e := c.gatewayLanes.enter(ctx, dependencies, hotKey)
	if e != nil {
		return e, false
	}
	defer pass.leave(false)
	return c.failOverGated(ctx, pass, attempt)
}

// failOverGated is like failOver, but each attempt first passes a gate of its store. An attempt may call leave
// early, when the store has done its part. A call that two stores shed fails, because retries add to an overload.
func (c *Client) failOverGated(ctx context.Context, pass gatewayPass, attempt gatedAttempt) (*Error, bool) {
	refusals := 0
	e, mayBeApplied := c.failOver(ctx, 0, func(target *store, conn *connection) error {
		gate := target.gate
		if pass.isContended {
			gate = target.contendedGate
		}
		leaveGate, e := gate.enter(ctx, conn)
		if e == nil {
			leave := func(isServed bool) {
				if leaveGate(isServed); isServed {
					pass.leave(true)
				}
			}
			defer leave(false)
			err := attempt(target, conn, leave)
			if err == nil {
				leave(true)
				return nil
			}
			e = gatewayError(err)
		}
		if e.isShed() {
			refusals++
			e.Retryable = refusals < shedAttemptsMax
		}
		return e
	})
	if e.isShed() {
		e.Retryable = true
	} else if e != nil && !e.Retryable && !mayBeApplied && ctx.Err() == nil {
		// A final rejection is a service too. As an unserved call, it would look like a growing backlog.
		pass.leave(true)
	}
	return e, mayBeApplied
}

// keyCounts counts the calls of [Update] that are in progress for each key.
type keyCounts struct {
	mutex  sync.Mutex
	counts map[string]int
}

// add returns the new count.
func (k *keyCounts) add(key []byte, change int) int {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	count := k.counts[string(key)] + change
	if count == 0 {
		delete(k.counts, string(key))
	} else {
		k.counts[string(key)] = count
	}
	return count
}
