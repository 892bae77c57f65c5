package skerry

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/kvpb"
)

// store is a server with its batch stream.
type store struct {
	*server
	id          uint64
	stream      atomic.Pointer[batchStream]
	streamMutex sync.Mutex
	// contendedGate has the calls that come from a lane, so that they do not hold up the others.
	gate, contendedGate *callGate
}

// openBatchStream returns the stream of the current connection.
func (s *store) openBatchStream(ctx context.Context, deadline time.Time, clusterID uint64) (*batchStream, error) {
	conn, err := s.connect(ctx, deadline)
	if err != nil {
		return nil, err
	}
	if stream := s.stream.Load(); stream != nil && stream.conn == conn {
		return stream, nil
	}
	s.streamMutex.Lock()
	defer s.streamMutex.Unlock()
	if stream := s.stream.Load(); stream == nil || !stream.conn.isUsable() {
		s.stream.Store(newBatchStream(conn, clusterID, s.id))
	}
	return s.stream.Load(), nil
}

// greetStore fails if the address now belongs to another cluster. A store rejects an operation without a shard
// at once.
func (c *connection) greetStore(clusterID, storeID uint64) error {
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	request := &kvpb.BatchRequest{ClusterId: clusterID, StoreId: storeID, WireVersion: wireVersion}
	request.Ops = []*kvpb.BatchOp{{Op: &kvpb.BatchOp_Get{Get: []byte("probe")}}}
	stream, err := c.openStream(ctx, batchMethod, request, true)
	if err != nil {
		return err
	}
	for {
		var response kvpb.BatchResponse
		if err := stream.RecvMsg(&response); err != nil {
			return err
		}
		if len(response.Results) == 0 {
			continue
		}
		if response.Results[0].GetError().GetClusterMismatch() != nil {
			return errors.New("the address belongs to a store of another cluster")
		}
		return nil
	}
}

// storeSet has the stores that placement has named.
type storeSet struct {
	ctx       context.Context
	dialer    *dialer
	clusterID uint64
	mutex     sync.RWMutex
	byID      map[uint64]*store
}

func (s *storeSet) learn(stores []*kvpb.Store) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, named := range stores {
		isRemoved := named.State == kvpb.StoreState_STORE_STATE_TOMBSTONE
		if old := s.byID[named.StoreId]; old != nil && (isRemoved || old.address != named.Address) {
			old.close()
			delete(s.byID, named.StoreId)
		}
		if s.byID[named.StoreId] == nil && !isRemoved {
			greet := func(c *connection) error { return c.greetStore(s.clusterID, named.StoreId) }
			s.byID[named.StoreId] = &store{gate: newCallGate(gateCallsMin), contendedGate: newCallGate(gateCallsMin), server: newServer(s.ctx, named.Address, s.dialer, greet), id: named.StoreId}
		}
	}
}

// chooseFor returns the shard's leader, or one voter after another while the leader is unknown or lost. last is
// the store of the previous attempt, or 0. The result is nil if no voter has a known address.
func (s *storeSet) chooseFor(r *route, last uint64) *store {
	s.mutex.RLock()
	defer s.mutex.RUnlock()
	if leader := s.byID[r.leader]; leader != nil && !leader.isLost() {
		return leader
	}
	return s.next(r.voters, slices.Index(r.voters, last)+1)
}

// refusesAtOnce asks the stream to the leader of an operation's route, before the operation takes any mutex.
func (s *storeSet) refusesAtOnce(op *operation, now time.Time) bool {
	s.mutex.RLock()
	leader := s.byID[op.route.leader]
	s.mutex.RUnlock()
	if leader == nil {
		return false
	}
	stream := leader.stream.Load()
	return stream != nil && stream.refusesAtOnce(op, now)
}

// chooseAny returns the store after last, or a random one if last is 0, and the number of stores.
func (s *storeSet) chooseAny(last uint64) (*store, int) {
	s.mutex.RLock()
	defer s.mutex.RUnlock()
	ids := slices.Sorted(maps.Keys(s.byID))
	if last == 0 {
		return s.next(ids, rand.IntN(max(1, len(ids)))), len(ids)
	}
	return s.next(ids, slices.Index(ids, last)+1), len(ids)
}

// next returns the first store from an index on that is not lost, or else a lost one.
func (s *storeSet) next(ids []uint64, from int) (lost *store) {
	for i := range ids {
		switch candidate := s.byID[ids[(from+i)%len(ids)]]; {
		case candidate == nil:
		case !candidate.isLost():
			return candidate
		case lost == nil:
			lost = candidate
		}
	}
	return lost
}
