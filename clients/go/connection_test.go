package skerry

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

func startCommit(ctx context.Context, write *Atomic) <-chan error {
	return start(func() error { _, err := write.Commit(ctx); return err })
}

// logLines is an io.Writer that drops the lines for which it has no room.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}

func TestStoreOfAnotherClusterGetsNoCall(t *testing.T) {
	cluster, lines := startFakeCluster(t), make(logLines, 16)
	cluster.foreignStore.Store(2)
	client := cluster.connect(Config{Logger: slog.New(slog.NewTextHandler(lines, nil))})
	result := startCommit(t.Context(), client.Atomic().Delete("z").Delete("a"))
	for range cluster.stores {
		call := receive(t, cluster.calls)
		expect(t, call.storeID != 2, true)
		expect(t, metadata.ValueFromIncomingContext(call.Context(), "skerry-cluster-id"), []string{"9"})
		call.end <- gatewayStatus(ErrClusterMismatch, map[string]string{"retryable": "true"})
	}
	receive(t, cluster.calls).end <- gatewayStatus(ErrQuotaExceeded, nil)
	expectError(t, <-result, ErrQuotaExceeded)
	expect(t, strings.Contains(receive(t, lines), "another cluster"), true)
}

func TestStreamsMoveWhenTheirHeartbeatsStop(t *testing.T) {
	watches, waiters := startFakeCluster(t), startFakeCluster(t)
	lines := follow(watches.connect(Config{}).WatchRange(t.Context(), Range{}))
	var watchRequest gatewaypb.WatchRequest
	watch := watches.nextCall(&watchRequest)
	check(t, watch.SendMsg(&gatewaypb.WatchResponse{Heartbeat: true}))
	watch.sendChanges(t, putChange("a", 1))
	expect(t, receive(t, lines), "initial put:a")

	locks := startLock(t, waiters.connect(Config{}))
	var lockRequest gatewaypb.LockRequest
	check(t, waiters.nextCall(&lockRequest).SendMsg(&gatewaypb.LockResponse{Heartbeat: true}))
	acquire := lockRequest.GetAcquire()
	expect(t, acquire.WillConfirm && acquire.HeartbeatMs > 0 && watchRequest.HeartbeatMs > 0, true)

	expect(t, watches.nextCall(&watchRequest).storeID != watch.storeID, true)
	waiters.grantLock(5, 0).confirm(t, time.Hour/2)
	expect(t, receive(t, locks).Token(), 5)
}

func TestReleaseClosesItsSideOfTheStream(t *testing.T) {
	cluster := startFakeCluster(t)
	locks := startLock(t, cluster.connect(Config{}))
	call := cluster.grantLock(5, 0)
	call.confirm(t, time.Hour/2)
	lock := receive(t, locks)
	result := start(func() error { return lock.Unlock(t.Context()) })
	check(t, call.RecvMsg(&gatewaypb.LockRequest{}))
	expect(t, call.RecvMsg(&gatewaypb.LockRequest{}), io.EOF)
	call.end <- nil
	check(t, <-result)
}

func TestResumedLockAnnouncesItsConfirmations(t *testing.T) {
	cluster := startFakeCluster(t)
	locks := startLock(t, cluster.connect(Config{}))
	call := cluster.grantLock(5, 0)
	call.confirm(t, time.Hour/2)
	receive(t, locks)
	call.end <- status.Error(codes.Unavailable, "stopping")
	var request gatewaypb.LockRequest
	cluster.nextCall(&request)
	expect(t, request.GetAcquire().ResumeToken, 5)
	expect(t, request.GetAcquire().WillConfirm, true)
}

func TestDistantDeadlinesAreNotSent(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 90*24*time.Hour)
	defer cancel()
	follow(client.Watch(ctx, "a"))
	go client.List(ctx, Range{}, ListOptions{})(func(Entry, error) bool { return false })
	for range 2 {
		deadline, _ := receive(t, cluster.calls).Context().Deadline()
		expect(t, time.Until(deadline) < 24*time.Hour, true)
	}
}

func TestOverloadIsRetriedAndExcessiveSizeIsNot(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	result := startCommit(t.Context(), client.Atomic().Delete("z").Delete("a"))
	busy, _ := status.New(codes.ResourceExhausted, "too many large requests: try again").WithDetails(&errdetails.ErrorInfo{
		Domain: "skerry", Reason: "SERVER_BUSY", Metadata: map[string]string{"retryable": "true", "may_be_applied": "false"},
	})
	receive(t, cluster.calls).end <- busy.Err()
	receive(t, cluster.calls).end <- status.Error(codes.ResourceExhausted, "Received message larger than max (2 vs 1)")
	e := expectError(t, <-result, ErrInvalidArgument)
	expect(t, e.Details["reason"] == "BATCH_TOO_LARGE" && !e.MayBeApplied, true)
	write := client.Atomic()
	write.mutations = []*gatewaypb.Mutation{{Key: make([]byte, messageBytesMax)}}
	expect(t, expectError(t, <-startCommit(t.Context(), write), ErrInvalidArgument).Details["reason"], "BATCH_TOO_LARGE")
}

