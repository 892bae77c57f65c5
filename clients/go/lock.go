package skerry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// LockOptions has the options of [Client.Lock].
type LockOptions struct {
	// TTL is the time after which the lock expires if its holder fails. The default is 15 seconds, and the
	// minimum is 1 second. A lock survives the failure of a store only if its TTL is several seconds.
	TTL time.Duration
	// NoWait makes the call fail with [ErrLockHeld] instead of waiting.
	NoWait bool
	// Value is stored as JSON with the lock, for other clients to read. See [Client.LockHolder].
	Value any
}

// Lock is a lock that the client has acquired. It is renewed in the background until it is released or lost.
type Lock struct {
	client *Client
	name   []byte
	ttl    time.Duration
	token  uint64
	ctx    context.Context
	end    context.CancelCauseFunc
	// validUntil is the time before which the lock cannot expire, and expiry ends the lock then.
	validUntil atomic.Pointer[time.Time]
	expiry     *time.Timer
	// confirmed is closed by the first confirmation.
	confirmed chan struct{}
	// finished is closed when the client has stopped renewing the lock, and has set releaseError.
	finished     chan struct{}
	releaseError error
}

// Lock acquires a lock. Waiters get it in the order of their arrival. Locks have their own namespace, which they
// share with the other clients. ctx limits only the wait, to which the default timeout does not apply.
func (c *Client) Lock(ctx context.Context, name Key, options LockOptions) (*Lock, error) {
	ttl := cmp.Or(options.TTL, lockTTLDefault)
	if ttl < lockTTLMin || ttl > lockTTLMax {
		return nil, invalidArgument("TTL", "OUT_OF_RANGE", "the TTL is %v, and must be from %v to %v", ttl, lockTTLMin, lockTTLMax)
	}
	request := &gatewaypb.AcquireLock{Keyspace: c.config.Keyspace, TtlMs: uint32(ttl.Milliseconds()), NoWait: options.NoWait}
	request.WillConfirm, request.HeartbeatMs = true, heartbeatMs
	var err error
	if request.Name, err = appendKey(nil, name); err != nil {
		return nil, err
	}
	if options.Value != nil {
		value, err := encodeJSON(options.Value)
		if err != nil {
			return nil, err
		}
		request.ValueJson = string(value.Bytes)
	}
	if options.NoWait {
		var cancel context.CancelFunc
		ctx, cancel = c.withTimeout(ctx)
		defer cancel()
	}
	for {
		// A lock that is lost before its first confirmation has not been used, and is acquired again.
		if lock, err := c.acquire(ctx, request, ttl); !errors.Is(err, ErrLockLost) {
			return lock, err
		}
	}
}

func (c *Client) acquire(ctx context.Context, request *gatewaypb.AcquireLock, ttl time.Duration) (*Lock, error) {
	l := &Lock{client: c, name: request.Name, ttl: ttl, confirmed: make(chan struct{}), finished: make(chan struct{})}
	var stream *lockStream
	e, _ := c.failOver(ctx, 0, func(target *store, conn *connection) (err error) {
		stream, l.token, err = openLockStream(ctx, target.id, conn, request)
		return err
	})
	if e != nil {
		return nil, e
	}
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	l.expiry = time.AfterFunc(ttl, l.expire)
	c.locks.Store(l, nil)
	go l.keep(stream)
	select {
	case <-l.confirmed:
		return l, nil
	case <-l.ctx.Done():
		// The next attempt must not find the lock held by this one.
		sleep(ctx, l.finished, releaseTimeout)
		if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) {
			return nil, cause
		}
		return nil, closedError()
	case <-ctx.Done():
		l.end(nil)
		return nil, interruptedError(ctx, nil)
	}
}

// Token returns the fencing token. Each holder of a lock has a higher one than all holders before it.
func (l *Lock) Token() uint64 { return l.token }

// Context returns a context that ends when the lock is released or lost, before another caller can acquire it.
// If the lock was lost, its [context.Cause] matches [ErrLockLost]. After a pause of this process, its Err method
// is correct immediately, but its channel may be closed slightly later.
func (l *Lock) Context() context.Context { return checkedContext{l.ctx, l.checkExpiry} }

// checkedContext reads the clock whenever it is asked for its error, because a timer fires late after a pause.
type checkedContext struct {
	context.Context
	checkExpiry func()
}

func (c checkedContext) Err() error {
	c.checkExpiry()
	return c.Context.Err()
}

// hasPassed also reads the wall clock, because the monotonic one stops while the machine is suspended.
func hasPassed(until time.Time) bool {
	now := time.Now()
	return now.After(until) || now.Round(0).After(until)
}

func (l *Lock) checkExpiry() {
	if hasPassed(*l.validUntil.Load()) {
		l.expire()
	}
}

func (l *Lock) expire() {
	l.end(&Error{Code: ErrLockLost, Message: "no store confirmed the lock in time"})
}

