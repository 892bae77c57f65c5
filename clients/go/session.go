package skerry

import (
	"container/list"
	"slices"
	"sync"
	"time"
)

// session numbers the writes, so that a shard applies each of them once however often it is retried.
//
// A write keeps its sequence number for as long as an attempt with it may have been applied. Each attempt
// tells the shard which numbers it can forget: all below the lowest one among the unfinished writes to its
// range. This watermark is per shard, so that a stuck write does not hold back the other shards. A write that
// the caller has abandoned is finished too. Once the watermark has passed it, the shard rejects it however
// late it arrives.
type session struct {
	mutex        sync.Mutex
	lastSequence uint64
	// retired has the unfinished writes of ranges that have since been split or merged. They hold back the
	// watermarks of the shards that overlap those ranges.
	retired []*shardWrites
}

// shardWrites has the sequence numbers of the unfinished writes that were first sent to one version of a
// shard, in ascending order. The session's mutex guards it.
type shardWrites struct {
	span
	sequences list.List
	isRetired bool
}

// ticket is the session's record of one write.
type ticket struct {
	// sequence is 0 until the write is numbered.
	sequence   uint64
	ackedBelow uint64
	numberedAt time.Time
	writes     *shardWrites
	element    *list.Element
}

// beginAttempt numbers a write unless it has a number, and sets its watermark for a shard. It returns false if
// the shard's range has changed, in which case the caller must find the new route.
func (s *session) beginAttempt(t *ticket, writes *shardWrites, now time.Time) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if writes.isRetired {
		return false
	}
	if t.sequence == 0 {
		s.lastSequence++
		*t = ticket{sequence: s.lastSequence, numberedAt: now, writes: writes}
		t.element = writes.sequences.PushBack(t)
	}
	t.ackedBelow = writes.lowest(t.sequence)
	for _, old := range s.retired {
		if old.overlaps(writes.span) {
			t.ackedBelow = old.lowest(t.ackedBelow)
		}
	}
	return true
}

func (w *shardWrites) lowest(limit uint64) uint64 {
	if first := w.sequences.Front(); first != nil {
		return min(limit, first.Value.(*ticket).sequence)
	}
	return limit
}

// finish gives up the write's number, if it has one. No further attempt may use that number.
func (s *session) finish(t *ticket) {
	if t.sequence == 0 {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	t.writes.sequences.Remove(t.element)
	if t.writes.isRetired && t.writes.sequences.Len() == 0 {
		s.retired = slices.DeleteFunc(s.retired, func(w *shardWrites) bool { return w == t.writes })
	}
	*t = ticket{}
}

// retire is called before the route cache replaces a range.
func (s *session) retire(writes *shardWrites) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	writes.isRetired = true
	if writes.sequences.Len() > 0 {
		s.retired = append(s.retired, writes)
	}
}

// isRecent says whether the shard's record of the first attempt cannot have expired. It reads both clocks,
// because the monotonic one stops while the machine is suspended and the wall clock can be set back.
func (t *ticket) isRecent(now time.Time) bool {
	return max(now.Sub(t.numberedAt), now.Round(0).Sub(t.numberedAt.Round(0))) <= recentRetryMax
}
