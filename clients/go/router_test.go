package skerry

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"skerry/internal/pb/kvpb"
)

var (
	undeterminedReply = &kvpb.Error{Detail: &kvpb.Error_Undetermined{Undetermined: &kvpb.Undetermined{}}}
	expiredReply      = &kvpb.Error{Detail: &kvpb.Error_SessionExpired{SessionExpired: &kvpb.SessionExpired{}}}
)

func startDelete(ctx context.Context, client *Client, key string) <-chan error {
	return start(func() error { return client.Delete(ctx, key) })
}

// writeOnce makes a write that succeeds at its first attempt, and returns its command.
func (c *fakeCluster) writeOnce(client *Client, key string) *kvpb.WriteCommand {
	result := startDelete(c.t.Context(), client, key)
	op := c.nextOp()
	op.succeed()
	check(c.t, <-result)
	return op.GetWrite()
}

func TestRetryAfterALostStreamKeepsItsSequence(t *testing.T) {
	cluster := startFakeCluster(t)
	result := startDelete(t.Context(), cluster.connect(Config{}), "a")
	first := cluster.nextOp()
	command := first.GetWrite()
	expect(t, []any{command.SessionId, command.Retry, command.GetShardVersion()}, []any{uint64(42), false, uint64(1)})
	first.breakStream()
	// A rejection of the retry says nothing about the first attempt.
	cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_NotLeader{NotLeader: &kvpb.NotLeader{LeaderStoreId: 3, Term: 2}}})
	third := cluster.nextOp()
	retry := third.GetWrite()
	expect(t, []any{third.storeID, retry.Sequence, retry.Retry, retry.GetIsRecent()}, []any{uint64(3), command.Sequence, true, true})
	third.succeed()
	check(t, <-result)
}

func TestOnlyYoungRetriesAreRecent(t *testing.T) {
	now := time.Now()
	expect(t, (&ticket{numberedAt: now}).isRecent(now.Add(recentRetryMax)), true)
	expect(t, (&ticket{numberedAt: now}).isRecent(now.Add(recentRetryMax+time.Second)), false)
}

func TestExpiredSession(t *testing.T) {
	cluster := startFakeCluster(t)
	result := startDelete(t.Context(), cluster.connect(Config{}), "a")
	first := cluster.nextOp()
	first.fail(expiredReply)
	second := cluster.nextOp()
	if command := second.GetWrite(); command.Sequence <= first.GetWrite().Sequence || command.Retry {
		t.Fatalf("a write that was not applied must start again, but got %v", command)
	}
	second.fail(undeterminedReply)
	cluster.nextOp().fail(expiredReply)
	expect(t, expectError(t, <-result, ErrUndetermined).MayBeApplied, true)
}

func TestRejectedRetryIsUndetermined(t *testing.T) {
	cluster := startFakeCluster(t)
	result := startDelete(t.Context(), cluster.connect(Config{}), "a")
	cluster.nextOp().fail(undeterminedReply)
	cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_PermissionDenied{PermissionDenied: &kvpb.PermissionDenied{}}})
	err := <-result
	expectError(t, err, ErrUndetermined)
	expect(t, errors.Is(err, ErrPermissionDenied), false)
}

func TestACounterErrorOfARetryIsDefinite(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := start(func() error { _, err := client.Increment(t.Context(), "a", 1); return err })
	cluster.nextOp().fail(undeterminedReply)
	detail := &kvpb.FailedPrecondition{Reason: "NOT_A_COUNTER"}
	cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_FailedPrecondition{FailedPrecondition: detail}})
	expect(t, expectError(t, <-result, ErrFailedPrecondition).MayBeApplied, false)
}

func TestUnfinishedWriteHoldsBackOnlyItsShardUntilItIsCancelled(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	ctx, cancel := context.WithCancel(t.Context())
	result := startDelete(ctx, client, "a")
	stuck := cluster.nextOp()
	expect(t, cluster.writeOnce(client, "b").AckedBelow, stuck.GetWrite().Sequence)
	other := cluster.writeOnce(client, "x")
	expect(t, other.AckedBelow, other.Sequence)

	cancel()
	err := <-result
	expectError(t, err, ErrAborted)
	expect(t, errors.Is(err, context.Canceled) && errors.Is(err, ErrUndetermined), true)
	stuck.succeed()
	later := cluster.writeOnce(client, "b")
	expect(t, later.AckedBelow, later.Sequence)
}

