import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { decodeRowsResult } from '../../../src/net/wire/read_codec.js';
import { EmptySpans } from '../../../src/storage/empty_spans.js';
import { encodePage, scanEncoded } from '../../../src/storage/encoded_page.js';
import type { Engine } from '../../../src/storage/engine.js';
import { dataKey, dataRange } from '../../../src/storage/keys.js';
import { scanCheckpointStride } from '../../../src/storage/limits.js';
import { packPage, toEncodedReply, unpackPage } from '../../../src/storage/rocksdb/rocksdb_protocol.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';
import { all, bytes, none, rejectsWith, scan } from '../contract_support.js';
import { openRocksdbFixture } from '../rocksdb_fixture.js';
import { loadTestedBinding } from '../tested_binding.js';
import { skip } from './availability.js';

const key = (i: number): Buffer => dataKey(1, bytes(String(i).padStart(6, '0')));
const everything = { ...all(dataRange(1, none, none)), userKeyAt: 5 };

async function open(t: Test): ReturnType<typeof openRocksdbFixture> {
  const fixture = await openRocksdbFixture(true);
  t.teardown(() => fixture.dispose(false));
  return fixture;
}

async function fill(engine: Engine, count: number, value: (i: number) => Buffer): Promise<void> {
  const batch = engine.newBatch();
  for (let i = 0; i < count; i++) batch.put(key(i), value(i));
  await engine.write(batch);
}

void t.test('pages have the same bytes as those of the JavaScript code', { skip }, async (t) => {
  const prng = new Prng(3);
  const fixture = await open(t);
  // The lengths lie around those at which a varint grows.
  const length = (): number => must([0, 1, 110, 120, 127, 128, 16_370, 16_384][prng.int(0, 7)], 'a length');
  await fill(fixture.engine, 400, (i) => Buffer.alloc(length(), i % 40));
  const engine = await fixture.reopen();
  await fill(engine, 100, (i) => Buffer.alloc(length(), i % 40));
  const view = await engine.openView();
  for (let round = 0; round < 300; round++) {
    const range = { start: key(prng.int(0, 300)), end: round % 9 === 0 ? none : key(prng.int(100, 420)) };
    const limits = { ...range, limit: 2 ** prng.int(0, 9), maxBytes: 4 ** prng.int(0, 11) };
    const cut = round % 3 === 0 ? { valueBytesMax: prng.int(1, 130) } : {};
    const options = { ...limits, ...cut, reverse: round % 2 === 0, userKeyAt: prng.int(5, 11) };
    const [found, wanted] = [await scanEncoded(engine, options), encodePage(await scan(engine, options), options)];
    const packing = { ...limits, tag: 8, skip: prng.int(0, 9), chunkBytes: 1 << 30 };
    const packed = await view.pack(packing);
    const wantedPacked = unpackPage(packPage(await view.scan(limits), packing), packing.chunkBytes);
    if (!found.body.equals(wanted.body) || found.mayExpire !== wanted.mayExpire) t.fail(`encoded page ${round}`);
    if (!Buffer.concat(packed.chunks).equals(Buffer.concat(wantedPacked.chunks))) t.fail(`packed page ${round}`);
    t.strictSame([packed.rows, packed.next], [wantedPacked.rows, wantedPacked.next]);
  }
  await view.close();
});

void t.test('a list continues across deleted keys and ranges, in both directions', { skip }, async (t) => {
  const { engine } = await open(t);
  await fill(engine, 9_000, () => bytes('v'));
  const batch = engine.newBatch();
  for (let i = 100; i < 3_000; i++) batch.delete(key(i));
  await engine.write(batch);
  const ranges = engine.newBatch();
  ranges.deleteRange(key(3_100), key(6_000));
  ranges.deleteRange(key(6_100), key(9_000));
  await engine.write(ranges);
  for (const reverse of [false, true, false, true]) {
    const keys = new Set<string>();
    for (let options = { ...everything, limit: 50, reverse }, more = true; more;) {
      const page = decodeRowsResult((await scanEncoded(engine, options)).body);
      for (const row of page.rows) keys.add(row.key.toString());
      options = { ...options, [reverse ? 'end' : 'start']: dataKey(1, page.nextKey) };
      ({ more } = page);
    }
    t.equal(keys.size, 300);
  }
});

