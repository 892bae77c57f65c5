package skerry

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

// localAttempt serves the first attempt of a transaction without a stream. It reads from the leaders, and commits
// with a check for each read (commit.go). At the first request that needs more, such as a range, a contended key or
// a key that the attempt has written, it hands the attempt over to a gateway.
type localAttempt struct {
	client *Client
	ctx    context.Context
	// keys has the keys that were read, and results has what was found for each.
	keys    [][]byte
	results map[string]*gatewaypb.GetResponse
	// writes has those of the requests that were served.
	writes *gatewaypb.TransactionRequest
}

func conflictError() *Error {
	return &Error{Code: ErrAborted, Message: "the attempt had a conflict, and the function will run again", Retryable: true}
}

// serve returns neither a response nor an error if the request needs a gateway.
func (l *localAttempt) serve(request *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	writes := &gatewaypb.TransactionRequest{
		Mutations: slices.Concat(l.writes.Mutations, request.Mutations),
		Messages:  slices.Concat(l.writes.Messages, request.Messages),
		Holding:   slices.Concat(l.writes.Holding, request.Holding),
	}
	switch {
	case request.GetRollback():
		return l.validate(&gatewaypb.TransactionResponse{Response: &gatewaypb.TransactionResponse_RolledBack{RolledBack: true}})
	case request.GetCommit() && countWrites(writes) == 0:
		return l.validate(committedAt(0))
	case request.GetCommit():
		return l.commit(writes)
	case request.GetGetMany() != nil && l.canRead(request.GetGetMany().Keys, writes):
		l.writes = writes
		results, err := l.read(request.GetGetMany().Keys)
		found := &gatewaypb.TransactionResponse_GetMany{GetMany: &gatewaypb.GetManyResponse{Results: results}}
		return &gatewaypb.TransactionResponse{Response: found}, err
	}
	return nil, nil
}

func countWrites(r *gatewaypb.TransactionRequest) int {
	return len(r.Mutations) + len(r.Messages) + len(r.Holding)
}

func committedAt(revision uint64) *gatewaypb.TransactionResponse {
	committed := &gatewaypb.TransactionResponse_Committed{Committed: &gatewaypb.TransactionCommitted{Revision: revision}}
	return &gatewaypb.TransactionResponse{Response: committed}
}

func (l *localAttempt) canRead(keys [][]byte, writes *gatewaypb.TransactionRequest) bool {
	if len(l.keys)+len(keys) > localReadsMax || countWrites(writes) > requestWritesMax || proto.Size(writes) > batchBytesTarget {
		return false
	}
	return !slices.ContainsFunc(keys, func(key []byte) bool {
		isWritten := func(m *gatewaypb.Mutation) bool { return slices.Equal(m.Key, key) }
		return l.client.contended.has(key) || slices.ContainsFunc(writes.Mutations, isWritten)
	})
}

// read returns the same result for a key each time.
func (l *localAttempt) read(keys [][]byte) (results []*gatewaypb.GetResponse, _ error) {
	missing := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return l.results[string(key)] != nil })
	fetched, err := l.fetch(missing)
	if err != nil {
		return nil, err
	}
	for i, key := range missing {
		if l.results[string(key)] == nil {
			l.keys, l.results[string(key)] = append(l.keys, key), fetched[i]
		}
	}
	for _, key := range keys {
		// The function may modify a value.
		results = append(results, proto.CloneOf(l.results[string(key)]))
	}
	return results, nil
}

func (l *localAttempt) fetch(keys [][]byte) ([]*gatewaypb.GetResponse, error) {
	results, failures := make([]*gatewaypb.GetResponse, len(keys)), make([]error, len(keys))
	var group sync.WaitGroup
	for i, key := range keys {
		if get := func() { results[i], failures[i] = l.fetchOne(key) }; i < len(keys)-1 {
			group.Go(get)
		} else {
			get()
		}
	}
	group.Wait()
	return results, cmp.Or(failures...)
}

