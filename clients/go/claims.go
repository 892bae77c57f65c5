package skerry

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// claim is a message that the consumer has accepted. It outlives the stream that delivered it.
type claim struct {
	// ctx ends when another consumer may receive the message.
	ctx    context.Context
	cancel context.CancelCauseFunc
	expiry *time.Timer
	// The keeper's mutex guards these.
	receipt    []byte
	validUntil time.Time
}

func expiredError() *Error {
	return &Error{Code: ErrDeadlineExceeded, Message: "the visibility timeout of the message expired"}
}

// settlement is an outcome that waits to be recorded. result receives nil once it is.
type settlement struct {
	*gatewaypb.Settlement
	result chan *Error
}

// claimKeeper renews and settles the claims of one consumer, at any store.
type claimKeeper struct {
	client *Client
	start  *gatewaypb.StartConsumer
	// ctx ends when the consumer has failed or returned, or the client is closed.
	ctx context.Context
	// preferred is tried first. During an upgrade, few other stores may have these calls.
	preferred atomic.Pointer[store]

	mu         sync.Mutex
	claims     map[*claim]bool
	unsent     []settlement
	isSettling bool
}

func (k *claimKeeper) visibilityTimeout() time.Duration {
	return time.Duration(k.start.VisibilityTimeoutMs) * time.Millisecond
}

// add keeps a claim until it is removed. sentAt is the time of the request to which state is the response.
func (k *claimKeeper) add(state *gatewaypb.Claim, sentAt time.Time) *claim {
	c := &claim{}
	c.ctx, c.cancel = context.WithCancelCause(k.ctx)
	c.expiry = time.AfterFunc(k.visibilityTimeout(), func() { c.cancel(expiredError()) })
	k.mu.Lock()
	defer k.mu.Unlock()
	c.update(state, sentAt)
	k.claims[c] = true
	return c
}

func (c *claim) update(state *gatewaypb.Claim, sentAt time.Time) {
	if len(state.GetReceipt()) > 0 {
		c.receipt = state.Receipt
	}
	c.validUntil = sentAt.Add(time.Duration(state.GetValidForMs()) * time.Millisecond)
	if left := time.Until(c.validUntil); left > 0 {
		c.expiry.Reset(left)
	} else {
		c.cancel(expiredError())
	}
}

func (k *claimKeeper) remove(c *claim) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.claims, c)
	c.cancel(nil)
	c.expiry.Stop()
}

func (k *claimKeeper) renewRepeatedly() {
	interval := k.visibilityTimeout() / renewalsPerTTL
	ticker := time.NewTicker(interval / 2)
	defer ticker.Stop()
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-ticker.C:
		}
		var due []*claim
		k.mu.Lock()
		for c := range k.claims {
			if c.ctx.Err() == nil && time.Until(c.validUntil) < k.visibilityTimeout()-interval {
				due = append(due, c)
			}
		}
		k.mu.Unlock()
		var renewals sync.WaitGroup
		for batch := range slices.Chunk(due, claimBatchMax) {
			renewals.Go(func() { k.renew(batch, min(max(interval, leaseAttemptMin), gatewayAttemptMax)) })
		}
		renewals.Wait()
	}
}

func (k *claimKeeper) renew(claims []*claim, attemptTimeout time.Duration) {
	request := &gatewaypb.RenewClaimsRequest{Consumer: k.start}
	k.mu.Lock()
	for _, c := range claims {
		request.Receipts = append(request.Receipts, c.receipt)
	}
	k.mu.Unlock()
	var response gatewaypb.RenewClaimsResponse
	sentAt, e := k.call("RenewClaims", request, &response, k.visibilityTimeout(), attemptTimeout)
	if e != nil && k.ctx.Err() == nil {
		k.client.config.Logger.WarnContext(k.ctx, "skerry: cannot renew the claims of a consumer", "error", e)
	}
	if e != nil || len(response.Claims) != len(claims) {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, c := range claims {
		if c.ctx.Err() == nil {
			c.update(response.Claims[i], sentAt)
		}
	}
}

// settle records the outcome of a handler, and ends the claim. It outlasts an outage for as long as the claim is
// valid, unless running has ended.
func (k *claimKeeper) settle(running context.Context, c *claim, outcome *gatewaypb.Settlement) {
	defer k.remove(c)
	for {
		k.mu.Lock()
		outcome.Receipt = c.receipt
		k.mu.Unlock()
		e := k.record(outcome)
		if e == nil || !e.Retryable || c.ctx.Err() != nil || running.Err() != nil {
			return
		}
	}
}

// record sends an outcome. Those that arrive during a call share the next one.
func (k *claimKeeper) record(outcome *gatewaypb.Settlement) *Error {
	result := make(chan *Error, 1)
	k.mu.Lock()
	if k.unsent = append(k.unsent, settlement{outcome, result}); !k.isSettling {
		k.isSettling = true
		go k.sendSettlements()
	}
	k.mu.Unlock()
	return <-result
}

func (k *claimKeeper) sendSettlements() {
	for {
		k.mu.Lock()
		batch := k.unsent[:min(len(k.unsent), claimBatchMax)]
		k.unsent, k.isSettling = k.unsent[len(batch):], len(batch) > 0
		k.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		request := &gatewaypb.SettleClaimsRequest{Consumer: k.start}
		for _, one := range batch {
			request.Settlements = append(request.Settlements, one.Settlement)
		}
		_, e := k.call("SettleClaims", request, &gatewaypb.SettleClaimsResponse{}, settleTimeout, settleTimeout/2)
		if e != nil && k.ctx.Err() == nil {
			k.client.config.Logger.WarnContext(k.ctx, "skerry: cannot record the outcomes of messages", "error", e)
		}
		for _, one := range batch {
			one.result <- e
		}
	}
}

// call returns the time at which it sent the attempt that succeeded.
func (k *claimKeeper) call(method string, request, response any, timeout, attemptTimeout time.Duration) (sentAt time.Time, _ *Error) {
	ctx, cancel := context.WithTimeout(k.ctx, timeout)
	defer cancel()
	attempt := func(target *store, conn *connection) error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		sentAt = time.Now()
		err := conn.Invoke(ctx, gatewayService+method, request, response)
		if err == nil {
			k.preferred.Store(target)
		}
		return err
	}
	preferred := k.preferred.Load()
	if attemptAt(ctx, preferred, attempt) == nil {
		return sentAt, nil
	}
	e, _ := k.client.failOver(ctx, preferred.id, attempt)
	return sentAt, e
}
