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
	// Concurrency is the number of messages that are handled at the same time. The default is 1.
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
// cancel a handler's context, which ends when another consumer may receive its message: the delivery has expired,
// its store has failed, or the client is closed. Consume continues at another store, and returns only an error that
// no retry can fix.
func (q *Queue) Consume(ctx context.Context, handle func(context.Context, Message) error, options ConsumeOptions) error {
	start, err := q.encodeConsumeOptions(options)
	if err != nil {
		return err
	}
	if handle == nil {
		return invalidArgument("handle", "MISSING", "Consume needs a handler")
	}
	c := &consumer{client: q.client, start: start, handle: handle, slots: make(chan struct{}, start.Concurrency)}
	defer c.handlers.Wait()
	e, _ := q.client.failOver(ctx, 0, func(_ *store, conn *connection) error { return c.runAt(ctx, conn) })
	if e != nil && ctx.Err() == nil {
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

// consumer is one call of Consume. The store claims, renews and retries the messages.
type consumer struct {
	client *Client
	start  *gatewaypb.StartConsumer
	handle func(context.Context, Message) error
	// slots has an element for each running handler. Those of a failed stream count until they return.
	slots    chan struct{}
	handlers sync.WaitGroup
}

// runAt handles the deliveries of one store. It returns nil once the store has stopped the consumer.
func (c *consumer) runAt(ctx context.Context, conn *connection) error {
	first := &gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Start{Start: c.start}}
	stream, err := conn.openLongStream(ctx, "Consume", first, false)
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
	defer context.AfterFunc(ctx, func() {
		send(&gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Stop{Stop: true}})
	})()
	go c.confirmRepeatedly(stream.ctx, send)
	// unsettled maps the id of a delivery to the function that cancels its handler.
	var unsettled sync.Map
	for {
		var response gatewaypb.ConsumeResponse
		if err := stream.receive(&response); err == io.EOF && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		switch event := response.Response.(type) {
		case *gatewaypb.ConsumeResponse_Delivery:
			handlerCtx, cancel := context.WithCancelCause(stream.ctx)
			unsettled.Store(event.Delivery.DeliveryId, cancel)
			c.handlers.Go(func() {
				defer cancel(nil)
				defer unsettled.Delete(event.Delivery.DeliveryId)
				c.deliver(handlerCtx, event.Delivery, send)
			})
		case *gatewaypb.ConsumeResponse_Expired:
			if cancel, ok := unsettled.Load(event.Expired); ok {
				cancel.(context.CancelCauseFunc)(&Error{Code: ErrDeadlineExceeded, Message: "the visibility timeout of the message expired"})
			}
		case *gatewaypb.ConsumeResponse_Warning:
			c.client.config.Logger.WarnContext(ctx, "skerry: a consumer has failed and will retry", "error", event.Warning)
		}
	}
}

func (c *consumer) confirmRepeatedly(ctx context.Context, send func(*gatewaypb.ConsumeRequest)) {
	ticker := time.NewTicker(time.Duration(c.start.VisibilityTimeoutMs) * time.Millisecond / confirmationsPerVisibilityTimeout)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			send(&gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Confirm{Confirm: true}})
		case <-ctx.Done():
			return
		}
	}
}

// deliver runs the handler and settles the delivery, however the handler ends.
func (c *consumer) deliver(ctx context.Context, delivery *gatewaypb.Delivery, send func(*gatewaypb.ConsumeRequest)) {
	var err error = &Error{Code: ErrAborted, Message: "the handler has exited its goroutine"}
	defer func() {
		if thrown := recover(); thrown != nil {
			err = fmt.Errorf("panic: %v\n%s", thrown, debug.Stack())
		}
		if err == nil {
			send(&gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Ack{Ack: delivery.DeliveryId}})
			return
		}
		c.client.config.Logger.WarnContext(ctx, "skerry: the handler of a message has failed", "id", delivery.Id, "error", err)
		// The conversion also replaces invalid UTF-8, which a request cannot carry.
		text := []rune(fmt.Sprint(err))
		failure := &gatewaypb.FailDelivery{DeliveryId: delivery.DeliveryId, Error: string(text[:min(len(text), failureTextMax)])}
		send(&gatewaypb.ConsumeRequest{Request: &gatewaypb.ConsumeRequest_Fail{Fail: failure}})
	}()
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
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
