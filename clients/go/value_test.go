package skerry

import (
	"math"
	"testing"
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
