package skerry

import (
	"bytes"
	"encoding/json/jsontext"
	"math/big"
	"slices"
	"strings"
)

// A Go type may see only a part of a stored JSON value: it ignores unknown fields, adds missing ones, and rounds
// numbers. So an update encodes its value before and after the function, and applies the difference to the stored text.

// versions are the texts of one part of a value. A text is nil if that version lacks the part.
type versions struct {
	stored, before, after jsontext.Value
	// probe is the result of the first pass, as the type sees it.
	probe jsontext.Value
}

type merger struct {
	// rounded has the numbers that the type has rounded, in their rounded form.
	rounded map[string]bool
	// A field that disappears was either removed, or is a zero struct with the option omitzero, whose unknown fields
	// must stay. The first pass keeps all such remainders. The second drops those that the type then sees.
	hasRemainder, isSecondPass bool
}

var anyJSON = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

func ambiguousUpdate(cause string) *Error {
	return invalidArgument("change", "AMBIGUOUS_UPDATE", "%s: use a type that holds the whole value, with json.Number for "+
		"numbers and a jsontext.Value field tagged `json:\",embed\"` for unknown fields", cause)
}

// mergeJSON applies the change from before to after to the stored text. view decodes a text and encodes it again.
func mergeJSON(v versions, view func([]byte) ([]byte, error)) ([]byte, error) {
	if bytes.Equal(v.before, v.after) {
		return v.stored, nil
	}
	if bytes.Equal(v.stored, v.before) {
		return v.after, nil
	}
	m := &merger{rounded: map[string]bool{}}
	m.findHidden(v.stored, v.before)
	merged, err := m.merge(v)
	if err == nil && m.hasRemainder {
		// A type that rejects the remainders has no place for them, and without a probe all are dropped.
		v.probe, _ = view(merged)
		m.isSecondPass = true
		merged, err = m.merge(v)
	}
	if err != nil {
		return nil, err
	}
	seen, err := view(merged)
	if err == nil && !bytes.Equal(seen, v.after) {
		var wanted []byte
		if wanted, err = view(v.after); err == nil && !isSameJSON(seen, wanted) {
			return nil, ambiguousUpdate("the stored value has fields that would override the change, such as names that differ only in case")
		}
	}
	return merged, err
}

func isSameJSON(a, b []byte) bool {
	options := append(slices.Clip(anyJSON), jsontext.ReorderRawObjects(true))
	a, errorA := jsontext.AppendFormat(nil, a, options...)
	b, errorB := jsontext.AppendFormat(nil, b, options...)
	return errorA == nil && errorB == nil && bytes.Equal(a, b)
}

// merge returns nil if the result lacks the part.
func (m *merger) merge(v versions) (jsontext.Value, error) {
	stored, before, after := v.stored.Kind(), v.before.Kind(), v.after.Kind()
	switch {
	case bytes.Equal(v.before, v.after):
		return v.stored, nil
	case after == '{' && (before == '{' || v.before == nil && stored == '{'):
		return m.mergeObject(v)
	case after == '[' && before == '[' && stored == '[':
		return m.mergeArray(v)
	case m.hasRounded(v.after):
		return nil, ambiguousUpdate("the function has moved or copied a number that its type has rounded")
	}
	return v.after, nil
}

func (m *merger) mergeObject(v versions) (jsontext.Value, error) {
	stored, before, after, probe := parseObject(v.stored), parseObject(v.before), parseObject(v.after), parseObject(v.probe)
	var members [][]byte
	isStored := map[string]bool{}
	for _, member := range stored.members {
		name := stored.findName(member.name, before, after)
		isStored[name] = true
		part := versions{member.value, before.values[name], after.values[name], probe.values[name]}
		isRemainder := part.after == nil && part.before.Kind() == '{' && (!m.isSecondPass || v.probe != nil && part.probe == nil)
		if isRemainder {
			part.after, part.probe = jsontext.Value("{}"), jsontext.Value("{}")
		}
		value, err := m.merge(part)
		if err != nil {
			return nil, err
		}
		if value != nil && !(isRemainder && string(value) == "{}") {
			m.hasRemainder = m.hasRemainder || isRemainder
			members = append(members, slices.Concat(member.quotedName, []byte(":"), value))
		}
	}
	for _, member := range after.members {
		if isStored[member.name] {
			continue
		}
		if value, err := m.merge(versions{before: before.values[member.name], after: member.value}); err != nil {
			return nil, err
		} else if value != nil {
			members = append(members, slices.Concat(member.quotedName, []byte(":"), value))
		}
	}
	return joinJSON('{', members, '}'), nil
}

