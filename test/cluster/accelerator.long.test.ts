import { readdirSync, watch } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scrape } from '../../bench/support/prometheus_text.js';
import { must } from '../../src/base/assert.js';
import { connect } from '../../src/client/index.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { skip } from '../storage/accelerator/availability.js';
import { changeShard, clusterFor, eventually, leaderOf, reasonOf, shardId, storesOf } from './support.js';

const count = 1_500;
const valueOf = (i: number): string => `${i},`.padEnd(16_000, 'v');
const idOf = (store: ServerProcess): number => must(store.ready.storeId, 'a store id');

async function countStagedAsTables({ ready }: ServerProcess): Promise<number | undefined> {
  return (await scrape(must(ready.metrics, 'a metrics address'))).get('skerry_snapshots_staged_as_tables_total');
}

void t.test('stores with and without the accelerator exchange a shard, despite a crash', { skip }, async (t) => {
  const storeEnvironment = { SKERRY_STORE_ENGINE_ACCELERATOR: 'true' };
  const cluster = await clusterFor(t, { stores: 1, storeEnvironment });
  await cluster.createKeyspace('default', { shards: 1, replicas: 1 });
  const kv = await connect(cluster.connection);
  t.teardown(() => kv.close());
  for (let from = 0; from < count; from += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, i) => kv.set(['row', from + i], valueOf(from + i))));
  }
  const receiver = await cluster.addStore();
  storeEnvironment.SKERRY_STORE_ENGINE_ACCELERATOR = 'false';
  const plain = await cluster.addStore();
  storeEnvironment.SKERRY_STORE_ENGINE_ACCELERATOR = 'true';
  const reported = await eventually('all stores have reported', async () => {
    const flags = (await cluster.withAdmin((admin) => admin.listStores())).map(({ accelerated }) => accelerated);
    return flags.length === 3 && !flags.includes(undefined) ? flags : null;
  });
  t.strictSame(reported, [true, true, false]);

  const moveTo = async (store: ServerProcess): Promise<void> => {
    const toStoreId = idOf(store);
    await cluster.withAdmin((admin) =>
      changeShard(
        admin,
        'default',
        ([shard]) => shard,
        async (shard) => {
          if (storesOf(shard).join() === String(toStoreId)) return true;
          if (storesOf(shard).includes(toStoreId)) return null;
          const move = { shardId: shardId(shard), fromStoreId: leaderOf(shard), toStoreId, wait: false };
          await admin.moveReplica(move).catch((error: unknown) => {
            // A move ends if its target restarts slowly, and can be repeated only when that store is back.
            if (store !== receiver || reasonOf(error) !== 'STORE_NOT_UP') throw error;
          });
          return null;
        },
      ),
    );
    let intact = 0;
    for await (const { value } of kv.list({ prefix: ['row'], fullScan: true }))
      if (value === valueOf(parseInt(String(value)))) intact++;
    t.equal(intact, count, `store ${toStoreId} has all rows`);
  };
  await moveTo(plain);
  t.equal(await countStagedAsTables(plain), 0);

  // The receiver crashes while it installs table files, and restarts without the accelerator.
  const directory = join(cluster.dataDir, receiver.name, 'engine');
  const watcher = watch(directory);
  t.teardown(() => watcher.close());
  const restarted = new Promise<void>((resolve) => {
    watcher.on('change', (_, name) => {
      if (!String(name).endsWith('.incoming')) return;
      watcher.close();
      storeEnvironment.SKERRY_STORE_ENGINE_ACCELERATOR = 'false';
      resolve(receiver.kill().then(() => receiver.start()));
    });
  });
  await Promise.all([moveTo(receiver), restarted]);
  t.notOk(readdirSync(directory).some((name) => name.endsWith('.incoming')));
  t.strictSame(readdirSync(join(cluster.dataDir, receiver.name, 'staging')), []);
  // This store has the tombstones of its earlier replica.
  const first = must(cluster.stores[0], 'a store');
  await moveTo(first);
  t.equal(await countStagedAsTables(first), 1, 'the snapshot was staged as table files');
});
