package skerry

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"skerry/internal/pb/kvpb"
)

// serveLetters gives the keyspace a shard for each letter. Like a member with short pages, it
// ignores the keys of a lookup and returns the first shard of its range.
func (c *fakeCluster) serveLetters() {
	c.placementHook.Store(new(func(method string, stream grpc.ServerStream) bool {
		var request kvpb.ListRoutesRequest
		if method != "ListRoutes" || stream.RecvMsg(&request) != nil {
			return false
		}
		letter := append(request.StartKey, 'a')[0]
		route := fakeRoute(uint64(letter), 1, string(letter), string(letter+1), 1, 1)
		return stream.SendMsg(&kvpb.ListRoutesResponse{Routes: []*kvpb.ShardRoute{route}, Stores: c.stores, More: true}) == nil
	}))
}

func TestEvictedRouteKeepsTheWatermarkOfItsWrite(t *testing.T) {
	cluster := startFakeCluster(t)
	cluster.serveLetters()
	client := cluster.connect(Config{MaxCachedRoutes: 2})
	result := startDelete(t.Context(), client, "k1")
	stuck := cluster.nextOp()
	for _, key := range []string{"b", "c", "d", "e", "f"} {
		cluster.writeOnce(client, key)
	}
	k := client.keyspace.Load()
	expect(t, k.find([]byte("k")), nil)
	expect(t, cluster.writeOnce(client, "k2").AckedBelow, stuck.GetWrite().Sequence)
	k.mutex.RLock()
	expect(t, len(k.routes), 3)
	k.mutex.RUnlock()
	stuck.succeed()
	check(t, <-result)
}

func TestLookupContinuesAfterAShortPage(t *testing.T) {
	cluster := startFakeCluster(t)
	cluster.serveLetters()
	k := cluster.connect(Config{}).keyspace.Load()
	expect(t, k.findRoutes([]string{"c1", "c2", "m", "x"}), nil)
	for _, key := range []string{"c", "m", "x"} {
		expect(t, k.find([]byte(key)).shardID, uint64(key[0]))
	}
}

func TestOnlyAMissingRouteNeedsPlacement(t *testing.T) {
	cluster := startFakeCluster(t)
	cluster.serveLetters()
	client := cluster.connect(Config{})
	cluster.writeOnce(client, "b")
	cluster.placementHook.Store(new(func(string, grpc.ServerStream) bool { return true }))
	cluster.writeOnce(client, "b")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	expect(t, expectError(t, client.Delete(ctx, "x"), ErrDeadlineExceeded).Retryable, true)
}

func TestRejectedSubscriptionWaitsForTheHint(t *testing.T) {
	cluster := startFakeCluster(t)
	attempts := make(chan time.Time, 1024)
	cluster.placementHook.Store(new(func(method string, stream grpc.ServerStream) bool {
		if method != "WatchRoutes" {
			return false
		}
		attempts <- time.Now()
		busy := &kvpb.Error_ServerIsBusy{ServerIsBusy: &kvpb.ServerIsBusy{RetryAfterMs: 400}}
		return stream.SendMsg(&kvpb.WatchRoutesResponse{Error: &kvpb.Error{Detail: busy}}) == nil
	}))
	cluster.connect(Config{})
	first := receive(t, attempts)
	expect(t, receive(t, attempts).Sub(first) >= 400*time.Millisecond, true)
}

func TestRoutesFromBeforeARestoreAreReplaced(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	k := client.keyspace.Load()
	restored := k.find([]byte("z"))
	cluster.push(client, fakeRoute(restored.shardID, 8, "", "m", 1, 1), fakeRoute(77, 8, "m", "", 1, 1))
	expect(t, k.findRoutes([]string{"z"}), nil)
	expect(t, k.find([]byte("z")).shardID, 77)

	result := startDelete(t.Context(), client, "z")
	op := cluster.nextOp()
	for ; op.ShardId == 77; op = cluster.nextOp() {
		op.fail(&kvpb.Error{Detail: &kvpb.Error_ShardNotFound{ShardNotFound: &kvpb.ShardNotFound{}}})
	}
	op.succeed()
	check(t, <-result)
	expect(t, k.find([]byte("z")).hasEpochOf(restored), true)
}

func TestAStaleKeyspaceIsAcceptedOnlyWithoutAQuorum(t *testing.T) {
	const staleID, currentID = 1, 2
	for refusals, wanted := range map[int64]uint32{1: currentID, math.MaxInt64: staleID} {
		cluster := startFakeCluster(t)
		var attempts atomic.Int64
		cluster.placementHook.Store(new(func(method string, stream grpc.ServerStream) bool {
			var request kvpb.GetKeyspaceRequest
			if method != "GetKeyspace" || stream.RecvMsg(&request) != nil {
				return false
			}
			response := &kvpb.GetKeyspaceResponse{Keyspace: &kvpb.Keyspace{KeyspaceId: staleID}}
			if request.GetLinearizable() {
				response.Keyspace.KeyspaceId = currentID
				if attempts.Add(1) <= refusals {
					response.Error = &kvpb.Error{Detail: &kvpb.Error_PlacementUnavailable{PlacementUnavailable: &kvpb.PlacementUnavailable{}}}
				}
			}
			return stream.SendMsg(response) == nil
		}))
		expect(t, cluster.connect(Config{}).keyspace.Load().id, wanted)
	}
}