func (l *localAttempt) fetchOne(key []byte) (*gatewaypb.GetResponse, error) {
	op := operations.Get().(*operation)
	defer op.recycle()
	op.key, op.isContinued = append(op.key[:hashBytes], key...), len(l.keys) > 0
	op.beginsTransaction = !op.isContinued
	if err := l.client.execute(l.ctx, op); err != nil || !op.entry.Exists() {
		return new(gatewaypb.GetResponse), err
	}
	entry := &gatewaypb.Entry{Key: key, Value: op.entry.Value.Bytes, Tag: uint32(op.entry.Value.Tag), Revision: uint64(op.entry.Revision)}
	if !op.entry.ExpiresAt.IsZero() {
		entry.ExpiresAtMs = uint64(op.entry.ExpiresAt.UnixMilli())
	}
	return &gatewaypb.GetResponse{Entry: entry}, nil
}

func (l *localAttempt) revision(key []byte) uint64 {
	return l.results[string(key)].GetEntry().GetRevision()
}

// compare fails unless the first of these keys still have the revisions that the attempt has read.
func (l *localAttempt) compare(keys [][]byte, current []*gatewaypb.GetResponse) error {
	if len(current) == 0 || len(current) > len(keys) {
		return &Error{Code: ErrInternal, Message: "the store returned the wrong number of entries"}
	}
	for i, result := range current {
		if result.GetEntry().GetRevision() != l.revision(keys[i]) {
			return conflictError()
		}
	}
	return nil
}

// validate returns outcome if the reads were a snapshot. A second read shows that for an entry, but not for a
// missing key, which may have been created and deleted in between.
func (l *localAttempt) validate(outcome *gatewaypb.TransactionResponse) (*gatewaypb.TransactionResponse, error) {
	if len(l.keys) <= 1 {
		return outcome, nil
	}
	if slices.ContainsFunc(l.keys, func(key []byte) bool { return l.revision(key) == 0 }) {
		return nil, nil
	}
	current, err := l.fetch(l.keys)
	if err == nil {
		err = l.compare(l.keys, current)
	}
	if err != nil {
		return nil, err
	}
	return outcome, nil
}

func (l *localAttempt) commit(writes *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	if len(writes.Mutations)+len(writes.Messages) == 0 {
		return nil, nil
	}
	request := &gatewaypb.WriteRequest{Mutations: writes.Mutations, Holding: writes.Holding, IsTransaction: new(true)}
	for _, key := range l.keys {
		request.Checks = append(request.Checks, &gatewaypb.Check{Key: key, Revision: l.revision(key)})
	}
	nowMs, e := l.client.dateMessages(l.ctx, writes.Messages)
	if e != nil {
		return nil, e
	}
	response, err := l.client.sendCommit(l.ctx, planCommit(request, writes.Messages, nowMs))
	// The gateway also reports a lost lock.
	if response == nil || len(response.LostLocks) > 0 {
		return nil, err
	}
	if l.client.contended.recordFailures(request.Checks, response.FailedChecks); !response.Applied {
		return nil, conflictError()
	}
	return committedAt(response.Revision), nil
}

// handOver opens a stream, and repeats the reads and writes of the local attempt on it.
func (tx *ReadTx) handOver() error {
	l := tx.local
	if e, _ := l.client.failOverQueued(l.ctx, nil, nil, func(target *store, conn *connection, _ func(bool)) (err error) {
		tx.stream, _, err = tx.transaction.open(l.ctx, target, conn)
		return err
	}); e != nil {
		e.MayBeApplied = false
		return e
	}
	// The connection probes its store only while calls are waiting.
	conn := tx.stream.conn
	conn.calls.Add(1)
	context.AfterFunc(l.ctx, func() { conn.calls.Add(-1) })
	for keys := l.keys; len(keys) > 0; {
		read := &gatewaypb.TransactionRequest_GetMany{GetMany: &gatewaypb.GetManyRequest{Keys: keys}}
		response, err := tx.repeat(&gatewaypb.TransactionRequest{Request: read})
		if err == nil {
			err = l.compare(keys, response.GetGetMany().GetResults())
		}
		if err != nil {
			return err
		}
		keys = keys[len(response.GetGetMany().Results):]
	}
	if countWrites(l.writes) == 0 {
		return nil
	}
	l.writes.Request = &gatewaypb.TransactionRequest_Flush{Flush: true}
	_, err := tx.repeat(l.writes)
	return err
}

// repeat sends a request of the hand-over. It cannot commit, so no error leaves an unknown outcome.
func (tx *ReadTx) repeat(request *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	response, err := tx.exchange(request)
	if err != nil {
		e := *gatewayError(err)
		e.MayBeApplied = false
		return nil, &e
	}
	if response.GetAttempt() != nil {
		return nil, conflictError()
	}
	return response, nil
}
