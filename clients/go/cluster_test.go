//go:build cluster

// These tests need the clusters of test/clients/go.long.test.ts.

package skerry

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

func connectTo(t *testing.T, keyspace string, options ...grpc.DialOption) *Client {
	config := Config{Placement: []string{os.Getenv("SKERRY_PLACEMENT")}, Keyspace: keyspace, Timeout: patience, DialOptions: options}
	client := must(Connect(t.Context(), config))
	t.Cleanup(func() { check(t, client.Close()) })
	return client
}

// control makes the test that has started the cluster change it, and waits until that is done.
func control(t *testing.T, action string, argument any) {
	t.Helper()
	response := must(http.Post(fmt.Sprintf("%s/%s/%v", os.Getenv("SKERRY_TEST_CONTROL"), action, argument), "", nil))
	defer response.Body.Close()
	expect(t, string(must(io.ReadAll(response.Body))), "done")
}

func read[T any](t *testing.T, db *Client, key Key) (value T) {
	t.Helper()
	check(t, must(db.Get(t.Context(), key)).Value.Decode(&value))
	return value
}

func TestClusterSingleKeys(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	for _, size := range []int{0, 1, valueBytesMax} {
		value := make([]byte, size)
		rand.Read(value)
		revision := must(db.Put(ctx, "bytes", value))
		entry := must(db.Get(ctx, "bytes"))
		expect(t, bytes.Equal(entry.Value.Bytes, value) && entry.Revision == revision && entry.ExpiresAt.IsZero(), true)
	}
	check(t, db.Delete(ctx, "bytes"))
	check(t, db.Delete(ctx, "bytes"))
	_, err := db.Get(ctx, "bytes")
	expectError(t, err, ErrNotFound)

	must(db.Put(ctx, "brief", 1, TTL(50*time.Millisecond)))
	eventually(t, func() bool { _, err := db.Get(ctx, "brief"); return errors.Is(err, ErrNotFound) })
	_, err = db.Put(ctx, "brief", 1, TTL(60))
	expectError(t, err, ErrInvalidArgument)

	expect(t, must(db.Increment(ctx, "window", -2, InitialTTL(time.Hour))), -2)
	expiry := must(db.Get(ctx, "window")).ExpiresAt
	expect(t, must(db.Increment(ctx, "window", 5, InitialTTL(9*time.Hour))), 3)
	expect(t, !expiry.IsZero() && must(db.Get(ctx, "window")).ExpiresAt.Equal(expiry), true)
	_, err = db.Increment(ctx, "window", math.MaxInt64)
	expect(t, expectError(t, err, ErrFailedPrecondition).Details["reason"], "COUNTER_OVERFLOW")
	must(db.Put(ctx, "word", "text"))
	_, err = db.Increment(ctx, "word", 1)
	expect(t, expectError(t, err, ErrFailedPrecondition).Details["reason"], "NOT_A_COUNTER")
}

// The JavaScript test has written the "js" entries, and checks the "go" ones.
func TestClusterSharesDataWithJavaScript(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	key := func(writer string) Tuple { return Tuple{writer, 7, -1.5, big.NewInt(-300), true, []byte{0, 1}} }
	expect(t, read[map[string]any](t, db, key("js")), map[string]any{"list": []any{1.0, "é"}})
	expect(t, read[any](t, db, "js text"), "é")
	expect(t, read[any](t, db, []byte("js")), any([]byte{0, 255}))
	expect(t, must(db.Increment(ctx, "shared counter", 2)), 42)
	must(db.Put(ctx, key("go"), map[string]any{"list": []any{1, "é"}}))
	must(db.Put(ctx, "go text", Text("é")))
	must(db.Put(ctx, []byte("go"), []byte{0, 255}))
	_, err := db.Lock(ctx, Tuple{"js", 1}, LockOptions{NoWait: true})
	expectError(t, err, ErrLockHeld)
}

