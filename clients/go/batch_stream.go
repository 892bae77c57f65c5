package skerry

import (
	"container/list"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

const batchMethod = "/skerry.v1.Kv/Batch"

// batchStream carries the operations for one store. Those that arrive while it is sending share the next
// message. It lasts as long as its connection, or until it is idle once that is retired.
//
// The lanes bound what each shard has here, so this queue sheds only if many shards overload the store together.
//
// From submit until it completes an attempt, the stream owns the operation.
type batchStream struct {
	conn               *connection
	clusterID, storeID uint64
	wake               chan struct{}
	ctx                context.Context
	end                context.CancelCauseFunc

	// After a refusal and until the queue moves, calls with at most refusedTimeout are refused without the mutex.
	// Thousands of callers would otherwise wait for it ahead of the sender and the receiver.
	refusedTimeout, refusals atomic.Int64

	mutex sync.Mutex
	// queue has the operations that have not been sent, and sent has those that await a response.
	queue    list.List
	sent     map[uint64]*operation
	shedder  loadShedder
	lastID   uint64
	isClosed bool
	// stalled counts the operations in sent that have isStalled.
	stalled int
}

// shedFailure ends an operation that an overloaded stream has refused.
var shedFailure = &failure{}

func newBatchStream(conn *connection, clusterID, storeID uint64) *batchStream {
	s := &batchStream{conn: conn, clusterID: clusterID, storeID: storeID, shedder: loadShedder{waitingMin: waitingCallsMin}}
	s.wake, s.sent = make(chan struct{}, 1), map[uint64]*operation{}
	s.ctx, s.end = context.WithCancelCause(conn.ctx)
	go s.receive()
	go s.supervise()
	return s
}

// refusesAtOnce says whether the queue is known to be too long for an operation, and records the refusal.
func (s *batchStream) refusesAtOnce(op *operation, now time.Time) bool {
	refused := time.Duration(s.refusedTimeout.Load())
	if refused == 0 || op.mayBeApplied || op.isContinued || op.deadline.Sub(now) > refused {
		return false
	}
	s.refusals.Add(1)
	return true
}

// attempt sends an operation and waits for the outcome. The result is nil if the operation has succeeded.
func (s *batchStream) attempt(ctx context.Context, op *operation) *failure {
	s.mutex.Lock()
	if s.isClosed {
		s.mutex.Unlock()
		return &failure{kind: unreachable, message: context.Cause(s.ctx).Error()}
	}
	if !s.enqueue(op) {
		s.mutex.Unlock()
		return shedFailure
	}
	isFirst := s.queue.Len() == 1
	s.conn.calls.Add(1)
	s.mutex.Unlock()
	if isFirst {
		s.wakeSender()
	}
	if ctx.Done() == nil {
		return <-op.outcome
	}
	select {
	case f := <-op.outcome:
		return f
	case <-ctx.Done():
	}
	s.mutex.Lock()
	s.withdraw(op, "no response yet")
	s.mutex.Unlock()
	return <-op.outcome
}

// enqueue returns false if the stream is too overloaded. The caller holds the mutex.
func (s *batchStream) enqueue(op *operation) bool {
	op.queuedAt = time.Time{}
	if op.mayBeApplied {
		// A retry goes first, because its shard remembers only a limited number of later writes.
		op.queued = s.queue.PushFront(op)
		return true
	}
	if s.queue.Len() >= waitingCallsMin && !op.isContinued {
		op.queuedAt = time.Now()
		s.shedder.observeProcess(op.lane.budget.isFlooded(nil, op.queuedAt))
		if timeout := op.deadline.Sub(op.queuedAt); !s.shedder.admits(timeout, s.queue.Len(), len(s.sent), op.queuedAt) {
			s.shedder.recordDropped(op.queuedAt)
			// Calls with the same timeout have slightly different times left.
			s.refusedTimeout.Store(int64(timeout + allowedWait(timeout)))
			return false
		}
	}
	op.queued = s.queue.PushBack(op)
	return true
}

// dropStale ends the first operations of an overloaded queue if they have waited too long.
func (s *batchStream) dropStale(now time.Time) {
	for s.queue.Len() > 0 {
		op := s.queue.Front().Value.(*operation)
		if op.queuedAt.IsZero() || !s.shedder.hasWaitedTooLong(op.deadline.Sub(op.queuedAt), now.Sub(op.queuedAt), s.queue.Len()) {
			return
		}
		s.shedder.recordDropped(now)
		s.complete(op, shedFailure)
	}
}

func (s *batchStream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// withdraw ends an attempt without a response, unless it has already ended. The caller holds the mutex.
func (s *batchStream) withdraw(op *operation, reason string) {
	// An operation that found no queue has waited for its shard, which says nothing about the store.
	if (op.queued != nil || op.id != 0) && !op.queuedAt.IsZero() {
		s.shedder.recordDropped(time.Now())
	}
	if op.queued != nil {
		s.complete(op, &failure{kind: unreachable, message: reason})
	} else if op.id != 0 {
		s.complete(op, &failure{kind: connectionLost, message: reason})
	}
}

// complete returns an operation to its caller. The caller of complete holds the mutex.
func (s *batchStream) complete(op *operation, f *failure) {
	if op.queued != nil {
		s.queue.Remove(op.queued)
	} else {
		if s.queue.Len() > 0 {
			s.wakeSender()
		}
		delete(s.sent, op.id)
		if op.isStalled {
			op.isStalled = false
			s.stalled--
		}
	}
	if s.refusedTimeout.Load() != 0 {
		s.refusedTimeout.Store(0)
		s.shedder.dropped += int(s.refusals.Swap(0))
	}
	op.queued, op.id = nil, 0
	s.conn.calls.Add(-1)
	op.outcome <- f
}

func (s *batchStream) send(stream grpc.ClientStream) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.wake:
		}
		runtime.Gosched() // The other runnable callers join this message.
		for message := s.nextMessage(); message != nil; message = s.nextMessage() {
			// The receiver gets the reason for the failure, and closes the connection.
			if stream.SendMsg(message) != nil {
				return
			}
		}
	}
}

