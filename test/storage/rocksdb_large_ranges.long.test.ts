import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import type { Engine, RangePage, RangeScan } from '../../src/storage/engine.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { keyAfter } from '../../src/model/encoded_key.js';
import { testedBinding } from './tested_binding.js';

const count = 12_000;
const keyOf = (i: number): Buffer => Buffer.from(`k${String(i).padStart(6, '0')}`);

async function readAll(scan: (options: RangeScan) => Promise<RangePage>, reverse: boolean): Promise<string> {
  const rows: string[] = [];
  for (let options = { start: keyOf(0), end: keyOf(count), limit: 3_000, maxBytes: 1 << 20, reverse }; ;) {
    const page = await scan(options);
    for (const { key, value } of page.rows) rows.push(`${key.toString()}=${value.toString()}`);
    const last = page.rows.at(-1)?.key;
    if (!page.more || last === undefined) return (reverse ? rows.reverse() : rows).join();
    options = reverse ? { ...options, end: last } : { ...options, start: keyAfter(last) };
  }
}

// The harper binding deletes such ranges in the background. The checks directly follow the deletion.
void t.test('gets, scans, views and restarts see large ranges deleted, and later writes kept', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-ranges-'));
  const open = (): Promise<Engine> =>
    openRocksdbEngine({ binding: testedBinding, path, onFatal: (error) => t.threw(error) });
  let engine = await open();
  t.teardown(async () => {
    await engine.close();
    rmSync(path, { recursive: true });
  });
  const prng = new Prng(5);
  const model = Array<string | null>(count).fill(null);
  const shown = (): string =>
    model.flatMap((value, i) => (value === null ? [] : `${keyOf(i).toString()}=${value}`)).join();
  const put = (indexes: readonly number[], value: string): Promise<void> => {
    const batch = engine.newBatch();
    for (const i of indexes) batch.put(keyOf(i), Buffer.from((model[i] = value)));
    return engine.write(batch);
  };
  for (let round = 0; round < 6; round++) {
    await put([...model.keys()], `old${round}`);
    const [before, viewBefore] = [shown(), await engine.openView()];
    const [from, to] = [prng.int(0, 1_000), prng.int(count - 1_000, count)];
    const batch = engine.newBatch();
    batch.deleteRange(keyOf(from), keyOf(to));
    model.fill(null, from, to);
    const middle = prng.int(2_000, 9_000);
    const written = Promise.all([engine.write(batch), put([middle, middle + 700], 'new'), put([from], 'new')]);
    if (round % 3 === 2) {
      await Promise.all([written, engine.close()]);
      engine = await open();
    }
    const sample = [from, from + 1, middle, middle + 1, middle + 701, to - 1, Math.min(to, count - 1)];
    const [view, values, forwards, backwards] = await Promise.all([
      engine.openView(),
      engine.getMany(sample.map(keyOf)),
      readAll((options) => engine.scan(options), false),
      readAll((options) => engine.scan(options), true),
      written,
    ]);
    const after = shown();
    t.strictSame(
      values.map((value) => value?.toString() ?? null),
      sample.map((i) => model[i]),
    );
    t.ok(forwards === after && backwards === after, 'scans');
    await put([middle + 1, to - 1], 'later');
    t.ok((await readAll((options) => view.scan(options), false)) === after, 'a view opened after the deletion');
    if (round % 3 !== 2) {
      t.ok((await readAll((options) => viewBefore.scan(options), false)) === before, 'a view opened before it');
    }
    await Promise.all([view.close(), viewBefore.close()]);
  }
});
