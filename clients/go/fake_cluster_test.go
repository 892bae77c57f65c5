package skerry

import (
	"context"
	"errors"
	"net"
	"path"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

// patience is a timeout that only a failing test reaches.
const patience = time.Minute

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

// expectError requires an *Error, which must have the code unless that is empty.
func expectError(t *testing.T, err error, code Code) *Error {
	t.Helper()
	e, ok := errors.AsType[*Error](err)
	if !ok || code != "" && (e.Code != code || !errors.Is(err, code)) {
		t.Fatalf("got the error %v, want %s", err, code)
	}
	return e
}

func start(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}

func receive[T any](t *testing.T, channel <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-channel:
	case <-time.After(patience):
		t.Fatal("timed out")
	}
	return value
}

// eventually polls until the condition holds.
func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out")
		}
	}
}

// fakeCluster has a placement member and three stores, whose responses the test writes. Its ordered keyspace
// begins with shard 1 below "m" and shard 2 from there, both led by store 1.
type fakeCluster struct {
	t         *testing.T
	placement string
	stores    []*kvpb.Store
	ops       chan fakeOp
	calls     chan fakeCall
	pushes    chan *kvpb.WatchRoutesResponse
	// sessionMetadata gets the metadata of AllocateIds.
	sessionMetadata chan metadata.MD
	// foreignStore is the id of a store whose address belongs to another cluster, or 0.
	foreignStore atomic.Uint64
	// timeMs is the cluster time. With 0, the stores are too old to tell it.
	timeMs, timeRequests atomic.Uint64
	// placementHook serves a call of placement in place of the default, if it returns true.
	placementHook atomic.Pointer[func(method string, stream grpc.ServerStream) bool]
}

// fakeOp is an operation that has arrived on a batch stream.
type fakeOp struct {
	*kvpb.BatchOp
	storeID     uint64
	respond     func(*kvpb.BatchResult)
	breakStream func()
}

// fakeCall is a call of the Gateway service. It ends with the first error that is sent to end.
type fakeCall struct {
	grpc.ServerStream
	storeID uint64
	end     chan error
}

func (op fakeOp) succeed() {
	result := &kvpb.BatchResult{Result: &kvpb.BatchResult_Write{Write: &kvpb.WriteResult{Applied: true, Revision: 7}}}
	if op.GetWrite() == nil {
		row := []byte{1, byte(TagText), 0, 0, 0, 0, 0, 0, 0, 7}
		result.Result = &kvpb.BatchResult_Get{Get: &kvpb.ValueResult{Row: append(row, op.GetGet()...)}}
	}
	op.respond(result)
}

func (op fakeOp) fail(reply *kvpb.Error) {
	op.respond(&kvpb.BatchResult{Result: &kvpb.BatchResult_Error{Error: reply}})
}

func fakeRoute(id, version uint64, start, end string, leader, term uint64) *kvpb.ShardRoute {
	shard := &kvpb.Shard{ShardId: id, KeyspaceId: 1, StartKey: []byte(start), EndKey: []byte(end)}
	shard.Epoch = &kvpb.Epoch{ConfVer: 1, Version: version}
	shard.Replicas = []*kvpb.Replica{{StoreId: 1}, {StoreId: 2}, {StoreId: 3}}
	return &kvpb.ShardRoute{Shard: shard, LeaderStoreId: leader, Term: term}
}

func gatewayStatus(code Code, details map[string]string) error {
	info := &errdetails.ErrorInfo{Domain: "skerry", Reason: string(code), Metadata: details}
	return must(status.New(codes.Aborted, "scripted").WithDetails(info)).Err()
}

// startFakeCluster passes the options to the servers of the stores.
func startFakeCluster(t *testing.T, options ...grpc.ServerOption) *fakeCluster {
	c := &fakeCluster{t: t, ops: make(chan fakeOp, 2*streamOpsMax), calls: make(chan fakeCall, 16)}
	c.pushes, c.sessionMetadata = make(chan *kvpb.WatchRoutesResponse), make(chan metadata.MD, 16)
	for id := uint64(1); id <= 3; id++ {
		c.stores = append(c.stores, &kvpb.Store{StoreId: id, Address: c.serve(id, options...)})
	}
	c.placement = c.serve(0)
	return c
}

