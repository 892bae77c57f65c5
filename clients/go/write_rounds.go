package skerry

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// The rules and their reasons are those of src/client/core/write_rounds.ts.
const (
	lossesBeforeRound   = 3
	roundRetryWait      = 100 * time.Millisecond
	contentionMin       = 500 * time.Millisecond
	roundMax            = time.Second
	callerCountLifetime = 2 * time.Second
	roundKeyLifetime    = roundMax + callerCountLifetime
	roundKeysMax        = 4096
	roundTTLDivisor     = 4
	uncountedCallers    = math.MaxInt
)

// writeRounds keeps the callers of one client from starving each other's checked writes. During a round, the
// results of successful writes are withheld until the losers have won too (docs/internals/waiting.md).
type writeRounds struct {
	// isUsed lets a write skip the mutex while no check has failed recently.
	isUsed  atomic.Bool
	mutex   sync.Mutex
	keys    map[string]*keyRounds
	sweptAt time.Time
}

type keyRounds struct {
	losses, callers                     int
	wonRevision                         uint64
	contendedSince                      time.Time
	lastLoss, countedUntil, pausedUntil time.Time
	round                               *round
}

type round struct {
	began                  time.Time
	callers, wins, retries int
	timer                  *time.Timer
	ended                  chan struct{}
}

// visit calls `use` under the mutex for each tracked key of a write.
func (r *writeRounds) visit(mutations []*gatewaypb.Mutation, use func(*keyRounds)) {
	if !r.isUsed.Load() {
		return
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if time.Since(r.sweptAt) >= roundMax {
		maps.DeleteFunc(r.keys, func(_ string, k *keyRounds) bool { return time.Since(k.lastLoss) >= roundKeyLifetime })
		r.sweptAt = time.Now()
		r.isUsed.Store(len(r.keys) > 0)
	}
	for _, mutation := range mutations {
		if k := r.keys[string(mutation.Key)]; k != nil {
			use(k)
		}
	}
}

// recordAttempt abandons a round if new callers keep arriving.
func (r *writeRounds) recordAttempt(mutations []*gatewaypb.Mutation) {
	r.visit(mutations, func(k *keyRounds) {
		if k.round != nil && time.Since(k.round.began) > roundRetryWait {
			if k.round.retries--; k.round.retries < 0 {
				k.abandonRound()
			}
		}
	})
}

// recordWin returns when the caller may have the result of its write.
func (r *writeRounds) recordWin(ctx context.Context, sent time.Time, mutations []*gatewaypb.Mutation, revision uint64) {
	var withholding []*round
	r.visit(mutations, func(k *keyRounds) {
		if k.wonRevision = max(k.wonRevision, revision); k.round == nil {
			return
		}
		if k.round.wins++; k.round.wins >= k.round.callers {
			k.endRound()
			return
		}
		r.prolong(k)
		withholding = append(withholding, k.round)
	})
	if len(withholding) == 0 {
		return
	}
	left := 2 * roundMax
	if deadline, hasDeadline := ctx.Deadline(); hasDeadline {
		left = time.Until(deadline)
	}
	for _, mutation := range mutations {
		if mutation.TtlMs > 0 {
			left = min(left, time.Duration(mutation.TtlMs)*time.Millisecond/roundTTLDivisor-time.Since(sent))
		}
	}
	until := time.Now().Add(left / 2)
	for _, current := range withholding {
		sleep(ctx, current.ended, time.Until(until))
	}
}

func (r *writeRounds) recordLosses(checks []*gatewaypb.Check, failed []uint32) {
	// Reading again does not help a write that requires the absence of a key.
	if slices.ContainsFunc(failed, func(at uint32) bool { return int(at) >= len(checks) || checks[at].Revision == 0 }) {
		return
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.keys == nil {
		r.keys = map[string]*keyRounds{}
	}
	for _, at := range failed {
		name := string(checks[at].Key)
		if r.keys[name] == nil && len(r.keys) < roundKeysMax {
			r.keys[name] = new(keyRounds)
			r.isUsed.Store(true)
		}
		if k := r.keys[name]; k != nil {
			r.recordLoss(k, checks[at].Revision)
		}
	}
}

func (r *writeRounds) recordLoss(k *keyRounds, checkedRevision uint64) {
	now := time.Now()
	if now.Sub(k.lastLoss) > 2*roundRetryWait {
		k.losses, k.contendedSince = 0, now
	}
	// A loss to another client is for the leader's retry holds.
	if k.lastLoss = now; checkedRevision < k.wonRevision {
		k.wonRevision = 0
		isLasting := now.Before(k.countedUntil) || now.Sub(k.contendedSince) >= contentionMin
		if k.losses++; k.losses >= lossesBeforeRound && isLasting && k.round == nil && !now.Before(k.pausedUntil) {
			k.round = &round{began: now, callers: uncountedCallers, ended: make(chan struct{})}
			if now.Before(k.countedUntil) {
				k.round.callers = k.callers
			}
		}
		if k.round != nil {
			r.prolong(k)
		}
	}
	if k.round != nil {
		k.round.retries++
	}
}

func (r *writeRounds) prolong(k *keyRounds) {
	current := k.round
	wait := min(roundRetryWait, roundMax-time.Since(current.began))
	if current.timer != nil {
		current.timer.Reset(wait)
		return
	}
	current.timer = time.AfterFunc(wait, func() {
		r.mutex.Lock()
		defer r.mutex.Unlock()
		switch {
		case k.round != current:
		case current.callers == uncountedCallers && time.Since(current.began) < roundMax:
			k.callers, k.countedUntil = current.wins, time.Now().Add(callerCountLifetime)
			k.endRound()
		default:
			k.abandonRound()
		}
	})
}

func (k *keyRounds) abandonRound() {
	if k.pausedUntil = k.countedUntil; k.round.callers == uncountedCallers {
		k.pausedUntil = time.Now().Add(callerCountLifetime)
	}
	k.endRound()
}

func (k *keyRounds) endRound() {
	k.round.timer.Stop()
	close(k.round.ended)
	k.round, k.losses = nil, 0
}
