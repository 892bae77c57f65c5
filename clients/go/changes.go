package skerry

import (
	"context"
	"iter"

	"skerry/internal/pb/gatewaypb"
)

// ChangeType says what has happened to an entry.
type ChangeType string

// The types of a [Change].
const (
	ChangePut    ChangeType = "put"
	ChangeDelete ChangeType = "delete"
	// ChangeExpire occurs only in a watch.
	ChangeExpire ChangeType = "expire"
	// ChangeDeleteRange occurs only in the change feed. It has no key.
	ChangeDeleteRange ChangeType = "deleteRange"
)

var changeTypes = map[gatewaypb.ChangeType]ChangeType{
	gatewaypb.ChangeType_CHANGE_TYPE_PUT:          ChangePut,
	gatewaypb.ChangeType_CHANGE_TYPE_DELETE:       ChangeDelete,
	gatewaypb.ChangeType_CHANGE_TYPE_EXPIRE:       ChangeExpire,
	gatewaypb.ChangeType_CHANGE_TYPE_DELETE_RANGE: ChangeDeleteRange,
}

// Change is an event of a watch or of the change feed.
type Change struct {
	Type ChangeType
	Key  Key
	// Revision is that of the change. A watch may not know it for a deletion, and then reports 0.
	Revision Revision
	// Entry is the new entry after a [ChangePut].
	Entry Entry
	// SortKey is set in the change feed, and is the key as the stores order it. A [ChangeDeleteRange] covers
	// the sort keys in [SortKey, EndSortKey), where an empty end means no bound.
	SortKey, EndSortKey []byte
}

// Batch is a group of changes. It may be empty.
type Batch struct {
	Changes []Change
	// Initial is true while a range watch or a snapshot delivers the existing entries. The first batch in which
	// it is false marks their end.
	Initial bool
	// Cursor is set in the change feed. Pass it as [ChangesOptions.After] to continue after this batch.
	Cursor string
}

func decodeChange(c *gatewaypb.Change) Change {
	change := Change{Type: changeTypes[c.Type], Revision: Revision(c.Revision), SortKey: c.SortKey, EndSortKey: c.EndSortKey}
	if len(c.Key) > 0 {
		change.Key = decodeKey(c.Key)
	}
	if c.Entry != nil {
		change.Entry = decodeEntry(c.Entry)
	}
	return change
}

// ChangesOptions has the options of [Client.Changes].
type ChangesOptions struct {
	// After is the cursor of an earlier batch of the same range. If it is empty, the feed starts now.
	After string
	// Snapshot makes a feed without a cursor deliver the existing entries first.
	Snapshot bool
	// Transactions makes batches consist of whole transactions in revision order.
	Transactions bool
}

// Changes iterates over every change of a range. The keyspace must keep a history. If a store fails, the feed
// continues from its last cursor at another one, and can then repeat changes unless Transactions is set. The
// iteration ends with an error when ctx ends.
func (c *Client) Changes(ctx context.Context, r Range, options ChangesOptions) iter.Seq2[Batch, error] {
	keyRange, err := r.encode()
	if err != nil {
		return failedIterator[Batch](err)
	}
	return func(yield func(Batch, error) bool) {
		cursor := options.After
		var changes []Change
		begin := func() any {
			changes = nil
			return &gatewaypb.ChangesRequest{
				Keyspace:     c.config.Keyspace,
				Range:        keyRange,
				After:        cursor,
				Snapshot:     options.Snapshot,
				Transactions: options.Transactions,
				HeartbeatMs:  heartbeatMs,
			}
		}
		receive := func(response *gatewaypb.ChangesResponse) bool {
			for _, change := range response.Changes {
				changes = append(changes, decodeChange(change))
			}
			if response.Continues {
				return true
			}
			batch := Batch{Changes: changes, Initial: response.Initial, Cursor: response.Cursor}
			cursor, changes = response.Cursor, nil
			return yield(batch, nil)
		}
		if e := followGateway(ctx, c, "Changes", begin, receive); e != nil {
			yield(Batch{}, e)
		}
	}
}
