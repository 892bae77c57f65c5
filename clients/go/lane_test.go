package skerry

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// offerLoad starts calls at random for some virtual seconds, and returns how many have failed. A shard serves one call
// after another, in serviceTime each, or none if that is 0.
func offerLoad(l *lane, random *rand.Rand, seconds, perSecond int, serviceTime, latency time.Duration) int64 {
	var failures atomic.Int64
	var calls sync.WaitGroup
	server := make(chan bool, 1)
	call := func() {
		defer l.budget.calls.Add(-1)
		enteredAt, e := time.Now(), l.budget.take(func() *lane { return l })
		deadline := enteredAt.Add(time.Second)
		if serviceTime > 0 {
			deadline = enteredAt.Add(timeoutDefault)
		}
		if e == nil {
			enteredAt, e = l.enter(context.Background(), enteredAt, deadline, false)
		}
		if e == nil && serviceTime == 0 {
			time.Sleep(time.Until(deadline))
			l.leave(time.Since(enteredAt), false)
		} else if e == nil {
			server <- true
			time.Sleep(serviceTime)
			<-server
			time.Sleep(latency)
			l.leave(time.Since(enteredAt), true)
		}
		if e != nil || !time.Now().Before(deadline) {
			failures.Add(1)
		}
	}
	for range 10 * seconds {
		for range random.IntN(perSecond/5 + 1) {
			calls.Go(call)
		}
		time.Sleep(time.Second / 10)
	}
	calls.Wait()
	return failures.Load()
}

func TestASpikeSucceedsBesideADeadShardThatFillsTheBudget(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			random, budget := rand.New(rand.NewPCG(seed, 0)), &callBudget{callsMax: 3000}
			var dead sync.WaitGroup
			dead.Go(func() {
				offerLoad(newLane(budget, laneCallsMin, laneCallsFirst), rand.New(rand.NewPCG(seed, 1)), 3, 5000, 0, 0)
			})
			latency := time.Duration(random.IntN(600)) * time.Millisecond
			failures := offerLoad(newLane(budget, laneCallsMin, laneCallsFirst), random, 3, 250, 10*time.Millisecond, latency)
			dead.Wait()
			expect(t, [2]int64{failures, budget.calls.Load()}, [2]int64{})
		})
	}
}

func TestAShardRemembersEveryUnfinishedWrite(t *testing.T) {
	for seed := range uint64(5) {
		random, s := rand.New(rand.NewPCG(seed, 0)), new(session)
		keys, shards := [2][]byte{{'a'}, {'z'}}, [2]*shardWrites{}
		var unfinished []*ticket
		// later counts what the shard of a write has got from that write on.
		later, waits := map[*ticket]uint64{}, 0
		for step := range 6000 {
			if step%1500 == 0 {
				for _, old := range slices.Compact(slices.Clone(shards[:min(step, 2)])) {
					s.retire(old)
				}
				if whole := new(shardWrites); shards[0] != shards[1] {
					shards = [2]*shardWrites{whole, whole}
				} else {
					shards = [2]*shardWrites{{end: []byte("m")}, {start: []byte("m")}}
				}
			}
			at, results, write := random.IntN(2), random.IntN(1000), new(ticket)
			isInShard := func(other *ticket) bool { return shards[at].contains(other.sortKey) }
			if ok, blocker := s.beginAttempt(write, shards[at], keys[at], results, time.Time{}); !ok {
				index := slices.IndexFunc(unfinished, func(other *ticket) bool { return other.finished == blocker })
				expect(t, isInShard(unfinished[index]), true)
				s.finish(unfinished[index])
				receive(t, blocker)
				unfinished, waits = slices.Delete(unfinished, index, index+1), waits+1
				continue
			}
			unfinished = append(unfinished, write)
			for _, other := range unfinished {
				if isInShard(other) {
					later[other] += weighWrite(results)
					expect(t, later[other] <= sessionSequencesMax && write.ackedBelow <= other.sequence, true)
				}
			}
			if random.IntN(100) > 0 {
				s.finish(write)
				unfinished = unfinished[:len(unfinished)-1]
			}
		}
		expect(t, waits > 0, true)
	}
}

