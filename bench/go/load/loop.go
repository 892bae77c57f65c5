package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// callTimeout equals the default timeout of Skerry's client.
const callTimeout = 10 * time.Second

// connections is the number of gRPC connections. A single HTTP/2 connection would limit throughput.
const connections = 6

var errMissingKey = errors.New("a preloaded key is missing")

type result struct {
	Measured   int     `json:"measured"`
	Succeeded  int     `json:"succeeded"`
	Failed     int     `json:"failed"`
	FirstError string  `json:"firstError"`
	P50Ms      float64 `json:"p50Ms"`
	P99Ms      float64 `json:"p99Ms"`
	LongestMs  float64 `json:"longestMs"`
	IsLockLost bool    `json:"isLockLost"`
	Started    int     `json:"started,omitempty"`
}

// callFunc makes one call for the key with this number.
type callFunc func(ctx context.Context, caller, key int) error

// recorder chooses the keys of a run, decides when it ends, and collects the outcomes of its calls.
type recorder struct {
	request    request
	start, end time.Time
	value      []byte
	// hasOwnTimeout is set for a client that needs no deadline in its context.
	hasOwnTimeout bool

	mutex     sync.Mutex
	filled    int
	counts    result
	latencies []time.Duration
}

func newRecorder(r request) *recorder {
	value := make([]byte, r.ValueBytes)
	cryptorand.Read(value)
	start := time.Now().Add(time.Duration(r.SettleSeconds * float64(time.Second)))
	return &recorder{request: r, start: start, end: start.Add(time.Duration(r.Seconds * float64(time.Second))), value: value}
}

// nextKey returns the number of the key for the next call, or false when the run is over.
func (r *recorder) nextKey(now time.Time) (int, bool) {
	if r.request.Operation != "fill" {
		return rand.IntN(r.request.Keys), now.Before(r.end)
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.filled++
	return r.filled - 1, r.filled <= r.request.Keys
}

func (r *recorder) record(began, ended time.Time, err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if err != nil {
		if r.counts.Failed++; r.counts.Failed == 1 {
			r.counts.FirstError = err.Error()
		}
		return
	}
	r.counts.Succeeded++
	if ended.After(r.start) {
		r.latencies = append(r.latencies, ended.Sub(began))
		if ended.Before(r.end) {
			r.counts.Measured++
		}
	}
}

func (r *recorder) result() result {
	if count := len(r.latencies); count > 0 {
		slices.Sort(r.latencies)
		r.counts.P50Ms = r.latencies[count/2].Seconds() * 1000
		r.counts.P99Ms = r.latencies[count*99/100].Seconds() * 1000
		r.counts.LongestMs = r.latencies[count-1].Seconds() * 1000
	}
	return r.counts
}

// putOrGet makes half of the calls puts. They write other keys than the gets read, so that the gets are not
// served from memtables.
func (r *recorder) putOrGet(put, get callFunc) callFunc {
	return func(ctx context.Context, caller, key int) error {
		if caller%2 == 0 {
			return put(ctx, caller/2, r.request.Keys+key)
		}
		return get(ctx, caller/2, key)
	}
}

// runAtRate starts calls at a fixed rate, however many are waiting. A latency counts from the time at which
// the call was due.
//
// A goroutine whose call has ended takes the next one if that is overdue. A single loop that creates a goroutine for
// every call does not keep up on a busy machine, and would offer less than the rate.
func (r *recorder) runAtRate(call callFunc) *recorder {
	first, interval := time.Now(), time.Duration(float64(time.Second)/r.request.Rate)
	dueAt := func(caller int64) time.Time { return first.Add(time.Duration(caller) * interval) }
	var next, started atomic.Int64
	takeDue := func(now time.Time) (caller int64, isDue bool) {
		for {
			caller = next.Load()
			if due := dueAt(caller); due.After(now) || !due.Before(r.end) {
				return caller, false
			}
			if next.CompareAndSwap(caller, caller+1) {
				return caller, true
			}
		}
	}
	makeCalls := func(caller int64) {
		for now, isDue := time.Now(), true; isDue; caller, isDue = takeDue(now) {
			if !now.Before(r.start) && now.Before(r.end) {
				started.Add(1)
			}
			err := r.callWithTimeout(call, int(caller), rand.IntN(r.request.Keys))
			now = time.Now()
			r.record(dueAt(caller), now, err)
		}
	}
	var calls sync.WaitGroup
	for {
		if caller, isDue := takeDue(time.Now()); isDue {
			calls.Go(func() { makeCalls(caller) })
		} else if due := dueAt(caller); due.Before(r.end) {
			time.Sleep(time.Until(due))
		} else {
			calls.Wait()
			r.counts.Started = int(started.Load())
			return r
		}
	}
}

func (r *recorder) callWithTimeout(call callFunc, caller, key int) error {
	if r.hasOwnTimeout {
		return call(context.Background(), caller, key)
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return call(ctx, caller, key)
}

// runCallers runs one goroutine per caller, each of which makes one call after another. If the request has a
// rate, each call is made by a new caller instead.
func (r *recorder) runCallers(call callFunc) *recorder {
	if r.request.Rate > 0 {
		return r.runAtRate(call)
	}
	// One cancellation for the whole run is cheaper than a timer and a deadline header for each call.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if r.request.Operation != "fill" {
		defer time.AfterFunc(time.Until(r.end)+callTimeout, cancel).Stop()
	}
	var callers sync.WaitGroup
	for caller := range r.request.Callers {
		callers.Go(func() {
			for began := time.Now(); ; {
				key, more := r.nextKey(began)
				if !more {
					return
				}
				err := call(ctx, caller, key)
				ended := time.Now()
				r.record(began, ended, err)
				began = ended
			}
		})
	}
	callers.Wait()
	return r
}

// appendKey appends the same key that the byte-level Node.js client uses for this number.
func appendKey(b []byte, number int) []byte {
	return strconv.AppendInt(append(b, "user"...), int64(number), 10)
}

// tallyKey names a number to which "checked write" and "random update" add 1.
func tallyKey(number int) string { return "tally" + strconv.Itoa(number) }

// tally is what a caller of "checked write" remembers of its own key. It reads the key only if the check fails.
type tally struct {
	count    int
	revision int64
}

// chooseAccounts returns the key of an account and that of another random one.
func chooseAccounts(from, accounts int) []string {
	to := (from + 1 + rand.IntN(accounts-1)) % accounts
	return []string{"account" + strconv.Itoa(from), "account" + strconv.Itoa(to)}
}

func unknownOperation(r request) error {
	return fmt.Errorf("this system has no operation %q", r.Operation)
}