// Unlock releases the lock, and may be called more than once. It returns [ErrLockLost] if the lock had been lost.
// ctx limits only the wait: the release continues in the background. If that fails too, the lock expires.
func (l *Lock) Unlock(ctx context.Context) error {
	if l.Context().Err() == nil {
		l.end(nil)
	}
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) {
		return cause
	}
	select {
	case <-l.finished:
		return l.releaseError
	case <-ctx.Done():
		return interruptedError(ctx, nil)
	}
}

// keep confirms the lock until it ends, at one store after another, and then releases it.
func (l *Lock) keep(stream *lockStream) {
	defer close(l.finished)
	defer l.client.locks.Delete(l)
	defer l.expiry.Stop()
	defer l.logLoss()
	for stream != nil {
		err := l.confirmRepeatedly(stream)
		if err == nil {
			break
		}
		stream.close()
		e, last := gatewayError(err), stream.storeID
		// Until it has confirmed the lock, a store releases it when the stream breaks, even after a resumption.
		if stream = nil; e.Retryable && l.validUntil.Load() != nil {
			stream, e = l.resume(l.ctx, last)
		}
		if e != nil {
			l.end(&Error{Code: ErrLockLost, Message: e.Message})
		}
		if e != nil && e.Code == ErrLockLost {
			return
		}
	}
	l.releaseError = l.release(stream)
}

func (l *Lock) logLoss() {
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) && l.validUntil.Load() != nil {
		l.client.config.Logger.Warn("skerry: lost a lock", "name", decodeKey(l.name), "token", l.token, "error", cause)
	}
}

// confirmRepeatedly returns nil when the lock has ended, or the reason to leave this store.
func (l *Lock) confirmRepeatedly(stream *lockStream) error {
	interval := l.ttl / confirmationsPerTTL
	timer := time.NewTimer(0)
	defer timer.Stop()
	// sentAt is the time of the confirmation that awaits its response, or zero.
	var sentAt time.Time
	for {
		select {
		case <-l.ctx.Done():
			return nil
		case <-timer.C:
			if !sentAt.IsZero() {
				return errors.New("the store did not confirm the lock")
			}
			sentAt = time.Now()
			stream.send(&gatewaypb.LockRequest{Request: &gatewaypb.LockRequest_Confirm{Confirm: true}})
			if l.validUntil.Load() != nil {
				timer.Reset(l.attemptTimeout())
			}
		case response, isOpen := <-stream.responses:
			if !isOpen {
				return stream.err
			}
			validFor := time.Duration(response.ValidForMs) * time.Millisecond
			l.extend(sentAt.Add(validFor))
			if validFor < 2*interval {
				return errors.New("the store does not renew the lock")
			}
			timer.Reset(time.Until(sentAt.Add(interval)))
			sentAt = time.Time{}
		}
	}
}

// attemptTimeout is how long one store may take, so that the lock is still valid when the next one is tried.
func (l *Lock) attemptTimeout() time.Duration { return l.ttl / 4 }

func (l *Lock) extend(until time.Time) {
	old := l.validUntil.Load()
	if !until.After(time.Now()) || old != nil && (l.Context().Err() != nil || until.Before(*old)) {
		return
	}
	l.validUntil.Store(&until)
	l.expiry.Reset(time.Until(until))
	if old == nil {
		close(l.confirmed)
	}
}

// resume opens a new stream for the lock, preferably not at the store with the id last.
func (l *Lock) resume(ctx context.Context, last uint64) (stream *lockStream, e *Error) {
	request := &gatewaypb.AcquireLock{Keyspace: l.client.config.Keyspace, Name: l.name, ResumeToken: l.token}
	request.TtlMs, request.WillConfirm = uint32(l.ttl.Milliseconds()), true
	e, _ = l.client.failOver(ctx, last, func(target *store, conn *connection) (err error) {
		ctx, cancel := context.WithTimeout(ctx, max(l.attemptTimeout(), time.Second))
		defer cancel()
		stream, _, err = openLockStream(ctx, target.id, conn, request)
		return err
	})
	return stream, e
}

// release uses the given stream, or a new one if that is nil or fails. Only here is an unconfirmed lock resumed:
// it does no harm if the earlier store releases it too, and otherwise it would block others until it expires.
func (l *Lock) release(stream *lockStream) error {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	for last := uint64(0); ; stream = nil {
		var e *Error
		if stream == nil {
			stream, e = l.resume(ctx, last)
		}
		if e == nil {
			err := stream.release(ctx)
			if err == io.EOF {
				return nil
			}
			if last, e = stream.storeID, gatewayError(err); e.Retryable {
				continue
			}
		}
		if e.Code == ErrLockLost {
			return nil
		}
		e.Message = "the lock was not released, and expires within its TTL: " + e.Message
		return e
	}
}