void t.test('the addon leaves runs of tombstones to the reader, and rejects misuse', { skip }, async (t) => {
  const { engine, path } = await open(t);
  await engine.close();
  const db = await (await loadTestedBinding()).binding.open({ path, accelerator: true });
  const accelerator = must(db.accelerator, 'the accelerator');
  const batch = db.newBatch();
  for (let i = 0; i < 2 * scanCheckpointStride; i++) batch.delete(key(i));
  batch.put(key(5_000), bytes('v'));
  batch.write(false);
  const spans = new EmptySpans();
  t.equal(accelerator.encodePage(everything, spans), null);
  spans.noteRange(everything.start, key(4_000));
  const page = must(accelerator.encodePage(everything, spans), 'a page');
  t.equal(decodeRowsResult(page.body).rows.length, 1);
  t.equal(toEncodedReply(page).packed, page.body.buffer, 'the page needs no copy');

  const misuse = { code: 'ERR_INVALID_ARG_VALUE' };
  const table = accelerator.openTable(join(path, 'a.incoming'));
  for (const run of [Buffer.alloc(5), Buffer.alloc(12, 0xff)])
    await assertRejects(t, table.append(none, [run]), misuse);
  const view = accelerator.openView();
  const packing = view.pack({ ...everything, tag: 1, skip: 0 });
  // The job starts in a microtask, and cannot complete before the next iteration of the event loop.
  for (let i = 0; i < 10; i++) await Promise.resolve();
  assertThrows(t, () => view.close(), misuse, 'a view in use is not closed');
  await packing;
  await db.close();
  assertThrows(t, () => accelerator.encodePage(everything, spans), misuse);
  await assertRejects(t, view.pack({ ...everything, tag: 1, skip: 0 }), misuse);
});

void t.test('a corrupt table file fails the pages that read it', { skip }, async (t) => {
  const fixture = await open(t);
  await fill(fixture.engine, 1_000, (i) => Buffer.alloc(1_000, i));
  // Opening again moves the rows from the log to a table file.
  await (await fixture.reopen()).close();
  const table = join(
    fixture.path,
    must(
      readdirSync(fixture.path).find((name) => name.endsWith('.sst')),
      'a table',
    ),
  );
  const content = readFileSync(table);
  writeFileSync(table, content.fill(0x55, content.length >> 1, (content.length >> 1) + 64));
  const engine = await fixture.reopen();
  const view = await engine.openView();
  await rejectsWith(t, scanEncoded(engine, everything), 'corruption');
  await rejectsWith(t, view.pack({ ...everything, tag: 1, skip: 0, chunkBytes: 1 << 20 }), 'corruption');
  await view.close();
  t.ok(readdirSync(fixture.path).includes('DAMAGED'), 'the next start rebuilds the database');
});

void t.test('a paused scan goes back to rows that were ingested behind it', (t) => {
  const resume = (reverse: boolean, start: number, end: number): Buffer => {
    const spans = new EmptySpans();
    const progress = { reverse, from: key(reverse ? 20 : 10), next: key(reverse ? 10 : 20) };
    spans.pausedScans.add(progress);
    spans.noteIngested({ start: key(start), end: key(end) });
    return progress.next;
  };
  const ranges = [
    [0, 10],
    [5, 15],
    [12, 14],
    [15, 25],
    [20, 30],
  ] as const;
  t.strictSame(
    ranges.map(([start, end]) => resume(false, start, end)),
    [20, 10, 12, 15, 20].map(key),
  );
  t.strictSame(
    ranges.map(([start, end]) => resume(true, start, end)),
    [10, 15, 14, 20, 10].map(key),
  );
  t.end();
});
