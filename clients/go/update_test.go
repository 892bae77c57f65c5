package skerry

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func applyChange[T any](stored Value, change func(*T)) (Value, error) {
	value, encode, err := beginChange[T](Entry{Value: stored})
	if err != nil {
		return Value{}, err
	}
	change(&value)
	return encode(value)
}

// expectChange takes the JSON that is stored afterwards, or "refused".
func expectChange[T any](t *testing.T, stored, want string, change func(*T)) {
	t.Helper()
	got, err := applyChange(Value{TagJSON, []byte(stored)}, change)
	if err != nil {
		expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], "AMBIGUOUS_UPDATE")
		got = Value{TagJSON, []byte("refused")}
	}
	expect(t, fmt.Sprint(got.Tag, " ", string(got.Bytes)), "1 "+want)
}

func randomJSON(random *rand.Rand, depth int) string {
	scalars := []string{"9007199254740993", "0.1234567890123456789012", "1.50", "-0", "1E2", `"\u00e9"`, `"\ud800"`, "null", "true"}
	var parts []string
	kind := random.IntN(3)
	if kind == 0 || depth == 3 {
		return scalars[random.IntN(len(scalars))]
	}
	for i := range random.IntN(4) {
		if parts = append(parts, randomJSON(random, depth+1)); kind == 2 {
			parts[i] = fmt.Sprintf(`"f%d":%s`, 9-i, parts[i])
		}
	}
	return []string{"[", "{"}[kind-1] + strings.Join(parts, ",") + []string{"]", "}"}[kind-1]
}

type orderLine struct {
	ID    int `json:"id"`
	Count int `json:"count"`
}

type order struct {
	Total   float64              `json:"total"`
	Missing string               `json:"missing"`
	Lines   []orderLine          `json:"lines"`
	ByName  map[string]orderLine `json:"byName"`
}

// randomOrder returns the text of an order for given counts of its three lines and of its map's only line.
func randomOrder(random *rand.Rand) func(counts [4]int) string {
	var lines []string
	for id := range 4 {
		lines = append(lines, fmt.Sprintf(`{"x":%s,"id":%d,"count":%%d}`, randomJSON(random, 0), 100+id))
	}
	format := `{"x":` + randomJSON(random, 0) + `,"total":9007199254740993,"lines":[` + strings.Join(lines[:3], ",") + `],"byName":{"a":` + lines[3] + `}}`
	return func(counts [4]int) string { return fmt.Sprintf(format, counts[0], counts[1], counts[2], counts[3]) }
}

func TestUpdateOfOneFieldKeepsTheOthers(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		text, at := randomOrder(random), random.IntN(4)
		counts := [4]int{random.IntN(3), random.IntN(3), random.IntN(3), random.IntN(3)}
		stored := text(counts)
		counts[at]++
		expectChange(t, stored, text(counts), func(o *order) {
			if at < 3 {
				o.Lines[at].Count++
			} else {
				o.ByName["a"] = orderLine{o.ByName["a"].ID, counts[at]}
			}
		})
		change := func(o *map[string]any) {
			line := append((*o)["lines"].([]any), (*o)["byName"].(map[string]any)["a"])[at]
			line.(map[string]any)["count"] = counts[at]
		}
		expectChange(t, stored, text(counts), change)
		expectChange(t, stored, text(counts), func(o *any) { change(new((*o).(map[string]any))) })
	}
}

// The field "x" of each line repeats its id, so the result shows whether it has stayed with its line.
func TestUpdateOfASliceKeepsHiddenDataWithItsElementOrIsRefused(t *testing.T) {
	accepted := 0
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 1))
		type line struct{ ID, Serial, Count int }
		var lines []line
		format := func() string {
			var texts []string
			for _, l := range lines {
				hidden := fmt.Sprintf(`,"x":%d`, l.ID)
				if l.ID > 100 {
					hidden = ""
				}
				texts = append(texts, fmt.Sprintf(`{"ID":%d,"Serial":%d,"Count":%d%s}`, l.ID, l.Serial, l.Count, hidden))
			}
			return "[" + strings.Join(texts, ",") + "]"
		}
		for id := range 4 {
			lines = append(lines, line{id + 1, id + 50, random.IntN(3)})
		}
		stored, steps := format(), 1+random.IntN(3)
		for step := range steps {
			switch i, j := random.IntN(len(lines)), random.IntN(len(lines)); random.IntN(4) {
			case 0:
				lines[i].Count++
			case 1:
				lines[i], lines[j] = lines[j], lines[i]
			case 2:
				lines = slices.Delete(lines, i, i+1)
			default:
				lines = slices.Insert(lines, i, line{101 + step, 150 + step, 10 + step})
			}
		}
		got, err := applyChange(Value{TagJSON, []byte(stored)}, func(value *[]line) { *value = lines })
		if err == nil || steps == 1 {
			check(t, err)
			expect(t, string(got.Bytes), format())
			accepted++
		}
	}
	expect(t, accepted > 1500, true)
}

