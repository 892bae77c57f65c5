package skerry

import (
	"context"
	"iter"

	"skerry/internal/pb/gatewaypb"
)

// LockHolder describes who holds a lock. It is the zero value if the lock is free.
type LockHolder struct {
	Held bool
	// Token is the holder's fencing token.
	Token uint64
	// Value is the holder's [LockOptions.Value] as JSON. Its Bytes are nil if the holder has set none.
	Value Value
}

func decodeHolder(holder *gatewaypb.LockHolder) LockHolder {
	decoded := LockHolder{Held: holder != nil, Token: holder.GetToken()}
	if holder.GetValueJson() != "" {
		decoded.Value = Value{TagJSON, []byte(holder.ValueJson)}
	}
	return decoded
}

// LockHolder returns the current holder of a lock.
func (c *Client) LockHolder(ctx context.Context, name Key) (LockHolder, error) {
	encoded, err := appendKey(nil, name)
	if err != nil {
		return LockHolder{}, err
	}
	var response gatewaypb.GetLockResponse
	if e, _ := c.callGateway(ctx, "GetLock", &gatewaypb.GetLockRequest{Keyspace: c.config.Keyspace, Name: encoded}, &response); e != nil {
		return LockHolder{}, e
	}
	return decodeHolder(response.Holder), nil
}

// WatchLock iterates over the current holder of a lock and then over its changes, for example to follow a leader
// election. It always delivers the latest holder, but may skip intermediate ones. The iteration ends with an error
// when ctx ends.
func (c *Client) WatchLock(ctx context.Context, name Key) iter.Seq2[LockHolder, error] {
	encoded, err := appendKey(nil, name)
	if err != nil {
		return failedIterator[LockHolder](err)
	}
	request := &gatewaypb.WatchLockRequest{Keyspace: c.config.Keyspace, Name: encoded, HeartbeatMs: heartbeatMs}
	return func(yield func(LockHolder, error) bool) {
		var last *LockHolder
		receive := func(response *gatewaypb.WatchLockResponse) bool {
			holder := decodeHolder(response.Holder)
			// The stream of the next store begins with the current holder again.
			isKnown := last != nil && last.Token == holder.Token
			last = &holder
			return isKnown || yield(holder, nil)
		}
		if e := followGateway(ctx, c, "WatchLock", func() any { return request }, receive); e != nil {
			yield(LockHolder{}, e)
		}
	}
}
