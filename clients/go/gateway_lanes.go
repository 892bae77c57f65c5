package skerry

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry/internal/pb/gatewaypb"
)

// gatewayLanes keeps the calls of the Gateway service that depend on a dead shard or a hot key apart from the
// others. A call names its dependencies, and one with many running calls is busy. Calls share a lane if they have
// the same busy dependencies, and need none if they have none.
type gatewayLanes struct {
	budget  callBudget
	mutex   sync.Mutex
	running map[string]int
	lanes   map[string]*gatewayLane
}

type gatewayLane struct {
	*lane
	users int
}

// gatewayPass lets a call go on to the gate of a store. Only the first use of leave counts.
type gatewayPass struct {
	isContended bool
	leave       func(isServed bool)
}

// enter waits until a call may begin. ctx must have a deadline. A hot key is busy from the start.
func (g *gatewayLanes) enter(ctx context.Context, dependencies []string, hotKey []byte) (gatewayPass, *Error) {
	l, release := g.open(dependencies, hotKey)
	enteredAt := time.Now()
	e := g.budget.take(func() *lane { return l })
	if e == nil && l != nil {
		deadline, _ := ctx.Deadline()
		enteredAt, e = l.enter(ctx, enteredAt, deadline, false)
	}
	if e != nil {
		g.budget.calls.Add(-1)
		release()
		return gatewayPass{}, e
	}
	g.count(dependencies, 1)
	var once sync.Once
	return gatewayPass{l != nil, func(isServed bool) {
		once.Do(func() {
			if l != nil {
				l.leave(time.Since(enteredAt), isServed)
			}
			g.count(dependencies, -1)
			g.budget.calls.Add(-1)
			release()
		})
	}}, nil
}

// open returns the lane of a call, or nil. A lane exists until all of its calls have released it.
func (g *gatewayLanes) open(dependencies []string, hotKey []byte) (_ *lane, release func()) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	// When a whole window ends at once, a new call must still not overtake the lane.
	isCalm := func(one string) bool { return g.running[one] < busyCallsMin && g.lanes[one] == nil }
	name, least := strings.Join(dependencies, " "), laneCallsMin
	if hotKey != nil {
		name, least = "key "+string(hotKey), contendedCallsMin
	} else if g.lanes[name] == nil {
		name = strings.Join(slices.DeleteFunc(slices.Clone(dependencies), isCalm), " ")
	}
	if name == "" {
		return nil, func() {}
	}
	l := g.lanes[name]
	if l == nil {
		l = &gatewayLane{lane: newLane(&g.budget, least, least)}
		g.lanes[name] = l
	}
	l.users++
	return l.lane, func() {
		g.mutex.Lock()
		defer g.mutex.Unlock()
		if l.users--; l.users == 0 {
			delete(g.lanes, name)
		}
	}
}

func (g *gatewayLanes) count(dependencies []string, change int) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	for _, one := range dependencies {
		if g.running[one] += change; g.running[one] == 0 {
			delete(g.running, one)
		}
	}
}

// listDependencies names the shards of a request, or else the range, queue or lock that it uses.
func (c *Client) listDependencies(request any) []string {
	switch r := request.(type) {
	case *gatewaypb.WriteAndEnqueueRequest:
		return c.listDependencies(r.Write)
	case *gatewaypb.WriteRequest:
		var keys [][]byte
		for _, m := range r.Mutations[:min(len(r.Mutations), dependencyKeysMax)] {
			keys = append(keys, m.Key)
		}
		for _, check := range r.Checks[:min(len(r.Checks), dependencyKeysMax)] {
			keys = append(keys, check.Key)
		}
		return c.nameShards("", keys...)
	case *gatewaypb.GetManyRequest:
		return c.nameShards("", r.Keys[:min(len(r.Keys), dependencyKeysMax)]...)
	case interface{ GetRange() *gatewaypb.KeyRange }:
		if c.keyspace.Load().isHash {
			return []string{"range"}
		}
		return c.nameShards("range ", r.GetRange().GetPrefix(), r.GetRange().GetStart(), r.GetRange().GetEnd())
	case *gatewaypb.CountMessagesRequest:
		return []string{"queue " + string(r.Queue)}
	case *gatewaypb.GetLockRequest:
		return []string{"lock " + string(r.Name)}
	}
	return nil
}

// nameShards omits empty keys and those without a cached route.
func (c *Client) nameShards(prefix string, keys ...[]byte) (names []string) {
	k, buffer := c.keyspace.Load(), make([]byte, hashBytes, 64)
	for _, key := range keys {
		buffer = append(buffer[:hashBytes], key...)
		if r := k.find(k.sortKey(buffer)); r != nil && len(key) > 0 {
			names = append(names, prefix+strconv.FormatUint(r.shardID, 10))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
