package skerry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// dialer has the settings of all connections of a client.
type dialer struct {
	options    []grpc.DialOption
	openSocket func(context.Context, string) (net.Conn, error)
	logger     *slog.Logger
}

// server is a store or a placement member, to which the client keeps one connection for new calls.
type server struct {
	address string
	dialer  *dialer
	// greet is the first call on a connection, which is used only if it succeeds.
	greet func(*connection) error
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

func newServer(ctx context.Context, address string, dialer *dialer, greet func(*connection) error) *server {
	s := &server{address: address, dialer: dialer, greet: greet}
	s.ctx, s.close = context.WithCancel(ctx)
	return s
}

func (s *server) openConnection() *connection {
	if c := s.current.Load(); c != nil && c.isUsable() {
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
		if c.isUsable() {
			return nil, nil
		}
		if s.current.Store(nil); c.isRetired.Load() {
			s.retryAt = time.Time{}
		} else {
			s.problem = context.Cause(c.ctx)
		}
	}
	if s.dialing == nil && !time.Now().Before(s.retryAt) && s.ctx.Err() == nil {
		s.dialing = make(chan struct{})
		go func() {
			c, err := s.dial()
			s.mutex.Lock()
			defer s.mutex.Unlock()
			if err == nil && s.problem != nil {
				s.dialer.logger.Info("skerry: reconnected", "address", s.address)
			} else if err != nil && s.problem == nil && s.ctx.Err() == nil {
				s.dialer.logger.Warn("skerry: cannot connect", "address", s.address, "error", err)
			}
			s.current.Store(c)
			close(s.dialing)
			s.dialing, s.problem, s.retryAt = nil, err, time.Now().Add(reconnectDelay)
		}()
	}
	return s.dialing, s.problem
}

// connection is one HTTP/2 connection. It is closed after any failure, which fails all of its calls. After a
// GOAWAY it is retired instead: it gets no new calls, and is closed when the last one has ended (RFC 9113, 6.8).
type connection struct {
	*grpc.ClientConn
	ctx  context.Context
	fail context.CancelCauseFunc
	// isBroken says that a read from the socket has failed, and socketClosed is closed together with the socket.
	isRetired, isBroken atomic.Bool
	socketClosed        chan struct{}
	closeOnce           sync.Once
	// calls counts the calls that wait for the server, and hasRead says whether it has sent anything lately.
	calls     atomic.Int64
	hasRead   atomic.Bool
	bytesRead atomic.Int64
	// largeWrites counts the writes that indicate a large request, and arrivedWrites those of them that the
	// server is known to have received. isConfirming is true while confirmUploads runs.
	largeWrites, arrivedWrites atomic.Int64
	isConfirming               atomic.Bool
	// longStreams counts the watches, feeds and locks.
	longStreams atomic.Int64
}

// newConnection returns a connection that opens its socket at the first call, and lasts until ctx ends.
func (s *server) newConnection(ctx context.Context) (_ *connection, err error) {
	c := &connection{socketClosed: make(chan struct{})}
	var hasSocket atomic.Bool
	openSocket := func(ctx context.Context, address string) (net.Conn, error) {
		// gRPC would reconnect by itself, possibly to another server that has not been greeted.
		if hasSocket.Load() {
			return nil, errConnectionLost
		}
		socket, err := s.dialer.openSocket(ctx, address)
		if err != nil {
			return nil, err
		}
		hasSocket.Store(true)
		return observedSocket{socket, c}, nil
	}
	options := slices.Concat([]grpc.DialOption{
		grpc.WithIdleTimeout(0),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: idlePingInterval, Timeout: idlePingInterval}),
		grpc.WithInitialWindowSize(receiveWindowBytes),
		grpc.WithInitialConnWindowSize(receiveWindowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
	}, s.dialer.options, []grpc.DialOption{grpc.WithContextDialer(openSocket)})
	if c.ClientConn, err = grpc.NewClient("passthrough:///"+s.address, options...); err != nil {
		return nil, err
	}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	context.AfterFunc(c.ctx, func() { c.Close() })
	return c, nil
}

func (c *connection) isUsable() bool { return c.ctx.Err() == nil && !c.isRetired.Load() }

var errConnectionLost = errors.New("the connection was lost")

