import { must } from '../../src/base/assert.js';
import type { EngineView, PackedPage } from '../../src/storage/engine.js';
import { openLoadersMax } from '../../src/storage/limits.js';
import { packedEnd } from '../../src/storage/packed_rows.js';
import { bytes, type Define, get, put, rejectsWith, scan } from './contract_support.js';
import {
  chunksOf,
  countSortedRows,
  ingestedRows,
  packedRow,
  sortedKey,
  sortedRows,
  sortedTarget,
  sortedValue,
} from './sorted_rows.js';

/** Tests packing rows from an engine and loading them into one. */
export function testPacking(test: Define): void {
  const source = { tag: 1, prefix: bytes('a/'), start: bytes('a/'), end: bytes('a0') };
  const target = { tag: 1, prefix: bytes('b/'), start: bytes('b/'), end: bytes('b0') };

  const packedAll = async (view: EngineView, limits: { limit: number; maxBytes: number; chunkBytes: number }) => {
    const chunks: Buffer[] = [];
    let rows = 0;
    for (let start: Buffer | null = source.start; start !== null;) {
      const { tag, prefix, end } = source;
      const page: PackedPage = await view.pack({ start, end, tag, skip: prefix.length, ...limits });
      for (const chunk of page.chunks) chunks.push(Buffer.from(chunk));
      rows += page.rows;
      start = page.next;
    }
    return [...chunks, packedEnd(rows)];
  };

  test('rows packed from a view load unchanged, with any page and chunk limits', async (t, f) => {
    const rows = Object.fromEntries(Array.from({ length: 500 }, (_, i) => [`a/${i}`, 'v'.repeat(i)]));
    await put(f.engine, { ...rows, a: 'before', a0: 'after' });
    const view = await f.engine.openView();
    await put(f.engine, { 'a/7': 'later', 'a/new': 'later' });
    for (const limits of [
      { limit: 10_000, maxBytes: 1 << 20, chunkBytes: 1 << 20 },
      { limit: 7, maxBytes: 1 << 20, chunkBytes: 100 },
      { limit: 10_000, maxBytes: 1_000, chunkBytes: 333 },
    ]) {
      const chunks = await packedAll(view, limits);
      t.ok(chunks.every((chunk) => chunk.length <= limits.chunkBytes));
      const loader = await f.engine.openLoader([target]);
      for (const chunk of chunks) void loader.write(chunk);
      t.equal(await loader.finish(), 500);
      const page = await scan(f.engine, { start: target.start, end: target.end });
      const wanted = Object.entries(rows).map(([key, value]) => [key.replace('a/', 'b/'), value] as const);
      t.strictSame(
        page.rows.map(({ key, value }) => [key.toString(), value.toString()]),
        wanted.sort(([a], [b]) => (a < b ? -1 : 1)),
      );
      const batch = f.engine.newBatch();
      batch.deleteRange(target.start, target.end);
      await f.engine.write(batch);
    }
    await view.close();
  });

  test('a read issued after a chunk sees its rows, and an earlier read does not', async (t, f) => {
    await put(f.engine, { 'a/k': 'new', 'b/k': 'old' });
    t.strictSame(await get(f.engine, 'b/k', 'b/none'), ['old', null]);
    const view = await f.engine.openView();
    const [chunk, end] = await packedAll(view, { limit: 10, maxBytes: 1 << 20, chunkBytes: 1 << 20 });
    await view.close();
    const loader = await f.engine.openLoader([target]);
    const before = get(f.engine, 'b/k');
    void loader.write(must(chunk, 'a chunk'));
    const after = get(f.engine, 'b/k');
    t.strictSame(await before, ['old']);
    t.strictSame(await after, ['new']);
    await loader.write(must(end, 'the end'));
    t.equal(await loader.finish(), 1);
    t.strictSame(await get(f.engine, 'b/k'), ['new']);
  });

  test('malformed bytes close their loader with a non-fatal corruption error', async (t, f) => {
    const loader = await f.engine.openLoader([target]);
    await rejectsWith(t, loader.write(Buffer.alloc(64, 0xff)), 'corruption');
    await rejectsWith(t, loader.write(packedEnd(0)), 'closed');
    const early = await f.engine.openLoader([target]);
    await rejectsWith(t, early.finish(), 'corruption');
    await put(f.engine, { a: '1' });
    t.strictSame(await get(f.engine, 'a'), ['1']);
  });

  test('a range can be deleted after loading a chunk that is malformed after its first row', async (t, f) => {
    await put(f.engine, { 'a/k': 'v' });
    const view = await f.engine.openView();
    const [chunk] = await packedAll(view, { limit: 10, maxBytes: 1 << 20, chunkBytes: 1 << 20 });
    await view.close();
    const loader = await f.engine.openLoader([target]);
    const malformed = Buffer.concat([must(chunk, 'a chunk'), Buffer.alloc(64, 0xff)]);
    await rejectsWith(t, loader.write(malformed), 'corruption');
    const batch = f.engine.newBatch();
    batch.deleteRange(target.start, target.end);
    await f.engine.write(batch);
    t.strictSame(await get(f.engine, 'a/k', 'b/k'), ['v', null]);
  });

  test('a large sorted load replaces deleted rows, and only earlier views miss it', async (t, { engine }) => {
    const count = ingestedRows(1_000);
    const old = engine.newBatch();
    for (let i = 0; i < 2 * count; i += 2) old.put(sortedKey(i), bytes('old'));
    await engine.write(old);
    const withOld = await engine.openView();
    const deletion = engine.newBatch();
    deletion.deleteRange(sortedTarget.start, sortedTarget.end);
    await engine.write(deletion);
    const empty = await engine.openView();
    const last = sortedKey(count - 1);
    // These reads leave the range in the value cache and in the empty spans.
    t.strictSame(await engine.getMany([last]), [null]);
    t.equal((await scan(engine, sortedTarget)).rows.length, 0);

    const loader = await engine.openLoader([source, sortedTarget]);
    const rows = [packedRow(source.tag, 'before', 'x'), ...sortedRows(count, 7), packedRow(source.tag, 'after', 'y')];
    for (const chunk of chunksOf(rows)) void loader.write(chunk);
    t.strictSame(await get(engine, 'a/before', 'a/after'), ['x', 'y']);
    await engine.getMany([last]);
    t.equal(await loader.finish(), count + 2);

    t.strictSame(await engine.getMany([last]), [sortedValue(count - 1, 7)]);
    const later = await engine.openView();
    t.equal(await countSortedRows(engine, 7), count);
    t.equal(await countSortedRows(later, 7), count);
    t.equal((await scan(engine, { ...sortedTarget, reverse: true })).rows.length, count);
    t.equal((await scan(empty, sortedTarget)).rows.length, 0);
    t.equal((await scan(withOld, sortedTarget)).rows.filter(({ value }) => value.length === 3).length, count);
    for (const view of [withOld, empty, later]) await view.close();
    let size = await engine.approximateSize(sortedTarget.start, sortedTarget.end);
    for (let i = 0; i < 30; i++) size = await engine.approximateSize(sortedTarget.start, sortedTarget.end);
    t.ok(Math.abs(size.keys - count) < count / 10, `${size.keys} keys are estimated, of ${count}`);
  });

  test('a large sorted load rejects a late row outside its range, and a missing count', async (t, { engine }) => {
    const rows = sortedRows(ingestedRows(300), 1);
    const target = { ...sortedTarget, end: sortedKey(rows.length - 1) };
    const loader = await engine.openLoader([target]);
    const writes = chunksOf(rows).map((chunk) => loader.write(chunk));
    await rejectsWith(t, Promise.all(writes), 'corruption');
    await loader.close();
    t.strictSame(await engine.getMany([target.end]), [null]);
    const deletion = engine.newBatch();
    deletion.deleteRange(target.start, target.end);
    await engine.write(deletion);
    const truncated = await engine.openLoader([sortedTarget]);
    await truncated.write(Buffer.concat(rows));
    await rejectsWith(t, truncated.finish(), 'corruption');
  });

  test('above openLoadersMax, a loader is rejected until another is finished or closed', async (t, f) => {
    const loaders = [];
    for (let i = 0; i < openLoadersMax; i++) loaders.push(await f.engine.openLoader([target]));
    await rejectsWith(t, f.engine.openLoader([target]), 'busy');
    await must(loaders.pop(), 'a loader').close();
    loaders.push(await f.engine.openLoader([target]));
    await must(loaders[0], 'a loader').write(packedEnd(0));
    await must(loaders.shift(), 'a loader').finish();
    loaders.push(await f.engine.openLoader([target]));
    for (const loader of loaders) await loader.close();
  });
}
