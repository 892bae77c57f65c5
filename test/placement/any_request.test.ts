import type { ServiceDefinition } from '@grpc/grpc-js';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { AccessService } from '../../src/gen/skerry/v1/access.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { MetadataService } from '../../src/gen/skerry/v1/metadata.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import { RpcError } from '../../src/net/rpc/channel.js';
import { SimWorld } from '../client/support/sim_world.js';
import { MessageMaker } from '../fuzz/message_maker.js';
import { keyspaceName } from '../sim/workload.js';

const services: readonly ServiceDefinition[] = [
  AccessService,
  AdminService,
  MembersService,
  MetadataService,
  PlacementService,
  RecoverService,
];
/** These calls would remove the objects that the other calls need. */
const leftOut = ['Access/Change', 'Members/Add', 'Members/Remove', 'Admin/DropKeyspace'];
const calls = 1_000;

/** The test fails if a process exits on a fatal error. */
t.test('placement responds to arbitrary requests, and neither it nor a store crashes', async (t) => {
  const world = await SimWorld.start({});
  const { cluster } = world;
  const shardIds = world.shardIds();
  const maker = new MessageMaker(new Prng(5), {
    clusterId: [must(cluster.placementLeader(), 'a leader').state.clusterId],
    keyspaceId: [0, 1, 1, 1, 2 ** 32 - 1],
    shardId: [0, ...shardIds, ...shardIds],
    targetShardId: shardIds,
    storeId: [0, 1, 2, 3],
    keyspace: ['', keyspaceName, keyspaceName],
  });
  const dial = cluster.net.rpc.dial('client', world.newProcess());
  const channel = dial(must(cluster.environment.placementAddresses[0], 'a member'));
  const methods = services.flatMap((service) => Object.values(service));
  for (let call = 0; call < calls; call++) {
    const { path, requestStream, responseStream } = maker.pick(methods);
    if (requestStream || responseStream || leftOut.some((one) => path.endsWith(one))) continue;
    const method = { path, requestSerialize: (bytes: Buffer) => bytes, responseDeserialize: (): unknown => null };
    const reply = channel.unary(method, maker.request(path), { timeoutMs: 1_000 }).catch((error: unknown) => error);
    const answer = await world.resolve(reply);
    // Some calls wait for stores.
    if (answer instanceof RpcError && answer.failure !== 'deadline') t.fail(`${path}: ${answer.message}`);
  }
  // Give the stores time to process the changes to their shards.
  await world.clock.advance(10_000);
  t.equal(cluster.running().length, 3);
});
