package skerry

import (
	"bytes"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

// mutation is a change of one key in an atomic write or a transaction.
type mutation struct {
	*gatewaypb.Mutation
	// lease is nil unless the change attaches the entry to one.
	lease *Lease
	// isInherited says that the caller did not name the lease.
	isInherited bool
}

func putMutation(key Key, value any, options []WriteOption, isInTransaction bool) (mutation, error) {
	stored, expiry, err := encodePut(value, options, isInTransaction)
	if err != nil {
		return mutation{}, err
	}
	put := &gatewaypb.Mutation_Put{Put: bytes.Clone(stored.Bytes)}
	return newMutation(key, &gatewaypb.Mutation{Op: put, Tag: uint32(stored.Tag)}, expiry)
}

func deleteMutation(key Key) (mutation, error) {
	return newMutation(key, &gatewaypb.Mutation{Op: &gatewaypb.Mutation_Delete{Delete: true}}, expiry{})
}

func incrementMutation(key Key, by int64, options []WriteOption) (mutation, error) {
	expiry, err := collectCounterExpiry(options)
	if err != nil {
		return mutation{}, err
	}
	return newMutation(key, &gatewaypb.Mutation{Op: &gatewaypb.Mutation_Increment{Increment: by}}, expiry)
}

func newMutation(key Key, m *gatewaypb.Mutation, e expiry) (_ mutation, err error) {
	m.TtlMs, m.KeepExpiry = e.ttlMs, e.keepsExisting
	m.Key, err = appendKey(nil, key)
	return mutation{Mutation: m, lease: e.lease}, err
}

// toStoreMutation converts a mutation to the form that the batch stream has.
func toStoreMutation(m *gatewaypb.Mutation) *kvpb.Mutation {
	converted := &kvpb.Mutation{Key: m.Key, Tag: m.Tag, ExpireInMs: m.TtlMs}
	switch op := m.Op.(type) {
	case *gatewaypb.Mutation_Put:
		if converted.Op = (&kvpb.Mutation_Set{Set: op.Put}); m.KeepExpiry {
			converted.Op = &kvpb.Mutation_SetKeepingExpiry{SetKeepingExpiry: op.Put}
		}
	case *gatewaypb.Mutation_Delete:
		converted.Op = &kvpb.Mutation_Delete{Delete: true}
	case *gatewaypb.Mutation_Increment:
		sum := &kvpb.Fold{By: kvpb.Folding_FOLDING_SUM, Operand: encodeCounter(op.Increment)}
		if converted.Op = (&kvpb.Mutation_Fold{Fold: sum}); m.KeepExpiry && m.TtlMs > 0 {
			converted.Op = &kvpb.Mutation_FoldKeepingExpiry{FoldKeepingExpiry: sum}
		}
	}
	return converted
}
