package skerry

import (
	"context"
	"strconv"
	"testing"
	"time"

	"skerry/internal/pb/gatewaypb"
)

func (c *fakeCluster) respond(request, response any) {
	c.t.Helper()
	call := c.nextCall(request)
	check(c.t, call.SendMsg(response))
	call.end <- nil
}

// renew starts a renewal, answers it, and returns the revision that it had for the lease's only entry.
func (c *fakeCluster) renew(lease *Lease, dropped ...uint32) uint64 {
	c.t.Helper()
	lease.renewSoon()
	var request gatewaypb.RenewLeaseRequest
	c.respond(&request, &gatewaypb.RenewLeaseResponse{ValidForMs: 2_000_000, Dropped: dropped})
	return request.Entries[0].Revision
}

// startRewrite returns a lease whose entry has revision 7, and a function that interrupts a rewrite of it.
func startRewrite(t *testing.T) (cluster *fakeCluster, lease *Lease, interrupt func()) {
	cluster = startFakeCluster(t)
	client := cluster.connect(Config{})
	created := start(func() (err error) { lease, err = client.Lease(t.Context(), time.Hour); return err })
	cluster.respond(&gatewaypb.RenewLeaseRequest{}, &gatewaypb.RenewLeaseResponse{ValidForMs: 2_000_000})
	check(t, receive(t, created))
	// A lost lease needs no release, which the cluster would not answer.
	t.Cleanup(func() { lease.end(&Error{Code: ErrLeaseLost}) })
	ctx, cancel := context.WithCancel(t.Context())
	put := func(value string) <-chan error {
		return start(func() error { _, err := client.Put(ctx, "a", []byte(value), WithLease(lease)); return err })
	}
	first := put("old")
	cluster.nextOp().succeed()
	check(t, receive(t, first))
	second := put("new")
	cluster.nextOp()
	return cluster, lease, func() {
		cancel()
		expect(t, receive(t, second).(*Error).MayBeApplied, true)
	}
}

func (c *fakeCluster) respondWithEntry(value string, expiresAtMs uint64) {
	c.t.Helper()
	entry := &gatewaypb.Entry{Value: []byte(value), Revision: 9, ExpiresAtMs: expiresAtMs}
	c.respond(&gatewaypb.GetManyRequest{}, &gatewaypb.GetManyResponse{Results: []*gatewaypb.GetResponse{{Entry: entry}}})
}

func TestLeaseAdoptsNoEqualValueAndWaitsForARepeatedWrite(t *testing.T) {
	cluster, lease, interrupt := startRewrite(t)
	expect(t, cluster.renew(lease, 0), 7)
	// The entry is still renewed, because its rewrite is in flight.
	lease.renewSoon()
	call := cluster.nextCall(&gatewaypb.RenewLeaseRequest{})
	interrupt()
	check(t, call.SendMsg(&gatewaypb.RenewLeaseResponse{Dropped: []uint32{0}}))
	call.end <- nil
	cluster.respondWithEntry("new", 1)
	expect(t, cluster.renew(lease, 0), 7)
	cluster.nextCall(&gatewaypb.GetManyRequest{})
	safeUntil := func() time.Time {
		lease.mu.Lock()
		defer lease.mu.Unlock()
		return lease.safeUntil
	}
	before := safeUntil()
	end, err := lease.beginWrite(map[string]Value{"a": {}})
	check(t, err)
	end(10, nil)
	expect(t, lease.listEntries()[0].Revision, 10)
	expect(t, safeUntil().After(before), true)
	check(t, lease.Context().Err())
}

func TestLeaseLeavesAnEntryThatAnotherClientHasWritten(t *testing.T) {
	for value, expiresAtMs := range map[string]uint64{"other": 1, "new": 0} {
		cluster, lease, interrupt := startRewrite(t)
		interrupt()
		expect(t, cluster.renew(lease, 0), 7)
		cluster.respondWithEntry(value, expiresAtMs)
		eventually(t, func() bool { return len(lease.listEntries()) == 0 })
		check(t, lease.Context().Err())
	}
}

func TestLeaseKeepsTheDeadlineOfARewriteThatIsAppliedAfterALaterOne(t *testing.T) {
	cluster, lease, interrupt := startRewrite(t)
	interrupt()
	later := start(func() error {
		_, err := lease.client.Put(t.Context(), "a", []byte("later"), WithLease(lease))
		return err
	})
	cluster.nextOp().succeed()
	check(t, receive(t, later))
	expect(t, cluster.renew(lease, 0), 7)
	cluster.respondWithEntry("new", 1)
	expect(t, cluster.renew(lease, 0), 7)
}

func TestLeaseIsNeverSilentlyIgnored(t *testing.T) {
	lease := &Lease{ttl: time.Minute}
	for reason, options := range map[string][]WriteOption{
		"CONTRADICTORY": {WithLease(lease), TTL(time.Hour)},
		"MISSING":       {WithLease(nil)},
	} {
		_, err := collectExpiry(options)
		expect(t, err.(*Error).Details["reason"], reason)
	}
	// A default TTL may precede the lease.
	e, err := collectExpiry([]WriteOption{TTL(time.Hour), WithLease(lease)})
	check(t, err)
	expect(t, e, expiry{ttlMs: 60_000, lease: lease})
}

func TestLeaseTakesNoErrorAsProofThatAWriteWasNotApplied(t *testing.T) {
	for _, failures := range []int{1, leaseUnconfirmedWritesMax + 2} {
		cluster, lease, interrupt := startRewrite(t)
		interrupt()
		for at := range failures {
			end, err := lease.beginWrite(map[string]Value{"a": {Bytes: []byte(strconv.Itoa(at))}})
			check(t, err)
			end(0, context.Canceled)
		}
		expect(t, cluster.renew(lease, 0), 7)
		cluster.respondWithEntry(strconv.Itoa(failures-1), 1)
		expect(t, cluster.renew(lease, 0), 7)
	}
}

func TestLeaseIsInheritedFromAWriteWhoseOutcomeIsUnknown(t *testing.T) {
	_, lease, interrupt := startRewrite(t)
	holds := func(value string) bool {
		entry := Entry{Value: Value{TagBytes, []byte(value)}, Revision: 9, ExpiresAt: time.Now()}
		return must(lease.holds(t.Context(), "a", entry))
	}
	result := make(chan bool)
	go func() { result <- holds("new") }()
	eventually(t, func() bool {
		lease.mu.Lock()
		defer lease.mu.Unlock()
		return lease.rewrites["a"].ended != nil
	})
	interrupt()
	expect(t, []bool{receive(t, result), holds("other")}, []bool{true, false})
}