func TestClusterLists(t *testing.T) {
	db, ctx := connectTo(t, "ordered"), t.Context()
	const count = 2*listPageEntries + 5
	var writers sync.WaitGroup
	for i := range count {
		writers.Go(func() { must(db.Put(ctx, Tuple{"row", i}, i)) })
	}
	writers.Wait()
	list := func(r Range, options ListOptions) (numbers []int64) {
		for entry, err := range db.List(ctx, r, options) {
			check(t, err)
			expect(t, len(entry.Value.Bytes) == 0, options.KeysOnly)
			numbers = append(numbers, entry.Key.(Tuple)[1].(int64))
		}
		return numbers
	}
	rows := Range{Prefix: Tuple{"row"}}
	all := list(rows, ListOptions{})
	expect(t, len(all), count)
	for i, number := range all {
		expect(t, number, int64(i))
	}
	expect(t, len(list(rows, ListOptions{Limit: listPageEntries + 1})), listPageEntries+1)
	expect(t, list(rows, ListOptions{Limit: 2, Reverse: true, KeysOnly: true}), []int64{count - 1, count - 2})
	expect(t, list(Range{Start: Tuple{"row", 3}, End: Tuple{"row", 5}}, ListOptions{}), []int64{3, 4})

	expect(t, must(db.Atomic().Put("large", make([]byte, valueBytesMax)).Commit(ctx)).Applied, true)
	var sizes []int
	for entry, err := range db.List(ctx, Range{Prefix: "large"}, ListOptions{}) {
		check(t, err)
		sizes = append(sizes, len(entry.Value.Bytes))
	}
	expect(t, sizes, []int{valueBytesMax})
	check(t, db.Delete(ctx, "large"))
}

func TestClusterAtomicWritesAndLocks(t *testing.T) {
	db, ctx := connectTo(t, "ordered"), t.Context()
	lock := must(db.Lock(ctx, "writer", LockOptions{Value: "go"}))
	write := db.Atomic().Holding(lock).Check("a-new", 0).Put("a-new", 1).Increment("z-count", 3).Delete("z-none")
	result := must(write.Commit(ctx))
	expect(t, result.Results, []MutationResult{{}, {Counter: 3}, {}})
	expect(t, must(db.Get(ctx, "z-count")).Revision, result.Revision)
	expect(t, must(write.Commit(ctx)), AtomicResult{FailedChecks: []int{0}})
	_, err := db.Atomic().Put("twice", 1).Put("twice", 2).Commit(ctx)
	expectError(t, err, ErrInvalidArgument)

	brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	_, err = db.Lock(brief, "writer", LockOptions{})
	expectError(t, err, ErrDeadlineExceeded)
	waiter := make(chan *Lock)
	go func() { waiter <- must(db.Lock(ctx, "writer", LockOptions{})) }()
	check(t, lock.Unlock(ctx))
	check(t, lock.Unlock(ctx))
	expect(t, receive(t, waiter).Token() > lock.Token(), true)
	expect(t, must(db.Atomic().Holding(lock).Put("a-late", 1).Commit(ctx)), AtomicResult{LostLocks: []int{0}})
}

// responseLoser drops the first response to every third ticket, and compares it with the response to the retry.
type responseLoser struct {
	t *testing.T
	// lost has a lostResponse for the sequence of each such ticket.
	lost sync.Map
	// moved counts the retries at another store.
	moved atomic.Int32
}

type lostResponse struct {
	store    string
	response proto.Message
}

func (l *responseLoser) intercept(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := invoke(ctx, method, request, response, conn, options...)
	write, _ := request.(*gatewaypb.WriteRequest)
	if err != nil || write.GetTicket() == nil || write.Ticket.Sequence%3 != 0 {
		return err
	}
	received := lostResponse{conn.Target(), proto.Clone(response.(proto.Message))}
	stored, isRetry := l.lost.LoadOrStore(write.Ticket.Sequence, received)
	if !isRetry {
		return errBroken
	}
	first := stored.(lostResponse)
	if !proto.Equal(first.response, received.response) {
		l.t.Errorf("a retry has got %v instead of %v", received.response, first.response)
	}
	if first.store != received.store {
		l.moved.Add(1)
	}
	return nil
}

