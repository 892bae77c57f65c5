package skerry

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
)

// lateBalancer widens the moment in which gRPC already sends calls on a connection that it does not yet report
// as ready. A busy machine does the same.
type lateBalancer struct{ balancer.Builder }

func init() { balancer.Register(lateBalancer{balancer.Get("pick_first")}) }

func (lateBalancer) Name() string { return "late" }

func (b lateBalancer) Build(conn balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	return b.Builder.Build(lateState{conn}, options)
}

type lateState struct{ balancer.ClientConn }

func (c lateState) UpdateState(state balancer.State) {
	if state.ConnectivityState == connectivity.Ready {
		c.ClientConn.UpdateState(balancer.State{ConnectivityState: connectivity.Connecting, Picker: state.Picker})
		time.Sleep(2 * tick)
	}
	c.ClientConn.UpdateState(state)
}

func TestConnectionThatIsReportedReadyLateIsKept(t *testing.T) {
	cluster := startFakeCluster(t)
	var dialed sync.Map
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if _, isRepeated := dialed.LoadOrStore(address, true); isRepeated {
			t.Errorf("%s was dialed again", address)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	late := grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"late": {}}]}`)
	client := cluster.connect(Config{Dialer: dial, DialOptions: []grpc.DialOption{late}})
	conn := must(client.stores.chooseFor(&route{leader: 1}, 0).connect(t.Context(), time.Now().Add(patience)))
	conn.WaitForStateChange(t.Context(), connectivity.Connecting)
	expect(t, conn.isUsable(), true)
}
