import t from 'tap';
import type { RangeScan, RangeSize } from '../../../src/storage/engine.js';
import { dataKey } from '../../../src/storage/keys.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { Partitioning, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { splitPageBytesMax } from '../../../store/limits.js';
import { MiddleKeyFinder } from '../../../store/shard/middle_key.js';

const shard = Shard.create({ shardId: 1, keyspaceId: 1, partitioning: Partitioning.RANGE });
const rows = 20_000;

/** A shard whose keys are the numbers below `count`, and whose size estimate can be overridden. */
async function shardWith(count: number, estimate: Partial<RangeSize> = {}) {
  const engine = new MemoryEngine();
  const batch = engine.newBatch();
  for (let i = 0; i < count; i++) batch.put(dataKey(1, Buffer.from(String(i).padStart(6, '0'))), Buffer.from('v'));
  await engine.write(batch);
  const pages: number[] = [];
  const finder = new MiddleKeyFinder({
    approximateSize: async (start, end) => ({ ...(await engine.approximateSize(start, end)), ...estimate }),
    scan: async (options: RangeScan) => {
      const page = await engine.scan(options);
      pages.push(page.rows.length);
      return page;
    },
  });
  const find = async () => Number((await finder.find(shard))?.toString());
  return { finder, find, pages, rowsRead: () => pages.reduce((sum, page) => sum + page, 0) };
}

t.test('repeated commands share one search, which reads only the first half of the shard', async (t) => {
  const { find, rowsRead } = await shardWith(rows);
  t.strictSame(await Promise.all([find(), find(), find()]), [rows / 2, rows / 2, rows / 2]);
  t.ok(rowsRead() < 0.7 * rows, `${rowsRead()} rows were read`);
  const before = rowsRead();
  await find();
  t.equal(rowsRead(), 2 * before, 'a finished search is not reused, because the keys may have changed');
});

t.test('the median is found if the estimate is partial or far too high', async (t) => {
  for (const estimate of [{ keys: rows / 4, complete: false }, { keys: 3 * rows }]) {
    const { find } = await shardWith(rows, estimate);
    t.ok(Math.abs((await find()) - rows / 2) <= 8);
  }
});

t.test('a shard of large values is read in short pages', async (t) => {
  const { find, pages } = await shardWith(100, { bytes: (100 * splitPageBytesMax) / 8 });
  t.equal(await find(), 50);
  t.ok(Math.max(...pages) <= 9);
});

t.test('an empty shard has no split key', async (t) => {
  const { finder } = await shardWith(0);
  t.equal(await finder.find(shard), null);
});

t.test("the engine's estimate of the middle replaces the scan, unless it covers little of the shard", async (t) => {
  const middle = dataKey(1, Buffer.from('009000x'));
  const estimated = await shardWith(rows, { middle });
  t.equal(await estimated.find(), 9_001, 'the split key is the key of a row');
  t.equal(estimated.rowsRead(), 1);
  for (const estimate of [{ middle, complete: false }, { middle: dataKey(1, Buffer.from('z')) }]) {
    const { find } = await shardWith(rows, estimate);
    t.ok(Math.abs((await find()) - rows / 2) <= 8);
  }
});
