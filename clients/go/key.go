package skerry

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/big"
	"reflect"
	"unicode/utf8"
)

// Key is a string, a []byte, a [Tuple] or a [RawKey]. The string "a", its bytes and Tuple{"a"} are three
// different keys, and each is the same key as in the JavaScript and Python clients.
type Key any

// Tuple is a key of several parts, which are compared one by one. A part is a []byte, a string, a number, a
// *big.Int or a bool, and parts of different types sort in that order.
//
// All of Go's numbers are JavaScript numbers, so 7 and 7.0 are the same part, and an integer must be within
// ±2^53. A *big.Int is a JavaScript bigint. In the keys that the client returns, a number is an int64 if it
// is such an integer, and a float64 otherwise.
type Tuple []any

// RawKey is a key as the stores keep it. The client returns it for keys that other programs have written in
// an encoding of their own.
type RawKey []byte

// The encoding is described in docs/internals/protocol.md.
const (
	bytesKeyTag    = 0xf8
	tupleKeyTag    = 0xf9
	reservedKeyTag = 0xfa
	partSeparator  = 1

	bytesPart  = 1
	stringPart = 2
	numberPart = 3
	bigintPart = 4
	falsePart  = 5
	truePart   = 6

	bigintZero      = 0x80
	bigintBytesMax  = 127
	exactIntegerMax = 1 << 53
)

// appendKey appends the encoding of a key.
func appendKey(b []byte, key Key) ([]byte, error) {
	start := len(b)
	var err error
	switch key := key.(type) {
	case string:
		if !utf8.ValidString(key) {
			return nil, notUnicodeError()
		}
		b = append(b, key...)
	case []byte:
		b = append(append(b, bytesKeyTag), key...)
	case RawKey:
		if len(key) > 0 && key[0] >= reservedKeyTag {
			return nil, invalidArgument("key", "KEY_RESERVED", "keys from 0xfa are reserved for locks and queues")
		}
		b = append(b, key...)
	case Tuple:
		if b, err = appendParts(b, key); err != nil {
			return nil, err
		}
		b = b[:len(b)-1]
	case []any:
		return appendKey(b, Tuple(key))
	default:
		if value := reflect.ValueOf(key); value.Kind() == reflect.String {
			return appendKey(b, value.String())
		}
		return nil, invalidArgument("key", "WRONG_TYPE", "a key must be a string, a []byte or a skerry.Tuple, not %T", key)
	}
	switch size := len(b) - start; {
	case size == 0:
		return nil, invalidArgument("key", "KEY_EMPTY", "a key must not be empty")
	case size > keyBytesMax:
		return nil, invalidArgument("key", "KEY_TOO_LARGE", "the key has %d bytes, and the limit is %d", size, keyBytesMax)
	}
	return b, nil
}

// encodePrefix returns the bytes with which the keys that have this prefix begin.
func encodePrefix(prefix Key) ([]byte, error) {
	switch prefix := prefix.(type) {
	case Tuple:
		return appendParts(nil, prefix)
	case []any:
		return appendParts(nil, prefix)
	}
	return appendKey(nil, prefix)
}

// appendParts appends the tag of a tuple and its parts, each followed by a separator.
func appendParts(b []byte, parts Tuple) (_ []byte, err error) {
	b = append(b, tupleKeyTag)
	for _, part := range parts {
		if b, err = appendPart(b, part); err != nil {
			return nil, err
		}
		b = append(b, partSeparator)
	}
	return b, nil
}

func appendPart(b []byte, part any) ([]byte, error) {
	if n, ok := part.(*big.Int); ok && n != nil {
		return appendBigint(b, n)
	}
	// Reflection also accepts named types, such as `type UserID int`.
	switch value := reflect.ValueOf(part); {
	case value.Kind() == reflect.String:
		if !utf8.ValidString(value.String()) {
			return nil, notUnicodeError()
		}
		return appendEscaped(append(b, stringPart), value.String()), nil
	case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8:
		return appendEscaped(append(b, bytesPart), value.Bytes()), nil
	case value.Kind() == reflect.Bool && value.Bool():
		return append(b, truePart), nil
	case value.Kind() == reflect.Bool:
		return append(b, falsePart), nil
	case value.CanInt() && -exactIntegerMax <= value.Int() && value.Int() <= exactIntegerMax:
		return appendNumber(b, float64(value.Int())), nil
	case value.CanUint() && value.Uint() <= exactIntegerMax:
		return appendNumber(b, float64(value.Uint())), nil
	case value.CanInt() || value.CanUint():
		return nil, invalidArgument("key", "OUT_OF_RANGE", "an integer in a key must be within ±2^53: use a *big.Int")
	case value.CanFloat() && math.IsNaN(value.Float()):
		return nil, invalidArgument("key", "OUT_OF_RANGE", "a key must not contain NaN")
	case value.CanFloat():
		return appendNumber(b, value.Float()), nil
	}
	return nil, invalidArgument("key", "WRONG_TYPE",
		"a key part must be a string, a number, a *big.Int, a bool or a []byte, not %T", part)
}

