import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import type { AdminClient, KeyspacePolicy } from '../../src/client/index.js';
import { clusterFor, eventually, isSettled, shardId, shardsOf, storesOf } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';
import { SkerryCommand } from './support/command.js';
import { buildRelease, importEntry, requiresRelease } from './support/releases.js';

/**
 * 50163e2a began to reject requests that 92f21a8c had accepted. The programs of each release must get the same
 * results from the current servers as from their own.
 */

const regions = ['eu', 'eu', 'eu', 'us'];
const usStoreId = 4;
const eu = [{ key: 'region', values: ['eu'] }];
const us = [{ key: 'region', values: ['us'] }];
const inEu: KeyspacePolicy = { voters: 1, votersOn: eu, spread: '', spreadOver: 0, leaderOn: [], learners: [] };
const withLearner: KeyspacePolicy = { ...inEu, learners: [{ count: 1, on: us }] };
const ledInUs: KeyspacePolicy = { ...inEu, voters: 2, votersOn: [], leaderOn: us };

interface Clients {
  readonly admin: AdminClient;
  readonly command: SkerryCommand;
}

interface Target extends Clients {
  readonly keyspace: string;
  readonly shardId: number;
  /** A store in eu that has a voter of the shard. */
  readonly euStoreId: number;
}

interface Request {
  readonly name: string;
  readonly policy: KeyspacePolicy;
  /** The error with which 50163e2a rejects the request. */
  readonly rejection: RegExp;
  send(target: Target): Promise<unknown>;
}

const requests: readonly Request[] = [
  {
    name: 'a move out of the region',
    policy: inEu,
    rejection: /placement would undo/,
    send: ({ admin, shardId, euStoreId }) =>
      admin.moveReplica({ shardId, fromStoreId: euStoreId, toStoreId: usStoreId, wait: true }),
  },
  {
    name: 'the same move with the command',
    policy: inEu,
    rejection: /placement would undo/,
    send: ({ command, shardId, euStoreId }) =>
      command.text(`shard move-replica ${shardId} --from ${euStoreId} --to ${usStoreId}`),
  },
  {
    name: 'a new voter outside the region',
    policy: inEu,
    rejection: /placement would undo/,
    send: ({ admin, shardId }) => admin.addReplica({ shardId, storeId: usStoreId, wait: true }),
  },
  {
    name: "the removal of the policy's learner",
    policy: withLearner,
    rejection: /placement would undo/,
    send: ({ admin, shardId }) => admin.removeReplica({ shardId, storeId: usStoreId, wait: true }),
  },
  {
    name: 'the promotion of a learner outside the region',
    policy: withLearner,
    rejection: /placement would undo/,
    send: ({ admin, shardId }) => admin.promoteLearner({ shardId, storeId: usStoreId, wait: true }),
  },
  {
    name: 'a transfer away from the preferred leader',
    policy: ledInUs,
    rejection: /placement would undo/,
    send: ({ admin, shardId, euStoreId }) => admin.transferLeader({ shardId, storeId: euStoreId, wait: true }),
  },
  {
    name: 'a policy whose rules contradict each other',
    policy: inEu,
    rejection: /contradict each other/,
    send: ({ admin, keyspace }) => admin.setKeyspacePolicy(keyspace, { ...inEu, leaderOn: us }),
  },
  {
    name: 'a range that contradicts an inherited rule',
    policy: ledInUs,
    rejection: /contradict each other/,
    send: ({ admin, keyspace }) =>
      admin.setKeyspacePolicy(keyspace, { ...ledInUs, ranges: [{ prefix: 'eu/', votersOn: eu }] }),
  },
];

async function startCluster(t: Test, clientRoot: string, serverRoot: string): Promise<Clients> {
  const storeFlags = (number: number): string[] => ['--labels', `host=h${number},region=${regions[number - 1] ?? ''}`];
  // Only the requests and the policies change the shards.
  const placementFlags = ['--shards-per-store', '0', '--balance', 'false'];
  const cluster = await clusterFor(t, { stores: regions.length, storeFlags, placementFlags, root: () => serverRoot });
  const library = await importEntry(clientRoot);
  const admin = await library.AdminClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  return { admin, command: new SkerryCommand(clientRoot, cluster.environment) };
}

async function createTarget(clients: Clients, keyspace: string, policy: KeyspacePolicy): Promise<Target> {
  await clients.admin.createKeyspace(keyspace, { policy, wait: true });
  const shard = await eventually('the shard has all its replicas', async () => {
    const settled = (await shardsOf(clients.admin, keyspace)).filter(isSettled);
    return settled.find((one) => storesOf(one).length === policy.voters + policy.learners.length) ?? null;
  });
  return { ...clients, keyspace, shardId: shardId(shard), euStoreId: must(storesOf(shard)[0], 'a store') };
}

for (const release of ['92f21a8c', '50163e2a'] as const) {
  for (const servers of ['its own', 'the current'] as const) {
    t.test(`the client of ${release} with ${servers} servers`, requiresRelease(release), async (t) => {
      const released = await buildRelease(release);
      const clients = await startCluster(t, released, servers === 'its own' ? released : packageRoot);
      for (const [at, request] of requests.entries()) {
        const target = await createTarget(clients, `keyspace-${at}`, request.policy);
        if (release === '92f21a8c') await t.resolves(request.send(target), request.name);
        else await assertRejects(t, request.send(target), request.rejection, request.name);
        await clients.admin.dropKeyspace(target.keyspace);
      }
    });
  }
}

t.test('the programs of 92f21a8c restore a policy, and drain its stores', requiresRelease('92f21a8c'), async (t) => {
  const clients = await startCluster(t, await buildRelease('92f21a8c'), packageRoot);
  const { admin, command, keyspace } = await createTarget(clients, 'orders', ledInUs);
  const backup = join(testDirectory(t), 'backup');
  await command.text(['backup', 'create', '--keyspace', keyspace, '--to', backup]);
  await admin.dropKeyspace(keyspace);
  await command.text(['backup', 'restore', '--from', backup, '--policies']);
  t.strictSame((await admin.getKeyspacePolicy(keyspace)).leaderOn, us);

  await t.resolves(command.text(`store drain ${usStoreId} --dry-run`));
  await t.resolves(command.text(`store drain ${usStoreId} --wait`), "the leader's only location is drained");
});
