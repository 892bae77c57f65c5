package skerry

import (
	"bytes"
	"cmp"
	"encoding"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
)

// The encoder rejects what JSON cannot express, but silently drops the fields of a struct that are unexported, that
// share a name, or that stand beside an embedded marshaler. This file rejects a value if such a field holds data.

// jsonType says how values of one type are encoded.
type jsonType struct {
	// isComplete says that no value of the type can lose anything.
	isComplete bool
	// hasMarshaler is for any value, and hasPointerMarshaler for an addressable one.
	hasMarshaler, hasPointerMarshaler bool
	stored, dropped                   []jsonField
}

type jsonField struct {
	reflect.StructField
	jsonName string
	isTagged bool
}

var (
	// jsonTypes maps a reflect.Type to its *jsonType.
	jsonTypes  sync.Map
	marshalers = []reflect.Type{
		reflect.TypeFor[jsonv2.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
	}
)

func isMarshaler(t reflect.Type) bool { return slices.ContainsFunc(marshalers, t.Implements) }

func isMessage(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
}

// describeType takes the types that enclose t, to end the recursion.
func describeType(t reflect.Type, enclosing ...reflect.Type) *jsonType {
	if known, ok := jsonTypes.Load(t); ok {
		return known.(*jsonType)
	}
	isComplete := func(inner reflect.Type) bool {
		return !slices.Contains(enclosing, inner) && describeType(inner, append(enclosing, t)...).isComplete
	}
	d := &jsonType{hasMarshaler: isMarshaler(t), hasPointerMarshaler: isMarshaler(reflect.PointerTo(t))}
	switch t.Kind() {
	case reflect.Interface:
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		d.isComplete = d.hasMarshaler && t.Kind() != reflect.Pointer || isComplete(t.Elem())
	case reflect.Struct:
		d.addFields(t, nil, nil)
		d.dropHiddenFields()
		if d.hasPointerMarshaler {
			d.isComplete = d.hasMarshaler && !slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.Anonymous })
		} else {
			d.isComplete = len(d.dropped) == 0 && !slices.ContainsFunc(d.stored, func(f jsonField) bool { return !isComplete(f.Type) })
		}
	default:
		d.isComplete = true
	}
	jsonTypes.Store(t, d)
	return d
}

// addFields adds the fields of a struct that is embedded at this index.
func (d *jsonType) addFields(t reflect.Type, index []int, enclosing []reflect.Type) {
	for i := range t.NumField() {
		field := t.Field(i)
		field.Index = append(slices.Clip(index), i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		inner := dereference(field.Type)
		isEmbedded := inner.Kind() == reflect.Struct && (field.Anonymous && name == "" || options == "embed")
		switch {
		case isExempt(field) || isMessage(t) && (field.Name == "state" || field.Name == "sizeCache"):
		case isEmbedded && inner != t && !slices.Contains(enclosing, inner):
			d.addFields(inner, field.Index, append(enclosing, t))
		case !isEmbedded && (field.IsExported() || field.Anonymous && inner.Kind() == reflect.Struct):
			d.stored = append(d.stored, jsonField{field, cmp.Or(name, field.Name), name != ""})
		default:
			d.dropped = append(d.dropped, jsonField{StructField: field})
		}
	}
}

// dropHiddenFields applies the encoder's rule for equal names: the shallowest field wins, then a tagged one, or none.
func (d *jsonType) dropHiddenFields() {
	all := d.stored
	d.stored = nil
	for _, field := range all {
		hides := func(other jsonField) bool {
			depth := cmp.Compare(len(other.Index), len(field.Index))
			return other.jsonName == field.jsonName && !slices.Equal(other.Index, field.Index) &&
				(depth < 0 || depth == 0 && (other.isTagged || !field.isTagged))
		}
		if slices.ContainsFunc(all, hides) {
			d.dropped = append(d.dropped, field)
		} else {
			d.stored = append(d.stored, field)
		}
	}
}

func dereference(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// isExempt says whether a field is declared to be no data. The state of a mutex is none either.
func isExempt(field reflect.StructField) bool {
	t := dereference(field.Type)
	return field.Tag.Get("json") == "-" || field.Name == "_" || t.PkgPath() == "sync" && t != reflect.TypeFor[sync.Map]()
}

func holdsData(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map:
		return v.Len() > 0
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !isExempt(field) && holdsData(value) {
				return true
			}
		}
		return false
	}
	return !v.IsZero()
}

