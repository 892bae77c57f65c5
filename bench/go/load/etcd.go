package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// retryPause separates two attempts, so that a member that rejects calls at once is not flooded.
const retryPause = 25 * time.Millisecond

// etcd uses the official Go client.
type etcd []*clientv3.Client

func connectEtcd(members []string) (etcd, error) {
	clients := make(etcd, connections)
	for i := range clients {
		// The default logger would write a line for each failed attempt.
		client, err := clientv3.New(clientv3.Config{Endpoints: members, DialTimeout: callTimeout, Logger: zap.NewNop()})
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
	put := func(ctx context.Context, caller, key int) error {
		_, err := e[caller%len(e)].Put(ctx, string(appendKey(nil, key)), value)
		return err
	}
	get := func(ctx context.Context, caller, key int) error {
		response, err := e[caller%len(e)].Get(ctx, string(appendKey(nil, key)))
		if err == nil && len(response.Kvs) == 0 {
			return errMissingKey
		}
		return err
	}
	switch r.Operation {
	case "fill", "put":
		return run.runCallers(put), nil
	case "get":
		return run.runCallers(get), nil
	case "put or get":
		return run.runCallers(withRetries(run.putOrGet(put, get), time.Duration(r.AttemptMs)*time.Millisecond)), nil
	case "transfer":
		return run.runCallers(func(ctx context.Context, caller, from int) error {
			return addInSTM(ctx, e[caller%len(e)], chooseAccounts(from, r.Keys), -1, 1)
		}), nil
	case "random update":
		return run.runCallers(func(ctx context.Context, caller, key int) error {
			return addInSTM(ctx, e[caller%len(e)], []string{tallyKey(key)}, 1)
		}), nil
	case "checked write":
		tallies := make([]tally, r.Callers)
		return run.runCallers(func(ctx context.Context, caller, _ int) error {
			return writeChecked(ctx, e[caller%len(e)], tallyKey(caller), &tallies[caller])
		}), nil
	}
	return nil, unknownOperation(r)
}

// withRetries repeats a call that fails or takes longer than an attempt. A member reports a call that it has
// forwarded to a lost leader only after 7 seconds.
func withRetries(call callFunc, attempt time.Duration) callFunc {
	return func(ctx context.Context, caller, key int) error {
		for {
			attemptCtx, cancel := context.WithTimeout(ctx, attempt)
			err := call(attemptCtx, caller, key)
			cancel()
			if err == nil || errors.Is(err, errMissingKey) || ctx.Err() != nil {
				return err
			}
			time.Sleep(retryPause)
		}
	}
}

func writeChecked(ctx context.Context, client *clientv3.Client, key string, known *tally) error {
	for {
		txn := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", known.revision))
		response, err := txn.Then(clientv3.OpPut(key, strconv.Itoa(known.count+1))).Else(clientv3.OpGet(key)).Commit()
		if err != nil {
			return err
		}
		if response.Succeeded {
			*known = tally{known.count + 1, response.Header.Revision}
			return nil
		}
		entry := response.Responses[0].GetResponseRange().Kvs[0]
		known.revision = entry.ModRevision
		if known.count, err = strconv.Atoi(string(entry.Value)); err != nil {
			return err
		}
	}
}

// addInSTM changes numbers with etcd's STM, which reads all in one round trip. A missing one counts as 0.
func addInSTM(ctx context.Context, client *clientv3.Client, keys []string, changes ...int) error {
	_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
		for i, change := range changes {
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
