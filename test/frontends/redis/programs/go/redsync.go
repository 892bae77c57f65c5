package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

// runRedsync lets six clients increment a counter with GET and SET under one mutex.
func runRedsync(options *redis.Options) {
	const clients = 6
	rounds := scaled(50)
	ctx := context.Background()
	var holders, increments, failedUnlocks atomic.Int64
	var group sync.WaitGroup
	check(redis.NewClient(options).Set(ctx, "counter", 0, 0).Err())
	for range clients {
		client := redis.NewClient(&redis.Options{Addr: options.Addr})
		// The mutex must outlast a failover.
		mutex := redsync.New(goredis.NewPool(client)).NewMutex("mutex",
			redsync.WithExpiry(20*time.Second), redsync.WithTries(3000), redsync.WithRetryDelay(20*time.Millisecond))
		group.Go(func() {
			for range rounds {
				retrying(mutex.Lock)
				if holders.Add(1) > 1 {
					log.Fatal("two clients hold the mutex")
				}
				var count int
				retrying(func() error { return client.Get(ctx, "counter").Scan(&count) })
				retrying(func() error { return client.Set(ctx, "counter", count+1, 0).Err() })
				if increments.Add(1) == int64(clients*rounds/2) {
					fmt.Println("HALFWAY")
				}
				holders.Add(-1)
				if isUnlocked, err := mutex.Unlock(); !isUnlocked {
					if !hasFault {
						log.Fatalf("failed to unlock: %v", err)
					}
					failedUnlocks.Add(1)
				}
			}
		})
	}
	group.Wait()
	count, err := redis.NewClient(options).Get(ctx, "counter").Int()
	check(err)
	fmt.Printf("the counter is %d, and %d unlocks have failed\n", count, failedUnlocks.Load())
	if count != clients*rounds {
		log.Fatalf("the counter should be %d", clients*rounds)
	}
}
