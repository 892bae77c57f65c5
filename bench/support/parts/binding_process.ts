import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { z } from 'zod';
import { assert } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { Engine, RangePage } from '../../../src/storage/engine.js';
import { bindingNames } from '../../../src/storage/rocksdb/load_binding.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { keyAfter } from '../../../src/model/encoded_key.js';
import { repeat } from '../drive.js';
import { ownCpuMs } from '../process_meters.js';

/* One run of bench/bindings.ts on a new database. Arguments: BINDING ROWS. Prints its figures as JSON. */

const binding = z.enum(bindingNames).parse(process.argv[2]);
const rows = Number(process.argv[3]);
const batchRows = 256;
const getKeys = 100;
const shortScanRows = 10;
const settleMs = 10;
const path = mkdtempSync(join(tmpdir(), 'binding-'));
const prng = new Prng(1);
const value = Buffer.alloc(256, 1);
const keyOf = (i: number): Buffer => Buffer.from(`d${String(i).padStart(28, '0')}`);
const randomKey = (): Buffer => keyOf(prng.int(0, rows - 1));
const all = { start: keyOf(0), end: keyOf(rows), limit: 1_000, maxBytes: 1 << 20, reverse: false };
const figures: Record<string, number> = {};

function open(): Promise<Engine> {
  return openRocksdbEngine({
    binding,
    path,
    onFatal: (error) => {
      throw error;
    },
  });
}

/** Records the wall-clock and CPU time per operation. CPU time covers all threads of the process. */
async function measure(name: string, operations: number, work: () => Promise<unknown>): Promise<void> {
  const [startMs, startCpuMs] = [performance.now(), ownCpuMs()];
  await work();
  figures[`${name}, CPU us`] = ((ownCpuMs() - startCpuMs) * 1e3) / operations;
  figures[`${name}, wall us`] = ((performance.now() - startMs) * 1e3) / operations;
}

async function readAll(scan: (start: Buffer) => Promise<RangePage>): Promise<number> {
  let count = 0;
  for (let start = all.start; ;) {
    const page = await scan(start);
    count += page.rows.length;
    if (!page.more) return count;
    start = keyAfter(page.rows.at(-1)?.key ?? start);
  }
}

let engine = await open();
const order = Array.from({ length: rows }, (_, i) => ({ i, rank: prng.int(0, 2 ** 30) }));
const keys = order.sort((a, b) => a.rank - b.rank).map(({ i }) => keyOf(i));
await measure('put', rows, () =>
  repeat(Math.ceil(rows / batchRows), 2, () => {
    const batch = engine.newBatch();
    for (const key of keys.splice(-batchRows)) batch.put(key, value);
    return engine.write(batch);
  }),
);
// Reopening moves all rows to table files, where most of a store's data is.
await engine.close();
engine = await open();
const multiGets = Math.ceil(rows / 2 / getKeys);
await measure('get', multiGets * getKeys, () =>
  repeat(multiGets, 2, async () => {
    const values = await engine.getMany(Array.from({ length: getKeys }, randomKey));
    assert(!values.includes(null), 'every key is found');
  }),
);
await measure('scanned row', rows, async () => {
  assert((await readAll((start) => engine.scan({ ...all, start }))) === rows, 'the scan returns every row');
});
const shortScans = Math.ceil(rows / 40);
await measure('short scan', shortScans, () =>
  repeat(shortScans, 16, () => engine.scan({ ...all, start: randomKey(), limit: shortScanRows })),
);
await measure('snapshot row', rows, async () => {
  const view = await engine.openView();
  assert((await readAll((start) => view.scan({ ...all, start }))) === rows, 'the view returns every row');
  await view.close();
});
let longestWaitMs = 0;
await measure('range deletion, row', rows, async () => {
  const timed = async (call: Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await call;
    longestWaitMs = Math.max(longestWaitMs, performance.now() - startMs);
  };
  const batch = engine.newBatch();
  batch.deleteRange(all.start, all.end);
  await timed(engine.write(batch));
  // The harper binding deletes the keys in the background. It has finished when its log stops growing.
  for (let before = -1, bytes = 0; bytes !== before;) {
    before = bytes;
    await timed(engine.getMany([all.end]));
    await setTimeout(settleMs);
    bytes = await engine.diskBytes();
  }
});
figures['range deletion, longest wait of a request, ms'] = longestWaitMs;
assert((await engine.scan(all)).rows.length === 0, 'the range is empty');
await engine.close();
rmSync(path, { recursive: true });
console.log(JSON.stringify(figures));
