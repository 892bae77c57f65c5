package skerry

import (
	"cmp"
	"context"
	"io"
	"iter"
	"sync"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

// ReadTx has the reads of one attempt of a transaction. Together they see the state of one point in time, although
// an attempt that is about to be retried may not. They also see the transaction's own writes, whose revision is 0.
//
// It is safe for concurrent use, but all calls must have returned before the function does. Return any error of a
// call other than [ErrNotFound]: the transaction decides whether to run the function again.
type ReadTx struct {
	transaction *transaction
	// stream is nil while local serves the attempt.
	stream *transactionStream
	local  *localAttempt
	// declared is the entry of the transaction's declared key.
	declared Entry
	// parent is the attempt in whose function this transaction runs, or nil.
	parent *ReadTx
	// ctx is that of the function.
	ctx context.Context
	// requesting is held from a request to its response.
	requesting sync.Mutex

	mu sync.Mutex
	// calls is the number of calls that are waiting for the store.
	calls   int
	isEnded bool
	// Each of these ends the attempt: the request for the next one, an error of the stream, and a mistake of the
	// caller.
	next            *gatewaypb.TransactionResponse
	failure, misuse error
	// invalidWrite counts as the function's error, because it too may be the result of inconsistent reads.
	invalidWrite error
	// unsent has the writes that go with the next request.
	unsent      *gatewaypb.TransactionRequest
	unsentBytes int
	hasWritten  bool
	// writtenKey is that of the last mutation, or nil.
	writtenKey []byte
	// counters has the keys of the first increments, which are the candidates for the key of a ticket.
	counters [][]byte
	leased   leasedKeys
}

// Tx is an attempt that can also write. Its writes are buffered, and are applied together at the commit. A write
// that returns an error makes the transaction fail, even if the function ignores it.
type Tx struct{ ReadTx }

func newTx(t *transaction, stream *transactionStream, attempt *gatewaypb.TransactionAttempt) *Tx {
	tx := &Tx{ReadTx{transaction: t, stream: stream, unsent: new(gatewaypb.TransactionRequest), leased: leasedKeys{}}}
	for _, result := range attempt.GetResults() {
		tx.declared = decodeEntry(result.Entry)
	}
	return tx
}

// run calls the function, and rejects all later calls.
func (tx *Tx) run(ctx context.Context, body func(context.Context, *Tx) error) error {
	tx.parent, _ = ctx.Value(attemptKey{}).(*ReadTx)
	ctx, cancel := context.WithCancel(context.WithValue(ctx, attemptKey{}, &tx.ReadTx))
	defer cancel()
	tx.ctx = ctx
	defer func() {
		tx.mu.Lock()
		defer tx.mu.Unlock()
		if tx.isEnded = true; tx.calls > 0 && tx.misuse == nil {
			tx.misuse = invalidArgument("body", "MISSING_AWAIT", "the function returned while a call of its transaction "+
				"was in flight, so nothing was written: wait for the goroutines that it starts")
		}
	}()
	return body(ctx, tx)
}

// Get returns the entry of a key, or [ErrNotFound].
func (tx *ReadTx) Get(key Key) (Entry, error) {
	entries, err := tx.GetMany(key)
	if err != nil {
		return Entry{}, err
	}
	if !entries[0].Exists() {
		return entries[0], notFoundError()
	}
	return entries[0], nil
}

// GetMany reads several keys in one round trip, like [Client.GetMany].
func (tx *ReadTx) GetMany(keys ...Key) ([]Entry, error) {
	return getMany(keys, func(encoded [][]byte) ([]*gatewaypb.GetResponse, error) {
		response, err := tx.call(func(request *gatewaypb.TransactionRequest) {
			request.Request = &gatewaypb.TransactionRequest_GetMany{GetMany: &gatewaypb.GetManyRequest{Keys: encoded}}
		})
		return response.GetGetMany().GetResults(), err
	})
}

// List iterates over a range, like [Client.List]. The transaction conflicts with any write to the pages that it has
// read, which have up to 1,000 entries. Set a limit to read fewer.
func (tx *ReadTx) List(r Range, options ListOptions) iter.Seq2[Entry, error] {
	return tx.transaction.client.list(r, options, func(page *gatewaypb.RangeRequest) (*gatewaypb.RangeResponse, error) {
		response, err := tx.call(func(request *gatewaypb.TransactionRequest) {
			request.Request = &gatewaypb.TransactionRequest_Range{Range: page}
		})
		if err != nil {
			return nil, err
		}
		return cmp.Or(response.GetRange(), new(gatewaypb.RangeResponse)), nil
	})
}

// Count returns the number of entries in a range. The transaction conflicts only with writes that change it.
func (tx *ReadTx) Count(r Range) (int64, error) {
	keyRange, err := r.encode()
	if err != nil {
		return 0, err
	}
	response, err := tx.call(func(request *gatewaypb.TransactionRequest) {
		request.Request = &gatewaypb.TransactionRequest_Count{Count: &gatewaypb.CountRequest{Range: keyRange}}
	})
	return int64(response.GetCount().GetCount()), err
}

// Put sets a value, like [Client.Put].
func (tx *Tx) Put(key Key, value any, options ...WriteOption) error {
	return tx.mutate(putMutation(key, value, options, true))
}

// Delete removes a key, like [Client.Delete].
func (tx *Tx) Delete(key Key) error { return tx.mutate(deleteMutation(key)) }

// Increment adds to a counter without reading it, so concurrent transactions do not conflict on it. A later Get
// returns the new value. Only a counter that is in a lease of this client is read.
func (tx *Tx) Increment(key Key, by int64, options ...WriteOption) error {
	return tx.mutate(incrementMutation(key, by, options))
}

// Enqueue adds a message to a queue if the transaction commits.
func (tx *Tx) Enqueue(queue *Queue, value any, options ...EnqueueOption) error {
	var message *gatewaypb.NewMessage
	err := queue.checkClient(tx.transaction.client, "queue")
	if err == nil {
		err = tx.transaction.client.failRunningAttempts(tx.parent)
	}
	if err == nil {
		message, err = queue.newMessage(value, options)
	}
	return tx.buffer(message, err, func() { tx.unsent.Messages, tx.hasWritten = append(tx.unsent.Messages, message), true })
}

// Holding makes the transaction commit only if the lock is still held. Otherwise it fails with an error that matches
// [ErrLockLost], and is not retried.
func (tx *Tx) Holding(lock *Lock) error {
	held, err := tx.transaction.client.encodeHeldLock(lock)
	return tx.buffer(held, err, func() { tx.unsent.Holding = append(tx.unsent.Holding, held) })
}

func (tx *Tx) mutate(m mutation, err error) error {
	if err == nil {
		err = tx.transaction.client.failRunningAttempts(tx.parent)
	}
	if err == nil {
		m, err = tx.inheritLease(m)
	}
	return tx.buffer(m.Mutation, err, func() {
		tx.unsent.Mutations, tx.hasWritten = append(tx.unsent.Mutations, m.Mutation), true
		tx.writtenKey = m.Key
		if _, isIncrement := m.Op.(*gatewaypb.Mutation_Increment); isIncrement && len(tx.counters) < countedKeysMax {
			tx.counters = append(tx.counters, m.Key)
		}
		tx.leased.record(m)
	})
}

// buffer calls add with the mutex held, unless the write is invalid. It first flushes a request that is full.
func (tx *Tx) buffer(write proto.Message, invalid error, add func()) error {
	for {
		tx.mu.Lock()
		err := tx.checkOpenLocked()
		if err == nil && invalid != nil {
			err, tx.invalidWrite = invalid, invalid
		}
		hasRoom := countWrites(tx.unsent) < requestWritesMax && tx.unsentBytes < batchBytesTarget
		if err == nil && hasRoom {
			add()
			tx.unsentBytes += proto.Size(write)
		}
		tx.mu.Unlock()
		if err != nil || hasRoom {
			return err
		}
		flush := &gatewaypb.TransactionRequest_Flush{Flush: true}
		if _, err := tx.call(func(request *gatewaypb.TransactionRequest) { request.Request = flush }); err != nil {
			return err
		}
	}
}

func (tx *ReadTx) takeWrites() (request *gatewaypb.TransactionRequest) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	request, tx.unsent, tx.unsentBytes = tx.unsent, new(gatewaypb.TransactionRequest), 0
	return request
}

