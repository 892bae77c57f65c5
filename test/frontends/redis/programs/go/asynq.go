package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"sync"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

// runAsynq lets two servers run plain and delayed tasks while they are added.
func runAsynq(options *redis.Options) {
	const servers, concurrency = 2, 5
	total := scaled(1000)
	connection := asynq.RedisClientOpt{Addr: options.Addr}
	var lock sync.Mutex
	done, runs := map[string]bool{}, 0
	progress := make(chan int, 2*total)
	handle := func(_ context.Context, task *asynq.Task) error {
		lock.Lock()
		defer lock.Unlock()
		done[string(task.Payload())] = true
		if runs++; runs == total/2 {
			fmt.Println("HALFWAY")
		}
		progress <- len(done)
		return nil
	}
	for range servers {
		server := asynq.NewServer(connection, asynq.Config{
			Concurrency:              concurrency,
			LogLevel:                 asynq.WarnLevel,
			DelayedTaskCheckInterval: 500 * time.Millisecond,
			RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return time.Second },
		})
		check(server.Start(asynq.HandlerFunc(handle)))
		defer server.Shutdown()
	}

	client := asynq.NewClient(connection)
	for number := range total {
		id := strconv.Itoa(number)
		settings := []asynq.Option{asynq.TaskID(id), asynq.Retention(time.Hour)}
		if number%10 == 0 {
			settings = append(settings, asynq.ProcessIn(time.Second))
		}
		retrying(func() error {
			_, err := client.Enqueue(asynq.NewTask("send", []byte(id)), settings...)
			// The task was added by a request whose reply was lost.
			if hasFault && errors.Is(err, asynq.ErrTaskIDConflict) {
				return nil
			}
			return err
		})
	}
	// A task whose reply was lost runs after its lease has expired, which takes up to two minutes.
	for finished := 0; finished < total; {
		select {
		case finished = <-progress:
		case <-time.After(standstillMax):
			log.Fatalf("stopped at %d of %d", finished, total)
		}
	}
	lock.Lock()
	defer lock.Unlock()
	fmt.Printf("%d tasks completed in %d runs\n", total, runs)
	if runs > total && !hasFault || runs > total+servers*concurrency {
		log.Fatal("a task that was not interrupted has run twice")
	}
}
