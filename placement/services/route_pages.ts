import type { ShardRoute, Store } from '../../src/gen/skerry/v1/meta.js';
import type { ListRoutesRequest } from '../../src/gen/skerry/v1/placement.js';
import { shardsPerPageDefault, shardsPerPageMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardTable } from '../state/tables/shard_table.js';
import type { ShardRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import type { LeaderTable } from '../view/leader_table.js';
import { buildRoute, storeToWire } from '../calls/convert.js';

/** Returns one page of ListRoutes. @throws TypedFailure */
export function listRoutes(
  state: ClusterState,
  leaders: LeaderTable,
  request: ListRoutesRequest,
): { routes: ShardRoute[]; stores: Store[]; more: boolean } {
  if (request.keys.length > shardsPerPageMax) rejectArgument('keys', 'COUNT_OUT_OF_RANGE');
  let limit = request.limit === 0 ? shardsPerPageDefault : Math.min(request.limit, shardsPerPageMax);
  if (request.partialLimit > 0 && state.shards.countShards(request.keyspaceId) > limit)
    limit = Math.min(limit, request.partialLimit);
  const routes: ShardRoute[] = [];
  let more = false;
  for (const shard of selectShards(state.shards, request)) {
    more = routes.length === limit;
    if (more) break;
    routes.push(buildRoute(shard, leaders));
  }
  return { routes, stores: listStores(state, routes), more };
}

function* selectShards(
  table: ShardTable,
  { keyspaceId, startKey, endKey, keys }: ListRoutesRequest,
): Generator<ShardRecord> {
  if (keys.length === 0) yield* table.in(keyspaceId, startKey, endKey);
  let previous: ShardRecord | undefined;
  for (const key of keys) {
    const shard = table.at(keyspaceId, key);
    if (shard === undefined || shard === previous) continue;
    previous = shard;
    yield shard;
  }
}

/** The stores that hold the shards of these routes. */
export function listStores(state: ClusterState, routes: readonly ShardRoute[]): Store[] {
  const ids = new Set(routes.flatMap((route) => route.shard?.replicas.map((r) => r.storeId) ?? []));
  return [...ids].flatMap((id) => {
    const store = state.stores.get(id);
    return store === undefined ? [] : [storeToWire(store, state, null)];
  });
}
