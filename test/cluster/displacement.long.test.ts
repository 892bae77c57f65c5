import t from 'tap';
import { scrape } from '../../bench/support/prometheus_text.js';
import { must } from '../../src/base/assert.js';
import { connect } from '../../src/client/index.js';
import { skip } from '../storage/accelerator/availability.js';
import { clusterFor, eventually, reasonOf, retryUntilDone, shardId } from './support.js';

/** Each half gets enough rows for its snapshot to be staged as table files. */
const rowsPerHalf = 400;
const valueOf = (key: string): string => `${key},`.padEnd(16_000, 'v');
const keysOf = (half: string): string[] => Array.from({ length: rowsPerHalf }, (_, i) => `${half}${i}`);

void t.test('a store that has missed a split gets both halves as table files, in turn', { skip }, async (t) => {
  const storeEnvironment = { SKERRY_STORE_ENGINE_ACCELERATOR: 'true' };
  const cluster = await clusterFor(t, { stores: 3, storeEnvironment, placementFlags: ['--balance', 'false'] });
  await cluster.createKeyspace('default', { splitKeys: [], replicas: 3 });
  const spare = await cluster.addStore();
  const storeAt = (at: number) => must(cluster.stores[at], 'a store');
  const [first, second, absent] = [storeAt(0), storeAt(1), storeAt(2)];
  const kv = await connect(cluster.connection);
  t.teardown(() => kv.close());
  for (const half of ['a', 'z']) await Promise.all(keysOf(half).map((key) => kv.set(key, valueOf(key))));

  await absent.kill();
  await cluster.withAdmin(async (admin) => {
    for await (const shard of admin.listShards('default')) {
      const request = { shardId: shardId(shard), wait: true };
      await retryUntilDone('the split', () => admin.splitShard({ ...request, splitKey: 'm' }));
      const [fromStoreId = 0, toStoreId = 0] = [second, spare].map(({ ready }) => ready.storeId);
      await retryUntilDone('the move', () => admin.moveReplica({ ...request, fromStoreId, toStoreId }));
      return;
    }
  });
  await kv.set('z', 'after the split');
  await Promise.all([first.kill(), spare.kill()]);
  await absent.start();

  const checkHalf = async (half: string): Promise<void> => {
    await eventually(`the half with the key ${half} serves`, () =>
      kv.set(half, 'served').catch((error: unknown) => {
        if (reasonOf(error) === null) throw error;
        return null;
      }),
    );
    const read = (key: string) => kv.get(key).then(({ value }) => value === valueOf(key));
    t.notOk((await Promise.all(keysOf(half).map(read))).includes(false));
    const metrics = await scrape(must(absent.ready.metrics, 'a metrics address'));
    t.equal(metrics.get('skerry_snapshots_staged_as_tables_total'), 1, 'one since the last start');
  };
  await checkHalf('z');
  await absent.kill();
  await Promise.all([absent.start(), spare.start()]);
  await checkHalf('a');
});