// findLoss visits the parts of a value that the encoder has written. depth counts the enclosing values.
func findLoss(v reflect.Value, depth int) (e *Error) {
	if !v.IsValid() {
		return nil
	}
	d := describeType(v.Type())
	switch isConverted := d.hasMarshaler || d.hasPointerMarshaler && v.CanAddr(); {
	case d.isComplete:
	case depth > jsonDepthMax:
		return invalidArgument("value", "CODEC", "the value is nested more than %d levels deep: remove its cycle", jsonDepthMax)
	case v.Type() == reflect.TypeFor[error]() && !v.IsNil() && !isMarshaler(v.Elem().Type()):
		return invalidArgument("value", "CODEC", "a field of type error cannot be read back: store its message as a string")
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		return findLoss(v.Elem(), depth)
	case v.Kind() == reflect.Struct && isConverted:
		return findLossBesideMarshaler(v)
	case isConverted:
	case v.Kind() == reflect.Struct:
		return d.findLossInFields(v, depth)
	case v.Kind() == reflect.Map:
		return findLossInMap(v, depth)
	default:
		for i := 0; i < v.Len() && e == nil; i++ {
			e = findLoss(v.Index(i), depth+1)
		}
	}
	return e
}

func findLossInMap(v reflect.Value, depth int) (e *Error) {
	// Reflection would copy each value of the most common map.
	if v.Type() == reflect.TypeFor[map[string]any]() && v.CanInterface() {
		for _, value := range v.Interface().(map[string]any) {
			if e = findLoss(reflect.ValueOf(value), depth+1); e != nil {
				break
			}
		}
		return e
	}
	for entries := v.MapRange(); e == nil && entries.Next(); {
		e = findLoss(entries.Value(), depth+1)
	}
	return e
}

func (d *jsonType) findLossInFields(v reflect.Value, depth int) *Error {
	// A value that is opaque as a whole, such as a bytes.Buffer, is a mistake even while it is empty.
	isOpaque := depth == 0 && len(d.stored) == 0 && !isMessage(v.Type())
	for _, field := range d.dropped {
		// The error means that an embedded pointer is nil.
		if value, err := v.FieldByIndexErr(field.Index); err == nil && (isOpaque || holdsData(value)) {
			return invalidArgument("value", "CODEC", "JSON would drop the field %s of %v: export it under a name of its own, "+
				"tag it `json:\"-\"`, or add a MarshalJSON method", field.Name, v.Type())
		}
	}
	for _, field := range d.stored {
		if value, err := v.FieldByIndexErr(field.Index); err == nil {
			if e := findLoss(value, depth+1); e != nil {
				return e
			}
		}
	}
	return nil
}

// findLossBesideMarshaler detects a method that is promoted from an embedded field, and so writes only that field.
// Reflection cannot tell it from the struct's own method, but its output does.
func findLossBesideMarshaler(v reflect.Value) *Error {
	encode := func(v reflect.Value) ([]byte, error) {
		if v.CanAddr() {
			v = v.Addr()
		}
		return jsonv2.Marshal(v.Interface(), jsonOptions)
	}
	for embedded, inner := range v.Fields() {
		if !embedded.Anonymous || !inner.CanInterface() || !isMarshaler(embedded.Type) && !isMarshaler(reflect.PointerTo(embedded.Type)) {
			continue
		}
		for field, value := range v.Fields() {
			if field.Name == embedded.Name || isExempt(field) || !holdsData(value) {
				continue
			}
			whole, wholeError := encode(v)
			if part, err := encode(inner); err == nil && wholeError == nil && bytes.Equal(whole, part) {
				return invalidArgument("value", "CODEC", "%v is encoded by the method of its embedded %s, which would drop the "+
					"field %s: give the embedded field a name", v.Type(), embedded.Name, field.Name)
			}
			break
		}
	}
	return nil
}