func TestStreamsAreBounded(t *testing.T) {
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	var conn *connection
	for id := range uint64(3) {
		target, _ := client.stores.chooseAny(id + 1)
		conn = must(target.connect(t.Context(), time.Now().Add(patience)))
		conn.longStreams.Store(longStreamsMax)
	}
	conn.longStreams.Add(-1)
	ctx, cancel := context.WithCancel(t.Context())
	follow(client.Watch(ctx, "a"))
	receive(t, cluster.calls)
	expect(t, receive(t, follow(client.Watch(ctx, "b"))), "CLIENT_OVERLOADED")
	cancel()
	eventually(t, func() bool { return conn.longStreams.Load() == longStreamsMax-1 })
}

// slowSocket takes a second for 256 KiB.
type slowSocket struct{ net.Conn }

func (s slowSocket) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / (256 << 10))
	return s.Conn.Write(b)
}

func TestSlowUploadKeepsItsConnectionAndItsDialOptions(t *testing.T) {
	cluster := startFakeCluster(t)
	var writes atomic.Int64
	count := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if method == gatewayService+"Write" {
			writes.Add(1)
		}
		return invoke(ctx, method, request, response, conn, options...)
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		buffered := bufferedSocket{socket, make(chan []byte, 1024)}
		go buffered.drain(t.Context(), slowSocket{socket})
		return buffered, nil
	}
	client := cluster.connect(Config{Dialer: dial, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}})
	result := startCommit(t.Context(), client.Atomic().Delete("z").Put("a", make([]byte, 900<<10)))
	call := cluster.nextCall(&gatewaypb.WriteRequest{})
	check(t, call.SendMsg(&gatewaypb.WriteResponse{Applied: true}))
	call.end <- nil
	check(t, receive(t, result))
	expect(t, writes.Load(), 1)
}

// bufferedSocket accepts writes at once, as the kernel does.
type bufferedSocket struct {
	net.Conn
	pending chan []byte
}

func (s bufferedSocket) Write(b []byte) (int, error) {
	s.pending <- append([]byte(nil), b...)
	return len(b), nil
}

func (s bufferedSocket) drain(ctx context.Context, link io.Writer) {
	for {
		select {
		case b := <-s.pending:
			if _, err := link.Write(b); err != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// droppingSocket discards its writes once isDropping is set, like a firewall that has forgotten the flow.
type droppingSocket struct {
	net.Conn
	isDropping *atomic.Bool
}

func (s droppingSocket) Write(b []byte) (int, error) {
	if s.isDropping.Load() {
		return len(b), nil
	}
	return s.Conn.Write(b)
}

func TestFinishedUploadDoesNotExcuseLaterSilence(t *testing.T) {
	cluster := startFakeCluster(t)
	var isDropping, hasSocket atomic.Bool
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil && address == cluster.stores[0].Address && !hasSocket.Swap(true) {
			socket = droppingSocket{socket, &isDropping}
		}
		return socket, err
	}
	client := cluster.connect(Config{Dialer: dial})
	put := func(size int) <-chan error {
		return start(func() error { _, err := client.Put(t.Context(), "a", make([]byte, size)); return err })
	}
	upload := put(4 * uploadBytesMin)
	cluster.nextOp().succeed()
	check(t, receive(t, upload))
	conn := must(client.stores.chooseFor(&route{leader: 1}, 0).connect(t.Context(), time.Now().Add(patience)))
	eventually(t, func() bool { return !conn.isUploading() })
	isDropping.Store(true)
	put(1)
	receive(t, conn.ctx.Done())
	expect(t, strings.HasPrefix(context.Cause(conn.ctx).Error(), "no response"), true)
}

func TestCallsContinueAfterGoaway(t *testing.T) {
	cluster := startFakeCluster(t, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Second}))
	client := cluster.connect(Config{})
	put := func() <-chan error {
		return start(func() error { _, err := client.Put(t.Context(), "a", 1); return err })
	}
	conn := must(client.stores.chooseFor(&route{leader: 1}, 0).connect(t.Context(), time.Now().Add(patience)))
	stream := must(conn.openLongStream(t.Context(), "Watch", &gatewaypb.WatchRequest{}, false))
	watch := cluster.nextCall(&gatewaypb.WatchRequest{})
	earlier := put()
	op := cluster.nextOp()
	eventually(t, conn.isRetired.Load)

	later := put()
	cluster.nextOp().succeed()
	check(t, receive(t, later))
	op.succeed()
	check(t, receive(t, earlier))
	watch.sendChanges(t, putChange("a", 1))
	check(t, stream.receive(&gatewaypb.WatchResponse{}))
	stream.close()
	receive(t, conn.ctx.Done())
	expect(t, context.Cause(conn.ctx), errConnectionLost)
}

func TestOldClusterIsRefused(t *testing.T) {
	cluster := startFakeCluster(t)
	cluster.placementHook.Store(new(func(_ string, stream grpc.ServerStream) bool {
		return stream.SendMsg(&kvpb.GetClusterInfoResponse{ClusterId: 9, ClusterVersion: &kvpb.ClusterVersion{Active: 12}}) == nil
	}))
	_, err := Connect(t.Context(), Config{Placement: []string{cluster.placement}})
	expect(t, expectError(t, err, ErrFailedPrecondition).Details["reason"], "VERSION_UNSUPPORTED")
}