// The gateway commits waiting writes as a group if they share counters in several shards.
func TestClusterGroupCommitsGiveEachWriteItsRevision(t *testing.T) {
	loser := &responseLoser{t: t}
	db, ctx := connectTo(t, "ordered", grpc.WithChainUnaryInterceptor(loser.intercept)), t.Context()
	const burst, burstsMax = 16, 20
	counters, fed := []string{"a-group/count", "z-group/count"}, Range{Prefix: "z-group/"}
	lease := must(db.Lease(ctx, time.Hour))
	leased := slices.Clone(counters)
	var cursor string
	for batch, err := range db.Changes(ctx, fed, ChangesOptions{Snapshot: true}) {
		check(t, err)
		if cursor = batch.Cursor; !batch.Initial {
			break
		}
	}

	// The revisions are in the order of the additions. Only the members of a group have consecutive ones.
	var revisions []Revision
	for isGrouped := false; !isGrouped || loser.moved.Load() == 0; {
		if len(revisions) == burst*burstsMax {
			t.Fatal("no burst has formed a group, or no retry has reached another store")
		}
		first := len(revisions)
		revisions = append(revisions, make([]Revision, burst)...)
		results := make([]AtomicResult, burst)
		ownKeys := func(i int) []string {
			return []string{fmt.Sprint("a-group/", first+i), fmt.Sprint("z-group/", first+i)}
		}
		var writers sync.WaitGroup
		for i := range results {
			// The first counter of a write is not the one that it shares.
			write := db.Atomic().Increment(ownKeys(i)[0], 1, WithLease(lease)).Put(ownKeys(i)[1], i, WithLease(lease))
			write.Increment(counters[0], 1, WithLease(lease)).Increment(counters[1], 1, WithLease(lease))
			writers.Go(func() { results[i] = must(write.Commit(ctx)) })
			leased = append(leased, ownKeys(i)...)
		}
		writers.Wait()
		for i, result := range results {
			expect(t, []int64{result.Results[0].Counter, result.Results[3].Counter}, []int64{1, result.Results[2].Counter})
			revisions[result.Results[2].Counter-1] = result.Revision
			for _, key := range ownKeys(i) {
				expect(t, must(db.Get(ctx, key)).Revision, result.Revision)
			}
		}
		for i := max(first, 1); i < len(revisions); i++ {
			expect(t, revisions[i-1] > 0 && revisions[i] > revisions[i-1], true)
			isGrouped = isGrouped || revisions[i] == revisions[i-1]+1
		}
	}

	for _, counter := range counters {
		expect(t, read[int](t, db, counter), len(revisions))
		for i, revision := range revisions {
			expect(t, must(db.Atomic().Check(counter, revision).Put("a-checked", i).Commit(ctx)).Applied, i == len(revisions)-1)
		}
	}

	// The feed has each addition at the revision that its write returned.
	fedRevisions := make([]Revision, len(revisions))
	for batch, err := range db.Changes(ctx, fed, ChangesOptions{After: cursor, Transactions: true}) {
		check(t, err)
		for _, change := range batch.Changes {
			if change.Key == counters[1] {
				var count int
				check(t, change.Entry.Value.Decode(&count))
				fedRevisions[count-1] = change.Revision
			}
		}
		if fedRevisions[len(revisions)-1] != 0 {
			break
		}
	}
	expect(t, fedRevisions, revisions)

	// A lease renews and deletes an entry only if it knows its revision.
	listExpiries := func() (expiries []time.Time) {
		for _, key := range leased {
			expiries = append(expiries, must(db.Get(ctx, key)).ExpiresAt)
		}
		return expiries
	}
	before := listExpiries()
	eventually(t, func() bool {
		lease.renewSoon()
		return slices.EqualFunc(listExpiries(), before, time.Time.After)
	})
	check(t, lease.Release(ctx))
	for _, key := range leased {
		_, err := db.Get(ctx, key)
		expectError(t, err, ErrNotFound)
	}
}

