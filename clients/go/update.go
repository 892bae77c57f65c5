package skerry

import (
	"context"
	"encoding/binary"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"strconv"
)

// DeleteEntry is returned as the error of the function of [Update], to delete the entry.
var DeleteEntry = errors.New("skerry: delete the entry")

// Update is a transaction that reads one key and writes it, and returns the new value. change receives the current
// value, or the zero value if the key does not exist. It may be called again after a conflict. Concurrent updates of
// a key wait in a queue.
//
// It changes exactly what change has changed. The entry keeps its encoding, and without an option such as [TTL] or
// [NoTTL] also its expiry and its lease. JSON keeps the fields that T does not know, and the digits that T has rounded.
// If it is unclear where such data belongs after the change, Update fails with the reason AMBIGUOUS_UPDATE.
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
	if err := c.checkNestedWrite(ctx); err != nil {
		return none, 0, err
	}
	options = append([]WriteOption{KeepTTL()}, options...)
	revision, err := c.transact(ctx, encoded, func(ctx context.Context, tx *Tx) (err error) {
		old, encode, err := beginChange[T](tx.declared)
		if err != nil {
			return err
		}
		if updated, err = change(ctx, old, tx.declared.Exists()); errors.Is(err, DeleteEntry) {
			updated = none
			return tx.Delete(key)
		} else if err != nil {
			return err
		}
		value, err := encode(updated)
		if err != nil {
			return err
		}
		return tx.Put(key, value, options...)
	})
	if err != nil {
		return none, 0, err
	}
	return updated, revision, nil
}

// beginChange decodes an entry, and returns a function that encodes its changed value.
func beginChange[T any](entry Entry) (old T, encode func(T) (Value, error), err error) {
	stored := entry.Value
	if !entry.Exists() {
		return old, func(updated T) (Value, error) { return encodeValue(updated) }, nil
	}
	if err := stored.Decode(&old); err != nil {
		return old, nil, err
	}
	// The function may modify the old value in place, so it is encoded now.
	var before []byte
	if _, isRaw := any(old).(Value); !isRaw && (stored.Tag == TagJSON || stored.Tag == TagCounter) {
		if before, err = encodeView(old); err != nil {
			return old, nil, err
		}
	}
	return old, func(updated T) (Value, error) {
		switch any(updated).(type) {
		case Value:
			return encodeValue(updated)
		case []byte, Text, Counter:
			// Only with an interface can the function choose another encoding.
			if _, isBytes := any(updated).([]byte); reflect.TypeFor[T]().Kind() == reflect.Interface && (!isBytes || stored.Tag != TagText) {
				return encodeValue(updated)
			}
		}
		if before == nil {
			return encodeBytesAs(stored.Tag, updated)
		}
		return encodeChange(stored, before, updated)
	}, nil
}

// encodeBytesAs encodes a string or bytes with TagText or TagBytes.
func encodeBytesAs(tag Tag, value any) (Value, error) {
	var text Text
	switch value := value.(type) {
	case string:
		text = Text(value)
	case Text:
		text = value
	case []byte:
		text = Text(value)
	default:
		return encodeValue(value)
	}
	if tag == TagText {
		return encodeValue(text)
	}
	return encodeValue([]byte(text))
}

// encodeChange applies a change to JSON, or to a counter, which it treats as a JSON number.
func encodeChange[T any](stored Value, before []byte, updated T) (Value, error) {
	after, err := encodeJSON(updated)
	if err != nil {
		return Value{}, err
	}
	v := versions{stored: stored.Bytes, before: before, after: after.Bytes}
	if stored.Tag == TagCounter {
		v.stored = strconv.AppendInt(nil, int64(binary.BigEndian.Uint64(stored.Bytes)), 10)
	}
	merged, err := mergeJSON(v, func(text []byte) ([]byte, error) {
		var decoded T
		if err := (Value{TagJSON, text}).Decode(&decoded); err != nil {
			return nil, err
		}
		return encodeView(decoded)
	})
	if err != nil || stored.Tag == TagJSON || jsontext.Value(merged).Kind() != '0' {
		return Value{TagJSON, merged}, err
	}
	count, err := strconv.ParseInt(string(merged), 10, 64)
	if err != nil {
		return Value{}, invalidArgument("value", "OUT_OF_RANGE", "the entry is a counter, so %s must be a signed 64-bit integer", merged)
	}
	return encodeValue(Counter(count))
}

// encodeView returns the JSON of a decoded value, which shows what its type has seen.
func encodeView(decoded any) ([]byte, error) {
	text, err := jsonv2.Marshal(decoded, lenientJSONOptions)
	if err != nil {
		return nil, &Error{Code: ErrUnreadable, Message: "the type cannot encode the value that it has decoded: " + err.Error(), cause: err}
	}
	return text, nil
}