func TestWatermarkFollowsSplitsAndMerges(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := startDelete(t.Context(), client, "k")
	stuck := cluster.nextOp()
	sequence := stuck.GetWrite().Sequence
	cluster.push(client, fakeRoute(1, 2, "", "g", 0, 1), fakeRoute(3, 2, "g", "m", 0, 1))
	expect(t, cluster.writeOnce(client, "h").AckedBelow, sequence)
	cluster.push(client, fakeRoute(2, 3, "g", "", 1, 1))
	merged := cluster.writeOnce(client, "x")
	expect(t, []uint64{merged.AckedBelow, merged.GetShardVersion()}, []uint64{sequence, 3})

	stuck.fail(undeterminedReply)
	retry := cluster.nextOp()
	expect(t, []uint64{retry.ShardId, retry.GetWrite().Sequence, retry.GetWrite().AckedBelow}, []uint64{2, sequence, sequence})
	retry.succeed()
	check(t, <-result)
	last := cluster.writeOnce(client, "x")
	expect(t, last.AckedBelow, last.Sequence)
	expect(t, len(client.session.retired), 0)
}

func TestStaleRoutesDoNotReplaceNewerOnes(t *testing.T) {
	cache := routeCache{session: &session{}}
	cache.applyRoute(fakeRoute(3, 2, "g", "m", 2, 5))
	cache.applyRoute(fakeRoute(1, 1, "", "m", 1, 1))
	cache.applyRoute(fakeRoute(3, 2, "g", "m", 1, 4))
	expect(t, cache.find([]byte("a")), nil)
	expect(t, cache.find([]byte("m")), nil)
	expect(t, cache.find([]byte("g")).leader, 2)
}

func TestOperationMovesFromASilentStoreToTheNewLeader(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := startDelete(t.Context(), client, "a")
	sequence := cluster.nextOp().GetWrite().Sequence
	cluster.push(client, fakeRoute(1, 1, "", "m", 3, 2))
	retry := cluster.nextOp()
	expect(t, []any{retry.storeID, retry.GetWrite().Sequence, retry.GetWrite().Retry}, []any{uint64(3), sequence, true})
	retry.succeed()
	check(t, <-result)
}

func TestTimeoutSaysWhetherAWriteMayBeApplied(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	cluster.writeOnce(client, "a")
	client.config.Timeout = time.Second
	read := start(func() error { _, err := client.Get(context.Background(), "a"); return err })
	err := client.Delete(context.Background(), "a")
	expect(t, expectError(t, err, ErrUndetermined).Retryable, false)
	expect(t, errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrDeadlineExceeded), true)
	expect(t, expectError(t, <-read, ErrDeadlineExceeded).Retryable, true)

	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	expect(t, expectError(t, client.Delete(expired, "a"), ErrDeadlineExceeded).MayBeApplied, false)
}

func TestBusyStoreFailsACallThatCannotWait(t *testing.T) {
	cluster := startFakeCluster(t)
	result := startDelete(t.Context(), cluster.connect(Config{}), "a")
	busy := &kvpb.ServerIsBusy{Limit: "keyspace_rate", RetryAfterMs: uint32(2 * patience.Milliseconds())}
	cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_ServerIsBusy{ServerIsBusy: busy}})
	expect(t, expectError(t, <-result, ErrServerBusy).Details["limit"], "keyspace_rate")
}

func TestQueuesAreBounded(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{MaxPendingCalls: 4})
	var results []<-chan error
	var sent []fakeOp
	for range 2 {
		results = append(results, startDelete(t.Context(), client, "a"))
	}
	for range 2 {
		sent = append(sent, cluster.nextOp())
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancelled, queued := startDelete(ctx, client, "b"), startDelete(t.Context(), client, "c")
	eventually(t, func() bool {
		return client.budget.longest.Load() != nil && client.budget.longest.Load().length.Load() == 2
	})
	expectError(t, client.Delete(t.Context(), "d"), ErrClientOverloaded)
	cancel()
	expect(t, expectError(t, <-cancelled, ErrAborted).MayBeApplied, false)

	// A call for another shard displaces the newest one.
	displaced := startDelete(t.Context(), client, "e")
	eventually(t, func() bool { return client.budget.longest.Load().length.Load() == 2 })
	other := startDelete(t.Context(), client, "z")
	cluster.nextOp().succeed()
	check(t, <-other)
	expect(t, expectError(t, <-displaced, ErrClientOverloaded).MayBeApplied, false)

	for _, op := range sent {
		op.succeed()
	}
	last := cluster.nextOp()
	expect(t, string(last.GetWrite().Mutations[0].Key), "c")
	last.succeed()
	for _, result := range append(results, queued) {
		check(t, <-result)
	}
}