func (c *fakeCluster) serve(storeID uint64, options ...grpc.ServerOption) (address string) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer(append(options, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		switch service, name := path.Split(method); {
		case service == placementService && storeID == 0:
			return c.servePlacement(name, stream)
		case service == gatewayService && name == "GetTime":
			if c.timeRequests.Add(1); c.timeMs.Load() != 0 {
				return stream.SendMsg(&gatewaypb.GetTimeResponse{TimeMs: c.timeMs.Load()})
			}
		case service == gatewayService:
			call := fakeCall{stream, storeID, make(chan error, 1)}
			c.calls <- call
			select {
			case err := <-call.end:
				return err
			case <-stream.Context().Done():
				return nil
			}
		case name == "Check":
			return stream.SendMsg(&emptypb.Empty{})
		case name == "Batch":
			return c.serveBatch(storeID, stream)
		}
		return status.Error(codes.Unimplemented, method)
	}), grpc.StaticStreamWindowSize(receiveWindowBytes), grpc.StaticConnWindowSize(receiveWindowBytes))...)
	go server.Serve(listener)
	c.t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (c *fakeCluster) servePlacement(method string, stream grpc.ServerStream) error {
	if hook := c.placementHook.Load(); hook != nil && (*hook)(method, stream) {
		return nil
	}
	switch method {
	case "GetClusterInfo":
		members := &kvpb.MemberList{Generation: new(uint64(3))}
		return stream.SendMsg(&kvpb.GetClusterInfoResponse{ClusterId: 9, MemberList: members, ClusterVersion: &kvpb.ClusterVersion{Active: clusterVersionMin}})
	case "GetKeyspace":
		return stream.SendMsg(&kvpb.GetKeyspaceResponse{Keyspace: &kvpb.Keyspace{KeyspaceId: 1}})
	case "AllocateIds":
		received, _ := metadata.FromIncomingContext(stream.Context())
		c.sessionMetadata <- received
		return stream.SendMsg(&kvpb.AllocateIdsResponse{FirstId: 42})
	case "ListRoutes":
		routes := []*kvpb.ShardRoute{fakeRoute(1, 1, "", "m", 1, 1), fakeRoute(2, 1, "m", "", 1, 1)}
		return stream.SendMsg(&kvpb.ListRoutesResponse{Routes: routes, Stores: c.stores})
	}
	for {
		select {
		case update := <-c.pushes:
			if err := stream.SendMsg(update); err != nil {
				return err
			}
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (c *fakeCluster) serveBatch(storeID uint64, stream grpc.ServerStream) error {
	ctx, breakStream := context.WithCancel(stream.Context())
	defer breakStream()
	var sending sync.Mutex
	go func() {
		for request := new(kvpb.BatchRequest); stream.RecvMsg(request) == nil; request = new(kvpb.BatchRequest) {
			if request.ClusterId != 9 || request.StoreId != storeID || request.WireVersion != 2 || len(request.Ops) > batchOpsMax {
				c.t.Errorf("store %d got %v", storeID, request)
			}
			for _, op := range request.Ops {
				arrived := fakeOp{op, storeID, func(result *kvpb.BatchResult) {
					sending.Lock()
					defer sending.Unlock()
					result.Id = op.Id
					// The client may have left.
					_ = stream.SendMsg(&kvpb.BatchResponse{Results: []*kvpb.BatchResult{result}})
				}, breakStream}
				if storeID == c.foreignStore.Load() {
					arrived.fail(&kvpb.Error{Detail: &kvpb.Error_ClusterMismatch{ClusterMismatch: &kvpb.ClusterMismatch{}}})
				} else if op.ShardId == 0 {
					arrived.fail(&kvpb.Error{Detail: &kvpb.Error_InvalidArgument{InvalidArgument: &kvpb.InvalidArgument{}}})
				} else {
					c.ops <- arrived
				}
			}
		}
	}()
	<-ctx.Done()
	return status.Error(codes.Unavailable, "broken")
}

func (c *fakeCluster) connect(config Config) *Client {
	config.Placement = []string{c.placement}
	if config.Timeout == 0 {
		config.Timeout = patience
	}
	client := must(Connect(c.t.Context(), config))
	c.t.Cleanup(func() { client.cancel() })
	return client
}

// connectWithoutTickets returns a client whose request for a ticket session has failed, so its commits use records.
func (c *fakeCluster) connectWithoutTickets() *Client {
	client := c.connect(Config{})
	ended, cancel := context.WithCancel(c.t.Context())
	cancel()
	client.tickets.mutex.Lock()
	defer client.tickets.mutex.Unlock()
	client.tickets.requestedAt, client.tickets.firstRequest = time.Now().Add(time.Hour), ended
	return client
}

func (c *fakeCluster) nextOp() fakeOp {
	c.t.Helper()
	return receive(c.t, c.ops)
}

// nextCall returns the next call of the Gateway service, and stores its first request.
func (c *fakeCluster) nextCall(request any) fakeCall {
	c.t.Helper()
	call := receive(c.t, c.calls)
	check(c.t, call.RecvMsg(request))
	return call
}

// push sends routes to the client, and waits until it has the last one.
func (c *fakeCluster) push(client *Client, routes ...*kvpb.ShardRoute) {
	c.pushes <- &kvpb.WatchRoutesResponse{Routes: routes}
	last := routes[len(routes)-1]
	eventually(c.t, func() bool {
		r := client.keyspace.Load().find(last.Shard.StartKey)
		return r != nil && r.version == last.Shard.Epoch.Version && r.term == last.Term
	})
}

func addOne(_ context.Context, old int64, _ bool) (int64, error) { return old + 1, nil }
