package skerry

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"
)

// Tag says how a value is encoded. The tags from 16 to 255 are free for applications.
type Tag uint8

// The encodings that all clients share.
const (
	TagBytes   Tag = 0
	TagJSON    Tag = 1
	TagText    Tag = 2
	TagCounter Tag = 4
)

// Value is a value as the stores keep it. Passed to a write, it is stored unchanged.
type Value struct {
	Tag   Tag
	Bytes []byte
}

// Text is a string that is stored as UTF-8 instead of JSON.
type Text string

// Counter is an integer that is stored in the format of [Client.Increment].
type Counter int64

// Revision identifies a write. It is higher than the revision of every earlier write to the same key.
type Revision uint64

// Entry is a key with its value.
type Entry struct {
	Key      Key
	Value    Value
	Revision Revision
	// ExpiresAt is the zero time if the entry does not expire.
	ExpiresAt time.Time
}

// Exists is false for the entry that a read returns for a missing key.
func (e Entry) Exists() bool { return e.Value.Bytes != nil }

func expiryTime(unixMs uint64) time.Time {
	if unixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(unixMs))
}

func encodeValue(value any) (stored Value, err error) {
	switch value := value.(type) {
	case Value:
		stored = value
	case []byte:
		stored = Value{TagBytes, value}
	case Text:
		if !utf8.ValidString(string(value)) {
			return Value{}, invalidArgument("value", "NOT_UNICODE", "a Text must be valid UTF-8: use a []byte")
		}
		stored = Value{TagText, []byte(value)}
	case Counter:
		stored = Value{TagCounter, encodeCounter(int64(value))}
	default:
		if stored, err = encodeJSON(value); err != nil {
			return Value{}, err
		}
	}
	if size := len(stored.Bytes); size > valueBytesMax {
		return Value{}, invalidArgument("value", "VALUE_TOO_LARGE", "the value has %d bytes, and the limit is %d", size, valueBytesMax)
	}
	return stored, nil
}

var (
	// lenientJSONOptions produce the text of encoding/json, without its escapes for HTML.
	lenientJSONOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))
	jsonOptions        = jsonv2.JoinOptions(lenientJSONOptions, jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false))
)

func encodeJSON(value any) (Value, error) {
	text, err := jsonv2.Marshal(value, jsonOptions)
	if err != nil {
		e := invalidArgument("value", "CODEC", "the value cannot be encoded as JSON: %v", err)
		// The encoder has no error value for invalid UTF-8.
		if _, other := jsonv2.Marshal(value, jsonOptions, jsontext.AllowInvalidUTF8(true)); other == nil {
			e = invalidArgument("value", "NOT_UNICODE", "a string in a JSON value must be valid UTF-8: use a []byte")
		}
		e.cause = err
		return Value{}, e
	}
	// The JavaScript client could not tell null from a missing entry.
	if string(text) == "null" {
		return Value{}, invalidArgument("value", "VALUE_MISSING", "nil cannot be stored: to remove an entry, call Delete")
	}
	if e := findLoss(reflect.ValueOf(value), 0); e != nil {
		return Value{}, e
	}
	return Value{TagJSON, text}, nil
}

func encodeCounter(n int64) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(n))
}

// Decode stores the value in the variable that target points to. JSON is decoded by [json.Unmarshal]. Bytes
// and text need a *[]byte or a *string, and a counter needs a pointer to a number. An *any accepts them all, and a
// *Value accepts any tag.
func (v Value) Decode(target any) error {
	var err error
	switch raw, isRaw := target.(*Value); {
	case isRaw:
		*raw = Value{v.Tag, bytes.Clone(v.Bytes)}
	case v.Tag == TagJSON:
		err = json.Unmarshal(v.Bytes, target)
	case v.Tag == TagCounter && len(v.Bytes) == 8:
		err = decodeCounter(int64(binary.BigEndian.Uint64(v.Bytes)), target)
	case v.Tag == TagBytes || v.Tag == TagText:
		err = v.decodeBytes(target)
	default:
		err = fmt.Errorf("this client does not know the encoding: read Value.Bytes")
	}
	if err != nil {
		return &Error{Code: ErrUnreadable, Message: fmt.Sprintf("the value with tag %d cannot be decoded: %v", v.Tag, err), cause: err}
	}
	return nil
}

func decodeCounter(n int64, target any) error {
	if target, ok := target.(*any); ok {
		*target = n
		return nil
	}
	return json.Unmarshal(strconv.AppendInt(nil, n, 10), target)
}

func (v Value) decodeBytes(target any) error {
	switch target := target.(type) {
	case *[]byte:
		*target = bytes.Clone(v.Bytes)
	case *string:
		*target = string(v.Bytes)
	case *Text:
		*target = Text(v.Bytes)
	case *any:
		if v.Tag == TagText {
			*target = string(v.Bytes)
		} else {
			*target = bytes.Clone(v.Bytes)
		}
	default:
		return fmt.Errorf("it is not JSON, and needs a *[]byte or a *string instead of %T", target)
	}
	return nil
}
