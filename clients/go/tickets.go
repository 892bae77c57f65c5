package skerry

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

const (
	// ticketVersion is the first cluster version whose gateways accept tickets.
	ticketVersion = 11
	ticketExpired = "TICKET_EXPIRED"
)

// ticketSession numbers the commits that gateways make for this client (docs/internals/protocol.md, "Tickets").
// They can take long, so in the session of the direct writes they would hold back the watermarks.
type ticketSession struct {
	id      atomic.Uint64
	session session
	// unfinished covers all shards, so the watermark of a ticket does not depend on a route.
	unfinished shardWrites

	mutex       sync.Mutex
	requestedAt time.Time
	// firstRequest ends with the first request for the id. No commit waits for a later one.
	firstRequest context.Context
}

// issueTicket returns nil if the cluster is too old or placement is unavailable. After finish, the shards may
// forget the outcome.
func (c *Client) issueTicket(ctx context.Context, key []byte) (_ *gatewaypb.Ticket, finish func()) {
	s := &c.tickets
	if s.id.Load() == 0 {
		select {
		case <-c.requestTicketSession():
		case <-ctx.Done():
		}
	}
	id, t, now := s.id.Load(), new(ticket), time.Now()
	if id == 0 {
		return nil, func() {}
	}
	s.session.beginAttempt(t, &s.unfinished, now)
	issued := &gatewaypb.Ticket{SessionId: id, Sequence: t.sequence, AckedBelow: t.ackedBelow, Key: key, IssuedAtMs: uint64(now.UnixMilli())}
	return issued, func() { s.session.finish(t) }
}

func (c *Client) requestTicketSession() <-chan struct{} {
	s := &c.tickets
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if time.Since(s.requestedAt) < ticketRequestInterval {
		return s.firstRequest.Done()
	}
	waiting, stopWaiting := context.WithTimeout(c.ctx, ticketWaitMax)
	if s.requestedAt = time.Now(); s.firstRequest == nil {
		s.firstRequest = waiting
	}
	go func() {
		defer stopWaiting()
		if e := c.openTicketSession(); e != nil {
			c.config.Logger.Debug("skerry: commits use idempotency records until placement responds", "error", e)
		}
	}()
	return s.firstRequest.Done()
}

func (c *Client) openTicketSession() *Error {
	ctx, cancel := context.WithTimeout(c.ctx, ticketRequestInterval)
	defer cancel()
	var info kvpb.GetClusterInfoResponse
	e := c.placement.call(ctx, "GetClusterInfo", &kvpb.GetClusterInfoRequest{}, &info)
	if e != nil || info.ClusterId != c.clusterID || info.ClusterVersion.GetActive() < ticketVersion {
		return e
	}
	id, e := c.allocateSession(ctx)
	c.tickets.id.CompareAndSwap(0, id)
	return e
}
