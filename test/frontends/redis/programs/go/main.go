// The Go programs that ../main.ts runs. The argument names one of them.
package main

import (
	"errors"
	"log"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// A program that makes no progress for this long has failed.
const standstillMax = 150 * time.Second

var hasFault = os.Getenv("FAULT") == "kill"

func scaled(count float64) int {
	scale, err := strconv.ParseFloat(os.Getenv("SCALE"), 64)
	check(err)
	return int(math.Ceil(count * scale))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// retrying repeats a request whose connection was lost. An error reply fails the program, except that of a
// Redis that is loading its data, and so does a lost connection if no store is killed.
func retrying(request func() error) {
	for deadline := time.Now().Add(standstillMax); ; time.Sleep(100 * time.Millisecond) {
		err := request()
		var reply redis.Error
		isReply := errors.As(err, &reply) && !redis.HasErrorPrefix(reply, "LOADING")
		if err == nil || isReply || !hasFault || time.Now().After(deadline) {
			check(err)
			return
		}
	}
}

func main() {
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	check(err)
	map[string]func(*redis.Options){"asynq": runAsynq, "redsync": runRedsync}[os.Args[1]](options)
}