func TestStalledAttemptsLeaveTheBoundOfTheirStream(t *testing.T) {
	s := &batchStream{sent: map[uint64]*operation{}}
	for range streamOpsMax + 2 {
		s.queue.PushBack(&operation{key: make([]byte, hashBytes+1), route: new(route)})
	}
	for s.stalled = range 2 {
		for s.nextMessage() != nil {
		}
		expect(t, len(s.sent), streamOpsMax+s.stalled)
	}
}

func TestCancellationsDoNotDisturbOtherCalls(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	go func() {
		for {
			select {
			case op := <-cluster.ops:
				op.succeed()
			case <-t.Context().Done():
				return
			}
		}
	}()
	var callers sync.WaitGroup
	for caller := range 32 {
		callers.Go(func() {
			for i := range 100 {
				key, timeout := fmt.Sprint(caller, "/", i), patience
				if i%2 == 0 {
					timeout = time.Duration(i) * 50 * time.Microsecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				entry, err := client.Get(ctx, key)
				cancel()
				if string(entry.Value.Bytes) != key && (timeout == patience || !errors.Is(err, ErrDeadlineExceeded)) {
					t.Errorf("%s: got %v, %v", key, entry, err)
				}
			}
		})
	}
	callers.Wait()
}

func TestMalformedResultsAreErrors(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	for _, result := range []*kvpb.BatchResult{{}, {Result: &kvpb.BatchResult_Get{Get: &kvpb.ValueResult{Row: []byte{2, 0}}}}} {
		read := start(func() error { _, err := client.Get(t.Context(), "a"); return err })
		cluster.nextOp().respond(result)
		expectError(t, <-read, ErrInternal)
	}
}

func TestCallsCarryTheTokenAndTheGeneration(t *testing.T) {
	cluster := startFakeCluster(t)
	cluster.connect(Config{Token: "secret\n"})
	received := receive(t, cluster.sessionMetadata)
	expect(t, [][]string{received["authorization"], received["skerry-generation"]}, [][]string{{"Bearer secret"}, {"3"}})
}

func TestMistakesInTheConfig(t *testing.T) {
	cluster := startFakeCluster(t)
	good := []string{cluster.placement}
	for _, config := range []Config{
		{},
		{Placement: []string{""}},
		{Placement: []string{"127.0.0.1"}},
		{Placement: []string{"http://" + cluster.placement}},
		{Placement: good, Timeout: 5000},
		{Placement: good, Token: "Bearer secret"},
		{Placement: good, MaxPendingCalls: -1},
	} {
		_, err := Connect(t.Context(), config)
		expectError(t, err, ErrInvalidArgument)
	}
	store := cluster.stores[0].Address
	_, err := Connect(t.Context(), Config{Placement: []string{store}, Timeout: patience})
	expect(t, expectError(t, err, ErrPlacementUnavailable).Message, store+" is not a Skerry placement member")
	check(t, must(Connect(t.Context(), Config{Placement: []string{store + "," + cluster.placement}, Timeout: patience})).Close())
}

func TestCloseEndsCallsAndGoroutines(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	write := startDelete(t.Context(), client, "a")
	cluster.nextOp()
	watch := start(func() (last error) {
		for _, last = range client.Watch(t.Context(), "a") {
		}
		return last
	})
	receive(t, cluster.calls)
	check(t, client.Close())
	expect(t, expectError(t, <-write, ErrClientClosed).MayBeApplied, true)
	expectError(t, <-watch, ErrClientClosed)
	expect(t, expectError(t, client.Delete(t.Context(), "a"), ErrClientClosed).MayBeApplied, false)
	check(t, client.Close())
	eventually(t, func() bool {
		buffer := make([]byte, 1<<20)
		stacks := string(buffer[:runtime.Stack(buffer, true)])
		return !strings.Contains(stacks, "http2Client") && !strings.Contains(stacks, "skerry.(*keyspace)") &&
			!strings.Contains(stacks, "skerry.(*connection)") && !strings.Contains(stacks, "skerry.(*batchStream)")
	})
}
