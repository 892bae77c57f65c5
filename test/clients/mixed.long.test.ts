import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import type { AdminClient, ShardInfo } from '../../src/client/index.js';
import {
  changeShard,
  clusterFor,
  eventually,
  isSettled,
  leaderOf,
  shardId,
  shardsOf,
  storesOf,
} from '../cluster/support.js';
import { skipWithoutGo } from './go_toolchain.js';
import { MixedLoad } from './mixed_load.js';
import { skipWithoutPython } from './python_toolchain.js';
import { startWorkers } from './workers.js';

const options = { skip: skipWithoutGo || skipWithoutPython };

/** The range of hashes that a shard covers. */
function hashesOf({ route }: ShardInfo): { start: number; end: number } {
  const read = (bound: Uint8Array | undefined, open: number): number =>
    bound === undefined || bound.length === 0 ? open : Buffer.from(bound).readUInt16BE(0);
  return { start: read(route?.shard?.startKey, 0), end: read(route?.shard?.endKey, 0x10000) };
}

async function splitWidestShard(admin: AdminClient): Promise<void> {
  const width = (shard: ShardInfo): number => hashesOf(shard).end - hashesOf(shard).start;
  const widest = (shards: readonly ShardInfo[]): ShardInfo | undefined =>
    shards.toSorted((a, b) => width(b) - width(a))[0];
  await changeShard(admin, 'default', widest, (shard) => {
    const splitKey = Buffer.alloc(2);
    splitKey.writeUInt16BE(hashesOf(shard).start + width(shard) / 2);
    return admin.splitShard({ shardId: shardId(shard), splitKey, wait: true });
  });
}

/** Moves the leader's replica, which is the hardest case. */
async function moveShard(admin: AdminClient, storeIds: readonly number[], round: number): Promise<void> {
  const select = (shards: readonly ShardInfo[]): ShardInfo | undefined => shards[round % shards.length];
  await changeShard(admin, 'default', select, (shard) => {
    const toStoreId = storeIds.find((id) => !storesOf(shard).includes(id)) ?? 0;
    return admin.moveReplica({ shardId: shardId(shard), fromStoreId: leaderOf(shard), toStoreId, wait: true });
  });
}

t.test('Go, Python and JavaScript share keys and a lock while stores fail and shards change', options, async (t) => {
  const cluster = await clusterFor(t, { stores: 4, placementFlags: ['--balance', 'false'] });
  await cluster.withAdmin((admin) => admin.createKeyspace('default', { shards: 2, wait: true }));
  const storeIds = cluster.stores.map(({ ready }) => must(ready.storeId, 'a store id'));
  const workers = await startWorkers(cluster, packageRoot);
  const load = new MixedLoad(workers);
  try {
    await load.advance(t, 'in a healthy cluster');
    await cluster.withAdmin(async (admin) => {
      // Every store fails once, so each client loses the store that serves its Gateway calls.
      for (const [round, store] of cluster.stores.entries()) {
        await load.during(() => splitWidestShard(admin));
        await moveShard(admin, storeIds, round);
        await load.during(() => store.kill());
        await load.advance(t, `while ${store.name} is dead`);
        await store.start();
      }
      const [leading] = (await shardsOf(admin, 'default')).filter(isSettled).map(leaderOf);
      const frozen = must(cluster.stores[storeIds.indexOf(leading ?? 0)], 'a store that leads a shard');
      await load.during(() => frozen.kill('SIGSTOP'));
      try {
        await load.advance(t, `while ${frozen.name} is frozen`);
      } finally {
        await frozen.kill('SIGCONT');
      }
      await load.advance(t, 'after it has continued');
      await eventually('the shards have split', async () => (await shardsOf(admin, 'default')).length === 6 || null);
    });
    await load.finish(t);
  } finally {
    await load.stop();
    await Promise.all(workers.map((worker) => worker.close()));
  }
});
