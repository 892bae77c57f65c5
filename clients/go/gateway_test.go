package skerry

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
)

var errBroken = status.Error(codes.Unavailable, "broken")

// follow describes each batch in a line, and the final error by its code.
func follow(batches iter.Seq2[Batch, error]) <-chan string {
	lines := make(chan string, 64)
	go func() {
		for batch, err := range batches {
			if err != nil {
				lines <- string(err.(*Error).Code)
				continue
			}
			line := map[bool]string{true: "initial", false: "live"}[batch.Initial] + batch.Cursor
			for _, change := range batch.Changes {
				line += fmt.Sprintf(" %s:%v", change.Type, change.Key)
			}
			lines <- line
		}
	}()
	return lines
}

func putChange(key string, revision uint64) *gatewaypb.Change {
	entry := &gatewaypb.Entry{Key: []byte(key), Revision: revision}
	return &gatewaypb.Change{Type: gatewaypb.ChangeType_CHANGE_TYPE_PUT, Key: entry.Key, Revision: revision, Entry: entry}
}

func deleteChange(key string) *gatewaypb.Change {
	return &gatewaypb.Change{Type: gatewaypb.ChangeType_CHANGE_TYPE_DELETE, Key: []byte(key)}
}

func (call fakeCall) sendChanges(t *testing.T, changes ...*gatewaypb.Change) {
	check(t, call.SendMsg(&gatewaypb.WatchResponse{Changes: changes}))
}

func TestResumedRangeWatchDeliversWhatItMissed(t *testing.T) {
	cluster := startFakeCluster(t)
	ctx, cancel := context.WithCancel(t.Context())
	lines := follow(cluster.connect(Config{}).WatchRange(ctx, Range{}))
	call := cluster.nextCall(&gatewaypb.WatchRequest{})
	call.sendChanges(t, putChange("a", 1), putChange("b", 1), putChange("c", 1), putChange("d", 1))
	expect(t, receive(t, lines), "initial put:a put:b put:c put:d")
	call.end <- errBroken

	call = cluster.nextCall(&gatewaypb.WatchRequest{})
	call.sendChanges(t, putChange("a", 1), putChange("b", 1), putChange("c", 1))
	call.sendChanges(t)
	expect(t, receive(t, lines), "initial delete:d")
	expect(t, receive(t, lines), "live")
	call.end <- errBroken

	call = cluster.nextCall(&gatewaypb.WatchRequest{})
	call.sendChanges(t, putChange("a", 1), putChange("c", 2))
	call.sendChanges(t)
	expect(t, receive(t, lines), "live put:c")
	expect(t, receive(t, lines), "live delete:b")
	cancel()
	expect(t, receive(t, lines), "ABORTED")
}

func TestResumedKeyWatchRepeatsNothing(t *testing.T) {
	cluster := startFakeCluster(t)
	lines := follow(cluster.connect(Config{}).Watch(t.Context(), "a", "b", "c"))
	call := cluster.nextCall(&gatewaypb.WatchRequest{})
	call.sendChanges(t, putChange("a", 1), putChange("b", 1), deleteChange("c"))
	expect(t, receive(t, lines), "live put:a put:b delete:c")
	call.end <- nil
	call = cluster.nextCall(&gatewaypb.WatchRequest{})
	call.sendChanges(t, putChange("a", 1), deleteChange("b"), deleteChange("c"))
	expect(t, receive(t, lines), "live delete:b")
	call.end <- gatewayStatus(ErrPermissionDenied, nil)
	expect(t, receive(t, lines), "PERMISSION_DENIED")
}

func TestFeedResumesAfterItsLastWholeBatch(t *testing.T) {
	cluster := startFakeCluster(t)
	lines := follow(cluster.connect(Config{}).Changes(t.Context(), Range{}, ChangesOptions{}))
	var request gatewaypb.ChangesRequest
	call := cluster.nextCall(&request)
	send := func(key, cursor string) {
		changes := []*gatewaypb.Change{putChange(key, 1)}
		check(t, call.SendMsg(&gatewaypb.ChangesResponse{Changes: changes, Cursor: cursor, Continues: cursor == ""}))
	}
	send("a", "1")
	send("b", "")
	call.end <- errBroken
	call = cluster.nextCall(&request)
	expect(t, request.After, "1")
	send("b", "")
	send("c", "2")
	expect(t, []string{receive(t, lines), receive(t, lines)}, []string{"live1 put:a", "live2 put:b put:c"})
}

func TestAtomicWriteIsRetriedElsewhereWithItsIdempotencyKey(t *testing.T) {
	cluster := startFakeCluster(t)
	write := cluster.connectWithoutTickets().Atomic().Delete("z").Increment("a", 1)
	commit := func() error { _, err := write.Commit(t.Context()); return err }
	var first, second, third gatewaypb.WriteRequest
	result := start(commit)
	call := cluster.nextCall(&first)
	call.end <- errBroken
	retry := cluster.nextCall(&second)
	expect(t, retry.storeID != call.storeID && first.IdempotencyKey != "" && second.IdempotencyKey == first.IdempotencyKey, true)
	retry.end <- gatewayStatus(ErrQuotaExceeded, nil)
	expectError(t, <-result, ErrUndetermined)

	result = start(commit)
	cluster.nextCall(&third).end <- gatewayStatus(ErrQuotaExceeded, nil)
	expect(t, third.IdempotencyKey == first.IdempotencyKey, false)
	expect(t, expectError(t, <-result, ErrQuotaExceeded).MayBeApplied, false)
}

