package skerry

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"skerry/internal/pb/kvpb"
)

// span is a range of sort keys. An empty end means the end of the keyspace.
type span struct{ start, end []byte }

func (s span) endsAfter(key []byte) bool { return len(s.end) == 0 || bytes.Compare(key, s.end) < 0 }

func (s span) contains(key []byte) bool { return bytes.Compare(s.start, key) <= 0 && s.endsAfter(key) }

func (s span) overlaps(other span) bool { return s.endsAfter(other.start) && other.endsAfter(s.start) }

// route is what the client knows of a shard. It is never modified.
type route struct {
	span
	shardID, confVer, version uint64
	voters                    []uint64
	// leader is a store id, or 0 if it is unknown.
	leader, term uint64
	// writes and lanes are shared by all routes with this shard and version.
	writes *shardWrites
	lanes  *shardLanes
	// lastUse is the cache's clock when the route was last used. The copies of a route share it.
	lastUse *atomic.Uint64
	// disputedAt is when a lookup first contradicted the route, or zero.
	disputedAt time.Time
}

func (r *route) hasEpochOf(other *route) bool {
	return r.shardID == other.shardID && r.version == other.version && r.confVer == other.confVer
}

// routeCache has a keyspace's shards as sorted, disjoint ranges. Updates come from lookups, pushed changes and
// error responses in any order, so an older epoch or term never replaces a newer one, unless lookups keep
// contradicting it.
type routeCache struct {
	session   *session
	routesMax int
	mutex     sync.RWMutex
	routes    []*route
	// clock advances when a route is added, so that a warm cache does not write at each use.
	clock uint64
}

// find returns the route of a sort key, or nil.
func (c *routeCache) find(key []byte) *route {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	if i := c.firstEndingAfter(key); i < len(c.routes) && bytes.Compare(c.routes[i].start, key) <= 0 {
		r := c.routes[i]
		if r.lastUse.Load() != c.clock {
			r.lastUse.Store(c.clock)
		}
		return r
	}
	return nil
}

func (c *routeCache) firstEndingAfter(key []byte) int {
	return sort.Search(len(c.routes), func(i int) bool { return c.routes[i].endsAfter(key) })
}

func newRoute(shard *kvpb.Shard) *route {
	r := &route{span: span{shard.GetStartKey(), shard.GetEndKey()}, shardID: shard.GetShardId()}
	r.confVer, r.version = shard.GetEpoch().GetConfVer(), shard.GetEpoch().GetVersion()
	for _, replica := range shard.GetReplicas() {
		if replica.Role != kvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
			r.voters = append(r.voters, replica.StoreId)
		}
	}
	return r
}

// evictDisputed takes the result of a lookup that has been applied, and evicts the routes that have kept it
// out for too long. The cluster was then restored, and will never reach their epochs.
func (c *routeCache) evictDisputed(shard *kvpb.Shard, now time.Time) (hasEvicted bool) {
	found := newRoute(shard)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	from := c.firstEndingAfter(found.start)
	to := from
	for ; to < len(c.routes) && c.routes[to].overlaps(found.span); to++ {
		r := *c.routes[to]
		isSameSpan := bytes.Equal(r.start, found.start) && bytes.Equal(r.end, found.end)
		switch {
		case r.hasEpochOf(found) && isSameSpan && slices.Equal(r.voters, found.voters):
			r.disputedAt = time.Time{}
		case r.disputedAt.IsZero():
			r.disputedAt = now
		case now.Sub(r.disputedAt) >= routeDispute:
			hasEvicted = true
		}
		c.routes[to] = &r
	}
	if hasEvicted {
		for _, r := range c.routes[from:to] {
			c.session.retire(r.writes)
		}
		c.routes = slices.Delete(c.routes, from, to)
	}
	return hasEvicted
}

