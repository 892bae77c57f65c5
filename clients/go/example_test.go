//go:build cluster

package skerry_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"skerry"
)

// connect uses the cluster that `npm run playground` has started.
func connect(ctx context.Context) *skerry.Client {
	db, err := skerry.Connect(ctx, skerry.Config{Placement: []string{os.Getenv("SKERRY_PLACEMENT")}, Logger: slog.Default()})
	if err != nil {
		log.Fatal(err)
	}
	return db
}

func Example() {
	ctx := context.Background()
	db := connect(ctx)
	defer db.Close()

	if _, err := db.Put(ctx, "example/greeting", "hello", skerry.TTL(time.Hour)); err != nil {
		log.Fatal(err)
	}
	entry, err := db.Get(ctx, "example/greeting")
	if err != nil {
		log.Fatal(err)
	}
	var greeting string
	if err := entry.Value.Decode(&greeting); err != nil {
		log.Fatal(err)
	}
	_, err = db.Get(ctx, "example/missing")
	fmt.Println(greeting, errors.Is(err, skerry.ErrNotFound))
	// Output: hello true
}

func ExampleClient_Atomic() {
	ctx := context.Background()
	db := connect(ctx)
	defer db.Close()

	revision, err := db.Put(ctx, "example/owner", "Ada")
	if err != nil {
		log.Fatal(err)
	}
	for _, name := range []string{"Grace", "Edsger"} {
		result, err := db.Atomic().Check("example/owner", revision).Put("example/owner", name).Commit(ctx)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(name, result.Applied)
	}
	// Output:
	// Grace true
	// Edsger false
}

func ExampleClient_Watch() {
	ctx := context.Background()
	db := connect(ctx)
	defer db.Close()

	if _, err := db.Put(ctx, "example/mode", skerry.Text("fast")); err != nil {
		log.Fatal(err)
	}
	for batch, err := range db.Watch(ctx, "example/mode") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(batch.Changes[0].Type, string(batch.Changes[0].Entry.Value.Bytes))
		break
	}
	// Output: put fast
}

func ExampleClient_Lock() {
	ctx := context.Background()
	db := connect(ctx)
	defer db.Close()

	lock, err := db.Lock(ctx, "example/report", skerry.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)
	result, err := db.Atomic().Holding(lock).Put("example/report", "done").Commit(lock.Context())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Applied)
	// Output: true
}
