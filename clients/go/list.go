package skerry

import (
	"context"
	"iter"
	"reflect"

	"skerry/internal/pb/gatewaypb"
)

// Range selects the keys that have a prefix and are in [Start, End). A field that is nil or a nil slice is no
// restriction, so the zero Range is the whole keyspace. A hash keyspace supports no bounds.
type Range struct {
	// A string or []byte matches the keys of the same kind that begin with it, including itself. A tuple
	// matches only longer tuples: Tuple{"user"} matches Tuple{"user", 7}, but not Tuple{"user"}.
	Prefix     Key
	Start, End Key
	// FullScan allows a scan of a whole hash keyspace, to find the keys with a prefix that has no hash tag.
	FullScan bool
}

func (r Range) encode() (_ *gatewaypb.KeyRange, err error) {
	encoded := &gatewaypb.KeyRange{FullScan: r.FullScan}
	if !isNil(r.Prefix) {
		encoded.Prefix, err = encodePrefix(r.Prefix)
	}
	if !isNil(r.Start) && err == nil {
		encoded.Start, err = appendKey(nil, r.Start)
	}
	if !isNil(r.End) && err == nil {
		encoded.End, err = appendKey(nil, r.End)
	}
	return encoded, err
}

func isNil(key Key) bool {
	value := reflect.ValueOf(key)
	return key == nil || key == Unbounded || value.Kind() == reflect.Slice && value.IsNil()
}

// ListOptions has the options of [Client.List].
type ListOptions struct {
	// Limit is the maximum number of entries, or 0 for all.
	Limit   int
	Reverse bool
	// KeysOnly omits the values.
	KeysOnly bool
}

// List iterates over the entries of a range, in key order if the keyspace is ordered. It reads them in pages,
// which together are not a snapshot. The default timeout applies to each page. An error ends the iteration.
func (c *Client) List(ctx context.Context, r Range, options ListOptions) iter.Seq2[Entry, error] {
	return c.list(r, options, func(request *gatewaypb.RangeRequest) (*gatewaypb.RangeResponse, error) {
		page := new(gatewaypb.RangeResponse)
		if e, _ := c.callGateway(ctx, "Range", request, page); e != nil {
			return nil, e
		}
		return page, nil
	})
}

func (c *Client) list(r Range, options ListOptions, readPage func(*gatewaypb.RangeRequest) (*gatewaypb.RangeResponse, error)) iter.Seq2[Entry, error] {
	keyRange, err := r.encode()
	if options.Limit < 0 {
		err = invalidArgument("Limit", "OUT_OF_RANGE", "the limit must not be negative")
	}
	if err != nil {
		return failedIterator[Entry](err)
	}
	return func(yield func(Entry, error) bool) {
		request := &gatewaypb.RangeRequest{Keyspace: c.config.Keyspace, Range: keyRange, Limit: listPageEntries}
		request.Reverse, request.KeysOnly = options.Reverse, options.KeysOnly
		for count := 0; options.Limit == 0 || count < options.Limit; {
			if options.Limit > 0 {
				request.Limit = uint32(min(listPageEntries, options.Limit-count))
			}
			page, err := readPage(request)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, entry := range page.Entries {
				if !yield(decodeEntry(entry), nil) {
					return
				}
			}
			if page.NextPageToken == "" {
				return
			}
			request.PageToken, count = page.NextPageToken, count+len(page.Entries)
		}
	}
}

// Count returns the number of entries in a range, without transferring them. It is not a snapshot.
func (c *Client) Count(ctx context.Context, r Range) (int64, error) {
	keyRange, err := r.encode()
	if err != nil {
		return 0, err
	}
	var response gatewaypb.CountResponse
	if e, _ := c.callGateway(ctx, "Count", &gatewaypb.CountRequest{Keyspace: c.config.Keyspace, Range: keyRange}, &response); e != nil {
		return 0, e
	}
	return int64(response.Count), nil
}

func failedIterator[T any](err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) { yield(*new(T), err) }
}
