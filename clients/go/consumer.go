package skerry

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// Message is one delivery of a message.
type Message struct {
	// ID is unique, and the same in every delivery. Use it to recognize a message that was already handled.
	ID    string
	Value Value
	// Attempt counts the deliveries of the message from 1.
	Attempt    int
	EnqueuedAt time.Time
	// LastError is the error of the last failed attempt, or empty. A dead letter keeps it.
	LastError string
}

// ConsumeOptions has the options of [Queue.Consume].
type ConsumeOptions struct {
	// Concurrency is the number of messages that are handled at the same time. The default is 1. It is fewer while
	// their values have 64 MiB.
	Concurrency int
	// VisibilityTimeout is how long a message stays hidden after its consumer has died. The default is 30 seconds,
	// and the minimum is 1 second.
	VisibilityTimeout time.Duration
	// NoRenew makes a delivery expire after one visibility timeout, even if its handler is still running.
	NoRenew bool
	// MaxAttempts is the number of attempts before a message becomes a dead letter. The default is 10.
	MaxAttempts int
	// Backoff has the delay after each failed attempt. The last one repeats. By default, the delay doubles from
	// 1 second to 5 minutes.
	Backoff []time.Duration
	// DeadLetters receives a message after its last attempt. The default is [Queue.DeadLetters].
	DeadLetters *Queue
	// DiscardDeadLetters deletes a message after its last attempt instead.
	DiscardDeadLetters bool
}

// Consume calls handle for the messages of the queue, each time in a new goroutine. All consumers of a queue share
// its messages. If handle returns nil, the message is deleted. If it returns an error or panics, the message is
// delivered again after a backoff, or becomes a dead letter.
//
// When ctx ends, Consume stops claiming messages, waits for the running handlers and returns nil. That does not
// cancel a handler's context, which ends when another consumer may receive its message: no store has renewed it in
// time, or the client is closed. If a store fails, Consume and its handlers continue with another one. It returns
// only an error that no retry can fix.
func (q *Queue) Consume(ctx context.Context, handle func(context.Context, Message) error, options ConsumeOptions) error {
	start, err := q.encodeConsumeOptions(options)
	if err != nil {
		return err
	}
	if handle == nil {
		return invalidArgument("handle", "MISSING", "Consume needs a handler")
	}
	keeping, abandon := context.WithCancelCause(context.WithoutCancel(ctx))
	defer abandon(nil)
	defer context.AfterFunc(q.client.ctx, func() { abandon(closedError()) })()
	keeper := &claimKeeper{client: q.client, start: start, ctx: keeping, claims: map[*claim]bool{}}
	if !options.NoRenew {
		go keeper.renewRepeatedly()
	}
	c := &consumer{keeper: keeper, handle: handle, running: ctx, unfinished: map[string]bool{}}
	c.slots = make(chan struct{}, start.Concurrency)
	defer c.handlers.Wait()
	if e, _ := q.client.failOver(ctx, 0, c.runAt); e != nil && ctx.Err() == nil {
		abandon(e)
		return e
	}
	return nil
}

func (q *Queue) encodeConsumeOptions(options ConsumeOptions) (*gatewaypb.StartConsumer, error) {
	timeout := cmp.Or(options.VisibilityTimeout, visibilityTimeoutDefault)
	switch {
	case q.err != nil:
		return nil, q.err
	case options.Concurrency < 0 || options.Concurrency > concurrencyMax:
		return nil, invalidArgument("Concurrency", "OUT_OF_RANGE", "Concurrency must be from 1 to %d", concurrencyMax)
	case options.MaxAttempts < 0:
		return nil, invalidArgument("MaxAttempts", "OUT_OF_RANGE", "MaxAttempts must not be negative")
	case timeout < visibilityTimeoutMin || timeout > visibilityTimeoutMax:
		const format = "VisibilityTimeout is %v, and must be from %v to %v"
		return nil, invalidArgument("VisibilityTimeout", "OUT_OF_RANGE", format, timeout, visibilityTimeoutMin, visibilityTimeoutMax)
	}
	start := &gatewaypb.StartConsumer{
		Keyspace:            q.client.config.Keyspace,
		Queue:               q.name,
		Concurrency:         uint32(max(1, options.Concurrency)),
		VisibilityTimeoutMs: uint32(timeout.Milliseconds()),
		NoRenew:             options.NoRenew,
		MaxAttempts:         uint32(min(uint64(options.MaxAttempts), math.MaxUint32)),
		DiscardDeadLetters:  options.DiscardDeadLetters,
		HeartbeatMs:         heartbeatMs,
		WillAccept:          true,
	}
	for _, delay := range options.Backoff {
		if delay < 0 {
			return nil, invalidArgument("Backoff", "OUT_OF_RANGE", "a delay must not be negative")
		}
		start.BackoffMs = append(start.BackoffMs, uint64(delay.Milliseconds()))
	}
	if options.DeadLetters != nil {
		if err := options.DeadLetters.checkClient(q.client, "DeadLetters"); err != nil {
			return nil, err
		}
		start.DeadLetterQueue = options.DeadLetters.name
	}
	return start, nil
}

// consumer is one call of Consume. A store claims the messages, and the consumer accepts each before its handler
// starts.
type consumer struct {
	keeper *claimKeeper
	handle func(context.Context, Message) error
	// running ends when the consumer must stop claiming.
	running context.Context
	// slots has an element for each running handler. Those of a failed stream count until they return.
	slots    chan struct{}
	handlers sync.WaitGroup

	mu sync.Mutex
	// unfinished has the receipts of the deliveries that were accepted, and reports is that of the latest stream.
	unfinished map[string]bool
	reports    *finishReports
}

