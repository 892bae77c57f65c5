import { deepStrictEqual as same } from 'node:assert/strict';
import type { ShardInfo } from '../../../src/client/index.js';
import { must } from '../../../src/base/assert.js';
import { changeShard, shardId, storesOf } from '../../cluster/support.js';
import type { Fixture } from './cluster_user.js';

const keyspace = 'manual';
const startOf = ({ route }: ShardInfo): string => Buffer.from(route?.shard?.startKey ?? []).toString();

/** Below cluster version 10, placement recorded these changes as shard targets. It needs three stores. */
export const manualReplicaFixture: Fixture = {
  name: 'a voter and a learner that were added by hand become overrides',
  notInBackup: true,
  async create(user) {
    await user.createKeyspace(keyspace, '--split-key', 'm', '--replicas', '2');
    const admin = await user.admin();
    const add = (start: string, learner: boolean): Promise<number> =>
      changeShard(
        admin,
        keyspace,
        (shards) => shards.find((shard) => startOf(shard) === start),
        async (shard) => {
          const storeId = must(
            [1, 2, 3].find((id) => !storesOf(shard).includes(id)),
            'a free store',
          );
          await admin.addReplica({ shardId: shardId(shard), storeId, learner, wait: true });
          return storeId;
        },
      );
    await add('', false);
    const learnerStoreId = await add('m', true);
    return async (user) => {
      const overrides = await (await user.admin()).listReplicaOverrides(keyspace);
      same(
        overrides.map(({ voters, learnerStoreIds }) => [voters, learnerStoreIds]),
        [
          [3, []],
          [0, [learnerStoreId]],
        ],
      );
    };
  },
};
