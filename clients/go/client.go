// Package skerry is the Go client of Skerry, a sharded and replicated key-value store.
//
// Gets, and writes whose keys are in one shard, go directly to the leader of that shard, and concurrent calls
// share messages on one stream for each store. All other calls, such as lists, commits across shards, watches,
// consumers and locks, use the Gateway service of any store, and fail over to another one.
// All calls retry until their deadline, and no retry applies a write twice.
//
// Reads are linearizable, and a write returns once a majority of the replicas has synced it. Keys and values
// are interchangeable with those of the JavaScript and Python clients.
package skerry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Config has the settings of a client. Only Placement is required.
type Config struct {
	// Placement has the addresses of one or more placement members, as host:port. An element may contain
	// several, separated by commas, as the environment variable SKERRY_PLACEMENT does.
	Placement []string
	// Keyspace is the name of the keyspace. The default is "default".
	Keyspace string
	// TLS enables TLS. See [LoadTLS].
	TLS *tls.Config
	// Token is an access token. It takes precedence over a client certificate.
	Token string
	// Timeout applies to a call whose context has no deadline, and includes all retries. The default is 10
	// seconds. It does not limit a watch, the change feed, a consumer or the wait for a lock.
	Timeout time.Duration
	// MaxPendingCalls limits the concurrent gets and writes that go directly to a leader. Further ones fail with
	// [ErrClientOverloaded], or displace a call of a shard with a longer queue. The default is 250,000.
	MaxPendingCalls int
	// MaxCachedRoutes bounds the route cache. Above it, the least recently used routes are evicted. The default is
	// 131,072.
	MaxCachedRoutes int
	// Logger receives lost connections and lost locks as warnings, and each failover at the debug level. By
	// default, the client logs nothing.
	Logger *slog.Logger
	// DialOptions are added to the options of each gRPC connection, for example for interceptors or a stats
	// handler. They cannot replace the dialer: set Dialer for that.
	DialOptions []grpc.DialOption
	// Dialer opens the connection to a host:port, for example through a tunnel. The default uses TCP.
	Dialer func(ctx context.Context, address string) (net.Conn, error)
}

// Client accesses one keyspace. It is safe for concurrent use, and is fastest if all goroutines share it.
type Client struct {
	config Config
	// ctx ends when the client is closed.
	ctx       context.Context
	cancel    context.CancelFunc
	clusterID uint64
	placement *placement
	stores    storeSet
	keyspace  atomic.Pointer[keyspace]
	time      clusterTime

	session   session
	sessionID atomic.Uint64
	// sessionRequest is full while a goroutine requests the session's id.
	sessionRequest chan struct{}
	budget         callBudget
	gatewayLanes   gatewayLanes
	updates        keyCounts
	contended      contendedKeys
	tickets        ticketIssuer
	// locks has a *Lock as a key for each lock that is held.
	locks sync.Map
	// leases has a *Lease as a key for each lease that is open.
	leases sync.Map
	// inheriting maps a leased key to a channel that is closed when the last write in its queue has ended.
	inheriting sync.Map
}