func (c *routeCache) applyShard(shard *kvpb.Shard) {
	if shard.GetEpoch() == nil {
		return
	}
	fresh := newRoute(shard)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	from := c.firstEndingAfter(fresh.start)
	to := from
	for ; to < len(c.routes) && c.routes[to].overlaps(fresh.span); to++ {
		old := c.routes[to]
		isSameRange := old.shardID == fresh.shardID && old.version == fresh.version
		// A split or merge increases the version of every shard involved.
		if isSameRange && old.confVer >= fresh.confVer || !isSameRange && old.version >= fresh.version {
			return
		}
		if isSameRange {
			fresh.writes, fresh.lanes = old.writes, old.lanes
		}
		if old.shardID == fresh.shardID {
			fresh.term = old.term
		}
		// After a split, the leader is most likely on the same store. A wrong guess costs one redirect.
		if slices.Contains(fresh.voters, old.leader) && (fresh.leader == 0 || old.shardID == fresh.shardID) {
			fresh.leader = old.leader
		}
	}
	if fresh.writes == nil {
		fresh.writes, fresh.lanes = &shardWrites{span: fresh.span}, new(shardLanes)
		for _, old := range c.routes[from:to] {
			c.session.retire(old.writes)
		}
	}
	c.clock++
	fresh.lastUse = new(atomic.Uint64)
	fresh.lastUse.Store(c.clock)
	c.routes = slices.Replace(c.routes, from, to, fresh)
}

// shrink evicts the least recently used routes of a full cache. It is called before routes are added, so that
// the operations that have waited for those find them. An operation in flight keeps its route, and the session
// keeps its writes.
func (c *routeCache) shrink() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if len(c.routes) <= c.routesMax {
		return
	}
	byUse := slices.Clone(c.routes)
	slices.SortFunc(byUse, func(a, b *route) int { return cmp.Compare(a.lastUse.Load(), b.lastUse.Load()) })
	evicted := map[*route]bool{}
	for _, r := range byUse[:len(byUse)-c.routesMax+c.routesMax/evictedRoutesDivisor] {
		evicted[r] = true
		c.session.retire(r.writes)
	}
	c.routes = slices.DeleteFunc(c.routes, func(r *route) bool { return evicted[r] })
}

func (c *routeCache) applyRoute(r *kvpb.ShardRoute) {
	c.applyShard(r.GetShard())
	c.applyLeader(r.GetShard().GetShardId(), r.GetShard().GetStartKey(), r.GetLeaderStoreId(), r.GetTerm())
}

// applyLeader records a leader. A term has only one, so an update for the known term only fills a gap.
func (c *routeCache) applyLeader(shardID uint64, key []byte, leader, term uint64) {
	c.update(shardID, key, func(r route) *route {
		isNews := term > r.term || term == r.term && r.leader == 0
		if isNews && (leader == 0 || slices.Contains(r.voters, leader)) {
			r.leader, r.term = leader, term
		}
		return &r
	})
}

// invalidateLeader forgets the leader if it is this store, which has denied being the leader or has failed.
func (c *routeCache) invalidateLeader(shardID uint64, key []byte, storeID uint64) {
	c.update(shardID, key, func(r route) *route {
		if r.leader == storeID {
			r.leader = 0
		}
		return &r
	})
}

// evict removes a route whose range is wrong, unless a newer one has replaced it.
func (c *routeCache) evict(wrong *route, key []byte) {
	c.update(wrong.shardID, key, func(r route) *route {
		if r.version == wrong.version {
			return nil
		}
		return &r
	})
}

// update replaces the route of a shard that contains the key. If change returns nil, it removes the route.
func (c *routeCache) update(shardID uint64, key []byte, change func(route) *route) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	i := c.firstEndingAfter(key)
	if i == len(c.routes) || c.routes[i].shardID != shardID {
		return
	}
	if changed := change(*c.routes[i]); changed != nil {
		c.routes[i] = changed
		return
	}
	c.session.retire(c.routes[i].writes)
	c.routes = slices.Delete(c.routes, i, i+1)
}
