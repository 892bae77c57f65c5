import type { sendUnaryData, ServerUnaryCall, ServerWritableStream } from '@grpc/grpc-js';
import { must } from '../../src/base/assert.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { PlacementClient } from '../../src/client/core/connections/placement_client.js';
import { wholeKeyspace } from '../../src/client/core/history/history_calls.js';
import { MemberList } from '../../src/gen/skerry/v1/members.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import * as wire from '../../src/gen/skerry/v1/placement.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import { startGrpcServer } from '../../src/net/transport/port/grpc_server.js';
import { RouteFeed } from '../../placement/leader/route_feed.js';
import { encodeRouteFrame } from '../../placement/leader/route_listing.js';
import { listRoutes } from '../../placement/services/route_pages.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { LeaderTable } from '../../placement/view/leader_table.js';
import { PacedWork } from '../../placement/paced_work.js';

export interface RouteServer {
  readonly address: string;
  /** The bytes of the messages with routes and stores that it has sent. */
  readonly sentBytes: () => number;
  close(): Promise<void>;
}

const keyAt = (position: number): Buffer => Buffer.from(`users/${String(position).padStart(12, '0')}`);

/**
 * Serves a modelled ordered keyspace with placement's own code for routes. Its first shard, which has the
 * keys below `users/`, is the first shard of the default keyspace of a real cluster with one store.
 */
export async function startRouteServer(addresses: string[], shards: number, stores: number): Promise<RouteServer> {
  const runtime = nodeRuntime();
  const deadlineMs = runtime.nowMs() + 3_600_000;
  const real = await PlacementClient.connect({ addresses, runtime, dial: dialGrpc(runtime) }, deadlineMs);
  const keyspace = await real.keyspace('default', deadlineMs);
  const { keyspaceId, name, partitioning } = keyspace;
  const page = await real.listRoutes(keyspaceId, wholeKeyspace, deadlineMs);
  const first = must(page.routes[0]?.shard, 'a shard');
  const [state, leaders] = [new ClusterState(), new LeaderTable()];
  state.keyspaces.put({ keyspaceId, name, partitioning, replicaCount: 3, initialShards: 1, phase: 'ready' });
  const { address } = must(page.stores[0], 'a store');
  for (let storeId = 1; storeId <= stores; storeId++) {
    const labels = [{ key: 'host', value: `host-${storeId}` }];
    state.stores.put({ storeId, address, labels, state: 'up', version: '', engine: '', directoryId: `${storeId}` });
  }
  for (let at = 0; at < shards; at++) {
    const shardId = first.shardId + 4 * at;
    const modelled = [0, 1, 2].map((replica) => ({
      replicaId: shardId + 1 + replica,
      storeId: 1 + ((at + replica) % stores),
      role: ReplicaRole.VOTER,
    }));
    const startKey = at === 0 ? Buffer.alloc(0) : keyAt(at);
    const endKey = at === shards - 1 ? Buffer.alloc(0) : keyAt(at + 1);
    const replicas = at === 0 ? first.replicas : modelled;
    state.shards.put({ ...first, shardId, startKey, endKey, replicas, epoch: must(first.epoch, 'an epoch') });
    const { replicaId, storeId } = must(replicas[0], 'a replica');
    leaders.set(shardId, { leaderReplicaId: replicaId, leaderStoreId: storeId, term: 6 });
  }
  const feed = new RouteFeed({
    runtime,
    paced: new PacedWork(runtime),
    state: () => state,
    leaders,
    memberList: () => MemberList.create(),
  });
  const service = wire.PlacementService;
  const info = await real.members.call(service.getClusterInfo, {}, { deadlineMs, repeatable: true });
  let sentBytes = 0;
  const count = (bytes: Buffer): Buffer => ((sentBytes += bytes.length), bytes);
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [
      {
        definition: {
          ...service,
          watchRoutes: {
            ...service.watchRoutes,
            responseSerialize: (frame: wire.WatchRoutesResponse) => count(encodeRouteFrame(frame)),
          },
          listRoutes: {
            ...service.listRoutes,
            responseSerialize: (reply: wire.ListRoutesResponse) => count(service.listRoutes.responseSerialize(reply)),
          },
        },
        implementation: {
          getClusterInfo: unary(() => ({ ...info, members: [], memberList: undefined })),
          getKeyspace: unary(() => ({ keyspace })),
          allocateIds: unary(async () => ({ firstId: await real.newSessionId(deadlineMs), count: 1 })),
          listRoutes: unary((request: wire.ListRoutesRequest) => listRoutes(state, leaders, request)),
          watchRoutes: (call: ServerWritableStream<wire.WatchRoutesRequest, wire.WatchRoutesResponse>) => {
            const watcher = must(feed.watch(keyspaceId, false, call, call.request.shardsMax), 'a watcher');
            call.on('drain', () => watcher.drained()).on('cancelled', () => watcher.close());
          },
        },
      },
    ],
  });
  const close = async (): Promise<void> => {
    feed.endAll();
    real.close();
    await server.close();
  };
  return { address: `127.0.0.1:${server.port}`, sentBytes: () => sentBytes, close };
}

function unary<Request>(respond: (request: Request) => object | Promise<object>) {
  return (call: ServerUnaryCall<Request, object>, callback: sendUnaryData<object>): void => {
    Promise.resolve(respond(call.request)).then((reply) => callback(null, reply), callback);
  };
}
