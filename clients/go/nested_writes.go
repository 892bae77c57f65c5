package skerry

import (
	"bytes"
	"context"
	"slices"

	"skerry/internal/pb/gatewaypb"
)

// A function that writes through the client instead of its transaction conflicts with itself if it has read the key.
// Once is harmless, as when it creates a missing entry. If a retry does so again, no attempt would ever commit. The
// function's context tells which attempt a write belongs to.

// attemptKey is the key of the context value that holds the innermost running *ReadTx.
type attemptKey struct{}

// checkNestedWrite must be called before a write of this encoded key is sent.
func (c *Client) checkNestedWrite(ctx context.Context, key []byte) error {
	return c.checkNested(ctx, func(reads *readSet) bool { return reads.has(key) })
}

func (c *Client) checkNested(ctx context.Context, conflicts func(*readSet) bool) error {
	innermost, _ := ctx.Value(attemptKey{}).(*ReadTx)
	return c.checkAttempts(innermost, conflicts)
}

func (c *Client) checkAttempts(innermost *ReadTx, conflicts func(*readSet) bool) error {
	for tx := innermost; tx != nil; tx = tx.parent {
		if owner := tx.transaction.client; owner.clusterID == c.clusterID && owner.config.Keyspace == c.config.Keyspace {
			if err := tx.checkSelfConflict(conflicts); err != nil {
				return err
			}
		}
	}
	return nil
}

func (tx *ReadTx) checkSelfConflict(conflicts func(*readSet) bool) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	first := &tx.transaction.selfConflict
	if tx.isEnded || !conflicts(&tx.reads) || first.CompareAndSwap(nil, tx) || first.Load() == tx {
		return nil
	}
	tx.misuse = invalidArgument("body", "NESTED_WRITE", "the function writes a key that it has read through the client "+
		"or a nested transaction, so it conflicts with itself in every attempt: write through its tx instead. The "+
		"transaction was not committed, but such writes of its first attempt were applied")
	return tx.misuse
}

// readSet has what an attempt has read. The store validates its own copy.
type readSet struct {
	keys   map[string]bool
	ranges []*gatewaypb.KeyRange
}

func (r *readSet) addKeys(keys ...[]byte) {
	if r.keys == nil {
		r.keys = map[string]bool{}
	}
	for _, key := range keys {
		r.keys[string(key)] = true
	}
}

// addPage adds the part of a range up to the end of a page.
func (r *readSet) addPage(request *gatewaypb.RangeRequest, page *gatewaypb.RangeResponse) {
	covered := &gatewaypb.KeyRange{Prefix: request.Range.Prefix, Start: request.Range.Start, End: request.Range.End}
	if entries := page.GetEntries(); page.GetNextPageToken() != "" && len(entries) > 0 {
		if last := entries[len(entries)-1].Key; request.Reverse {
			covered.Start = bytes.Clone(last)
		} else {
			covered.End = append(bytes.Clone(last), 0)
		}
	}
	r.ranges = append(r.ranges, covered)
}

func (r *readSet) has(key []byte) bool {
	return r.keys[string(key)] || slices.ContainsFunc(r.ranges, func(read *gatewaypb.KeyRange) bool { return rangeHas(read, key) })
}

func (r *readSet) hasKeyIn(keyRange *gatewaypb.KeyRange) bool {
	for key := range r.keys {
		if rangeHas(keyRange, []byte(key)) {
			return true
		}
	}
	return false
}

func rangeHas(r *gatewaypb.KeyRange, key []byte) bool {
	return bytes.HasPrefix(key, r.Prefix) && bytes.Compare(key, r.Start) >= 0 && (len(r.End) == 0 || bytes.Compare(key, r.End) < 0)
}
