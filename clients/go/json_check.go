package skerry

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// checkLossless rejects a value that encoding/json has changed without an error. That package replaces invalid
// UTF-8, and writes a struct without exported fields, such as a bytes.Buffer or an error, as {}.
func checkLossless(value any, encoded []byte) *Error {
	if !utf8.Valid(encoded) {
		return invalidTextError()
	}
	// Most values have no trace of either change, and need no inspection.
	if !bytes.Contains(encoded, []byte(`\ufffd`)) && !bytes.ContainsRune(encoded, utf8.RuneError) && !bytes.Contains(encoded, []byte("{}")) {
		return nil
	}
	return findLoss(reflect.ValueOf(value), 0)
}

func invalidTextError() *Error {
	return invalidArgument("value", "NOT_UNICODE", "a string in a JSON value must be valid UTF-8: use a []byte")
}

// findLoss visits the parts of a value that encoding/json writes. depth counts the enclosing values.
func findLoss(v reflect.Value, depth int) (e *Error) {
	isPointer := v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface
	if !v.IsValid() || isPointer && v.IsNil() || depth > inspectedDepthMax {
		return nil
	}
	if receiver := v; v.CanInterface() && v.Kind() != reflect.Interface {
		if v.CanAddr() && !isPointer {
			receiver = v.Addr()
		}
		switch marshaler := receiver.Interface().(type) {
		case json.Marshaler:
			return nil
		case encoding.TextMarshaler:
			if text, err := marshaler.MarshalText(); err == nil && !utf8.Valid(text) {
				return invalidTextError()
			}
			return nil
		}
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return invalidTextError()
		}
	case reflect.Pointer, reflect.Interface:
		return findLoss(v.Elem(), depth)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && e == nil && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			e = findLoss(v.Index(i), depth+1)
		}
	case reflect.Map:
		for entries := v.MapRange(); e == nil && entries.Next(); {
			if e = findLoss(entries.Key(), depth+1); e == nil {
				e = findLoss(entries.Value(), depth+1)
			}
		}
	case reflect.Struct:
		return findLossInStruct(v, depth)
	}
	return e
}

func findLossInStruct(v reflect.Value, depth int) *Error {
	hasExportedField := false
	for _, field := range reflect.VisibleFields(v.Type()) {
		inner := field.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		// The fields of an embedded struct follow it in the list.
		if !field.IsExported() || field.Anonymous && inner.Kind() == reflect.Struct {
			continue
		}
		hasExportedField = true
		// The error means that an embedded pointer is nil.
		if value, err := v.FieldByIndexErr(field.Index); err == nil && !isOmitted(v.Type(), field.Index) {
			if e := findLoss(value, depth+1); e != nil {
				return e
			}
		}
	}
	if hasExportedField || !holdsData(v, depth > 0) {
		return nil
	}
	return invalidArgument("value", "CODEC", "%v has no exported fields, so JSON would lose its content: pass a []byte, or add a MarshalJSON method", v.Type())
}

// holdsData says whether a value has content that a reader would miss. The state of a mutex is not content, and
// neither is the bookkeeping of an empty protobuf message. Within another value, an unused field loses nothing.
func holdsData(v reflect.Value, isNested bool) bool {
	t := v.Type()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t.PkgPath() == "sync" && t != reflect.TypeFor[sync.Map](), v.Type().Size() == 0:
		return false
	case v.Kind() != reflect.Struct:
		return !isNested || !v.IsZero()
	case v.CanAddr() && v.CanInterface() && reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]()):
		return proto.Size(v.Addr().Interface().(proto.Message)) > 0
	}
	for i := range v.NumField() {
		if holdsData(v.Field(i), isNested) {
			return true
		}
	}
	return false
}

// isOmitted says whether a field, or a struct that embeds it, has the tag `json:"-"`.
func isOmitted(outer reflect.Type, index []int) bool {
	for i := range index {
		if outer.FieldByIndex(index[:i+1]).Tag.Get("json") == "-" {
			return true
		}
	}
	return false
}
