package skerry

import (
	"bytes"

	"skerry/internal/pb/gatewaypb"
)

// mutation is a change of one key in an atomic write or a transaction.
type mutation struct {
	*gatewaypb.Mutation
	// lease is nil unless the change attaches the entry to one.
	lease *Lease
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
	expiry, err := collectExpiry(options)
	if err != nil {
		return mutation{}, err
	}
	return newMutation(key, &gatewaypb.Mutation{Op: &gatewaypb.Mutation_Increment{Increment: by}}, expiry)
}

func newMutation(key Key, m *gatewaypb.Mutation, e expiry) (_ mutation, err error) {
	m.TtlMs, m.KeepExpiry = e.ttlMs, e.keepsExisting
	m.Key, err = appendKey(nil, key)
	return mutation{m, e.lease}, err
}
