package skerry

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// contendedRegister is a key whose reads and writes take a millisecond of simulated time each.
type contendedRegister struct {
	rounds   writeRounds
	mutex    sync.Mutex
	revision uint64
	ttlMs    uint64
}

func (c *contendedRegister) read() uint64 {
	time.Sleep(time.Millisecond)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.revision
}

func (c *contendedRegister) write(revision uint64) bool {
	checks := []*gatewaypb.Check{{Key: []byte("k"), Revision: revision}}
	sent, mutations := time.Now(), []*gatewaypb.Mutation{{Key: []byte("k"), TtlMs: c.ttlMs}}
	c.rounds.recordAttempt(mutations)
	time.Sleep(time.Millisecond)
	c.mutex.Lock()
	isApplied := revision == c.revision
	if isApplied {
		c.revision++
	}
	c.mutex.Unlock()
	if isApplied {
		c.rounds.recordWin(context.Background(), sent, mutations, revision+1)
	} else {
		c.rounds.recordLosses(checks, []uint32{0})
	}
	return isApplied
}

func TestEveryCallerWinsWithinBoundedAttempts(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random, register := rand.New(rand.NewPCG(seed, 0)), &contendedRegister{revision: 1}
			count, end := 2+random.IntN(7), time.Now().Add(5*time.Second)
			firstRound := time.Now().Add(contentionMin + roundRetryWait/2)
			var callers sync.WaitGroup
			for range count {
				think := time.Duration(random.IntN(2)*random.IntN(40_000)) * time.Microsecond
				callers.Go(func() {
					for losses := 0; time.Now().Before(end); {
						revision := register.read()
						time.Sleep(think)
						if losses++; register.write(revision) || time.Now().Before(firstRound) {
							losses = 0
						} else if losses > 8+3*count {
							t.Errorf("seed %d: one of %d callers lost %d times in a row", seed, count, losses)
							return
						}
					}
				})
			}
			callers.Wait()
		})
	}
}

func TestCallerThatCannotWinCostsOthersLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		register, end := &contendedRegister{revision: 2}, time.Now().Add(5*time.Second)
		var loser sync.WaitGroup
		loser.Go(func() {
			for time.Now().Before(end) {
				register.write(1)
			}
		})
		wins := 0
		for ; time.Now().Before(end); wins++ {
			register.write(register.read())
		}
		if loser.Wait(); wins < 2000 {
			t.Errorf("only %d of 2500 possible writes", wins)
		}
	})
}

func TestWriteReturnsLongBeforeItsEntryExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		register, end := &contendedRegister{revision: 1, ttlMs: 400}, time.Now().Add(2*time.Second)
		var callers sync.WaitGroup
		for range 14 {
			callers.Go(func() {
				for time.Now().Before(end) {
					revision := register.read()
					time.Sleep(60 * time.Millisecond)
					sent := time.Now()
					if register.write(revision); time.Since(sent) > 100*time.Millisecond {
						t.Errorf("a write took %v", time.Since(sent))
						return
					}
				}
			})
		}
		callers.Wait()
	})
}