func (tx *ReadTx) checkOpenLocked() error {
	switch {
	case tx.isEnded:
		return invalidArgument("transaction", "TRANSACTION_ENDED", "the transaction has ended: use tx only until its function returns")
	case tx.next != nil:
		return conflictError()
	}
	return cmp.Or(tx.misuse, tx.failure, tx.invalidWrite)
}

// call sends a request of the function together with the unsent writes. complete is called with the mutex held.
func (tx *ReadTx) call(complete func(*gatewaypb.TransactionRequest)) (*gatewaypb.TransactionResponse, error) {
	tx.mu.Lock()
	if err := tx.checkOpenLocked(); err != nil {
		tx.mu.Unlock()
		return nil, err
	}
	tx.calls++
	tx.mu.Unlock()
	tx.requesting.Lock()
	defer tx.requesting.Unlock()

	request := tx.takeWrites()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	defer func() { tx.calls-- }()
	if err := tx.checkOpenLocked(); err != nil {
		return nil, err
	}
	complete(request)
	tx.mu.Unlock()
	response, err := tx.exchange(request)
	tx.mu.Lock()
	if !tx.isEnded && err != nil {
		e := *gatewayError(err)
		e.MayBeApplied, tx.failure = false, &e
	} else if !tx.isEnded && response.GetAttempt() != nil {
		tx.next = response
	}
	if err := tx.checkOpenLocked(); err != nil {
		return nil, err
	}
	return response, nil
}

// serveLocally returns neither a response nor an error if the request is for the stream, which is then open.
func (tx *ReadTx) serveLocally(request *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	if tx.stream != nil {
		return nil, nil
	}
	if response, err := tx.local.serve(request); response != nil || err != nil {
		return response, err
	}
	return nil, tx.handOver()
}

func (tx *ReadTx) exchange(request *gatewaypb.TransactionRequest) (*gatewaypb.TransactionResponse, error) {
	if response, err := tx.serveLocally(request); response != nil || err != nil {
		return response, err
	}
	// If the store has already ended the stream, the response is its status.
	if err := tx.stream.SendMsg(request); err != nil && err != io.EOF {
		return nil, err
	}
	response := new(gatewaypb.TransactionResponse)
	if err := tx.stream.receive(response); err != nil {
		return nil, err
	}
	return response, nil
}
