package skerry

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/kvpb"
)

func TestMutationsAreEncodedAsByTheGeneratedCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 1000 {
		key, value := bytes.Repeat([]byte("k"), 1+random.IntN(300)), make([]byte, random.IntN(3)*random.IntN(20_000))
		by, tag, ttlMs := int64(random.Uint64()), Tag(random.IntN(256)), random.Uint64()>>random.IntN(65)
		sum := &kvpb.Fold{By: kvpb.Folding_FOLDING_SUM, Operand: encodeCounter(by)}
		for mutation, expected := range map[*keyMutation]*kvpb.Mutation{
			{kind: mutationSet, content: value}:                       {Op: &kvpb.Mutation_Set{Set: value}},
			{kind: mutationDelete}:                                    {Op: &kvpb.Mutation_Delete{Delete: true}},
			{kind: mutationFold, content: encodeSum(by)}:              {Op: &kvpb.Mutation_Fold{Fold: sum}},
			{kind: mutationFoldKeepingExpiry, content: encodeSum(by)}: {Op: &kvpb.Mutation_FoldKeepingExpiry{FoldKeepingExpiry: sum}},
		} {
			mutation.tag, mutation.ttlMs = tag, ttlMs
			expected.Key, expected.Tag, expected.ExpireInMs = key, uint32(tag), ttlMs
			op, err := newOperation(string(key))
			check(t, err)
			op.setMutation(mutation)
			var decoded kvpb.Mutation
			check(t, proto.Unmarshal(slices.Concat(op.mutation, op.content), &decoded))
			if op.recycle(); !proto.Equal(&decoded, expected) {
				t.Fatalf("got %v, want %v", &decoded, expected)
			}
		}
	}
}
