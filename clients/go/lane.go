package skerry

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// lane is the window and the queue of calls that depend on the same thing, such as the writes of one shard. A call
// keeps its slot across its retries, so they go before new calls. What all lanes share, such as the stream to a
// store, thus gets only a window of calls from a dead or hot shard. The backlog stays here, and is shed here.
type lane struct {
	budget  *callBudget
	mutex   sync.Mutex
	window  window
	running int
	waiting list.List
	// length is that of waiting, for other lanes.
	length atomic.Int64
	// shedder is nil until a call has had to wait.
	shedder *loadShedder
	// expiry ends the waiters at their deadlines, which costs less than a timer each. It fires at expiresAt, which
	// is zero while it is stopped.
	expiry    *time.Timer
	expiresAt time.Time
	// Calls like the last refused one are refused without the mutex, and counted in refusals. Thousands of callers
	// would otherwise wait for it ahead of those that free a slot.
	lastRefusal atomic.Pointer[laneRefusal]
	refusals    atomic.Int64
}

type laneRefusal struct {
	at      time.Time
	timeout time.Duration
	length  int64
}

// refusesAtOnce says whether the queue is known to be too long for a call, and records the refusal.
func (l *lane) refusesAtOnce(now, deadline time.Time) bool {
	r := l.lastRefusal.Load()
	if r == nil || now.Sub(r.at) > overloadInterval/4 || l.length.Load() < r.length || deadline.Sub(now) > r.timeout {
		return false
	}
	l.refusals.Add(1)
	return true
}

// window follows the latency of a lane's calls. A test compares it with clients/vectors.json.
type window struct {
	size, least, most float64
	// fastest is the latency without queueing, or 0 if it is unknown.
	fastest time.Duration
}

// observe doubles or halves the size in the time that a whole window of calls takes.
func (w *window) observe(latency time.Duration, isServed, hasWaiters bool) {
	if isServed && (w.fastest == 0 || latency < w.fastest) {
		w.fastest = latency
	}
	switch {
	case isServed && latency <= 2*w.fastest+runningMax:
		if hasWaiters {
			w.size = min(w.size+1, w.most)
		}
	case w.size > w.least:
		w.size = max(w.size-0.5, w.least)
	case isServed:
		// The smallest window does not cause this latency, so the path has become slower.
		w.fastest += (latency - w.fastest) / fastestDriftDivisor
	}
}

var errQueued = errors.New("the call waited behind earlier calls for its shard or key")

type laneWaiter struct {
	queuedAt    time.Time
	timeout     time.Duration
	isContinued bool
	// needsExpiry is set if the context of the call has no deadline.
	needsExpiry bool
	// element is nil once verdict has the refusal, or nil for an admission.
	element *list.Element
	verdict chan *Error
}

func newLane(budget *callBudget, least, first int) *lane {
	// A running call cannot be displaced, so those of one lane must not fill the budget.
	most := float64(min(laneCallsMax, budget.callsMax-budget.callsMax/2))
	return &lane{budget: budget, window: window{size: min(float64(first), most), least: min(float64(least), most), most: most}}
}

// enter waits for a slot, and returns the time at which the call got it. A continued call is not shed. When the
// client closes, the running calls end and so admit the waiting ones.
func (l *lane) enter(ctx context.Context, now, deadline time.Time, isContinued bool) (time.Time, *Error) {
	l.mutex.Lock()
	if l.waiting.Len() == 0 && l.running < int(l.window.size) {
		l.running++
		l.mutex.Unlock()
		return now, nil
	}
	w := l.enqueue(deadline, isContinued)
	if _, hasDeadline := ctx.Deadline(); w != nil && !hasDeadline {
		w.needsExpiry = true
		l.expireBy(deadline)
	}
	l.mutex.Unlock()
	if w == nil {
		return now, shedError()
	}
	defer l.budget.waiters.Put(w)
	if ctx.Done() == nil {
		e := <-w.verdict
		return time.Now(), l.receive(e)
	}
	select {
	case e := <-w.verdict:
		return time.Now(), l.receive(e)
	case <-ctx.Done():
	}
	e := interruptedError(ctx, errQueued)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if now = time.Now(); w.element != nil {
		l.decide(w, e, now)
	}
	return now, l.receive(<-w.verdict)
}

// expireBy requires the mutex.
func (l *lane) expireBy(at time.Time) {
	if !l.expiresAt.IsZero() && !at.Before(l.expiresAt) {
		return
	}
	if l.expiresAt = at; l.expiry == nil {
		l.expiry = time.AfterFunc(time.Until(at), l.expire)
	} else {
		l.expiry.Reset(time.Until(at))
	}
}

func (l *lane) expire() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	now := time.Now()
	l.expiresAt = time.Time{}
	for element := l.waiting.Front(); element != nil; {
		w := element.Value.(*laneWaiter)
		if element = element.Next(); !w.needsExpiry {
			continue
		}
		if left := w.timeout - now.Sub(w.queuedAt); left > 0 {
			l.expireBy(now.Add(max(left, tick)))
		} else {
			l.decide(w, interruptedError(context.Background(), errQueued), now)
		}
	}
}

// receive counts a refused waiter again, because its caller is about to subtract it.
func (l *lane) receive(verdict *Error) *Error {
	if verdict != nil {
		l.budget.calls.Add(1)
	}
	return verdict
}