// nextMessage encodes queued operations, or returns nil if none can be sent now.
func (s *batchStream) nextMessage() *[]byte {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	now := time.Now()
	s.dropStale(now)
	count := min(s.queue.Len(), s.shedder.limitRunning(streamOpsMin, streamOpsMax)+s.stalled-len(s.sent), batchOpsMax)
	if count <= 0 {
		return nil
	}
	buffer := messageBuffers.Get(0)
	message := appendRequestHeader(*buffer, s.clusterID, s.storeID)
	for ; count > 0 && s.queue.Len() > 0 && len(message) < batchBytesTarget; count-- {
		op := s.queue.Remove(s.queue.Front()).(*operation)
		s.lastID++
		op.queued, op.id, op.sentAt = nil, s.lastID, now
		s.sent[op.id] = op
		message = appendOp(message, op, now)
		s.dropStale(now)
	}
	*buffer = message
	return buffer
}

func (s *batchStream) receive() {
	description := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := s.conn.NewStream(s.ctx, description, batchMethod, rawMessages)
	if err == nil {
		go s.send(stream)
	}
	for deliver := s.deliver; err == nil; {
		err = stream.RecvMsg(deliver)
	}
	// After a GOAWAY, the other streams of the connection continue.
	if s.end(errors.New(status.Convert(err).Message())); s.conn.GetState() == connectivity.Ready {
		s.conn.fail(context.Cause(s.ctx))
	}
}

func (s *batchStream) deliver(response []byte) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	served, now := 0, time.Now()
	err := forEachResult(response, func(id uint64, result field) {
		if op := s.sent[id]; op != nil {
			op.respondedAt = now
			f := decodeResult(op, result)
			if s.complete(op, f); f == nil {
				served++
			}
		}
	})
	s.shedder.recordServed(served, now)
	return err
}

// supervise ends the attempts that should wait no longer, so that an operation needs no timer of its own.
func (s *batchStream) supervise() {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for ticks := 1; ; ticks++ {
		select {
		case <-ticker.C:
			now := time.Now()
			s.forEach(false, func(op *operation) {
				if op.id != 0 && !op.isStalled && s.stalled < streamOpsMax && now.Sub(op.sentAt) >= stalledAfter {
					op.isStalled = true
					s.stalled++
					s.wakeSender()
				}
				if now.After(op.deadline) {
					s.withdraw(op, "no response yet")
				} else if op.id == 0 || now.Sub(op.sentAt) < strandedAfter {
					return
				} else if s.hasLostLeadership(op) {
					s.complete(op, &failure{kind: undetermined, message: "it lost the leadership before it responded"})
				} else if ticks%stalledLookupTicks == 0 && op.keyspace.isOnDemand.Load() {
					op.keyspace.requestLookup(op.sortKey)
				}
			})
			if s.conn.isRetired.Load() {
				s.endIfIdle()
			}
		case <-s.ctx.Done():
			reason := context.Cause(s.ctx).Error()
			s.forEach(true, func(op *operation) { s.withdraw(op, reason) })
			return
		}
	}
}

func (s *batchStream) endIfIdle() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.queue.Len()+len(s.sent) == 0 {
		s.end(errConnectionLost)
		s.isClosed = true
	}
}

func (s *batchStream) hasLostLeadership(op *operation) bool {
	r := op.keyspace.find(op.sortKey)
	return r != nil && r.leader != 0 && r.leader != s.storeID && (r.term > op.route.term || r.shardID != op.route.shardID)
}

// forEach visits all operations under the mutex. If closes is true, the stream accepts no further ones.
func (s *batchStream) forEach(closes bool, visit func(*operation)) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.isClosed = s.isClosed || closes
	for _, op := range s.sent {
		visit(op)
	}
	for element := s.queue.Front(); element != nil; {
		op := element.Value.(*operation)
		element = element.Next()
		visit(op)
	}
}