// finishReports has the receipts that a stream has yet to report as finished.
type finishReports struct {
	receipts [][]byte
	wake     chan struct{}
}

// offer is a delivery that waits for the response to its acceptance.
type offer struct {
	*gatewaypb.Delivery
	sentAt time.Time
}

// runAt handles the deliveries of one store. It returns nil once the store has stopped the consumer.
func (c *consumer) runAt(target *store, conn *connection) error {
	first := &gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Start{Start: c.keeper.start}}
	reports := &finishReports{wake: make(chan struct{}, 1)}
	c.mu.Lock()
	for receipt := range c.unfinished {
		first.Unfinished = append(first.Unfinished, []byte(receipt))
	}
	c.reports = reports
	c.mu.Unlock()
	stream, err := conn.openLongStream(c.running, "Consume", first, false)
	if err != nil {
		return err
	}
	defer stream.close()
	var sending sync.Mutex
	// A failure also ends the responses, with the status of the stream.
	send := func(request *gatewaypb.ConsumeRequest) {
		sending.Lock()
		defer sending.Unlock()
		_ = stream.SendMsg(request)
	}
	go c.report(stream.ctx, reports, send)
	offers := map[uint64]offer{}
	defer func() {
		for _, unstarted := range offers {
			release := &gatewaypb.Settlement{Receipt: unstarted.Receipt, Outcome: &gatewaypb.Settlement_Release{Release: true}}
			// The keeper logs a failure, after which the message expires.
			c.handlers.Go(func() { _ = c.keeper.record(release) })
		}
	}()
	for {
		var response gatewaypb.ConsumeResponse
		if err := stream.receive(&response); err == io.EOF && c.running.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		switch event := response.Response.(type) {
		case *gatewaypb.ConsumeResponse_Delivery:
			c.keeper.preferred.Store(target)
			offers[event.Delivery.DeliveryId] = offer{event.Delivery, time.Now()}
			send(&gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Accept{Accept: event.Delivery.DeliveryId}})
		case *gatewaypb.ConsumeResponse_Accepted:
			if accepted, ok := offers[event.Accepted.DeliveryId]; ok {
				delete(offers, accepted.DeliveryId)
				c.deliver(accepted.Delivery, c.keeper.add(event.Accepted.Claim, accepted.sentAt))
			}
		case *gatewaypb.ConsumeResponse_Warning:
			c.keeper.client.config.Logger.WarnContext(c.running, "skerry: a consumer has failed and will retry", "error", event.Warning)
		}
	}
}

// report sends the confirmations, the finished receipts and the stop.
func (c *consumer) report(ctx context.Context, reports *finishReports, send func(*gatewaypb.ConsumeRequest)) {
	ticker := time.NewTicker(c.keeper.visibilityTimeout() / confirmationsPerVisibilityTimeout)
	defer ticker.Stop()
	for stopping := c.running.Done(); ; {
		select {
		case <-ticker.C:
		case <-reports.wake:
		case <-stopping:
		case <-ctx.Done():
			return
		}
		request := &gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Confirm{Confirm: true}}
		c.mu.Lock()
		request.Finished, reports.receipts = reports.receipts, nil
		c.mu.Unlock()
		// The stop must not follow a finished receipt, or the store would claim another message.
		if stopping != nil && c.running.Err() != nil {
			request.Request, stopping = &gatewaypb.ConsumeRequest_Stop{Stop: true}, nil
		}
		send(request)
	}
}

func (c *consumer) deliver(delivery *gatewaypb.Delivery, claim *claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfinished[string(delivery.Receipt)] = true
	c.handlers.Go(func() {
		c.runHandler(claim.ctx, delivery, func(failure *string) {
			outcome := &gatewaypb.Settlement{Outcome: &gatewaypb.Settlement_Ack{Ack: true}}
			if failure != nil {
				outcome.Outcome = &gatewaypb.Settlement_Fail{Fail: *failure}
			}
			c.keeper.settle(c.running, claim, outcome)
			c.finish(delivery.Receipt)
		})
	})
}

func (c *consumer) finish(receipt []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unfinished, string(receipt))
	c.reports.receipts = append(c.reports.receipts, receipt)
	select {
	case c.reports.wake <- struct{}{}:
	default:
	}
}

// runHandler calls settle however the handler ends, with nil after a success.
func (c *consumer) runHandler(ctx context.Context, delivery *gatewaypb.Delivery, settle func(failure *string)) {
	var err error = &Error{Code: ErrAborted, Message: "the handler has exited its goroutine"}
	defer func() {
		if thrown := recover(); thrown != nil {
			err = fmt.Errorf("panic: %v\n%s", thrown, debug.Stack())
		}
		if err == nil {
			settle(nil)
			return
		}
		c.keeper.client.config.Logger.WarnContext(ctx, "skerry: the handler of a message has failed", "id", delivery.Id, "error", err)
		// The conversion also replaces invalid UTF-8, which a request cannot carry.
		text := []rune(fmt.Sprint(err))
		settle(new(string(text[:min(len(text), failureTextMax)])))
	}()
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		return
	}
	err = c.handle(ctx, Message{
		ID:         delivery.Id,
		Value:      Value{Tag(delivery.Tag), delivery.Value},
		Attempt:    int(delivery.Attempt),
		EnqueuedAt: time.UnixMilli(int64(delivery.EnqueuedAtMs)),
		LastError:  delivery.LastError,
	})
}
