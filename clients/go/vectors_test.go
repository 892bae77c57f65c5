package skerry

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"math/big"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

type keyVector struct {
	Type, Value string
	Repeat      int
	Parts       []keyVector
}

type windowStep struct {
	Calls, Ms       int
	Served, Waiters bool
	Size            float64
}

type sheddingVerdicts struct{ Refused, Dropped, Expired, Served int }

type vector struct {
	Name      string
	TimeoutMs int `json:"timeout_ms"`
	Phases    []struct {
		Steps, Arrive, Serve int
		Verdicts             sheddingVerdicts
	}
	Commits []struct {
		Counters []string
		Chosen   string
	}
	Steps                                         []windowStep
	Results, Writes                               int
	Key                                           keyVector
	Encoded, Reason, Failure, Error, Action, Code string
	Rows                                          []string
	TTL                                           uint64
	Hash                                          uint16
	Read, Write                                   decision
}

type decision struct {
	Retry        bool
	MayBeApplied bool `json:"may_be_applied"`
}

func (v keyVector) toKey() any {
	text := strings.Repeat(v.Value, max(1, v.Repeat))
	switch v.Type {
	case "string":
		return text
	case "malformed_string":
		return "\xff"
	case "bytes":
		return must(hex.DecodeString(text))
	case "boolean":
		return text == "true"
	case "bigint":
		n, _ := new(big.Int).SetString(text, 10)
		return n
	case "number":
		return must(strconv.ParseFloat(text, 64))
	case "tuple":
		tuple := Tuple{}
		for _, part := range v.Parts {
			tuple = append(tuple, part.toKey())
		}
		return tuple
	}
	panic("unknown type " + v.Type)
}

// isSameKey compares numbers by value, whatever their types.
func isSameKey(decoded, want any) bool {
	switch decoded := decoded.(type) {
	case Tuple:
		tuple, ok := want.(Tuple)
		return ok && slices.EqualFunc(decoded, tuple, isSameKey)
	case int64:
		return float64(decoded) == want
	case *big.Int:
		n, ok := want.(*big.Int)
		return ok && n.Cmp(decoded) == 0
	}
	return reflect.DeepEqual(decoded, want)
}

func TestSharedVectors(t *testing.T) {
	var sections map[string]json.RawMessage
	check(t, json.Unmarshal(must(os.ReadFile("../vectors.json")), &sections))
	delete(sections, "about")
	encodes := func(t *testing.T, v vector) {
		expect(t, hex.EncodeToString(must(appendKey(nil, v.Key.toKey()))), v.Encoded)
	}
	checks := map[string]func(*testing.T, vector){
		"keys": func(t *testing.T, v vector) {
			encodes(t, v)
			if decoded := decodeKey(must(hex.DecodeString(v.Encoded))); !isSameKey(decoded, v.Key.toKey()) {
				t.Errorf("%s is decoded as %#v", v.Encoded, decoded)
			}
		},
		"aliases": encodes,
		"spans":   func(t *testing.T, v vector) { expect(t, int(sessionSequencesMax/weighWrite(v.Results)), v.Writes) },
		"windows": func(t *testing.T, v vector) {
			w := new(shardLanes).open(&callBudget{callsMax: pendingCallsDefault}, false).window
			for _, step := range v.Steps {
				for range step.Calls {
					w.observe(time.Duration(step.Ms)*time.Millisecond, step.Served, step.Waiters)
				}
				expect(t, w.size, step.Size)
			}
		},
		"ticket_keys": func(t *testing.T, v vector) {
			var uses counterUses
			for _, commit := range v.Commits {
				var counters [][]byte
				for _, key := range commit.Counters {
					counters = append(counters, []byte(key))
				}
				expect(t, string(uses.chooseKey(counters, []byte("plain"))), commit.Chosen)
			}
		},
		"names": func(t *testing.T, v vector) {
			name, message := must(appendKey(nil, v.Key.toKey())), &gatewaypb.NewMessage{Value: []byte("v"), Tag: uint32(TagText), DelayMs: 5}
			held := planCommit(&gatewaypb.WriteRequest{Holding: []*gatewaypb.HeldLock{{Name: name}}}, nil, 0)
			row, notification := encodeMessage(encodeName(name), message, []byte("0123456789abcdef"), 1_700_000_000_000)
			for i, found := range [][]byte{held.checks[0].Key, row.Key, row.GetPut(), notification.Key} {
				expect(t, hex.EncodeToString(found), v.Rows[i])
			}
			expect(t, notification.TtlMs, v.TTL)
		},
		"prefixes": func(t *testing.T, v vector) {
			expect(t, hex.EncodeToString(must(encodePrefix(v.Key.toKey()))), v.Encoded)
		},
		"invalid_keys": func(t *testing.T, v vector) {
			_, err := appendKey(nil, v.Key.toKey())
			expect(t, expectError(t, err, ErrInvalidArgument).Details["reason"], v.Reason)
		},
		"longest_keys": func(t *testing.T, v vector) {
			expect(t, len(must(appendKey(nil, v.Key.toKey()))), keyBytesMax)
		},
		"unreadable_keys": func(t *testing.T, v vector) {
			encoded := must(hex.DecodeString(v.Encoded))
			expect(t, decodeKey(encoded), Key(RawKey(encoded)))
		},
		"hashes": func(t *testing.T, v vector) {
			encodes(t, v)
			expect(t, hashKey(must(hex.DecodeString(v.Encoded))), v.Hash)
		},
		"retries":  checkRetryVector,
		"shedding": checkSheddingVector,
	}
	expect(t, slices.Sorted(maps.Keys(sections)), slices.Sorted(maps.Keys(checks)))
	for name, checkOne := range checks {
		t.Run(name, func(t *testing.T) {
			var vectors []vector
			check(t, json.Unmarshal(sections[name], &vectors))
			if name == "retries" {
				expect(t, len(vectors), len(retryTable))
			}
			for _, v := range vectors {
				checkOne(t, v)
			}
		})
	}
}

