package skerry

import (
	"context"
	"errors"

	"skerry/internal/pb/gatewaypb"
)

// GetMany returns an entry for each key, in the order of the keys. [Entry.Exists] is false for a missing one.
// All entries are those of one instant.
func (c *Client) GetMany(ctx context.Context, keys ...Key) (entries []Entry, err error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	entries, err = getMany(keys, func(encoded [][]byte) ([]*gatewaypb.GetResponse, error) {
		if len(encoded) < len(keys) {
			return nil, errSeveralResponses
		}
		var response gatewaypb.GetManyResponse
		request := &gatewaypb.GetManyRequest{Keyspace: c.config.Keyspace, Keys: encoded}
		if e, _ := c.callGateway(ctx, "GetMany", request, &response); e != nil {
			return nil, e
		}
		return response.Results, nil
	})
	if !errors.Is(err, errSeveralResponses) {
		return entries, err
	}
	err = c.View(ctx, func(_ context.Context, tx *ReadTx) (err error) {
		entries, err = tx.GetMany(keys...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return entries, nil
}

// errSeveralResponses means that the entries do not fit into one response, so only a transaction reads one instant.
var errSeveralResponses = errors.New("skerry: the entries need several responses")

// getMany calls read until it has all entries. read returns the results of the first of its keys.
func getMany(keys []Key, read func(encoded [][]byte) ([]*gatewaypb.GetResponse, error)) (_ []Entry, err error) {
	encoded := make([][]byte, len(keys))
	for i, key := range keys {
		if encoded[i], err = appendKey(nil, key); err != nil {
			return nil, err
		}
	}
	entries := make([]Entry, 0, len(keys))
	for len(entries) < len(keys) {
		requested := encoded[len(entries):min(len(keys), len(entries)+requestKeysMax)]
		results, err := read(requested)
		if err != nil {
			return nil, err
		}
		if len(results) == 0 || len(results) > len(requested) {
			return nil, &Error{Code: ErrInternal, Message: "the store returned the wrong number of entries"}
		}
		for _, result := range results {
			entry := decodeEntry(result.Entry)
			entry.Key = keys[len(entries)]
			entries = append(entries, entry)
		}
	}
	return entries, nil
}
