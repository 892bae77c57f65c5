package skerry

import (
	"bytes"
	"container/list"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"syscall"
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
		cache   string `json:"-"`
	}
	for _, value := range []any{
		"\ufffd", `\ufffd`, json.RawMessage(`"\ufffd"`), struct{}{}, map[string]struct{}{"a": {}}, []any{big.NewInt(1), "{}", nil},
		&record{At: time.Now(), Skipped: "\xff", cache: "\xff"},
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

func TestValuesReadBackEqualOrAreRefused(t *testing.T) {
	type Left struct{ Name string }
	type Right struct{ Name string }
	type private struct {
		Name   string
		secret int
	}
	type shadowing struct {
		Left
		Name string
	}
	type colliding struct {
		*Left
		*Right
	}
	type stamped struct {
		time.Time
		Name string
	}
	type tree struct {
		Children []tree
		note     string
	}
	at := time.Date(2027, 1, 2, 3, 4, 5, 6, time.UTC)
	allowed := []any{
		"<é\u2028>", int64(math.MaxInt64), uint64(math.MaxUint64), 0.1, time.Second, at, new(big.NewInt(7)), [2]byte{1, 2}, map[int]bool{1: true},
		netip.MustParseAddr("127.0.0.1"), private{Name: "a"}, shadowing{Name: "a"}, stamped{Time: at}, tree{Children: []tree{{}}},
	}
	refused := []any{
		"\xff", math.Inf(1), 1i, private{"a", 1}, shadowing{Left{"a"}, "b"}, colliding{Left: &Left{"a"}}, stamped{at, "a"},
		tree{Children: []tree{{note: "a"}}}, errors.New("a"), fmt.Errorf("%w", io.EOF), struct{ Err error }{syscall.EINVAL},
		json.RawMessage(`{"a":1,"a":2}`), bytes.NewBufferString("a"), list.New().PushBack(1), func() {},
	}
	random := rand.New(rand.NewPCG(1, 2))
	for i, leaf := range slices.Repeat(slices.Concat(allowed, refused), 20) {
		value := reflect.ValueOf(leaf)
		for range random.IntN(4) {
			inner := value
			switch random.IntN(4) {
			case 0:
				value = reflect.Append(reflect.Zero(reflect.SliceOf(inner.Type())), inner)
			case 1:
				value = reflect.MakeMap(reflect.MapOf(reflect.TypeFor[string](), inner.Type()))
				value.SetMapIndex(reflect.ValueOf("a"), inner)
			case 2:
				value = reflect.New(inner.Type())
				value.Elem().Set(inner)
			default:
				value = reflect.New(reflect.StructOf([]reflect.StructField{{Name: "A", Type: inner.Type()}})).Elem()
				value.Field(0).Set(inner)
			}
		}
		stored, err := encodeValue(value.Interface())
		if i%(len(allowed)+len(refused)) >= len(allowed) {
			expectError(t, err, ErrInvalidArgument)
			_, err = encodeValue(map[string]any{"a": []any{value.Interface()}})
			expectError(t, err, ErrInvalidArgument)
			continue
		}
		check(t, err)
		decoded := reflect.New(value.Type())
		check(t, stored.Decode(decoded.Interface()))
		expect(t, decoded.Elem().Interface(), value.Interface())
		// Earlier releases have stored the text of this encoder.
		var earlier bytes.Buffer
		encoder := json.NewEncoder(&earlier)
		encoder.SetEscapeHTML(false)
		check(t, encoder.Encode(value.Interface()))
		expect(t, string(stored.Bytes)+"\n", earlier.String())
	}
}

func TestDeletionIsRefusedWithoutARangeOrWithAnEmptyBound(t *testing.T) {
	type name string
	keys := []Key{"a", []byte{0}, Tuple{""}, name("a")}
	slips := []Key{"", name(""), []byte(nil), []byte{}, Tuple(nil), Tuple{}, []any{}, RawKey{}}
	random := rand.New(rand.NewPCG(1, 3))
	for range 500 {
		var fields [3]Key
		var isGiven, isOpen [3]bool
		hasSlip := false
		for i := range fields {
			switch random.IntN(4) {
			case 0:
				fields[i], isGiven[i] = keys[random.IntN(len(keys))], true
			case 1:
				fields[i], hasSlip = slips[random.IntN(len(slips))], true
			case 2:
				fields[i], isOpen[i] = Unbounded, true
			}
		}
		namesRange := isGiven[0] || isGiven[1] && (isGiven[2] || isOpen[2]) || isOpen[1] && isGiven[2]
		if r, err := encodeDeletion(Range{fields[0], fields[1], fields[2], true}); hasSlip || !namesRange {
			expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], "RANGE_UNBOUNDED")
		} else {
			expect(t, [3]bool{r.GetPrefix() != nil, r.GetStart() != nil, r.GetEnd() != nil}, isGiven)
		}
	}
}
