package skerry

import (
	"math"
	"time"
)

// loadShedder is the rule for a queue of waiting calls, which all of Skerry's clients share. See "Load shedding"
// in docs/internals/mechanisms.md, and the traces in clients/vectors.json. The mutex of its queue guards it.
//
// Time is divided into intervals, which end when a call is served. A stall is therefore a single interval, unless
// many calls fail during it.
type loadShedder struct {
	// waitingMin calls may always wait.
	waitingMin int
	// dropped counts the calls that were refused or have timed out. With the pending ones, they are unserved.
	dropped, unserved int
	// high is the highest number of unserved calls, and earlierHigh is that at the start of the interval.
	high, earlierHigh                   int
	lastArrival, intervalStart          time.Time
	servedInInterval, droppedInInterval int
	hasArrivalInInterval                bool
	servedPerSecond                     float64
	// peakPerSecond is the highest service rate in the period of growth.
	peakPerSecond float64
	// growth is the length of the period in which high has been rising, and calm is the time since its last rise.
	isGrowing    bool
	growth, calm time.Duration
	// isFlooded is set for the rest of that period once the pending calls saturate the process.
	isFlooded bool
}

// observeProcess is told about the calls of all queues, because they share the memory and the scheduler.
func (s *loadShedder) observeProcess(isFlooded bool) {
	s.isFlooded = s.isFlooded || isFlooded && s.growth >= floodGrowth
}

// admits says whether a call may join a queue of this length. running calls have left the queue.
func (s *loadShedder) admits(timeout time.Duration, waiting, running int, now time.Time) bool {
	if now.Sub(s.lastArrival) > overloadGap {
		// The high of an earlier load would hide the growth of this one.
		s.endIntervalIfDue(now)
		*s = loadShedder{waitingMin: s.waitingMin, servedPerSecond: s.servedPerSecond, intervalStart: now}
	}
	s.lastArrival, s.unserved = now, waiting+running+s.dropped
	s.high, s.hasArrivalInInterval = max(s.high, s.unserved), true
	return !s.isOverloaded(timeout, waiting) || waiting <= s.countAllowed(timeout)
}

// countAllowed returns the length up to which a call may join an overloaded queue.
func (s *loadShedder) countAllowed(timeout time.Duration) int {
	return int(s.servedPerSecond * allowedWait(timeout).Seconds())
}

// hasWaitedTooLong says whether a call must be dropped. timeout is the time that it had when it joined the queue.
func (s *loadShedder) hasWaitedTooLong(timeout, waited time.Duration, waiting int) bool {
	return s.isOverloaded(timeout, waiting) && waited > waitingDropFactor*allowedWait(timeout)
}

func (s *loadShedder) isOverloaded(timeout time.Duration, waiting int) bool {
	if !s.isGrowing || waiting < s.waitingMin {
		return false
	}
	sustained := timeout / overloadTimeoutDivisor
	if s.isFlooded && timeout <= timeoutDefault {
		return float64(s.unserved) > s.servedPerSecond*sustained.Seconds()
	}
	// Until a call has failed, a dip in the rate must not get a spike refused. The earlier intervals may have had
	// only a single response, so the current one counts too.
	rate := max(s.peakPerSecond, float64(s.servedInInterval)/overloadInterval.Seconds())
	if s.dropped > 0 {
		rate = s.servedPerSecond
	}
	return s.growth > sustained && float64(s.unserved) > rate*timeout.Seconds()
}

// limitRunning returns how many calls may be at the server. While the queue grows, more would only wait there, where
// they delay the renewals of locks and cannot be dropped.
func (s *loadShedder) limitRunning(least, most int) int {
	if s.growth == 0 {
		return most
	}
	return min(max(int(s.servedPerSecond*runningMax.Seconds()), least), most)
}

func allowedWait(timeout time.Duration) time.Duration {
	return min(waitingMax, timeout/waitingTimeoutDivisor)
}

func (s *loadShedder) recordServed(count int, now time.Time) {
	s.servedInInterval += count
	s.endIntervalIfDue(now)
}

func (s *loadShedder) recordDropped(now time.Time) {
	s.dropped++
	if s.droppedInInterval++; s.droppedInInterval >= overloadDropsMin {
		s.endIntervalIfDue(now)
	}
}

func (s *loadShedder) endIntervalIfDue(now time.Time) {
	elapsed := now.Sub(s.intervalStart)
	if elapsed < overloadInterval {
		return
	}
	kept := decay(elapsed)
	s.servedPerSecond = kept*s.servedPerSecond + (1-kept)*float64(s.servedInInterval)/elapsed.Seconds()
	if !s.isGrowing {
		s.peakPerSecond = 0
	}
	s.peakPerSecond = max(s.peakPerSecond, s.servedPerSecond, float64(s.servedInInterval)/elapsed.Seconds())
	calm := elapsed
	if !s.hasArrivalInInterval && s.dropped > 0 {
		// No call may arrive while the process drops a large backlog, which must not end the overload.
		calm = overloadInterval
	}
	if (s.high-s.earlierHigh)*overloadGrowthDivisor > s.servedInInterval {
		if s.isGrowing {
			s.growth += s.calm + min(elapsed, overloadGap)
		}
		s.isGrowing, s.calm = true, 0
	} else if s.calm += calm; s.isGrowing && s.calm > overloadGap {
		s.isGrowing, s.isFlooded, s.growth, s.high, s.dropped = false, false, 0, max(0, s.high-s.dropped), 0
	}
	s.earlierHigh, s.intervalStart, s.servedInInterval, s.droppedInInterval = s.high, now, 0, 0
	s.hasArrivalInInterval = false
}

// decay returns the weight that the service rate keeps. The series gives the same result in every language.
func decay(elapsed time.Duration) float64 {
	x := elapsed.Seconds() / serviceRateHalfLife.Seconds() * math.Ln2
	return 1 / (1 + x + x*x/2 + x*x*x/6)
}

// shedLimit is Details["limit"] of a call that an overloaded queue has refused, here or in a gateway.
const shedLimit = "waitingMarginMs"

// shedDetails is shared, because a map for each refusal would double its cost.
var shedDetails = map[string]string{"limit": shedLimit}

func shedError() *Error {
	const message = "calls keep arriving faster than they are served, so this one was refused: make fewer at a time, or retry later"
	return &Error{Code: ErrClientOverloaded, Message: message, Retryable: true, Details: shedDetails, isShedHere: true}
}

func (e *Error) isShed() bool {
	return e != nil && e.Code == ErrClientOverloaded && (e.isShedHere || e.Details["limit"] == shedLimit)
}