func TestClusterKeyspaceIsDroppedAndCreatedAgain(t *testing.T) {
	control(t, "create", "brief")
	db, ctx := connectTo(t, "brief"), t.Context()
	lease := must(db.Lease(ctx, time.Hour))
	must(db.Put(ctx, "k", 1, WithLease(lease)))
	control(t, "drop", "brief")
	eventually(t, func() bool { _, err := db.Get(ctx, "k"); return errors.Is(err, ErrKeyspaceNotFound) })
	_, err := Connect(ctx, db.config)
	expectError(t, err, ErrKeyspaceNotFound)
	control(t, "create", "brief")
	expect(t, must(db.Increment(ctx, "other", 1)), 1)
	lease.renewSoon()
	<-lease.Context().Done()
	lost := expectError(t, context.Cause(lease.Context()), ErrLeaseLost)
	expect(t, lost.Message, "the lease has lost an entry, because its keyspace was dropped and created again")
}

func TestClusterGetManyReadsOneInstant(t *testing.T) {
	db, ctx := connectTo(t, "default"), t.Context()
	keys := make([]Key, requestKeysMax+1)
	for i := range keys {
		keys[i] = Tuple{"instant", i}
	}
	first, last := keys[0], keys[requestKeysMax]
	write := func(i int) {
		check(t, db.Transaction(ctx, func(_ context.Context, tx *Tx) error {
			return errors.Join(tx.Put(first, i), tx.Put(last, i))
		}))
	}
	write(0)
	writing, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 1; writing.Err() == nil; i++ {
			write(i)
		}
	})
	defer writer.Wait()
	defer stop()
	for _, some := range slices.Repeat([][]Key{{first, last}, keys}, 5) {
		entries := must(db.GetMany(ctx, some...))
		expect(t, entries[0].Revision, entries[len(some)-1].Revision)
	}
}

// mirror applies batches to a map, whose state the test reads.
type mirror struct{ sync.Map }

func (m *mirror) follow(t *testing.T, batches func(func(Batch, error) bool)) {
	for batch, err := range batches {
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		for _, change := range batch.Changes {
			m.Store(change.Key, change.Type)
		}
	}
}

func (m *mirror) await(t *testing.T, key string, want ChangeType) {
	t.Helper()
	eventually(t, func() bool { got, _ := m.Load(key); return got == want })
}

// Every store fails once, so the lock, the watch and the feed each lose theirs at least once.
func TestClusterSurvivesFailuresOfStores(t *testing.T) {
	db, ctx := connectTo(t, "ordered"), t.Context()
	lock := must(db.Lock(ctx, "survivor", LockOptions{TTL: 2 * patience}))
	running, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	var watch, feed mirror
	watched := Range{Prefix: "w/"}
	workers.Go(func() { watch.follow(t, db.WatchRange(running, watched)) })
	workers.Go(func() { feed.follow(t, db.Changes(running, watched, ChangesOptions{Snapshot: true})) })

	keys := []string{"a-single", "n-single", "z-single", "a-atomic", "a-update"}
	counts := make([]atomic.Int64, len(keys))
	for worker := range 2 * len(keys) {
		key, count := keys[worker%len(keys)], &counts[worker%len(keys)]
		workers.Go(func() {
			for ; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
				var err error
				if key == "a-atomic" {
					_, err = db.Atomic().Increment(key, 1).Increment("z-atomic", 1).Commit(ctx)
				} else if key == "a-update" {
					_, err = Update(ctx, db, key, addOne)
				} else {
					_, err = db.Increment(ctx, key, 1)
				}
				if err != nil {
					t.Error(key, err)
					return
				}
				count.Add(1)
			}
		})
	}
	awaitProgress := func() {
		for i := range counts {
			before := counts[i].Load()
			eventually(t, func() bool { return counts[i].Load() > before+2 })
		}
	}

	control(t, "split", "t")
	for i, fault := range [][2]string{{"kill", "start"}, {"freeze", "thaw"}, {"kill", "start"}} {
		key := fmt.Sprint("w/", i)
		must(db.Put(ctx, key, i))
		watch.await(t, key, ChangePut)
		feed.await(t, key, ChangePut)
		control(t, fault[0], i)
		check(t, db.Delete(ctx, key))
		watch.await(t, key, ChangeDelete)
		feed.await(t, key, ChangeDelete)
		awaitProgress()
		control(t, fault[1], i)
	}
	stop()
	workers.Wait()
	for i, key := range keys {
		expect(t, read[int64](t, db, key), counts[i].Load())
	}
	expect(t, read[int64](t, db, "z-atomic"), read[int64](t, db, "a-atomic"))
	expect(t, must(db.Atomic().Holding(lock).Put("survived", true).Commit(lock.Context())).Applied, true)
	check(t, lock.Unlock(ctx))
	must(db.Lock(ctx, "survivor", LockOptions{NoWait: true}))
}

