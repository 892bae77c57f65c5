package skerry

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"skerry/internal/pb/kvpb"
)

// keyspace keeps the routes of one keyspace current. If the keyspace is dropped and another one with its name
// is created, the client replaces this object.
type keyspace struct {
	routeCache
	id      uint32
	isHash  bool
	client  *Client
	ctx     context.Context
	close   context.CancelFunc
	lookups lookupQueue
	// isOnDemand is set while placement does not push the changes of routes.
	isOnDemand atomic.Bool
	// problem is the error of the latest lookup, or nil.
	problem atomic.Pointer[Error]
	// isDropped is set when a placement member has denied that the keyspace exists.
	isDropped atomic.Bool
}

// lookUpKeyspace prefers the response of a quorum, because a member that lags may still know a dropped keyspace.
func (c *Client) lookUpKeyspace(ctx context.Context) (*kvpb.GetKeyspaceResponse, *Error) {
	var unconfirmed, confirmed kvpb.GetKeyspaceResponse
	request := &kvpb.GetKeyspaceRequest{ClusterId: c.clusterID, Name: c.config.Keyspace}
	if e := c.placement.call(ctx, "GetKeyspace", request, &unconfirmed); e != nil {
		return nil, e
	}
	responder, _ := c.placement.current()
	timeout := confirmedLookupMax
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request.Linearizable = new(true)
	if e := c.placement.call(ctx, "GetKeyspace", request, &confirmed); e == nil || e.Code != ErrPlacementUnavailable {
		return &confirmed, e
	}
	c.placement.returnTo(responder)
	return &unconfirmed, nil
}

// openKeyspace finds the keyspace by its name. It returns known if that is still the one.
func (c *Client) openKeyspace(ctx context.Context, known *keyspace) (*keyspace, *Error) {
	response, e := c.lookUpKeyspace(ctx)
	if e != nil {
		return nil, e
	}
	id := response.GetKeyspace().GetKeyspaceId()
	if known != nil && known.id == id {
		// A member that is behind may deny a keyspace that was just created.
		known.isDropped.Store(false)
		return known, nil
	}
	k := &keyspace{session: &c.session, routesMax: c.config.MaxCachedRoutes, id: id, client: c}
	k.lookups.isDue = make(chan struct{}, 1)
	k.isHash = response.GetKeyspace().GetPartitioning() == kvpb.Partitioning_PARTITIONING_HASH
	if _, e := k.listRoutes(ctx, &kvpb.ListRoutesRequest{Limit: k.listedShardsMax(), PartialLimit: initialRoutesMax}); e != nil {
		return nil, e
	}
	k.ctx, k.close = context.WithCancel(c.ctx)
	if !c.keyspace.CompareAndSwap(known, k) {
		k.close()
		return c.keyspace.Load(), nil
	}
	if known != nil {
		known.close()
	}
	go k.watchRoutes()
	go k.serveLookups()
	return k, nil
}

// listedShardsMax returns the number of shards up to which the client has all routes.
func (k *keyspace) listedShardsMax() uint32 { return uint32(min(listedShardsMax, k.routesMax)) }

// hashBytes is the room that an operation leaves before its key.
const hashBytes = 2

// sortKey returns the key as the shards order it. buffer has the user key after hashBytes free bytes.
func (k *keyspace) sortKey(buffer []byte) []byte {
	if !k.isHash {
		return buffer[hashBytes:]
	}
	binary.BigEndian.PutUint16(buffer, hashKey(buffer[hashBytes:]))
	return buffer
}

func (k *keyspace) applyRoutes(routes []*kvpb.ShardRoute, stores []*kvpb.Store) {
	k.client.stores.learn(stores)
	for _, route := range routes {
		k.applyRoute(route)
	}
}

// watchRoutes follows the changes of the routes, at one placement member after another.
func (k *keyspace) watchRoutes() {
	placement := k.client.placement
	for retries := 0; k.ctx.Err() == nil; retries++ {
		member, _ := placement.current()
		hasDelivered, retryAfter := k.watchRoutesAt(member)
		if hasDelivered {
			retries = 0
		}
		placement.leave(member)
		sleep(k.ctx, nil, max(backoffDelay(retries), retryAfter))
	}
}

// watchRoutesAt returns when the stream fails, and says whether it delivered anything. The failure itself needs
// no report: an operation that lacks a route requests a lookup, and reports the error of that.
func (k *keyspace) watchRoutesAt(member *server) (hasDelivered bool, retryAfter time.Duration) {
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()
	conn, err := member.connect(ctx, time.Now().Add(connectTimeout))
	if err != nil {
		return false, 0
	}
	request := &kvpb.WatchRoutesRequest{ClusterId: k.client.clusterID, KeyspaceId: k.id, ShardsMax: new(k.listedShardsMax())}
	stream, err := conn.openStream(ctx, placementService+"WatchRoutes", request, false)
	if err != nil {
		return false, 0
	}
	for ; ; hasDelivered = true {
		var update kvpb.WatchRoutesResponse
		if stream.RecvMsg(&update) != nil || update.Error != nil {
			if update.Error.GetKeyspaceNotFound() != nil {
				k.isDropped.Store(true)
			}
			if update.Error.GetServerIsBusy() != nil {
				k.isOnDemand.Store(true)
			}
			return hasDelivered, retryHint(update.Error)
		}
		k.client.placement.learn(update.MemberList)
		k.shrink()
		k.applyRoutes(update.Routes, update.Stores)
		if update.InitialDone {
			k.isOnDemand.Store(update.GetOnDemand())
		}
	}
}
