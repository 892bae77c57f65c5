package skerry

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"skerry/internal/pb/gatewaypb"
)

const (
	// A response confirms the cluster time for this long.
	confirmedTimeMax = time.Minute
	// A larger change of a clock is a step.
	clockStepMin = time.Second
	// After this long, another store is asked for the time.
	timeAttemptMax = time.Second
)

// clusterTime dates messages and tickets, so that the clock of this machine decides nothing. It asks a gateway for
// the time, and advances that with the monotonic clock.
type clusterTime struct {
	mutex sync.Mutex
	// sample is the cluster time at the local time sampledAt. Both are zero before the first response.
	sample, sampledAt time.Time
	// latest is the last result. A small correction does not set it back, so messages keep their order.
	latest time.Time
	// request is closed when the request in flight has ended. It is nil if there is none.
	request chan struct{}
}

// readClusterTime returns the cluster time in milliseconds since the Unix epoch.
func (c *Client) readClusterTime(ctx context.Context) (uint64, *Error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	for t := &c.time; ; {
		t.mutex.Lock()
		now, isConfirmed := t.read(time.Now())
		request := t.request
		if !isConfirmed && request == nil {
			t.request = make(chan struct{})
		}
		t.mutex.Unlock()
		switch {
		case isConfirmed:
			return uint64(now.UnixMilli()), nil
		case request == nil:
			if e := c.requestClusterTime(ctx); e != nil {
				return 0, e
			}
		default:
			select {
			case <-request:
			case <-ctx.Done():
				return 0, interruptedError(ctx, nil)
			}
		}
	}
}

func (c *Client) requestClusterTime(ctx context.Context) *Error {
	var response gatewaypb.GetTimeResponse
	e, _ := c.failOver(ctx, 0, func(_ *store, conn *connection) error {
		ctx, cancel := context.WithTimeout(ctx, timeAttemptMax)
		defer cancel()
		err := conn.Invoke(ctx, gatewayService+"GetTime", new(gatewaypb.GetTimeRequest), &response)
		if status.Code(err) != codes.Unimplemented {
			return err
		}
		// Stores of release 0.7.0 do not tell the time. The search for a newer one could wait for one that is down.
		response.TimeMs = uint64(time.Now().UnixMilli())
		return nil
	})
	t := &c.time
	t.mutex.Lock()
	defer t.mutex.Unlock()
	close(t.request)
	if t.request = nil; e == nil {
		t.sample, t.sampledAt = time.UnixMilli(int64(response.TimeMs)), time.Now()
	}
	return e
}

// read returns false if a store must be asked first. The monotonic clock drifts, and it stops while the machine is
// suspended, which shows as a jump of the wall clock.
func (t *clusterTime) read(local time.Time) (_ time.Time, isConfirmed bool) {
	age, wallAge := local.Sub(t.sampledAt), local.Round(0).Sub(t.sampledAt.Round(0))
	if age > confirmedTimeMax || (wallAge-age).Abs() > clockStepMin {
		return time.Time{}, false
	}
	if now := t.sample.Add(age); now.After(t.latest) || t.latest.Sub(now) > clockStepMin {
		t.latest = now
	}
	return t.latest, true
}

// dateMessages returns the cluster time, or 0 if there are no messages that would need it.
func (c *Client) dateMessages(ctx context.Context, messages []*gatewaypb.NewMessage) (uint64, *Error) {
	if len(messages) == 0 {
		return 0, nil
	}
	return c.readClusterTime(ctx)
}
