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
//
// A shard remembers only its latest sessionSequencesMax writes, so a new write waits if it would make the shard
// forget an unfinished one.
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
	// numbered counts the sequence numbers that its writes have used.
	numbered uint64
}

// ticket is the session's record of one write.
type ticket struct {
	// sequence is 0 until the write is numbered.
	sequence   uint64
	ackedBelow uint64
	numberedAt time.Time
	writes     *shardWrites
	element    *list.Element
	sortKey    []byte
	// position is writes.numbered before this write.
	position uint64
	// finished is nil unless a write waits for this one.
	finished chan struct{}
}

// beginAttempt numbers a write unless it has a number, and sets its watermark for a shard. It returns false if
// the caller must find the route again, because the shard's range has changed or after waiting for blocker.
func (s *session) beginAttempt(t *ticket, writes *shardWrites, sortKey []byte, results int, now time.Time) (ok bool, blocker <-chan struct{}) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if writes.isRetired {
		return false, nil
	}
	if t.sequence == 0 {
		weight := weighWrite(results)
		if oldest := s.findEndangered(writes, weight); oldest != nil {
			if oldest.finished == nil {
				oldest.finished = make(chan struct{})
			}
			return false, oldest.finished
		}
		s.number(t, writes, weight)
		t.sortKey, t.numberedAt = sortKey, now
	}
	t.ackedBelow = writes.lowest(t.sequence)
	for _, old := range s.retired {
		if old.overlaps(writes.span) {
			t.ackedBelow = old.lowest(t.ackedBelow)
		}
	}
	return true, nil
}

// weighWrite returns how many sequence numbers a write uses. It uses several if it has many mutation results.
func weighWrite(results int) uint64 {
	return uint64(max(1, (results+sequenceResultsMax-1)/sequenceResultsMax))
}

// number requires the mutex.
func (s *session) number(t *ticket, writes *shardWrites, weight uint64) {
	*t = ticket{sequence: s.lastSequence + 1, writes: writes, position: writes.numbered}
	t.element = writes.sequences.PushBack(t)
	s.lastSequence += weight
	writes.numbered += weight
}

// findEndangered returns an unfinished write that a shard could forget after one more, or nil.
func (s *session) findEndangered(writes *shardWrites, weight uint64) *ticket {
	if first := writes.sequences.Front(); first != nil {
		if t := first.Value.(*ticket); writes.numbered+weight-t.position > sessionSequencesMax {
			return t
		}
	}
	// Any write since one from before a split or merge may have gone to this range.
	for _, old := range s.retired {
		for element := old.sequences.Front(); element != nil && old.overlaps(writes.span); element = element.Next() {
			t := element.Value.(*ticket)
			if s.lastSequence+weight-t.sequence < sessionSequencesMax {
				break
			}
			if writes.contains(t.sortKey) {
				return t
			}
		}
	}
	return nil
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
	if t.finished != nil {
		close(t.finished)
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
