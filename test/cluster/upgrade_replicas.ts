import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import type { ShardStatus } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { SkerryCommand } from '../compat/support/command.js';
import { assertRejects } from '../support/assertions.js';
import { changeShard, eventually, shardId, shardsOf, storesOf } from './support.js';

const keyspace = 'manual';
const startOf = ({ route }: ShardStatus): string => Buffer.from(route?.shard?.startKey ?? []).toString();

/**
 * Adds a voter to one shard and a learner to another, on three stores of a release without overrides. Returns
 * the checks for the later stages of its upgrade.
 */
export async function changeReplicasManually(t: Test, cluster: LocalCluster, releasedRoot: string) {
  await cluster.createKeyspace(keyspace, { splitKeys: ['m'], replicas: 2 });
  const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  const change = <T>(start: string, act: (shard: ShardStatus) => Promise<T>): Promise<T> =>
    changeShard(admin, keyspace, (shards) => shards.find((shard) => startOf(shard) === start), act);
  const add = (start: string, learner: boolean): Promise<number> =>
    change(start, async (shard) => {
      const storeId = must(
        [1, 2, 3].find((id) => !storesOf(shard).includes(id)),
        'a free store',
      );
      await admin.addReplica({ shardId: shardId(shard), storeId, learner, wait: true });
      return storeId;
    });
  await add('', false);
  const learnerStoreId = await add('m', true);
  const policy = { ...(await admin.getKeyspacePolicy(keyspace)), ranges: [{ prefix: 'a', voters: 3 }] };
  const tooLow = { code: 'FAILED_PRECONDITION', details: { reason: 'VERSION_TOO_LOW' } };
  await assertRejects(t, admin.setKeyspacePolicy(keyspace, policy), tooLow, 'old members get no ranges to drop');

  const listOverrides = async (): Promise<unknown> =>
    (await admin.listReplicaOverrides(keyspace)).map(({ voters, learnerStoreIds }) => [voters, learnerStoreIds]);
  const untilReplicas = (expected: string): Promise<true> =>
    eventually(`the shards have the replicas ${expected}`, async () => {
      const shards = (await shardsOf(admin, keyspace)).sort((a, b) => startOf(a).localeCompare(startOf(b)));
      const roles = shards.map(({ route }) =>
        (route?.shard?.replicas ?? [])
          .map(({ role }) => (role === ReplicaRole.VOTER ? 'v' : 'l'))
          .sort()
          .join(''),
      );
      return roles.join(' ') === expected ? true : null;
    });
  return {
    checkBeforeActivation: async (): Promise<void> => {
      await assertRejects(t, admin.setKeyspacePolicy(keyspace, policy), tooLow);
      await assertRejects(t, admin.removeReplicaOverrides(keyspace, { all: true }), tooLow);
      await untilReplicas('vvv lvv');
    },
    checkAfterActivation: async (): Promise<void> => {
      t.strictSame(
        await listOverrides(),
        [
          [3, []],
          [0, [learnerStoreId]],
        ],
        'the manual changes have become overrides',
      );
      for (const [start, splitKey] of [
        ['', 'f'],
        ['m', 't'],
      ] as const)
        await change(start, (shard) => admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }));
      await untilReplicas('vvv vvv lvv lvv');
      await admin.setKeyspacePolicy(keyspace, policy);
      const file = join(cluster.dataDir, 'policy.yaml');
      writeFileSync(file, 'voters: 2\n');
      const output = await new SkerryCommand(releasedRoot, cluster.environment).text(
        `keyspace policy set ${keyspace} --file ${file}`,
      );
      t.match(output, /1 range is kept/, 'the released command does not drop ranges');
      t.equal((await admin.getKeyspacePolicy(keyspace)).ranges?.length, 1);
      await untilReplicas('vvv vvv vvv vvv lvv lvv');
    },
  };
}
