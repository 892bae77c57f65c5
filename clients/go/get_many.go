package skerry

import (
	"context"

	"skerry/internal/pb/gatewaypb"
)

// GetMany returns an entry for each key, in the order of the keys. [Entry.Exists] is false for a missing one.
// The entries are not a snapshot: use [Client.View] for that.
func (c *Client) GetMany(ctx context.Context, keys ...Key) ([]Entry, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	return getMany(keys, func(encoded [][]byte) ([]*gatewaypb.GetResponse, error) {
		var response gatewaypb.GetManyResponse
		request := &gatewaypb.GetManyRequest{Keyspace: c.config.Keyspace, Keys: encoded}
		if e, _ := c.callGateway(ctx, "GetMany", request, &response); e != nil {
			return nil, e
		}
		return response.Results, nil
	})
}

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