func TestSecureCluster(t *testing.T) {
	ctx := t.Context()
	file := func(name string) string { return filepath.Join(os.Getenv("SKERRY_TEST_CERTIFICATES"), name+".pem") }
	connect := func(ca, user, token string) (*Client, error) {
		config := Config{Placement: []string{os.Getenv("SKERRY_PLACEMENT")}, Token: token, Timeout: patience}
		if user == "" {
			config.TLS = must(LoadTLS(file(ca), "", ""))
		} else {
			config.TLS = must(LoadTLS(file(ca), file(user), file(user+"-key")))
		}
		return Connect(ctx, config)
	}
	admin := must(connect("ca", "user-admin", ""))
	defer admin.Close()
	must(admin.Put(ctx, "secret", 1))

	// Some editors save files with a byte order mark, and with a carriage return.
	saved := func(name string) string {
		path := filepath.Join(t.TempDir(), name)
		check(t, os.WriteFile(path, append([]byte(byteOrderMark), must(os.ReadFile(file(name)))...), 0o600))
		return path
	}
	must(LoadTLS(saved("ca"), saved("user-admin"), saved("user-admin-key")))
	check(t, must(connect("ca", "", byteOrderMark+os.Getenv("SKERRY_TEST_TOKEN")+"\r\n")).Close())

	// The token's user may read and write the keys that begin with "open".
	user := must(connect("ca", "", os.Getenv("SKERRY_TEST_TOKEN")))
	defer user.Close()
	must(user.Put(ctx, "open", make([]byte, 1<<20)))
	expect(t, must(user.Atomic().Put("open", 2).Commit(ctx)).Applied, true)
	expect(t, read[int](t, user, "open"), 2)
	_, err := user.Get(ctx, "secret")
	expectError(t, err, ErrPermissionDenied)
	expectError(t, user.Delete(ctx, "secret"), ErrPermissionDenied)
	_, err = user.Atomic().Delete("secret").Commit(ctx)
	expectError(t, err, ErrPermissionDenied)
	control(t, "revoke", "token")
	eventually(t, func() bool { _, err := user.Get(ctx, "open"); return errors.Is(err, ErrUnauthenticated) })

	for _, token := range []string{"", "wrong"} {
		_, err = connect("ca", "", token)
		expectError(t, err, ErrUnauthenticated)
	}
	_, err = connect("user-admin", "user-admin", "")
	e := expectError(t, err, ErrPlacementUnavailable)
	expect(t, !e.Retryable && strings.Contains(e.Message, "unknown authority"), true)
	_, err = LoadTLS(file("ca"), file("user-admin"), "")
	expectError(t, err, ErrInvalidArgument)
}
