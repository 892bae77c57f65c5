package skerry

import (
	"context"
	"sync"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// contendedKeys has the keys on which this client has recently lost a conflict. Their transactions go through a
// gateway, which reserves the keys.
type contendedKeys struct {
	mutex sync.Mutex
	until map[string]time.Time
	// updating has the keys of local updates, each with a channel that is closed at its end.
	updating sync.Map
}

func (k *contendedKeys) recordFailures(checks []*gatewaypb.Check, failed []uint32) {
	for _, index := range failed {
		// A queue does not help a write that requires the absence of a key.
		if int(index) < len(checks) && checks[index].Revision != 0 {
			k.add(checks[index].Key)
		}
	}
}

func (k *contendedKeys) add(key []byte) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	// A key that is still contended returns with its next conflict.
	if k.until == nil || len(k.until) >= contendedKeysMax {
		k.until = map[string]time.Time{}
	}
	k.until[string(key)] = time.Now().Add(contendedFor)
}

func (k *contendedKeys) has(key []byte) bool {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	until, isKnown := k.until[string(key)]
	return isKnown && time.Now().Before(until)
}

// beginLocal returns nil if a transaction with this declared key should begin at a gateway. An update waits briefly
// for a local one of its key, because a chance meeting of two is not worth a stream.
func (k *contendedKeys) beginLocal(ctx context.Context, key []byte) (end func()) {
	if key == nil {
		return func() {}
	}
	done := make(chan struct{})
	for hasWaited := false; !k.has(key); hasWaited = true {
		other, isTaken := k.updating.LoadOrStore(string(key), done)
		if !isTaken {
			return func() { k.updating.Delete(string(key)); close(done) }
		}
		if hasWaited {
			break
		}
		sleep(ctx, other.(chan struct{}), localUpdateWaitMax)
	}
	return nil
}
