package skerry

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

const ticketExpired = "TICKET_EXPIRED"

// ticketSession numbers the commits that gateways make for this client (docs/internals/protocol.md, "Tickets").
// They can take long, so in the session of the direct writes they would hold back the watermarks.
type ticketSession struct {
	id uint64
	session
	// unfinished covers all shards, so the watermark of a ticket does not depend on a route.
	unfinished shardWrites
}

// ticketIssuer changes to a new session before the shards could forget an unfinished ticket. Waiting for that
// ticket instead would let a dead shard stop the commits to all others.
type ticketIssuer struct {
	current atomic.Pointer[ticketSession]
	uses    counterUses

	mutex       sync.Mutex
	requestedAt time.Time
	// firstRequest ends with the first request for the id. No commit waits for a later one.
	firstRequest context.Context
}

// counterUses counts how often the commits with tickets have changed each counter.
type counterUses struct {
	mutex  sync.Mutex
	counts map[string]int
}

// chooseKey returns the key for the ticket of a commit, which is plainKey if it has no counters. The key of a ticket
// is never locked, and only tickets with one key can share a group commit. It is therefore the most used counter.
func (u *counterUses) chooseKey(counters [][]byte, plainKey []byte) []byte {
	if len(counters) == 0 {
		return plainKey
	}
	u.mutex.Lock()
	defer u.mutex.Unlock()
	chosen, most := counters[0], 0
	for _, key := range counters {
		// A tie goes to the lowest key, so that clients agree whatever the order of their mutations is.
		if count := u.counts[string(key)]; count > most || count > 0 && count == most && bytes.Compare(key, chosen) < 0 {
			chosen, most = key, count
		}
	}
	if u.counts == nil {
		u.counts = map[string]int{}
	}
	for _, key := range counters {
		u.counts[string(key)]++
	}
	// Halving forgets the rare counters first.
	for len(u.counts) > countedKeysMax {
		for key, count := range u.counts {
			if u.counts[key] = count / 2; count == 1 {
				delete(u.counts, key)
			}
		}
	}
	return chosen
}

// issueTicket returns nil if placement is unavailable. After finish, the shards may
// forget the outcome.
func (c *Client) issueTicket(ctx context.Context, key []byte) (_ *gatewaypb.Ticket, finish func()) {
	s, t := c.awaitTicketSession(ctx), new(ticket)
	if s == nil {
		return nil, func() {}
	}
	// Without a time, the ticket counts as old, which is always safe.
	issuedAtMs, _ := c.readClusterTime(ctx)
	s.mutex.Lock()
	s.number(t, &s.unfinished, 1)
	t.ackedBelow = s.unfinished.lowest(t.sequence)
	s.mutex.Unlock()
	if t.sequence-t.ackedBelow >= sessionSequencesMax/2 {
		c.requestTicketSession(s)
	}
	issued := &gatewaypb.Ticket{SessionId: s.id, Sequence: t.sequence, AckedBelow: t.ackedBelow, Key: key, IssuedAtMs: issuedAtMs}
	return issued, func() { s.finish(t) }
}

func (c *Client) awaitTicketSession(ctx context.Context) *ticketSession {
	if c.tickets.current.Load() == nil {
		select {
		case <-c.requestTicketSession(nil):
		case <-ctx.Done():
		}
	}
	return c.tickets.current.Load()
}

func (c *Client) requestTicketSession(replaced *ticketSession) <-chan struct{} {
	s := &c.tickets
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.current.Load() != replaced || time.Since(s.requestedAt) < ticketRequestInterval {
		return s.firstRequest.Done()
	}
	waiting, stopWaiting := context.WithTimeout(c.ctx, ticketWaitMax)
	if s.requestedAt = time.Now(); s.firstRequest == nil {
		s.firstRequest = waiting
	}
	go func() {
		defer stopWaiting()
		if e := c.openTicketSession(); e != nil {
			c.config.Logger.Debug("skerry: placement has not provided a session for tickets", "error", e)
		}
	}()
	return s.firstRequest.Done()
}

func (c *Client) openTicketSession() *Error {
	ctx, cancel := context.WithTimeout(c.ctx, ticketRequestInterval)
	defer cancel()
	id, e := c.allocateSession(ctx)
	if e == nil {
		c.tickets.mutex.Lock()
		defer c.tickets.mutex.Unlock()
		c.tickets.current.Store(&ticketSession{id: id})
		c.tickets.requestedAt = time.Time{}
	}
	return e
}
