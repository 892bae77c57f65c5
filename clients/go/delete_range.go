package skerry

import (
	"cmp"
	"context"
	"reflect"

	"skerry/internal/pb/gatewaypb"
)

// Unbounded leaves a side of a [Range] open on purpose, which nil cannot tell [Client.DeleteRange].
var Unbounded Key = unbounded{}

type unbounded struct{}

func encodeDeletion(r Range) (*gatewaypb.KeyRange, error) {
	if isEmptyKey(r.Prefix) || isEmptyKey(r.Start) || isEmptyKey(r.End) {
		return nil, invalidArgument("range", "RANGE_UNBOUNDED", "the prefix or a bound is empty, which would widen the deletion: pass a key")
	}
	if isNil(r.Prefix) && (r.Start == nil || r.End == nil || isNil(r.Start) && isNil(r.End)) {
		return nil, invalidArgument("range", "RANGE_UNBOUNDED", "a deletion needs a Prefix, or both Start and End, "+
			"of which one may be skerry.Unbounded; to delete all keys, drop the keyspace")
	}
	return r.encode()
}

func isEmptyKey(key Key) bool {
	value := reflect.ValueOf(key)
	return (value.Kind() == reflect.Slice || value.Kind() == reflect.String) && value.Len() == 0
}

// DeleteRange removes the entries of a range. It needs a Prefix, or both Start and End, of which one may be
// [Unbounded]. None may be an empty key or a nil slice. It is atomic within each shard. After [ErrUndetermined], a
// part of the range may be deleted, now or later.
func (c *Client) DeleteRange(ctx context.Context, r Range) error {
	if err := c.checkNestedWrite(ctx); err != nil {
		return err
	}
	keyRange, err := encodeDeletion(r)
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	request := &gatewaypb.DeleteRangeRequest{Keyspace: c.config.Keyspace, Range: keyRange}
	var uncertain *Error
	e, _ := c.failOverQueued(ctx, c.listDependencies(request), nil, func(_ *store, conn *connection, _ func(bool)) error {
		ctx, cancel := context.WithTimeout(ctx, gatewayAttemptMax)
		defer cancel()
		err := conn.Invoke(ctx, gatewayService+"DeleteRange", request, new(gatewaypb.DeleteRangeResponse))
		// After a retry had returned, this attempt could still delete what the caller writes next.
		if err != nil && gatewayError(err).MayBeApplied {
			uncertain = afterUncertainAttempt(gatewayError(err))
			return nil
		}
		return err
	})
	if e = cmp.Or(uncertain, e); e != nil {
		return e
	}
	return nil
}