func TestUpdateAddsAndRemovesOnlyWhatChanged(t *testing.T) {
	type inner struct{ A, B int }
	type record struct {
		Name    string           `json:"name,omitempty"`
		At      time.Time        `json:"at,omitzero"`
		Inner   inner            `json:"inner"`
		Zero    inner            `json:"zero,omitzero"`
		Pointer *inner           `json:"pointer,omitempty"`
		Map     map[string]inner `json:"map,omitempty"`
	}
	expectChange(t, `{ "x": 1.0 }`, `{ "x": 1.0 }`, func(*record) {})
	expectChange(t, `{"x":1}`, `{"x":1,"inner":{"B":2}}`, func(r *record) { r.Inner.B = 2 })
	expectChange(t, `{"inner":null}`, `{"inner":{"B":2}}`, func(r *record) { r.Inner.B = 2 })
	expectChange(t, `{"name":"a","at":"2027-01-01T00:00:00.000Z"}`, `{"at":"2027-01-01T00:00:00.000Z"}`, func(r *record) { r.Name = "" })
	expectChange(t, `{"NAME":"a"}`, `{"NAME":"b"}`, func(r *record) { r.Name = "b" })
	expectChange(t, `{"name":"a","NAME":"b"}`, "refused", func(r *record) { r.Name = "c" })
	expectChange(t, `{"map":{"a":{"x":1},"b":{"x":2}}}`, `{"map":{"b":{"x":2}}}`, func(r *record) { delete(r.Map, "a") })
	expectChange(t, `{"zero":{"A":1,"x":1},"pointer":{"A":1,"x":2},"map":{"a":{"x":3}}}`, `{"zero":{"x":1}}`, func(r *record) { *r = record{} })
	expectChange(t, `{"a":1.0,"A":2.0}`, `{"A":2.0,"b":3}`, func(m *map[string]float64) { delete(*m, "a"); (*m)["b"] = 3 })
	expectChange(t, `{"b": 1, "a": 2}`, `{"b":1,"a":3}`, func(raw *json.RawMessage) { *raw = []byte(`{"a":3,"b":1}`) })
	expectChange(t, `[1,2,3]`, "refused", func(pair *[2]int) { pair[0]++ })
	expectChange(t, `{"id":9007199254740993}`, "refused", func(m *map[string]any) { (*m)["copy"] = []any{(*m)["id"]} })
	expectChange(t, `[9007199254740993,1]`, `[1,9007199254740993,2]`, func(s *[]float64) { *s = []float64{1, (*s)[0], 2} })
}

func TestUpdateDoesNotGuessWhichElementIsWhich(t *testing.T) {
	const twins, two = `[{"id":1,"x":1},{"id":1,"x":2}]`, `[{"id":1,"count":1,"x":1},{"id":2,"count":2,"x":2}]`
	for _, c := range []struct {
		stored  string
		changed []orderLine
		want    string
	}{
		{twins, []orderLine{{1, 0}}, "refused"},
		{twins, []orderLine{{1, 5}, {1, 0}}, `[{"id":1,"x":1,"count":5},{"id":1,"x":2}]`},
		{two, []orderLine{{1, 2}, {2, 3}}, `[{"id":1,"count":2,"x":1},{"id":2,"count":3,"x":2}]`},
		{two, []orderLine{{2, 1}, {1, 2}}, "refused"},
		{two, []orderLine{{2, 2}, {3, 1}}, "refused"},
		{two, []orderLine{{1, 1}, {3, 3}}, "refused"},
	} {
		expectChange(t, c.stored, c.want, func(lines *[]orderLine) { *lines = c.changed })
	}
	// The remedy that the error names.
	type line struct {
		ID      int            `json:"id"`
		Unknown jsontext.Value `json:",embed"`
	}
	expectChange(t, twins, `[{"id":1,"x":2}]`, func(lines *[]line) { *lines = (*lines)[1:] })
}

func TestUpdateKeepsTheEncoding(t *testing.T) {
	large, text := must(encodeValue(Counter(math.MaxInt64))), Value{TagText, []byte("a")}
	expect(t, must(applyChange(large, func(*float64) {})), large)
	expect(t, must(applyChange(large, func(n *any) { *n = 2.0 })), must(encodeValue(Counter(2))))
	expect(t, must(applyChange(text, func(*[]byte) {})), text)
	expect(t, must(applyChange(text, func(*any) {})), text)
	expect(t, must(applyChange(text, func(v *any) { *v = Counter(math.MaxInt64) })), large)
	expect(t, must(applyChange(Value{TagBytes, []byte("a")}, func(*Text) {})).Tag, TagBytes)
	expect(t, must(applyChange(Value{16, []byte("a")}, func(v *Value) { v.Bytes[0]++ })), Value{16, []byte("b")})
	expectChange(t, `"YQ=="`, `"Yg=="`, func(data *[]byte) { (*data)[0]++ })
	expectChange(t, `1`, `2`, func(n *Counter) { *n++ })
	_, fraction := applyChange(large, func(n *float64) { *n = 0.5 })
	_, overflow := applyChange(large, func(n *uint64) { *n++ })
	_, binary := applyChange(text, func(data *[]byte) { *data = []byte{0xff} })
	for _, err := range []error{fraction, overflow, binary} {
		expectError(t, err, ErrInvalidArgument)
	}
}
