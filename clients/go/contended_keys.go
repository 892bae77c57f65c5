package skerry

import (
	"sync"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// contendedKeys has the keys on which this client has recently lost a conflict. Their checked writes and
// transactions go through a gateway, because only that queues them fairly.
type contendedKeys struct {
	mutex sync.Mutex
	until map[string]time.Time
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