func TestStoresWithoutTheGatewayServiceAskForAnUpgrade(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := start(func() error { _, err := client.Atomic().Delete("z").Delete("a").Commit(t.Context()); return err })
	for range cluster.stores {
		receive(t, cluster.calls).end <- status.Error(codes.Unimplemented, "")
	}
	expect(t, expectError(t, <-result, ErrFailedPrecondition).Details["reason"], "VERSION_UNSUPPORTED")
}

func TestACallWaitsForTheOnlyUpgradedStore(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := start(func() error { _, err := client.Atomic().Delete("z").Delete("a").Commit(t.Context()); return err })
	for range 2 {
		receive(t, cluster.calls).end <- gatewayStatus(ErrServerBusy, map[string]string{"retryable": "true"})
		for range len(cluster.stores) - 1 {
			receive(t, cluster.calls).end <- status.Error(codes.Unimplemented, "")
		}
	}
	receive(t, cluster.calls).end <- gatewayStatus(ErrQuotaExceeded, nil)
	expectError(t, <-result, ErrQuotaExceeded)
}

// grantLock responds to the next acquisition, and returns its call once that has asked for a confirmation.
func (c *fakeCluster) grantLock(token, wantResumeToken uint64) fakeCall {
	c.t.Helper()
	var request gatewaypb.LockRequest
	call := c.nextCall(&request)
	expect(c.t, request.GetAcquire().ResumeToken, wantResumeToken)
	check(c.t, call.SendMsg(&gatewaypb.LockResponse{Token: token}))
	check(c.t, call.RecvMsg(&request))
	expect(c.t, request.GetConfirm(), true)
	return call
}

func (call fakeCall) confirm(t *testing.T, validFor time.Duration) {
	check(t, call.SendMsg(&gatewaypb.LockResponse{ValidForMs: uint32(validFor.Milliseconds())}))
}

func startLock(t *testing.T, client *Client) <-chan *Lock {
	locks := make(chan *Lock, 1)
	go func() { locks <- must(client.Lock(t.Context(), "job", LockOptions{TTL: time.Hour})) }()
	return locks
}

func TestLockIsResumedAtAnotherStoreAndReleasedByClose(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	locks := startLock(t, client)
	first := cluster.grantLock(5, 0)
	first.confirm(t, time.Hour/2)
	lock := receive(t, locks)
	first.end <- errBroken
	second := cluster.grantLock(5, 5)
	expect(t, second.storeID != first.storeID && lock.Token() == 5 && lock.Context().Err() == nil, true)

	closed := start(client.Close)
	var request gatewaypb.LockRequest
	check(t, second.RecvMsg(&request))
	expect(t, request.GetRelease() && lock.Context().Err() != nil, true)
	second.end <- nil
	check(t, <-closed)
	check(t, lock.Unlock(t.Context()))
}

func TestLockEndsWhenItsConfirmationRunsOut(t *testing.T) {
	cluster := startFakeCluster(t)
	locks := startLock(t, cluster.connect(Config{}))
	cluster.grantLock(5, 0).confirm(t, 2*time.Second)
	lock := receive(t, locks)
	derived, cancel := context.WithCancel(lock.Context())
	defer cancel()
	receive(t, derived.Done())
	expectError(t, context.Cause(derived), ErrLockLost)
	expectError(t, lock.Unlock(t.Context()), ErrLockLost)
}

func TestLockIsLostWithoutWaitingForItsTimer(t *testing.T) {
	cluster := startFakeCluster(t)
	locks := startLock(t, cluster.connect(Config{}))
	cluster.grantLock(5, 0).confirm(t, time.Hour/2)
	lock := receive(t, locks)
	// This is the state after a pause of the process.
	lock.validUntil.Store(new(time.Now().Add(-time.Millisecond)))
	expect(t, lock.Context().Err(), context.Canceled)
	expectError(t, context.Cause(lock.Context()), ErrLockLost)
}

func TestUnconfirmedLockIsAcquiredAgain(t *testing.T) {
	cluster := startFakeCluster(t)
	locks := startLock(t, cluster.connect(Config{}))
	cluster.grantLock(5, 0).end <- errBroken
	var request gatewaypb.LockRequest
	cleanup := cluster.nextCall(&request)
	check(t, cleanup.SendMsg(&gatewaypb.LockResponse{Token: 5}))
	check(t, cleanup.RecvMsg(&request))
	expect(t, request.GetRelease(), true)
	cleanup.end <- nil

	call := cluster.grantLock(6, 0)
	call.confirm(t, time.Hour/2)
	lock := receive(t, locks)
	expect(t, lock.Token(), 6)
	call.end <- gatewayStatus(ErrAborted, map[string]string{"reason": "LOCK_LOST"})
	receive(t, lock.Context().Done())
	expectError(t, context.Cause(lock.Context()), ErrLockLost)
}