// Connect finds the cluster and the keyspace. ctx limits only this call.
func Connect(ctx context.Context, config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	transport := insecure.NewCredentials()
	if config.TLS != nil {
		transport = credentials.NewTLS(config.TLS)
	}
	metadata := &callMetadata{token: config.Token}
	options := []grpc.DialOption{grpc.WithTransportCredentials(transport), grpc.WithPerRPCCredentials(metadata)}
	dialer := &dialer{append(options, config.DialOptions...), config.Dialer, config.Logger}
	c := &Client{config: config, sessionRequest: make(chan struct{}, 1), updates: keyCounts{counts: map[string]int{}}}
	c.budget = callBudget{callsMax: config.MaxPendingCalls}
	c.gatewayLanes = gatewayLanes{running: map[string]int{}, lanes: map[string]*gatewayLane{}}
	c.gatewayLanes.budget = callBudget{callsMax: max(config.MaxPendingCalls, pendingCallsDefault)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.placement = newPlacement(c.ctx, config.Placement, dialer, metadata)
	c.stores = storeSet{ctx: c.ctx, dialer: dialer, byID: map[uint64]*store{}}

	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	var e *Error
	if c.clusterID, e = c.placement.findCluster(ctx); e == nil {
		metadata.clusterID.Store(c.clusterID)
		c.stores.clusterID = c.clusterID
		_, e = c.openKeyspace(ctx, nil)
	}
	if e != nil {
		c.cancel()
		return nil, e
	}
	// With a session, writes continue while placement is unavailable. If this request fails, the first write
	// repeats it and reports the error.
	go c.openSession(c.ctx)
	return c, nil
}

// complete validates the settings and fills in the defaults.
func (c *Config) complete() error {
	c.Placement = strings.FieldsFunc(strings.Join(c.Placement, ","), func(r rune) bool { return r == ',' || r == ' ' })
	if len(c.Placement) == 0 {
		return invalidArgument("Placement", "MISSING", "Config.Placement needs the address of a placement member")
	}
	for _, address := range c.Placement {
		if _, port, err := net.SplitHostPort(address); err != nil || port == "" || strings.Contains(address, "/") {
			return invalidArgument("Placement", "MALFORMED", "the placement address %q must have the form host:port", address)
		}
	}
	c.Token = strings.TrimSpace(strings.TrimPrefix(c.Token, byteOrderMark))
	if len(c.Token) > tokenBytesMax || strings.ContainsFunc(c.Token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return invalidArgument("Token", "MALFORMED", "Config.Token is not a token: see `skerry token create`")
	}
	if c.Timeout != 0 && c.Timeout < time.Millisecond {
		return invalidArgument("Timeout", "OUT_OF_RANGE", "Config.Timeout is %v: use a duration such as 5*time.Second", c.Timeout)
	}
	if c.MaxPendingCalls < 0 {
		return invalidArgument("MaxPendingCalls", "OUT_OF_RANGE", "Config.MaxPendingCalls must not be negative")
	}
	if c.MaxCachedRoutes < 0 {
		return invalidArgument("MaxCachedRoutes", "OUT_OF_RANGE", "Config.MaxCachedRoutes must not be negative")
	}
	if c.Dialer == nil {
		c.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Keyspace = cmp.Or(c.Keyspace, "default")
	c.Timeout = cmp.Or(c.Timeout, timeoutDefault)
	c.MaxPendingCalls = cmp.Or(c.MaxPendingCalls, pendingCallsDefault)
	c.MaxCachedRoutes = cmp.Or(c.MaxCachedRoutes, cachedRoutesDefault)
	return nil
}

// LoadTLS returns settings that trust the CAs in caFile and present a client certificate. All files are in the
// PEM format. With an empty caFile, the system's CAs are trusted. With a token, certFile and keyFile may be
// empty. They are read again for each new connection, so that a renewed certificate needs no restart.
func LoadTLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	if caFile != "" {
		pem, err := readPEM(caFile)
		if err != nil {
			return nil, invalidArgument("TLS", "UNREADABLE", "cannot read the CA: %v", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, invalidArgument("TLS", "MALFORMED", "%s contains no certificate in the PEM format", caFile)
		}
	}
	if certFile != "" || keyFile != "" {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certPEM, certError := readPEM(certFile)
			keyPEM, keyError := readPEM(keyFile)
			if err := cmp.Or(certError, keyError); err != nil {
				return nil, err
			}
			certificate, err := tls.X509KeyPair(certPEM, keyPEM)
			return &certificate, err
		}
		if _, err := config.GetClientCertificate(nil); err != nil {
			return nil, invalidArgument("TLS", "UNREADABLE", "cannot load the client certificate: %v", err)
		}
	}
	return config, nil
}

// byteOrderMark begins the text files that some editors save.
const byteOrderMark = "\uFEFF"

func readPEM(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	return bytes.TrimPrefix(content, []byte(byteOrderMark)), err
}

// Close releases the locks and leases that the client holds, and closes its connections. Calls that are in progress fail
// with [ErrClientClosed]. It returns an error if one could not be released, which then expires.
func (c *Client) Close() (err error) {
	var held []*Lock
	for lock := range c.locks.Range {
		held = append(held, lock.(*Lock))
		lock.(*Lock).end(closedError())
	}
	var leases []*Lease
	for lease := range c.leases.Range {
		leases = append(leases, lease.(*Lease))
		lease.(*Lease).end(closedError())
	}
	for _, lease := range leases {
		<-lease.finished
		err = cmp.Or(err, lease.releaseError)
	}
	for _, lock := range held {
		if <-lock.finished; !errors.Is(context.Cause(lock.ctx), ErrLockLost) {
			err = cmp.Or(err, lock.releaseError)
		}
	}
	c.cancel()
	return err
}

// withTimeout applies the default timeout unless ctx has a deadline.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.config.Timeout)
}
