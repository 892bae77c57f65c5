package skerry

import (
	"encoding/binary"
	"testing"
	"time"
)

// enqueueAt returns the due time of a message with a delay of a minute.
func enqueueAt(t *testing.T, cluster *fakeCluster, db *Client) time.Time {
	done := start(func() error {
		_, err := db.Queue("jobs").Enqueue(t.Context(), 1, Delay(time.Minute))
		return err
	})
	op := cluster.nextOp()
	op.succeed()
	check(t, receive(t, done))
	key := op.GetWrite().Mutations[0].Key
	return time.UnixMilli(int64(binary.BigEndian.Uint64(key[len(key)-24:])))
}

func TestMessagesAndTicketsAreDatedByTheClusterTime(t *testing.T) {
	cluster := startFakeCluster(t)
	clusterTime := time.Now().Add(-24 * time.Hour)
	cluster.timeMs.Store(uint64(clusterTime.UnixMilli()))
	db := cluster.connect(Config{})
	expect(t, enqueueAt(t, cluster, db).Sub(clusterTime).Round(time.Minute), time.Minute)
	ticket, finish := db.issueTicket(t.Context(), nil)
	defer finish()
	expect(t, time.UnixMilli(int64(ticket.IssuedAtMs)).Sub(clusterTime).Round(time.Minute), 0)
	expect(t, cluster.timeRequests.Load(), 1)

	// The confirmation has become too old.
	cluster.timeMs.Add(uint64(time.Hour.Milliseconds()))
	db.time.sampledAt = db.time.sampledAt.Add(-2 * confirmedTimeMax)
	expect(t, enqueueAt(t, cluster, db).Sub(clusterTime).Round(time.Minute), time.Hour+time.Minute)
}

func TestAnOldStoreLeavesTheTimeToTheClient(t *testing.T) {
	cluster := startFakeCluster(t)
	expect(t, time.Until(enqueueAt(t, cluster, cluster.connect(Config{}))).Round(time.Minute), time.Minute)
	expect(t, cluster.timeRequests.Load(), 1)
}
