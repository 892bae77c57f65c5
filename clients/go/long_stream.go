package skerry

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// longStream is the stream of a watch, a feed, a lock, a transaction or a consumer. It must be closed.
type longStream struct {
	grpc.ClientStream
	conn   *connection
	ctx    context.Context
	cancel context.CancelCauseFunc
	// isReceiving is false while the consumer is busy, which is not the store's silence.
	isReceiving  atomic.Bool
	silence      atomic.Int64
	stopWatchdog context.CancelFunc
}

// openLongStream opens a stream of the Gateway service. It takes only the values of ctx, because the stream
// outlives the call that opens it. An urgent stream may exceed longStreamsMax.
func (c *connection) openLongStream(ctx context.Context, method string, first any, isUrgent bool) (_ *longStream, err error) {
	if c.longStreams.Add(1) > longStreamsMax && !isUrgent {
		c.longStreams.Add(-1)
		message := fmt.Sprintf("a client can have %d watches, feeds, locks, transactions and consumers at each store: "+
			"watch several keys in one call, or use several clients", longStreamsMax)
		return nil, &Error{Code: ErrClientOverloaded, Message: message, Retryable: true, Details: map[string]string{"limit": "streams"}}
	}
	s := &longStream{conn: c}
	s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(s.ctx, func() { c.longStreams.Add(-1) })
	defer context.AfterFunc(ctx, s.close)()
	sendsMore := method == "Lock" || method == "Transaction" || method == "Consume"
	if s.ClientStream, err = c.openStream(s.ctx, gatewayService+method, first, sendsMore); err != nil {
		s.close()
		return nil, err
	}
	var watching context.Context
	watching, s.stopWatchdog = context.WithCancel(s.ctx)
	go s.expectHeartbeats(watching)
	return s, nil
}

func (s *longStream) close() { s.cancel(nil) }

type streamResponse interface{ GetHeartbeat() bool }

// receive reads the next response that is not a heartbeat.
func (s *longStream) receive(response streamResponse) error {
	s.isReceiving.Store(true)
	defer s.isReceiving.Store(false)
	for {
		if err := s.RecvMsg(response); err != nil {
			if e, isSilent := context.Cause(s.ctx).(*Error); isSilent {
				return e
			}
			return err
		}
		if s.silence.Store(0); !response.GetHeartbeat() {
			return nil
		}
	}
}

// expectHeartbeats ends a silent stream. Its connection can look healthy, because a proxy may be responding.
func (s *longStream) expectHeartbeats(ctx context.Context) {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		before := s.conn.bytesRead.Load()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		isDownloading := s.conn.bytesRead.Load()-before >= downloadBytesMin
		if s.isReceiving.Load() && !isDownloading && s.silence.Add(1) >= silentHeartbeatsMax {
			const message = "the store has stopped sending heartbeats"
			s.cancel(&Error{Code: "STORE_UNAVAILABLE", Message: message, Retryable: true, MayBeApplied: true})
			return
		}
	}
}
