package skerry

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
	"skerry/internal/pb/kvpb"
)

var lostOutcome = &kvpb.Error{Detail: &kvpb.Error_Undetermined{Undetermined: &kvpb.Undetermined{}}}

// find responds to a get with the number 1.
func (op fakeOp) find(revision byte) {
	row := []byte{1, byte(TagJSON), 0, 0, 0, 0, 0, 0, 0, revision, '1'}
	op.respond(&kvpb.BatchResult{Result: &kvpb.BatchResult_Get{Get: &kvpb.ValueResult{Row: row}}})
}

func (op fakeOp) failCheck() {
	op.respond(&kvpb.BatchResult{Result: &kvpb.BatchResult_Write{Write: &kvpb.WriteResult{FailedChecks: []uint32{0}}}})
}

func (call fakeCall) reply(t *testing.T, response any) {
	check(t, call.SendMsg(response))
	call.end <- nil
}

func startClusterWithTickets(t *testing.T) (*fakeCluster, *Client) {
	cluster := startFakeCluster(t)
	db := cluster.connect(Config{})
	db.requestTicketSession(nil)
	eventually(t, func() bool { return db.tickets.current.Load() != nil })
	return cluster, db
}

func startAtomic(t *testing.T, write *Atomic) <-chan AtomicResult {
	result := make(chan AtomicResult, 1)
	go func() { result <- must(write.Commit(t.Context())) }()
	return result
}

func TestFenceSettlesAnUnknownOutcome(t *testing.T) {
	for _, isSplit := range []bool{true, false} {
		for _, wasApplied := range []bool{true, false} {
			cluster, db := startClusterWithTickets(t)
			result := startAtomic(t, db.Atomic().Put("a", 1).Put("k", 1))
			first := cluster.nextOp()
			if isSplit {
				cluster.push(db, fakeRoute(1, 2, "", "f", 1, 1), fakeRoute(3, 2, "f", "m", 1, 1))
			}
			if first.fail(lostOutcome); !isSplit {
				cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_SessionExpired{SessionExpired: &kvpb.SessionExpired{}}})
			}
			fence := cluster.nextOp()
			sent := fence.GetWrite()
			expect(t, []any{sent.Sequence, sent.Retry, len(sent.Mutations), sent.Checks[0].Revision}, []any{first.GetWrite().Sequence, true, 0, uint64(fenceRevision)})
			if wasApplied {
				fence.succeed()
			} else {
				fence.failCheck()
				cluster.nextCall(new(gatewaypb.WriteRequest)).reply(t, &gatewaypb.WriteResponse{Applied: true, Revision: 7})
			}
			expect(t, receive(t, result).Revision, 7)
		}
	}
}

func TestTicketIsReplacedByARecordOnlyIfNothingWasApplied(t *testing.T) {
	cluster, db := startClusterWithTickets(t)
	write, expired := db.Atomic().Put("a", 1).Increment("z", 1), gatewayStatus(ErrFailedPrecondition, map[string]string{"reason": ticketExpired})
	var first, second gatewaypb.WriteRequest
	failure := startCommit(t.Context(), write)
	cluster.nextCall(&first).end <- errBroken
	cluster.nextCall(&second).end <- expired
	expect(t, []any{string(first.Ticket.Key), first.IdempotencyKey, proto.Equal(&first, &second)}, []any{"z", "", true})
	expectError(t, receive(t, failure), ErrUndetermined)

	result := startAtomic(t, write)
	cluster.nextCall(&first).end <- expired
	cluster.nextCall(&second).reply(t, &gatewaypb.WriteResponse{Applied: true})
	expect(t, []uint64{first.Ticket.Sequence, first.Ticket.AckedBelow}, []uint64{2, 2})
	expect(t, second.Ticket == nil && second.IdempotencyKey != "" && receive(t, result).Applied, true)
}