// refusesTransaction decides for a transaction whose commit may come here. That commit cannot be shed, so the
// first read must be.
func (l *lane) refusesTransaction(now, deadline time.Time) bool {
	if l.length.Load() == 0 {
		return false
	}
	if l.refusesAtOnce(now, deadline) {
		return true
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.refuses(time.Now(), deadline, false)
}

// refuses records the arrival of a call, and its refusal if the lane is overloaded. It requires the mutex.
func (l *lane) refuses(now, deadline time.Time, isContinued bool) bool {
	if l.shedder == nil {
		l.shedder = &loadShedder{waitingMin: int(l.window.least)}
	}
	timeout := deadline.Sub(now)
	l.shedder.dropped += int(l.refusals.Swap(0))
	l.shedder.observeProcess(l.budget.isFlooded(l, now))
	if l.shedder.admits(timeout, l.waiting.Len(), l.running, now) || isContinued {
		return false
	}
	l.shedder.recordDropped(now)
	if l.budget.hasSpreadFlood(now) {
		l.budget.floodedAt.Store(new(now))
	}
	length := max(l.shedder.waitingMin, l.shedder.countAllowed(timeout)+1)
	// Calls with the same timeout have slightly different times left.
	l.lastRefusal.Store(&laneRefusal{now, timeout + allowedWait(timeout), int64(length)})
	return true
}

// enqueue returns nil if the lane is overloaded. It requires the mutex.
func (l *lane) enqueue(deadline time.Time, isContinued bool) *laneWaiter {
	now := time.Now()
	if l.refuses(now, deadline, isContinued) {
		return nil
	}
	w, isReused := l.budget.waiters.Get().(*laneWaiter)
	if !isReused {
		w = &laneWaiter{verdict: make(chan *Error, 1)}
	}
	*w = laneWaiter{queuedAt: now, timeout: deadline.Sub(now), isContinued: isContinued, verdict: w.verdict}
	w.element = l.waiting.PushBack(w)
	if length, longest := l.length.Add(1), l.budget.longest.Load(); longest == nil || length > longest.length.Load() {
		l.budget.longest.Store(l)
	}
	return w
}

// decide admits a waiter unless there is a refusal. It requires the mutex.
func (l *lane) decide(w *laneWaiter, refusal *Error, now time.Time) {
	l.waiting.Remove(w.element)
	l.length.Add(-1)
	if w.element = nil; refusal == nil {
		l.running++
	} else {
		l.shedder.recordDropped(now)
		// A backlog that was shed cannot be displaced, so it must not fill the budget until its goroutines run.
		l.budget.calls.Add(-1)
	}
	w.verdict <- refusal
}

func (l *lane) leave(latency time.Duration, isServed bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.running--
	l.window.observe(latency, isServed, l.waiting.Len() > 0)
	if l.shedder == nil {
		return
	}
	now := time.Now()
	if isServed {
		l.shedder.recordServed(1, now)
	} else if l.waiting.Len() > 0 {
		l.shedder.recordDropped(now)
	}
	for l.waiting.Len() > 0 && l.running < int(l.window.size) {
		var refusal *Error
		w := l.waiting.Front().Value.(*laneWaiter)
		if !w.isContinued && l.shedder.hasWaitedTooLong(w.timeout, now.Sub(w.queuedAt), l.waiting.Len()) {
			refusal = shedError()
		}
		l.decide(w, refusal, now)
	}
}

// callBudget bounds the calls of many lanes, and so their memory. One lane may use all of it, but only until
// another needs some.
type callBudget struct {
	callsMax int
	calls    atomic.Int64
	longest  atomic.Pointer[lane]
	waiters  sync.Pool
	// floodedAt is when a flood of many lanes was last seen, or nil.
	floodedAt atomic.Pointer[time.Time]
}

// take counts a call, which must later be subtracted even if it is refused. If the budget is full, the call
// displaces the newest one of a longer queue. findLane may return nil.
func (b *callBudget) take(findLane func() *lane) *Error {
	if b.calls.Add(1) <= int64(b.callsMax) {
		return nil
	}
	const message = "too many calls are in progress: wait for some, or raise Config.MaxPendingCalls"
	refusal := &Error{Code: ErrClientOverloaded, Message: message, Retryable: true}
	var ownLength int64
	if own := findLane(); own != nil {
		ownLength = own.length.Load()
	}
	if longest := b.longest.Load(); longest != nil && longest.length.Load() > ownLength+ownLength/4 {
		longest.mutex.Lock()
		defer longest.mutex.Unlock()
		if newest := longest.waiting.Back(); newest != nil {
			longest.decide(newest.Value.(*laneWaiter), refusal, time.Now())
			return nil
		}
	}
	// The longest queue may have been shed since this call was counted.
	if b.calls.Load() <= int64(b.callsMax) {
		return nil
	}
	return refusal
}

// isFlooded says whether the pending calls saturate the process. The backlog of one other lane is no reason to shed
// here. A flood of many lanes lasts while any of them sheds, or the first to do so would end it for the others.
func (b *callBudget) isFlooded(own *lane, now time.Time) bool {
	calls, longest := b.calls.Load(), b.longest.Load()
	isSpread := longest == nil || 2*longest.length.Load() < calls
	if calls > floodCalls && isSpread {
		b.floodedAt.Store(new(now))
	}
	return calls > floodCalls && longest == own || b.hasSpreadFlood(now)
}

func (b *callBudget) hasSpreadFlood(now time.Time) bool {
	at := b.floodedAt.Load()
	return at != nil && now.Sub(*at) <= overloadGap
}

// shardLanes are created at their first use. Reads have their own, because they do not wait for the disk.
type shardLanes struct{ reads, writes atomic.Pointer[lane] }

func (s *shardLanes) open(budget *callBudget, isWrite bool) *lane {
	chosen := &s.reads
	if isWrite {
		chosen = &s.writes
	}
	if chosen.Load() == nil {
		chosen.CompareAndSwap(nil, newLane(budget, laneCallsMin, laneCallsFirst))
	}
	return chosen.Load()
}
