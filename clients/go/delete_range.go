package skerry

import (
	"cmp"
	"context"
	"reflect"

	"skerry/internal/pb/gatewaypb"
)

// Bound restricts the keys that [Client.DeleteRange] removes. Unlike a field of a [Range], it distinguishes a key that
// is nil by mistake from a side that is left open.
type Bound struct {
	// name is that of the function that has created the bound.
	name string
	key  Key
}

// Prefix selects the keys that [Range.Prefix] selects.
func Prefix(prefix Key) Bound { return Bound{"Prefix", prefix} }

// Start selects this key and those after it.
func Start(key Key) Bound { return Bound{"Start", key} }

// End selects the keys before this one.
func End(key Key) Bound { return Bound{"End", key} }

// FullScan allows what [Range.FullScan] allows.
func FullScan() Bound { return Bound{name: "FullScan"} }

func encodeBounds(bounds []Bound) (*gatewaypb.KeyRange, error) {
	var r Range
	fields := map[string]*Key{"Prefix": &r.Prefix, "Start": &r.Start, "End": &r.End}
	for _, bound := range bounds {
		switch field := fields[bound.name]; {
		case bound.name == "FullScan":
			r.FullScan = true
		case isEmptyKey(bound.key):
			return nil, invalidArgument("range", "RANGE_UNBOUNDED", "%s is nil or empty, which would widen the deletion: "+
				"pass a key, or omit the bound to leave that side open", cmp.Or(bound.name, "a bound"))
		case *field != nil:
			return nil, invalidArgument("range", "CONTRADICTORY", "a deletion can have one %s: call DeleteRange for each range", bound.name)
		default:
			*field = bound.key
		}
	}
	if r.Prefix == nil && r.Start == nil && r.End == nil {
		return nil, invalidArgument("range", "RANGE_UNBOUNDED", "pass a Prefix, a Start or an End; to delete all keys, drop the keyspace")
	}
	return r.encode()
}

func isEmptyKey(key Key) bool {
	value := reflect.ValueOf(key)
	return key == nil || (value.Kind() == reflect.Slice || value.Kind() == reflect.String) && value.Len() == 0
}

// DeleteRange removes the entries that are within all of the bounds. It needs a [Prefix], a [Start] or an [End], and
// none may be nil or empty. It is atomic within each shard. After [ErrUndetermined], a part of the range may be deleted,
// now or later.
func (c *Client) DeleteRange(ctx context.Context, bounds ...Bound) error {
	if err := c.checkNestedWrite(ctx); err != nil {
		return err
	}
	keyRange, err := encodeBounds(bounds)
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
