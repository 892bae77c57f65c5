package skerry

import (
	"bytes"
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry/internal/pb/gatewaypb"
)

// Queue is a durable queue with at-least-once delivery. It needs no setup. Queues have their own namespace, which
// they share with the other clients.
type Queue struct {
	client *Client
	name   []byte
	// err says why the name is invalid. Every call returns it.
	err error
}

// Queue returns the queue with this name. A string is the same name as the tuple with that one part.
func (c *Client) Queue(name Key) *Queue {
	encoded, err := appendKey(nil, name)
	return &Queue{c, encoded, err}
}

// DeadLetters returns the queue that by default receives the messages that have no attempts left.
func (q *Queue) DeadLetters() *Queue {
	if q.err != nil {
		return q
	}
	name := decodeKey(q.name)
	if parts, isTuple := name.(Tuple); isTuple {
		return q.client.Queue(append(parts, "dead"))
	}
	return q.client.Queue(Tuple{name, "dead"})
}

// EnqueueOption changes how a message is enqueued.
type EnqueueOption struct{ delay time.Duration }

// Delay keeps a message from being delivered for this long.
func Delay(delay time.Duration) EnqueueOption { return EnqueueOption{delay} }

// Enqueue adds a message of up to 1 MiB, and returns its id. The value is encoded as by [Client.Put]. The retries of
// one call add the message at most once. [Atomic.Enqueue] and [Tx.Enqueue] add one together with other writes.
func (q *Queue) Enqueue(ctx context.Context, value any, options ...EnqueueOption) (id string, _ error) {
	ids, err := q.EnqueueMany(ctx, []any{value}, options...)
	if err != nil {
		return "", err
	}
	return ids[0], nil
}

// EnqueueMany adds up to 1,000 messages atomically and in their order, and returns their ids.
func (q *Queue) EnqueueMany(ctx context.Context, values []any, options ...EnqueueOption) (ids []string, _ error) {
	if len(values) == 0 {
		return nil, q.err
	}
	if err := q.client.checkNestedWrite(ctx); err != nil {
		return nil, err
	}
	request := &gatewaypb.EnqueueRequest{Keyspace: q.client.config.Keyspace}
	for _, value := range values {
		message, err := q.newMessage(value, options)
		if err != nil {
			return nil, err
		}
		request.Messages = append(request.Messages, message)
	}
	if size := proto.Size(request); size > messageBytesMax {
		return nil, invalidArgument("values", "BATCH_TOO_LARGE", "the messages have %d bytes: enqueue fewer at a time", size)
	}
	ctx, cancel := q.client.withTimeout(ctx)
	defer cancel()
	ctx, cancelRetries := context.WithTimeout(ctx, atomicRetryMax)
	defer cancelRetries()
	nowMs, e := q.client.dateMessages(ctx, request.Messages)
	if e != nil {
		return nil, e
	}
	planned := planCommit(new(gatewaypb.WriteRequest), request.Messages, nowMs)
	if written, err := q.client.sendCommit(ctx, planned); err != nil {
		return nil, err
	} else if written != nil {
		return planned.messageIDs, nil
	}
	request.IdempotencyKey = rand.Text()
	var response gatewaypb.EnqueueResponse
	if e, mayBeApplied := q.client.callGateway(ctx, "Enqueue", request, &response); mayBeApplied {
		return nil, afterUncertainAttempt(e)
	} else if e != nil {
		return nil, e
	}
	if len(response.Ids) != len(values) {
		return nil, &Error{Code: ErrInternal, Message: "the store did not return the ids", MayBeApplied: true}
	}
	return response.Ids, nil
}

func (q *Queue) newMessage(value any, options []EnqueueOption) (*gatewaypb.NewMessage, error) {
	if q.err != nil {
		return nil, q.err
	}
	stored, err := encodeValue(value)
	if err != nil {
		return nil, err
	}
	message := &gatewaypb.NewMessage{Queue: q.name, Value: bytes.Clone(stored.Bytes), Tag: uint32(stored.Tag)}
	for _, option := range options {
		if option.delay < 0 {
			return nil, invalidArgument("delay", "OUT_OF_RANGE", "the delay must not be negative")
		}
		message.DelayMs = uint64(option.delay.Milliseconds())
	}
	return message, nil
}

// Count returns the number of messages, including those that are delayed or being handled.
func (q *Queue) Count(ctx context.Context) (int64, error) {
	if q.err != nil {
		return 0, q.err
	}
	var response gatewaypb.CountMessagesResponse
	request := &gatewaypb.CountMessagesRequest{Keyspace: q.client.config.Keyspace, Queue: q.name}
	if e, _ := q.client.callGateway(ctx, "CountMessages", request, &response); e != nil {
		return 0, e
	}
	return int64(response.Count), nil
}

// checkClient rejects a queue that a call of c cannot use.
func (q *Queue) checkClient(c *Client, field string) error {
	if q == nil || q.client.config.Keyspace != c.config.Keyspace || q.client.clusterID != c.clusterID {
		return invalidArgument(field, "WRONG_KEYSPACE", "%s must be a queue of the same keyspace", field)
	}
	return q.err
}