func appendEscaped[T string | []byte](b []byte, text T) []byte {
	for i := range len(text) {
		if b = append(b, text[i]); text[i] == 0 {
			b = append(b, 0xff)
		}
	}
	return append(b, 0)
}

func appendNumber(b []byte, number float64) []byte {
	// Setting the sign bit also makes -0 the same key as 0.
	bits := math.Float64bits(number) | 1<<63
	if number < 0 {
		bits = ^bits
	}
	return binary.BigEndian.AppendUint64(append(b, numberPart), bits)
}

func appendBigint(b []byte, n *big.Int) ([]byte, error) {
	magnitude := n.Bytes()
	if len(magnitude) > bigintBytesMax {
		return nil, invalidArgument("key", "OUT_OF_RANGE", "a *big.Int in a key must have at most %d bytes", bigintBytesMax)
	}
	if n.Sign() < 0 {
		magnitude = inverted(magnitude)
	}
	return append(append(b, bigintPart, byte(bigintZero+n.Sign()*len(magnitude))), magnitude...), nil
}

func inverted(b []byte) []byte {
	result := make([]byte, len(b))
	for i := range b {
		result[i] = ^b[i]
	}
	return result
}

func notUnicodeError() *Error {
	return invalidArgument("key", "NOT_UNICODE", "a string in a key must be valid UTF-8: use a []byte")
}

// decodeKey returns the key that appendKey encodes as these bytes.
func decodeKey(encoded []byte) Key {
	switch {
	case utf8.Valid(encoded):
		return string(encoded)
	case encoded[0] == bytesKeyTag:
		return encoded[1:]
	case encoded[0] == tupleKeyTag:
		// The comparison rejects truncated and unusual encodings, whose tuple would name another entry.
		tuple := decodeParts(encoded[1:])
		if again, err := appendKey(nil, tuple); err == nil && bytes.Equal(again, encoded) {
			return tuple
		}
	}
	return RawKey(encoded)
}

// decodeParts decodes the parts up to the first one that is malformed.
func decodeParts(b []byte) Tuple {
	var tuple Tuple
	for len(b) > 0 {
		part, size := decodePart(b[0], b[1:])
		if part == nil {
			break
		}
		tuple = append(tuple, part)
		b = b[min(len(b), 1+size+1):]
	}
	return tuple
}

// decodePart returns a part, or nil if it is malformed, and the number of bytes after its type code.
func decodePart(code byte, b []byte) (any, int) {
	switch {
	case code == bytesPart:
		return unescape(b)
	case code == stringPart:
		text, size := unescape(b)
		return string(text), size
	case code == numberPart && len(b) >= 8:
		return decodeNumber(binary.BigEndian.Uint64(b)), 8
	case code == bigintPart && len(b) > 0:
		length := int(b[0]) - bigintZero
		if length >= 0 && length < len(b) {
			return new(big.Int).SetBytes(b[1 : 1+length]), 1 + length
		}
		if length < 0 && -length < len(b) {
			n := new(big.Int).SetBytes(inverted(b[1 : 1-length]))
			return n.Neg(n), 1 - length
		}
	case code == falsePart || code == truePart:
		return code == truePart, 0
	}
	return nil, 0
}

func unescape(b []byte) ([]byte, int) {
	text := []byte{}
	for i := 0; i < len(b); i++ {
		if b[i] == 0 && (i+1 == len(b) || b[i+1] != 0xff) {
			return text, i + 1
		}
		if text = append(text, b[i]); b[i] == 0 {
			i++
		}
	}
	return text, len(b)
}

func decodeNumber(bits uint64) any {
	number := math.Float64frombits(^bits)
	if bits>>63 == 1 {
		number = math.Float64frombits(bits &^ (1 << 63))
	}
	if number == math.Trunc(number) && math.Abs(number) <= exactIntegerMax {
		return int64(number)
	}
	return number
}

// hashKey returns the hash that precedes an encoded key in a hash keyspace. It is derived from the
// CRC-16/XMODEM of the key's hash tag, or of the whole key if the tag is missing or empty.
func hashKey(key []byte) uint16 {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		if length := bytes.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1 : open+1+length]
		}
	}
	var crc uint16
	for _, b := range key {
		x := crc>>8 ^ uint16(b)
		x ^= x >> 4
		crc = crc<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return crc<<2 | crc>>14
}