func checkSheddingVector(t *testing.T, v vector) {
	s, now, timeout := loadShedder{waitingMin: waitingCallsMin}, time.UnixMilli(0), time.Duration(v.TimeoutMs)*time.Millisecond
	var queue []time.Time
	for at, phase := range v.Phases {
		var found sheddingVerdicts
		for range phase.Steps {
			now = now.Add(7 * time.Millisecond)
			for range phase.Arrive {
				if s.admits(timeout, len(queue), 0, now) {
					queue = append(queue, now)
				} else {
					found.Refused++
					s.recordDropped(now)
				}
			}
			for servedMax := found.Served + phase.Serve; len(queue) > 0; {
				waited := now.Sub(queue[0])
				if waited < timeout && found.Served == servedMax {
					break
				}
				queue = queue[1:]
				switch {
				case waited >= timeout:
					found.Expired++
					s.recordDropped(now)
				case s.hasWaitedTooLong(timeout, waited, len(queue)):
					found.Dropped++
					s.recordDropped(now)
				default:
					found.Served++
					s.recordServed(1, now)
				}
			}
		}
		if found != phase.Verdicts {
			t.Errorf("%s, phase %d: got %+v, want %+v", v.Name, at, found, phase.Verdicts)
			return
		}
	}
}

func toCamelCase(name string) string {
	words := strings.Split(name, "_")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return strings.Join(words, "")
}

// checkRetryVector checks the row of the table, and what a client does when a store sends the error.
func checkRetryVector(t *testing.T, v vector) {
	kind := failureKind(toCamelCase(v.Failure))
	expect(t, retryTable[kind], retryRule{retryAction(toCamelCase(v.Action)), !v.Write.MayBeApplied, Code(v.Code)})
	if v.Error == "" {
		return
	}
	reply := &kvpb.Error{}
	check(t, proto.Unmarshal(must(hex.DecodeString(v.Error)), reply))
	expect(t, classify(reply).kind, kind)
	// Its first attempt is renumbered instead, which another test covers.
	if kind == sessionExpired {
		return
	}
	cluster := startFakeCluster(t)
	client := cluster.connect(Config{})
	for isWrite, want := range map[bool]decision{false: v.Read, true: v.Write} {
		result := start(func() error {
			if isWrite {
				return client.Delete(t.Context(), "k")
			}
			_, err := client.Get(t.Context(), "k")
			return err
		})
		cluster.nextOp().fail(reply)
		if !want.Retry {
			expect(t, expectError(t, <-result, "").MayBeApplied, want.MayBeApplied)
			continue
		}
		retry := cluster.nextOp()
		expect(t, retry.GetWrite().GetRetry(), want.MayBeApplied)
		retry.succeed()
		check(t, <-result)
	}
}

func TestGoNumbersAreJavaScriptNumbers(t *testing.T) {
	type userID uint16
	seven := must(appendKey(nil, Tuple{7.0}))
	for _, part := range []any{7, int8(7), uint64(7), float32(7), userID(7)} {
		expect(t, must(appendKey(nil, Tuple{part})), seven)
	}
	expect(t, decodeKey(seven), Key(Tuple{int64(7)}))
	expect(t, decodeKey(must(appendKey(nil, Tuple{int64(-1 << 53)}))), Key(Tuple{int64(-1 << 53)}))
	for _, part := range []any{int64(1<<53 + 1), int64(-1<<53 - 1), uint64(math.MaxUint64), nil, (*big.Int)(nil), struct{}{}} {
		_, err := appendKey(nil, Tuple{part})
		expectError(t, err, ErrInvalidArgument)
	}
}

func FuzzDecodedKeysNameTheSameEntry(f *testing.F) {
	for _, seed := range []string{"a", "f8", "f902610001048101", "f9037fffffffffffffff", "f9048100", "f90400"} {
		encoded, _ := hex.DecodeString(seed)
		f.Add(encoded)
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		again, err := appendKey(nil, decodeKey(encoded))
		isValid := len(encoded) > 0 && len(encoded) <= keyBytesMax && encoded[0] < reservedKeyTag
		if isValid && !bytes.Equal(again, encoded) || !isValid && !errors.Is(err, ErrInvalidArgument) {
			t.Errorf("%x is encoded again as %x, %v", encoded, again, err)
		}
	})
}