// dial returns a connection on which the server has responded.
func (s *server) dial() (*connection, error) {
	c, err := s.newConnection(s.ctx)
	if err != nil {
		return nil, err
	}
	if err := s.greet(c); err != nil {
		c.fail(err)
		return nil, fmt.Errorf("cannot connect: %s", status.Convert(err).Message())
	}
	c.awaitState()
	go s.awaitEnd(c)
	go s.detectFrozenServer(c)
	return c, nil
}

// awaitEnd closes a connection that is lost, and retires one that has received a GOAWAY. gRPC reports both as the
// same change of state, and after a GOAWAY it closes the socket when the last stream has ended.
func (s *server) awaitEnd(c *connection) {
	defer c.fail(errConnectionLost)
	if c.WaitForStateChange(c.ctx, connectivity.Ready); c.ctx.Err() == nil && !c.isBroken.Load() {
		c.isRetired.Store(true)
		select {
		case <-c.socketClosed:
		case <-c.ctx.Done():
		}
	} else if c.fail(errConnectionLost); s.ctx.Err() == nil {
		s.dialer.logger.Warn("skerry: disconnected", "address", s.address, "error", context.Cause(c.ctx))
	}
}

// greetMember accepts any server, because each call to placement names the cluster.
func (c *connection) greetMember() error {
	err := c.checkHealth()
	if status.Code(err) != codes.DeadlineExceeded {
		c.awaitState()
	}
	if c.GetState() != connectivity.Ready {
		return cmp.Or(err, errConnectionLost)
	}
	return nil
}

// awaitState must follow the first call, because gRPC sends calls before it reports the connection as ready.
func (c *connection) awaitState() { c.WaitForStateChange(c.ctx, connectivity.Connecting) }

func (c *connection) checkHealth() error {
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	return c.Invoke(ctx, "/grpc.health.v1.Health/Check", new([]byte), func([]byte) error { return nil }, rawMessages)
}

// probe makes the server send something. Any response counts, even an error. On a slow link, the probe waits
// behind a large request, so the server may then respond on a second connection instead.
func (s *server) probe(c *connection) {
	if c.isRetired.Load() {
		// It accepts no calls, so the server must respond on its successor.
		if next, err := s.connect(c.ctx, time.Now().Add(connectTimeout)); err == nil && next.checkHealth() == nil {
			c.hasRead.Store(true)
		}
		return
	}
	if c.isUploading() {
		go func() {
			if second, err := s.newConnection(c.ctx); err == nil {
				defer second.fail(nil)
				if second.checkHealth() == nil {
					c.hasRead.Store(true)
				}
			}
		}()
	}
	// The socket notes the response.
	_ = c.checkHealth()
}

func (c *connection) isUploading() bool { return c.arrivedWrites.Load() < c.largeWrites.Load() }

// confirmUploads makes a call behind the large writes so far. Any response shows that they have arrived, so
// that they no longer excuse the silence of the connection.
func (c *connection) confirmUploads() {
	defer c.isConfirming.Store(false)
	if written := c.largeWrites.Load(); status.Code(c.checkHealth()) != codes.DeadlineExceeded {
		c.arrivedWrites.Store(written)
	}
}

// detectFrozenServer closes the connection if the server stays silent while calls wait for it. The kernel of a
// paused server keeps the socket open, and gRPC's own pings would take more than ten seconds.
func (s *server) detectFrozenServer(c *connection) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for silentTicks := 0; ; {
		select {
		case <-c.ctx.Done():
			return
		case <-ticker.C:
		}
		if c.isUploading() && !c.isConfirming.Swap(true) {
			go c.confirmUploads()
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
			go s.probe(c)
		case frozenTicks:
			c.fail(fmt.Errorf("no response for %v", frozenTicks*tick))
		}
	}
}

// observedSocket notes the traffic, so that a large message on a slow link counts as a sign of life.
type observedSocket struct {
	net.Conn
	owner *connection
}

func (s observedSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		s.owner.hasRead.Store(true)
		s.owner.bytesRead.Add(int64(n))
	}
	if err != nil && !errors.Is(err, net.ErrClosed) {
		s.owner.isBroken.Store(true)
	}
	return n, err
}

func (s observedSocket) Close() error {
	defer s.owner.closeOnce.Do(func() { close(s.owner.socketClosed) })
	return s.Conn.Close()
}

func (s observedSocket) Write(b []byte) (int, error) {
	// With TLS, the buffer arrives in records of half its size.
	if len(b) >= uploadBytesMin/2 {
		s.owner.largeWrites.Add(1)
	}
	return s.Conn.Write(b)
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
