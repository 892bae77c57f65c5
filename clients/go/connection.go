package skerry

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// server is a store or a placement member, to which the client keeps at most one connection.
type server struct {
	address string
	options []grpc.DialOption
	// ctx ends when the client is closed or no longer needs the server.
	ctx   context.Context
	close context.CancelFunc

	current atomic.Pointer[connection]
	mutex   sync.Mutex
	// dialing is closed when the attempt to connect ends. It is nil between attempts.
	dialing chan struct{}
	// problem is why the last connection failed, and nil once another one is open.
	problem error
	retryAt time.Time
}

func newServer(ctx context.Context, address string, options []grpc.DialOption) *server {
	s := &server{address: address, options: options}
	s.ctx, s.close = context.WithCancel(ctx)
	return s
}

func (s *server) openConnection() *connection {
	if c := s.current.Load(); c != nil && c.ctx.Err() == nil {
		return c
	}
	return nil
}

// isLost says whether the last connection has failed, and if so reconnects in the background. Calls avoid a
// lost server, because they would wait for seconds if its packets are dropped.
func (s *server) isLost() bool {
	if s.openConnection() != nil {
		return false
	}
	_, problem := s.startDial()
	return problem != nil
}

// connect returns the open connection, or waits for one attempt to connect. A lost server fails immediately.
func (s *server) connect(ctx context.Context, deadline time.Time) (*connection, error) {
	if c := s.openConnection(); c != nil {
		return c, nil
	}
	if dialing, problem := s.startDial(); dialing != nil && problem == nil {
		select {
		case <-dialing:
		case <-ctx.Done():
		case <-time.After(time.Until(deadline)):
		}
	}
	if c := s.openConnection(); c != nil {
		return c, nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.problem == nil {
		return nil, fmt.Errorf("%s: no connection yet", s.address)
	}
	return nil, fmt.Errorf("%s: %w", s.address, s.problem)
}

// startDial starts an attempt to connect, if one is needed and due.
func (s *server) startDial() (dialing <-chan struct{}, problem error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if c := s.current.Load(); c != nil {
		if c.ctx.Err() == nil {
			return nil, nil
		}
		s.current.Store(nil)
		s.problem = context.Cause(c.ctx)
	}
	if s.dialing == nil && !time.Now().Before(s.retryAt) && s.ctx.Err() == nil {
		s.dialing = make(chan struct{})
		go func() {
			c, err := dial(s.ctx, s.address, s.options)
			s.mutex.Lock()
			defer s.mutex.Unlock()
			s.current.Store(c)
			close(s.dialing)
			s.dialing, s.problem, s.retryAt = nil, err, time.Now().Add(reconnectDelay)
		}()
	}
	return s.dialing, s.problem
}

// connection is one HTTP/2 connection. It is closed after any failure, which fails all of its calls.
type connection struct {
	*grpc.ClientConn
	ctx  context.Context
	fail context.CancelCauseFunc
	// calls counts the calls that wait for the server, and hasRead says whether it has sent anything lately.
	calls   atomic.Int64
	hasRead atomic.Bool
}

// dial returns a connection on which the server has responded.
func dial(ctx context.Context, address string, options []grpc.DialOption) (*connection, error) {
	c := &connection{}
	options = append([]grpc.DialOption{
		grpc.WithContextDialer(c.dialSocket),
		grpc.WithIdleTimeout(0),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: idlePingInterval, Timeout: idlePingInterval}),
		grpc.WithInitialWindowSize(receiveWindowBytes),
		grpc.WithInitialConnWindowSize(receiveWindowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
	}, options...)
	var err error
	if c.ClientConn, err = grpc.NewClient("passthrough:///"+address, options...); err != nil {
		return nil, err
	}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	context.AfterFunc(c.ctx, func() { c.Close() })
	if err := c.probe(); c.GetState() != connectivity.Ready {
		c.fail(err)
		return nil, fmt.Errorf("cannot connect: %s", status.Convert(err).Message())
	}
	go func() {
		c.WaitForStateChange(c.ctx, connectivity.Ready)
		c.fail(fmt.Errorf("the connection was lost"))
	}()
	go c.detectFrozenServer()
	return c, nil
}

// probe makes the server send something.
func (c *connection) probe() error {
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	return c.Invoke(ctx, "/grpc.health.v1.Health/Check", []byte(nil), func([]byte) error { return nil }, rawMessages)
}

// detectFrozenServer closes the connection if the server stays silent while calls wait for it. The kernel of a
// paused server keeps the socket open, and gRPC's own pings would take more than ten seconds.
func (c *connection) detectFrozenServer() {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for silentTicks := 0; ; {
		select {
		case <-c.ctx.Done():
			return
		case <-ticker.C:
		}
		if c.hasRead.Swap(false) {
			silentTicks = 0
			continue
		}
		// Calls with short timeouts come and go, so an idle tick does not reset the count.
		if c.calls.Load() == 0 && silentTicks < probeTicks {
			continue
		}
		switch silentTicks++; silentTicks {
		case probeTicks:
			go c.probe() // Any response counts, even an error.
		case frozenTicks:
			c.fail(fmt.Errorf("no response for %v", frozenTicks*tick))
		}
	}
}

func (c *connection) dialSocket(ctx context.Context, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return observedSocket{socket, &c.hasRead}, nil
}

// observedSocket notes every read, so that a large response on a slow network counts as a sign of life.
type observedSocket struct {
	net.Conn
	hasRead *atomic.Bool
}

func (s observedSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		s.hasRead.Store(true)
	}
	return n, err
}

// openStream opens a stream and sends its first message. The stream ends with ctx.
func (c *connection) openStream(ctx context.Context, method string, first any, sendsMore bool) (grpc.ClientStream, error) {
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: sendsMore, ServerStreams: true}, method)
	if err != nil {
		return nil, err
	}
	// If the server has already ended the stream, RecvMsg returns its status.
	if err := stream.SendMsg(first); err != nil && err != io.EOF {
		return nil, err
	}
	return stream, nil
}
