package skerry

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"sync/atomic"

	"skerry/internal/pb/gatewaypb"
)

// The rows of locks and queues are the same in all clients. A test compares them with clients/vectors.json.
const (
	lockKeyTag    = 0xfa
	queueKeyTag   = 0xfc
	messageFormat = 1
)

// lastMessageNumber begins each id, so that the messages of one millisecond keep their order.
var lastMessageNumber atomic.Uint64

// encodeName returns the parts of an encoded name, each followed by a separator, or nil if it is malformed.
func encodeName(name []byte) []byte {
	parts := Tuple{decodeKey(name)}
	switch decoded := parts[0].(type) {
	case RawKey:
		return nil
	case Tuple:
		parts = decoded
	}
	encoded, err := appendParts(nil, parts)
	if err != nil {
		return nil
	}
	return encoded[1:]
}

// addLocks returns false if a name is malformed.
func (w *commit) addLocks(holding []*gatewaypb.HeldLock) bool {
	for _, held := range holding {
		name := encodeName(held.Name)
		if name == nil {
			return false
		}
		key := append([]byte{lockKeyTag}, name[:len(name)-1]...)
		w.checks = append(w.checks, &gatewaypb.Check{Key: key, Revision: held.Token})
	}
	return true
}

// addMessages returns false if a message is invalid.
func (w *commit) addMessages(messages []*gatewaypb.NewMessage, nowMs uint64) bool {
	notified := map[string]bool{}
	for _, message := range messages {
		name := encodeName(message.Queue)
		if name == nil || len(message.Value) > queuedBytesMax || message.DelayMs > uint64(queueDelayMax.Milliseconds()) {
			return false
		}
		id := make([]byte, 16)
		rand.Read(id)
		copy(id, encodeUint48(lastMessageNumber.Add(1)))
		row, notification := encodeMessage(name, message, id, nowMs)
		w.mutations, w.messageIDs = append(w.mutations, row), append(w.messageIDs, hex.EncodeToString(id))
		if !notified[string(name)] {
			w.mutations, notified[string(name)] = append(w.mutations, notification), true
		}
	}
	return true
}

// encodeMessage returns the row of a message, and the one that wakes the consumers of its queue.
func encodeMessage(name []byte, message *gatewaypb.NewMessage, id []byte, nowMs uint64) (row, notification *gatewaypb.Mutation) {
	prefix := slices.Concat([]byte{queueKeyTag, stringPart, '{', 0, partSeparator}, name, []byte{stringPart, '}', 0, partSeparator})
	key := slices.Concat(prefix, binary.BigEndian.AppendUint64([]byte{'m'}, nowMs+message.DelayMs), id)
	// A new message has no lease, no failures and no error text.
	value := slices.Concat([]byte{messageFormat, 0, byte(message.Tag), 0, 0, 0, 0}, encodeUint48(nowMs), []byte{0, 0}, message.Value)
	notification = &gatewaypb.Mutation{Key: append(prefix, 'n', id[len(id)-1]), Op: &gatewaypb.Mutation_Put{}, TtlMs: notificationTTLMs}
	return &gatewaypb.Mutation{Key: key, Op: &gatewaypb.Mutation_Put{Put: value}}, notification
}

func encodeUint48(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number)[2:] }