func (m *merger) mergeArray(v versions) (jsontext.Value, error) {
	stored, before, after, probe := splitJSON(v.stored), splitJSON(v.before), splitJSON(v.after), splitJSON(v.probe)
	if len(stored) > len(before) {
		return nil, ambiguousUpdate("the function has changed an array that is shorter than the stored one")
	}
	stored = append(stored, before[len(stored):]...)
	hasHidden := make([]bool, len(before))
	for i := range before {
		hasHidden[i] = m.findHidden(stored[i], before[i])
	}
	origins, isCertain := matchElements(stored, before, after, hasHidden)
	if !isCertain {
		return nil, ambiguousUpdate("the elements of a slice have stored data that their type does not hold, and the " +
			"function has changed the slice so that it is unclear which element has become which")
	}
	elements := make([][]byte, len(after))
	for j, i := range origins {
		part := versions{after: after[j]}
		if i != noElement {
			part.stored, part.before = stored[i], before[i]
		}
		if j < len(probe) {
			part.probe = probe[j]
		}
		var err error
		if elements[j], err = m.merge(part); err != nil {
			return nil, err
		}
	}
	return joinJSON('[', elements, ']'), nil
}

// findHidden says whether a stored part has data that the type does not see, and records the rounded numbers.
func (m *merger) findHidden(stored, seen jsontext.Value) (isHidden bool) {
	switch kind := stored.Kind(); {
	case bytes.Equal(stored, seen) || kind == 'n' && seen != nil:
	case kind != seen.Kind():
		return true
	case kind == '{':
		object, known := parseObject(stored), parseObject(seen)
		for _, member := range object.members {
			isHidden = m.findHidden(member.value, known.values[object.findName(member.name, known)]) || isHidden
		}
	case kind == '[':
		elements, known := splitJSON(stored), splitJSON(seen)
		for i, element := range elements {
			isHidden = i >= len(known) || m.findHidden(element, known[i]) || isHidden
		}
	case kind == '0':
		exact, isValid := new(big.Rat).SetString(string(stored))
		rounded, isRoundedValid := new(big.Rat).SetString(string(seen))
		if isHidden = !isValid || !isRoundedValid || exact.Cmp(rounded) != 0; isHidden {
			m.rounded[string(seen)] = true
		}
	case kind == '"':
		// The error means that the string has an unpaired surrogate, which the type has replaced.
		_, err := jsontext.AppendUnquote(nil, stored)
		return err != nil || !isSameJSON(stored, seen)
	}
	return isHidden
}

func (m *merger) hasRounded(value jsontext.Value) bool {
	return len(m.rounded) > 0 && (m.rounded[string(value)] || slices.ContainsFunc(splitJSON(value), m.hasRounded))
}

type jsonMember struct {
	name              string
	quotedName, value jsontext.Value
}

type jsonObject struct {
	members []jsonMember
	values  map[string]jsontext.Value
}

// parseObject returns an object without members for any other text.
func parseObject(text jsontext.Value) (object jsonObject) {
	if text.Kind() != '{' {
		return object
	}
	object.values = map[string]jsontext.Value{}
	for pair := range slices.Chunk(splitJSON(text), 2) {
		// An invalid character is replaced, as it is when the value is decoded.
		name, _ := jsontext.AppendUnquote(nil, pair[0])
		object.members = append(object.members, jsonMember{string(name), pair[0], pair[1]})
		object.values[string(name)] = pair[1]
	}
	return object
}

// findName returns the type's name for a member of this stored object. A struct matches names regardless of case.
func (o jsonObject) findName(name string, views ...jsonObject) string {
	if slices.ContainsFunc(views, func(view jsonObject) bool { return view.values[name] != nil }) {
		return name
	}
	for _, view := range views {
		for _, member := range view.members {
			if strings.EqualFold(member.name, name) && o.values[member.name] == nil {
				return member.name
			}
		}
	}
	return name
}

// splitJSON returns the elements of an array, or the names and values of an object. The text must be valid.
func splitJSON(text jsontext.Value) (parts []jsontext.Value) {
	if kind := text.Kind(); kind != '[' && kind != '{' {
		return nil
	}
	decoder := jsontext.NewDecoder(bytes.NewBuffer(text), anyJSON...)
	for _, err := decoder.ReadToken(); err == nil && decoder.PeekKind() != ']' && decoder.PeekKind() != '}'; {
		var part jsontext.Value
		part, err = decoder.ReadValue()
		end := int(decoder.InputOffset())
		parts = append(parts, text[end-len(part):end:end])
	}
	return parts
}

func joinJSON(opening byte, parts [][]byte, closing byte) jsontext.Value {
	return slices.Concat([]byte{opening}, bytes.Join(parts, []byte(",")), []byte{closing})
}
