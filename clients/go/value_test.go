package skerry

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
)

func TestValuesKeepTheirKind(t *testing.T) {
	for _, c := range []struct {
		value   any
		stored  Value
		decoded any
	}{
		{"a<b", Value{TagJSON, []byte(`"a<b"`)}, "a<b"},
		{map[string]int{"n": 1}, Value{TagJSON, []byte(`{"n":1}`)}, map[string]any{"n": 1.0}},
		{Text("é"), Value{TagText, []byte("é")}, "é"},
		{[]byte{0, 255}, Value{TagBytes, []byte{0, 255}}, []byte{0, 255}},
		{Counter(math.MinInt64), Value{TagCounter, []byte{0x80, 0, 0, 0, 0, 0, 0, 0}}, int64(math.MinInt64)},
	} {
		expect(t, must(encodeValue(c.value)), c.stored)
		var decoded any
		check(t, c.stored.Decode(&decoded))
		expect(t, decoded, c.decoded)
	}
}

func TestInvalidValuesAreRejected(t *testing.T) {
	for _, value := range []any{nil, (*int)(nil), math.NaN(), make(chan int), Text("\xff"), make([]byte, valueBytesMax+1)} {
		_, err := encodeValue(value)
		expectError(t, err, ErrInvalidArgument)
	}
}

func TestValuesAreNotDecodedIntoTheWrongType(t *testing.T) {
	var small int8
	expectError(t, must(encodeValue(Counter(300))).Decode(&small), ErrUnreadable)
	expectError(t, must(encodeValue("text")).Decode(&small), ErrUnreadable)
	expectError(t, must(encodeValue(Text("1"))).Decode(&small), ErrUnreadable)
	expectError(t, must(encodeValue(1)).Decode(small), ErrUnreadable)
	expectError(t, Value{Tag: 3}.Decode(new(any)), ErrUnreadable)
}

func TestValuesThatJSONWouldChangeAreRejected(t *testing.T) {
	type inner struct{ Name string }
	for _, value := range []any{
		"\xff", []string{"\xff"}, map[string]int{"\xff": 1}, &struct{ inner }{inner{"\xff"}}, json.RawMessage("\"\xff\""),
		bytes.NewBufferString("a"), new(bytes.Buffer), errors.New("a"), *big.NewInt(1), map[string]any{"a": errors.New("a")},
	} {
		_, err := encodeValue(value)
		expectError(t, err, ErrInvalidArgument)
	}
	type record struct {
		sync.Mutex
		Guard   sync.Mutex
		At      time.Time
		Skipped string `json:"-"`
		private string
	}
	for _, value := range []any{
		"\ufffd", `\ufffd`, json.RawMessage(`"\ufffd"`), struct{}{}, map[string]struct{}{"a": {}}, []any{big.NewInt(1), "{}", nil},
		&record{At: time.Now(), Skipped: "\xff", private: "\xff"},
	} {
		_, err := encodeValue(value)
		check(t, err)
	}
}

func TestValuesWhoseHiddenStateIsNoDataAreAccepted(t *testing.T) {
	type guard struct {
		mutex sync.Mutex
		cache []byte
	}
	record := &struct {
		Name   string
		Mutex  sync.Mutex
		Shared *sync.RWMutex
		Once   sync.Once
		Group  sync.WaitGroup
		Guard  guard
		Empty  *emptypb.Empty
		Map    sync.Map
	}{Shared: new(sync.RWMutex), Empty: new(emptypb.Empty)}
	record.Mutex.Lock()
	record.Shared.RLock()
	record.Once.Do(func() {})
	record.Group.Add(1)
	record.Guard.mutex.Lock()
	record.Empty.Reset()
	for _, value := range []any{record, record.Empty, &struct{ sync.Mutex }{}} {
		_, err := encodeValue(value)
		check(t, err)
	}
	record.Guard.cache = []byte("a")
	_, err := encodeValue(record)
	expectError(t, err, ErrInvalidArgument)
	record.Guard.cache = nil
	record.Map.Store("a", 1)
	_, err = encodeValue(record)
	expectError(t, err, ErrInvalidArgument)
}

func TestNilSlicesDoNotRestrictARange(t *testing.T) {
	for _, key := range []Key{[]byte(nil), Tuple(nil), RawKey(nil), []any(nil)} {
		encoded := must(Range{Prefix: key, Start: key, End: key}.encode())
		expect(t, len(encoded.Prefix)+len(encoded.Start)+len(encoded.End), 0)
	}
	expect(t, must(Range{Prefix: []byte{}}.encode()).Prefix, []byte{bytesKeyTag})
}
