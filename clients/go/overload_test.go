package skerry

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// simulateQueue serves one call in each millisecond, and returns the refusals and the last call's wait.
func simulateQueue(duration time.Duration, arrivals func(ms, waiting int) int) (refused int, waited time.Duration) {
	s := loadShedder{waitingMin: waitingCallsMin}
	var queue []time.Time
	for ms := range int(duration.Milliseconds()) {
		now := time.UnixMilli(int64(ms))
		for range arrivals(ms, len(queue)) {
			if s.admits(timeoutDefault, len(queue), 0, now) {
				queue = append(queue, now)
			} else {
				refused++
				s.recordDropped(now)
			}
		}
		for len(queue) > 0 {
			waited, queue = now.Sub(queue[0]), queue[1:]
			if !s.hasWaitedTooLong(timeoutDefault, waited, len(queue)) {
				s.recordServed(1, now)
				break
			}
			refused++
			s.recordDropped(now)
		}
	}
	return refused, waited
}

func TestOnlySustainedOverloadIsShed(t *testing.T) {
	refused, waited := simulateQueue(2*timeoutDefault, func(int, int) int { return 3 })
	if refused < 39_000 || waited > waitingMax+10*time.Millisecond {
		t.Fatalf("%d calls were refused, and the last one waited for %v", refused, waited)
	}
	refused, _ = simulateQueue(9*time.Second, func(ms, _ int) int { return map[int]int{0: 4000, 500: 4000}[ms] })
	expect(t, refused, 0)
	refused, _ = simulateQueue(20*time.Second, func(_, waiting int) int { return 8000 - waiting })
	expect(t, refused, 0)
}

func TestASpikeThatFitsIntoTheTimeoutIsNotShed(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		burstMax, isOver := 4+random.IntN(6), false
		refused, waited := simulateQueue(4*timeoutDefault, func(_, waiting int) int {
			if isOver = isOver || waiting > 9500; isOver {
				return 0
			}
			return random.IntN(burstMax + 1)
		})
		if refused > 0 || waited < 9*time.Second {
			t.Errorf("seed %d: %d calls were refused, and the last one waited for %v", seed, refused, waited)
		}
	}
}

func TestGateAdmitsInOrderAndWidensWhileNothingEnds(t *testing.T) {
	gate, conn := newCallGate(2), &connection{ctx: t.Context()}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	// The test stands in for the timer.
	gate.isWatching = true
	admitted := make(chan int)
	leaves := make([]func(bool), 6)
	for number := range leaves {
		go func() {
			leaves[number], _ = gate.enter(ctx, conn)
			admitted <- number
		}()
		if number < 2 {
			expect(t, receive(t, admitted), number)
			continue
		}
		eventually(t, func() bool {
			gate.mutex.Lock()
			defer gate.mutex.Unlock()
			return gate.waiting.Len() == number-1
		})
	}
	cancelled, cancelNow := context.WithCancel(ctx)
	cancelNow()
	_, e := gate.enter(cancelled, conn)
	expect(t, e.Code, ErrAborted)
	leaves[0](false)
	expect(t, receive(t, admitted), 2)
	gate.checkProgress()
	expect(t, receive(t, admitted)+receive(t, admitted)+receive(t, admitted), 3+4+5)
}

func TestACallThatTwoStoresShedFails(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := start(func() error {
		_, err := client.Atomic().Delete("z").Put("a", 1).Commit(t.Context())
		return err
	})
	for range shedAttemptsMax {
		details := map[string]string{"limit": shedLimit, "retryable": "true"}
		cluster.nextCall(new(gatewaypb.WriteRequest)).end <- gatewayStatus(ErrClientOverloaded, details)
	}
	e := expectError(t, receive(t, result), ErrClientOverloaded)
	expect(t, [2]bool{e.Retryable, e.MayBeApplied}, [2]bool{true, false})
}

func TestAFloodIsShedSoonerAndLimitsTheRunningCalls(t *testing.T) {
	s, now := loadShedder{waitingMin: waitingCallsMin}, time.UnixMilli(0)
	expect(t, s.limitRunning(streamOpsMin, streamOpsMax), streamOpsMax)
	for interval := range 6 {
		s.observeProcess(false)
		expect(t, s.admits(timeoutDefault, 10_000*interval, 0, now), true)
		now = now.Add(overloadInterval)
		s.recordServed(100, now)
	}
	expect(t, s.limitRunning(streamOpsMin, streamOpsMax), streamOpsMin)
	s.observeProcess(true)
	expect(t, []bool{s.admits(timeoutDefault, 60_000, 0, now), s.admits(time.Minute, 60_000, 0, now)}, []bool{false, true})
}

func TestATransactionThatHasReadIsNotShed(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := start(func() error {
		_, err := Update(t.Context(), client, "a", func(context.Context, int, bool) (int, error) {
			client.stores.byID[1].stream.Load().refusedTimeout.Store(int64(time.Hour))
			if _, err := client.Get(t.Context(), "b"); !errors.Is(err, ErrClientOverloaded) {
				t.Errorf("a new call was not refused: %v", err)
			}
			return 1, nil
		})
		return err
	})
	cluster.nextOp().find(5)
	cluster.nextOp().succeed()
	check(t, receive(t, result))

	// The queue has moved, so it accepts calls again.
	result = startDelete(t.Context(), client, "b")
	cluster.nextOp().succeed()
	check(t, receive(t, result))
}

func TestATransactionIsShedForTheBacklogOfCommits(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := startDelete(t.Context(), client, "a")
	cluster.nextOp().succeed()
	check(t, receive(t, result))
	k := client.keyspace.Load()
	writes := k.find(k.sortKey(append(make([]byte, hashBytes), 'a'))).lanes.writes.Load()
	writes.length.Store(laneCallsMin)
	writes.lastRefusal.Store(&laneRefusal{at: time.Now().Add(time.Hour), timeout: time.Hour})
	_, err := Update(t.Context(), client, "a", func(context.Context, int, bool) (int, error) { return 1, nil })
	expect(t, errors.Is(err, ErrClientOverloaded), true)

	result = start(func() error { _, err := client.Get(t.Context(), "a"); return err })
	cluster.nextOp().find(5)
	check(t, receive(t, result))
}
