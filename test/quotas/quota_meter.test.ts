import t from 'tap';
import { dataRange } from '../../src/storage/keys.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { QuotaMeter } from '../../store/quotas/quota_meter.js';
import { none } from '../storage/contract_support.js';
import { testedBinding } from '../storage/tested_binding.js';
import { testDirectory } from '../support/test_directory.js';

type MeterOptions = ConstructorParameters<typeof QuotaMeter>[0];

t.test('the first size that a quota gets is counted, although a partial recount keeps the total', async (t) => {
  const engine = await openRocksdbEngine({
    binding: testedBinding,
    path: testDirectory(t),
    onFatal: (error) => t.error(error),
  });
  const shard = { shardId: 1, keyspaceId: 1, startKey: none, endKey: none };
  const { start, end } = dataRange(1, none, none);
  await engine.approximateSize(start, end);

  let bytes = 0;
  const batch = engine.newBatch();
  for (let i = 0; i < 12_000; i++) {
    const key = Buffer.concat([start, Buffer.from(String(i).padStart(5, '0'))]);
    const value = Buffer.alloc(i % 500 === 0 ? 350_000 : 5);
    batch.put(key, value);
    bytes += key.length + value.length;
  }
  await engine.write(batch);

  const reported: number[] = [];
  const limiter = { hasQuota: true };
  const meter = new QuotaMeter({
    engine,
    replicas: { machines: () => [{ shardId: 1, shard }].values(), group: () => ({ isLeader: () => true }) },
    limiters: { all: () => [limiter], find: () => limiter },
    measured: (_: number, size: { bytes: number }) => reported.push(size.bytes),
  } as unknown as MeterOptions);
  for (let i = 0; i < 20; i++) await meter.measure();
  await engine.close();
  t.strictSame([...new Set(reported)], [bytes]);
});