func TestGatewayCallsWaitOnlyBehindTheSameDependencies(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	g := &client.gatewayLanes
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	// A call that would have to wait fails at once.
	cancel()
	var passes []gatewayPass
	countAdmitted := func(hotKey []byte, keys ...[]byte) (count int) {
		for ; ; count++ {
			pass, e := g.enter(ctx, client.listDependencies(&gatewaypb.GetManyRequest{Keys: keys}), hotKey)
			if e != nil {
				return count
			}
			passes = append(passes, pass)
		}
	}
	a, z := []byte("a"), []byte("z")
	counts := []int{countAdmitted(nil, a, z), countAdmitted(nil, z), countAdmitted(a), countAdmitted(z)}
	expect(t, counts, []int{busyCallsMin + laneCallsMin, laneCallsMin, contendedCallsMin, contendedCallsMin})
	for _, pass := range passes {
		pass.leave(true)
	}
	expect(t, len(g.lanes)+len(g.running)+int(g.budget.calls.Load()), 0)
}

func TestAStuckTicketMakesTheClientChangeItsSession(t *testing.T) {
	_, db := startClusterWithTickets(t)
	first := db.tickets.current.Load()
	_, finishStuck := db.issueTicket(t.Context(), nil)
	defer finishStuck()
	for range sessionSequencesMax / 2 {
		_, finish := db.issueTicket(t.Context(), nil)
		finish()
	}
	eventually(t, func() bool { return db.tickets.current.Load() != first })
}

func TestAFinalRejectionCountsAsServed(t *testing.T) {
	client := startFakeCluster(t).connect(Config{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var verdicts []bool
	pass := gatewayPass{leave: func(isServed bool) { verdicts = append(verdicts, isServed) }}
	e, _ := client.failOverGated(ctx, pass, func(*store, *connection, func(bool)) error {
		return gatewayStatus(ErrFailedPrecondition, nil)
	})
	expectError(t, e, ErrFailedPrecondition)
	expect(t, verdicts, []bool{true})
}

func TestWaitersEndAtTheirDeadlinesInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLane(&callBudget{callsMax: 1000}, 1, 1)
		l.running = 1
		var calls sync.WaitGroup
		for _, order := range rand.New(rand.NewPCG(1, 1)).Perm(10) {
			calls.Go(func() {
				deadline := time.Now().Add(time.Duration(order+1) * 70 * time.Millisecond)
				_, e := l.enter(t.Context(), time.Now(), deadline, false)
				if late := time.Since(deadline); e.Code != ErrDeadlineExceeded || late < 0 || late > tick {
					t.Errorf("a call ended %v after its deadline with %v", late, e)
				}
			})
		}
		calls.Wait()
	})
}

func TestOnlyAFloodOfManyLanesConcernsAllOfThem(t *testing.T) {
	budget, now := &callBudget{callsMax: pendingCallsDefault}, time.Now()
	long, other := newLane(budget, 1, 1), newLane(budget, 1, 1)
	budget.longest.Store(long)
	findFlooded := func(calls, longLength int64) []bool {
		budget.calls.Store(calls)
		long.length.Store(longLength)
		return []bool{budget.isFlooded(long, now), budget.isFlooded(other, now)}
	}
	expect(t, findFlooded(floodCalls, floodCalls/8), []bool{false, false})
	expect(t, findFlooded(floodCalls+1, floodCalls), []bool{true, false})
	expect(t, findFlooded(floodCalls+1, floodCalls/8), []bool{true, true})
	expect(t, findFlooded(floodCalls/2, 0), []bool{true, true})
	now = now.Add(2 * overloadGap)
	expect(t, findFlooded(floodCalls/2, 0), []bool{false, false})
}