func TestTicketTakesTheSharedCounter(t *testing.T) {
	cluster, db := startClusterWithTickets(t)
	for _, own := range []string{"a1", "a2"} {
		var request gatewaypb.WriteRequest
		result := startAtomic(t, db.Atomic().Increment(own, 1).Increment("z", 1))
		cluster.nextCall(&request).reply(t, &gatewaypb.WriteResponse{Applied: true})
		receive(t, result)
		expect(t, string(request.Ticket.Key) == "z", own != "a1")
	}

	result := start(func() error {
		return db.Transaction(t.Context(), func(_ context.Context, tx *Tx) error {
			return errors.Join(tx.Increment("a3", 1), tx.Increment("z", 1), tx.Put("b", 1))
		})
	})
	var request gatewaypb.WriteRequest
	cluster.nextCall(&request).reply(t, &gatewaypb.WriteResponse{Applied: true, Revision: 7})
	check(t, receive(t, result))
	expect(t, string(request.Ticket.Key), "z")

	uses := &db.tickets.uses
	for own := range 3 * countedKeysMax {
		expect(t, string(uses.chooseKey([][]byte{[]byte(strconv.Itoa(own)), []byte("z")}, nil)), "z")
		expect(t, len(uses.counts) <= countedKeysMax, true)
	}
}

func TestWriterThatHasLostRetriesAtTheLeader(t *testing.T) {
	cluster, db := startClusterWithTickets(t)
	write := db.Atomic().Check("a", 5).Put("a", 1)
	result := startAtomic(t, write)
	cluster.nextOp().failCheck()
	expect(t, receive(t, result).FailedChecks, []int{0})
	result = startAtomic(t, write)
	cluster.nextOp().failCheck()
	expect(t, receive(t, result).FailedChecks, []int{0})
	expect(t, db.contended.has([]byte("a")), true)
	for key := range contendedKeysMax + 1 {
		db.contended.add([]byte(strconv.Itoa(key)))
	}
	expect(t, len(db.contended.until) <= contendedKeysMax, true)
}

func TestUpdateMovesToAGatewayAfterAConflict(t *testing.T) {
	cluster, db := startClusterWithTickets(t)
	result := start(func() error { _, err := Update(t.Context(), db, "a", addOne); return err })
	cluster.nextOp().find(5)
	op := cluster.nextOp()
	expect(t, []any{op.GetWrite().Checks[0].Revision, string(op.GetWrite().Mutations[0].GetSetKeepingExpiry())}, []any{uint64(5), "2"})
	op.failCheck()
	call, _ := cluster.nextTransaction()
	issued := call.nextRequest(t).Ticket
	call.end <- errBroken
	var request gatewaypb.ResolveTransactionRequest
	cluster.nextCall(&request).reply(t, &gatewaypb.ResolveTransactionResponse{})
	expect(t, issued != nil && proto.Equal(request.Ticket, issued), true)

	call, _ = cluster.nextTransaction()
	expect(t, call.nextRequest(t).Ticket.Sequence, issued.Sequence+1)
	call.end <- gatewayStatus(ErrFailedPrecondition, map[string]string{"reason": ticketExpired})
	call, _ = cluster.nextTransaction()
	expect(t, call.nextRequest(t).Ticket == nil, true)
	call.reply(t, committedAt(9))
	check(t, receive(t, result))
}

func TestLocalCommitWithAnUnknownOutcomeIsNotRepeated(t *testing.T) {
	cluster, db := startClusterWithTickets(t)
	result := start(func() error {
		return db.Transaction(t.Context(), func(_ context.Context, tx *Tx) error { return tx.Put("a", 1) })
	})
	cluster.nextOp().fail(lostOutcome)
	cluster.nextOp().fail(&kvpb.Error{Detail: &kvpb.Error_PermissionDenied{PermissionDenied: &kvpb.PermissionDenied{}}})
	expect(t, errors.Is(receive(t, result), ErrUndetermined), true)
}

func TestUpdateDoesNotWaitLongForAStalledOne(t *testing.T) {
	var keys contendedKeys
	end := keys.beginLocal(t.Context(), []byte("a"))
	expect(t, keys.beginLocal(t.Context(), []byte("a")) == nil, true)
	end()
	expect(t, keys.beginLocal(t.Context(), []byte("a")) != nil, true)
}
