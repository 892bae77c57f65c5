package skerry

import (
	"context"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

// An atomic write, an enqueue and the commit of a transaction take the first of three ways that is open:
//
//  1. Straight to the leader, if all keys are in one shard. The session deduplicates it, as for a put.
//  2. Through a gateway with a ticket (tickets.go). The gateway coordinates the shards.
//  3. Through a gateway with an idempotency record. This is for large writes and older clusters, and for invalid
//     writes, whose errors the gateway reports.

// commit is a write whose locks have become checks, and whose messages have become mutations.
type commit struct {
	checks    []*gatewaypb.Check
	mutations []*gatewaypb.Mutation
	// The caller's own checks and mutations come first.
	ownChecks, ownMutations int
	messageIDs              []string
	isTransaction           bool
}

// planCommit returns nil if the write must take the third way. nowMs is the result of dateMessages.
func planCommit(write *gatewaypb.WriteRequest, messages []*gatewaypb.NewMessage, nowMs uint64) *commit {
	if count := len(write.Checks) + len(write.Holding) + len(write.Mutations) + len(messages); count == 0 || count > requestWritesMax {
		return nil
	}
	w := &commit{checks: slices.Clip(write.Checks), mutations: slices.Clip(write.Mutations), isTransaction: write.GetIsTransaction()}
	w.ownChecks, w.ownMutations = len(w.checks), len(w.mutations)
	if !w.addLocks(write.Holding) || !w.addMessages(messages, nowMs) {
		return nil
	}
	size, written := 0, map[string]bool{}
	for _, check := range w.checks {
		if size += len(check.Key); len(check.Key) > keyBytesMax || check.Revision >= fenceRevision {
			return nil
		}
	}
	for _, m := range w.mutations {
		if size += len(m.Key) + len(m.GetPut()); len(m.Key) > keyBytesMax || written[string(m.Key)] {
			return nil
		}
		written[string(m.Key)] = true
	}
	if size > commitBytesMax {
		return nil
	}
	return w
}

// sendCommit returns neither a response nor an error if the write must take the third way. No earlier attempt is
// then applied, now or later.
func (c *Client) sendCommit(ctx context.Context, w *commit) (response *gatewaypb.WriteResponse, err error) {
	if w == nil {
		return nil, nil
	}
	response, err = c.commitAtLeader(ctx, w)
	if response == nil && err == nil && len(w.mutations) > 0 {
		response, err = c.commitWithTicket(ctx, w)
	}
	if response == nil {
		return nil, err
	}
	failed := response.FailedChecks
	response.FailedChecks, response.Results = nil, response.Results[:min(len(response.Results), w.ownMutations)]
	for _, index := range failed {
		if int(index) < w.ownChecks {
			response.FailedChecks = append(response.FailedChecks, index)
		} else {
			response.LostLocks = append(response.LostLocks, index-uint32(w.ownChecks))
		}
	}
	return response, nil
}

func (c *Client) commitAtLeader(ctx context.Context, w *commit) (*gatewaypb.WriteResponse, error) {
	op := operations.Get().(*operation)
	defer op.recycle()
	var command kvpb.WriteCommand
	if w.isTransaction {
		// The retry runs at a gateway, so it could not use a retry hold.
		command.Writer = proto.Uint64(0)
	}
	for _, m := range w.mutations {
		_, isPut := m.Op.(*gatewaypb.Mutation_Put)
		op.wantsReport = op.wantsReport || !isPut && !w.isTransaction
		command.Mutations, op.atomicKeys = append(command.Mutations, toStoreMutation(m)), append(op.atomicKeys, m.Key)
	}
	for _, check := range w.checks {
		command.Checks = append(command.Checks, &kvpb.Check{Key: check.Key, Revision: check.Revision})
		op.atomicKeys = append(op.atomicKeys, check.Key)
	}
	op.key, op.isContinued = append(op.key[:hashBytes], op.atomicKeys[0]...), w.isTransaction && w.ownChecks > 0
	var err error
	if op.mutation, err = proto.Marshal(&command); err != nil {
		return nil, &Error{Code: ErrInternal, Message: err.Error(), cause: err}
	}
	if err := c.execute(ctx, op); err != nil {
		return nil, err
	}
	if !op.written.Applied {
		if op.isFence || len(op.written.FailedChecks) == 0 {
			return nil, nil
		}
		return &gatewaypb.WriteResponse{FailedChecks: op.written.FailedChecks}, nil
	}
	response := &gatewaypb.WriteResponse{Applied: true, Revision: op.written.Revision}
	for i := range w.ownMutations {
		result := new(gatewaypb.MutationResult)
		if i < len(op.written.Findings) {
			finding := op.written.Findings[i]
			if result.Found = finding.Found; len(finding.Counter) == 8 {
				result.Counter = int64(binary.BigEndian.Uint64(finding.Counter))
			}
		}
		response.Results = append(response.Results, result)
	}
	return response, nil
}

func (c *Client) commitWithTicket(ctx context.Context, w *commit) (*gatewaypb.WriteResponse, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	if c.awaitTicketSession(ctx) == nil {
		return nil, nil
	}
	request := &gatewaypb.WriteRequest{Keyspace: c.config.Keyspace, Checks: w.checks, Mutations: w.mutations}
	pass, e := c.gatewayLanes.enter(ctx, c.listDependencies(request), nil)
	if e != nil {
		return nil, e
	}
	defer pass.leave(false)
	// A ticket that was issued before the wait could be older than the shard remembers.
	issued, finish := c.issueTicket(ctx, c.tickets.uses.chooseKey(w.listCounters(), w.choosePlainKey()))
	defer finish()
	request.ReservedKeys, request.Ticket, request.IsTransaction = true, issued, &w.isTransaction
	response := new(gatewaypb.WriteResponse)
	switch e, mayBeApplied := c.failOverGated(ctx, pass, unaryAttempt(ctx, "Write", request, response)); {
	case mayBeApplied:
		return nil, afterUncertainAttempt(e)
	case e != nil && e.Details["reason"] != ticketExpired:
		return nil, e
	case !response.Applied && len(response.FailedChecks) == 0:
		return nil, nil
	}
	return response, nil
}

func (w *commit) listCounters() (keys [][]byte) {
	for _, m := range w.mutations {
		if _, isIncrement := m.Op.(*gatewaypb.Mutation_Increment); isIncrement {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// choosePlainKey returns the ticket's key for a write without counters. Other writers may share a checked key.
func (w *commit) choosePlainKey() []byte {
	key := w.mutations[0].Key
	for _, m := range w.mutations {
		if len(w.checks) > 0 && slices.Equal(m.Key, w.checks[0].Key) {
			key = m.Key
		}
	}
	return key
}
