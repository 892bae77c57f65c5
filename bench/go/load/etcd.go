package main

import (
	"context"
	"math/rand/v2"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// etcd uses the official Go client. All connections go to the leader, which is the fastest route.
type etcd []*clientv3.Client

func connectEtcd(leader string) (etcd, error) {
	clients := make(etcd, connections)
	for i := range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{leader}, DialTimeout: callTimeout})
		if err != nil {
			return nil, err
		}
		clients[i] = client
	}
	return clients, nil
}

func (e etcd) run(r request) (*recorder, error) {
	run := newRecorder(r)
	value := string(run.value)
	switch r.Operation {
	case "fill", "put":
		return run.runCallers(func(ctx context.Context, caller, key int) error {
			_, err := e[caller%len(e)].Put(ctx, string(appendKey(nil, key)), value)
			return err
		}), nil
	case "get":
		return run.runCallers(func(ctx context.Context, caller, key int) error {
			response, err := e[caller%len(e)].Get(ctx, string(appendKey(nil, key)))
			if err == nil && len(response.Kvs) == 0 {
				return errMissingKey
			}
			return err
		}), nil
	case "transfer":
		return run.runCallers(func(ctx context.Context, caller, from int) error {
			return transfer(ctx, e[caller%len(e)], from, (from+1+rand.IntN(r.Keys-1))%r.Keys)
		}), nil
	}
	return nil, unknownOperation(r)
}

// transfer moves one unit between two accounts with etcd's STM, which reads both in one round trip. An
// account that does not exist has a balance of 0.
func transfer(ctx context.Context, client *clientv3.Client, from, to int) error {
	keys := []string{"account" + strconv.Itoa(from), "account" + strconv.Itoa(to)}
	_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
		for i, change := range []int{-1, 1} {
			balance := 0
			if text := stm.Get(keys[i]); text != "" {
				var err error
				if balance, err = strconv.Atoi(text); err != nil {
					return err
				}
			}
			stm.Put(keys[i], strconv.Itoa(balance+change))
		}
		return nil
	}, concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(keys...))
	return err
}
