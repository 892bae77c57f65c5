package skerry

import (
	"context"
	"errors"
	"math"
	"reflect"
	"unicode/utf8"
)

// DeleteEntry is returned as the error of the function of [Update], to delete the entry.
var DeleteEntry = errors.New("skerry: delete the entry")

// Update is a transaction that reads one key and writes it, and returns the new value. change receives the current
// value, or the zero value if the key does not exist. It may be called again after a conflict. Concurrent updates of
// a key wait in a queue.
//
// A counter stays a counter if T is an integer. Text and bytes keep their encoding if T is a string or a []byte.
// Without an option such as [KeepTTL], the entry never expires.
func Update[T any](ctx context.Context, c *Client, key Key, change func(ctx context.Context, old T, exists bool) (T, error), options ...WriteOption) (T, error) {
	updated, _, err := UpdateWithRevision(ctx, c, key, change, options...)
	return updated, err
}

// UpdateWithRevision is like [Update], and also returns the revision of the write.
func UpdateWithRevision[T any](ctx context.Context, c *Client, key Key, change func(ctx context.Context, old T, exists bool) (T, error), options ...WriteOption) (T, Revision, error) {
	var updated, none T
	encoded, err := appendKey(nil, key)
	if err != nil {
		return none, 0, err
	}
	if err := c.checkNestedWrite(ctx, encoded); err != nil {
		return none, 0, err
	}
	revision, err := c.transact(ctx, encoded, func(ctx context.Context, tx *Tx) (err error) {
		var old T
		if tx.declared.Exists() {
			if err := tx.declared.Value.Decode(&old); err != nil {
				return err
			}
		}
		if updated, err = change(ctx, old, tx.declared.Exists()); errors.Is(err, DeleteEntry) {
			updated = none
			return tx.Delete(key)
		} else if err != nil {
			return err
		}
		return tx.Put(key, keepEncoding(tx.declared, updated), options...)
	})
	if err != nil {
		return none, 0, err
	}
	return updated, revision, nil
}

// keepEncoding converts a value to the encoding of the entry from which it was decoded, if it fits that.
func keepEncoding(old Entry, value any) any {
	text, isString := value.(string)
	data, isBytes := value.([]byte)
	switch number, tag := reflect.ValueOf(value), old.Value.Tag; {
	case !old.Exists():
	case tag == TagCounter && number.CanInt():
		return Counter(number.Int())
	case tag == TagCounter && number.CanUint() && number.Uint() <= math.MaxInt64:
		return Counter(number.Uint())
	case tag == TagText && isString:
		return Text(text)
	case tag == TagText && isBytes && utf8.Valid(data):
		return Text(data)
	case tag == TagBytes && isString:
		return []byte(text)
	}
	return value
}
