import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { scanEncoded } from '../../src/storage/encoded_page.js';
import { CachedEngine } from '../../src/storage/cached_engine.js';
import type { Engine, RangeScan, RangePage } from '../../src/storage/engine.js';
import { dataKey, dataRange } from '../../src/storage/keys.js';
import {
  cutPageBytesMax,
  deleteRangePointsMax,
  engineValueBytesMax,
  getManyBytesMax,
  getManyKeysMax,
  openViewsMax,
} from '../../src/storage/limits.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { nextStart } from '../../src/storage/packed_rows.js';
import { valueIn } from '../../src/storage/scan_options.js';
import { decodeRowsResult } from '../../src/net/wire/read_codec.js';
import { encodeRowHeader } from '../../src/net/wire/row_codec.js';
import {
  all,
  bytes,
  type Define,
  type Fixture,
  get,
  keysOf,
  none,
  put,
  rejectsWith,
  scan,
} from './contract_support.js';
import { testPacking } from './packing_contract.js';

const closingTest = 'close() waits for what was asked for, refuses what comes after, and may be called again';

/** The contract of all engines. Each engine's test file runs it. */
export function testEngineContract(t: Test, open: () => Promise<Fixture>): void {
  const test = (name: string, body: (test: Test, fixture: Fixture) => Promise<void>): void => {
    void t.test(name, async (test) => {
      const fixture = await open();
      try {
        await body(test, fixture);
      } finally {
        await fixture.dispose(name === closingTest);
      }
    });
  };

  testOrder(test);
  testScans(test);
  testRanges(test);
  testViews(test);
  testPacking(test);
  testLifetime(test);
  testModel(test);
}

function testOrder(test: Define): void {
  test('a read sees every write that was issued before it, settled or not, and none issued after it', async (t, f) => {
    const { engine } = f;
    const answers: Promise<(string | null)[]>[] = [];
    const writes: Promise<void>[] = [];
    for (let i = 0; i < 300; i++) {
      writes.push(put(engine, { k: String(i) }));
      answers.push(get(engine, 'k', 'absent'));
      if (i % 7 === 0) answers.push(get(engine, 'k', 'absent'));
      if (i % 50 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    await Promise.all(writes);
    const seen = (await Promise.all(answers)).map(([value]) => Number(value));
    const expected: number[] = [];
    for (let i = 0; i < 300; i++) expected.push(...(i % 7 === 0 ? [i, i] : [i]));
    t.strictSame(seen, expected);
  });

  test('operations of one batch take effect in their order', async (t, { engine }) => {
    const batch = engine.newBatch();
    batch.put(bytes('a'), bytes('1'));
    batch.delete(bytes('a'));
    batch.put(bytes('b'), bytes('1'));
    batch.put(bytes('b'), bytes('2'));
    batch.delete(bytes('c'));
    batch.put(bytes('c'), none);
    t.equal(batch.count, 6);
    t.equal(batch.bytes, 9);
    await engine.write(batch);
    t.strictSame(await get(engine, 'a', 'b', 'c'), [null, '2', '']);
  });

  test('buffers may be changed once write() has returned', async (t, { engine }) => {
    const key = bytes('key');
    const value = bytes('value');
    const batch = engine.newBatch();
    batch.put(key, value);
    const written = engine.write(batch);
    key.fill(0x7a);
    value.fill(0x7a);
    const asked = bytes('key');
    const answer = engine.getMany([asked]);
    asked.fill(0x7a);
    await written;
    t.equal((await answer)[0]?.toString(), 'value');
  });

  test('an empty batch, an empty getMany and a repeated key are accepted', async (t, { engine }) => {
    await engine.write(engine.newBatch());
    t.strictSame(await engine.getMany([]), []);
    await put(engine, { a: '1' });
    t.strictSame(await get(engine, 'a', 'x', 'a'), ['1', null, '1']);
  });

  test('a batch cannot be modified or written again after write()', async (t, { engine }) => {
    const batch = engine.newBatch();
    batch.put(bytes('a'), none);
    await engine.write(batch);
    t.throws(() => batch.put(bytes('b'), none), /not modified after write/);
    t.throws(() => engine.write(batch), /written once/);
  });

  test('empty, reserved and oversized keys, values and requests are rejected', async (t, { engine }) => {
    const batch = engine.newBatch();
    t.throws(() => batch.put(none, none), /an engine key/);
    t.throws(() => batch.put(Buffer.alloc(8193, 1), none), /an engine key/);
    t.throws(() => batch.delete(Buffer.from([0, 1])), /an engine key/);
    t.throws(() => batch.put(bytes('k'), Buffer.alloc(engineValueBytesMax + 1)), /an engine value/);
    t.throws(() => batch.deleteRange(none, Buffer.alloc(8193, 1)), /range bounds/);
    t.throws(() => engine.getMany(new Array<Buffer>(getManyKeysMax + 1).fill(bytes('k'))), /at most getManyKeysMax/);
    batch.put(Buffer.alloc(8192, 0xff), bytes('last'));
    await engine.write(batch);
    t.equal((await scan(engine, { reverse: true })).rows.length, 1);
  });

  test('a getMany ends after the value that exceeds its limit, without affecting other reads', async (t, {
    engine,
  }) => {
    const large = Buffer.alloc(16 << 20, 0x61);
    const batch = engine.newBatch();
    batch.put(bytes('large'), large);
    batch.put(bytes('small'), bytes('1'));
    await engine.write(batch);
    const before = get(engine, 'small');
    const keys = new Array<Buffer>(getManyBytesMax / large.length + 3).fill(bytes('large'));
    const limited = engine.getMany(keys);
    const after = get(engine, 'small', 'none');
    t.equal((await limited).filter((value) => value?.equals(large)).length, keys.length - 2);
    t.equal((await limited).length, keys.length - 2);
    t.strictSame(await before, ['1']);
    t.strictSame(await after, ['1', null]);
  });

  test('writes that have not settled count as backlog', async (t, { engine }) => {
    t.equal(engine.writeBacklogBytes, 0);
    const written = put(engine, { abc: 'defg' });
    const asked = engine.writeBacklogBytes;
    await written;
    t.ok(asked === 7 || engine instanceof MemoryEngine || engine instanceof CachedEngine, 'counted until it settles');
    t.equal(engine.writeBacklogBytes, 0);
  });
}

function testScans(test: Define): void {
  const rows = Object.fromEntries(Array.from('abcdefghij', (key) => [key, `${key}${key}`]));

  test('a scan returns the rows of [start, end) in order, in both directions', async (t, { engine }) => {
    await put(engine, rows);
    const page = async (options: Partial<RangeScan>): Promise<string> => keysOf(await scan(engine, options)).join('');
    t.equal(await page({}), 'abcdefghij');
    t.equal(await page({ reverse: true }), 'jihgfedcba');
    t.equal(await page({ start: bytes('c'), end: bytes('f') }), 'cde');
    t.equal(await page({ start: bytes('c'), end: bytes('f'), reverse: true }), 'edc');
    t.equal(await page({ start: bytes('bb'), end: bytes('dd') }), 'cd');
    t.equal(await page({ start: bytes('bb'), end: bytes('dd'), reverse: true }), 'dc');
    t.equal(await page({ start: bytes('h') }), 'hij');
    t.equal(await page({ end: bytes('c'), reverse: true }), 'ba');
    t.equal(await page({ start: bytes('x') }), '');
    t.equal(await page({ start: bytes('f'), end: bytes('c') }), '');
    t.equal(await page({ start: bytes('f'), end: bytes('c'), reverse: true }), '');
    t.equal(await page({ start: bytes('f'), end: bytes('f') }), '');
  });

  test('an encoded page has the user keys, the next key and whether a row may expire', async (t, { engine }) => {
    const batch = engine.newBatch();
    batch.put(dataKey(1, bytes('a')), bytes('small'), encodeRowHeader(0, 1, 0));
    batch.put(dataKey(1, bytes('b')), Buffer.alloc(20_000), encodeRowHeader(0, 1, 0));
    batch.put(dataKey(1, bytes('c')), none, encodeRowHeader(0, 1, 5));
    await engine.write(batch);
    const page = async (limit: number, reverse: boolean): Promise<unknown[]> => {
      const options = { ...all({ ...dataRange(1, none, none), limit, reverse }), userKeyAt: dataKey(1, none).length };
      const { body, mayExpire } = await scanEncoded(engine, options);
      const { rows, more, nextKey } = decodeRowsResult(body);
      return [
        rows.map(({ key, row }) => `${key.toString()}:${row.length}`).join(),
        more,
        nextKey.toString(),
        mayExpire,
      ];
    };
    t.strictSame(await page(1, false), ['a:15', true, 'a\0', false]);
    t.strictSame(await page(2, true), ['c:18,b:20010', true, 'b', true]);
    t.strictSame(await page(3, false), ['a:15,b:20010,c:18', false, '', true]);
  });

  test('a page ends at its limit or once it holds maxBytes, and says whether more follows', async (t, { engine }) => {
    await put(engine, rows);
    const page = async (options: Partial<RangeScan>): Promise<[string, boolean]> => {
      const { rows, more } = await scan(engine, options);
      return [rows.map((row) => row.key.toString()).join(''), more];
    };
    for (const view of [false, true]) {
      const open = view ? await engine.openView() : null;
      const source = open ?? engine;
      const ask = async (options: Partial<RangeScan>): Promise<[string, boolean]> => {
        const { rows, more } = await scan(source, options);
        return [keysOf({ rows, more }).join(''), more];
      };
      t.strictSame(await ask({ limit: 3 }), ['abc', true]);
      t.strictSame(await ask({ limit: 10 }), ['abcdefghij', false]);
      t.strictSame(await ask({ limit: 9 }), ['abcdefghi', true]);
      if (!view) t.strictSame(await ask({ limit: 2, reverse: true }), ['ji', true]);
      t.strictSame(await ask({ limit: 2, start: bytes('i') }), ['ij', false]);
      t.strictSame(await ask({ maxBytes: 1 }), ['a', true], 'at least one row');
      t.strictSame(await ask({ maxBytes: 6 }), ['ab', true]);
      t.strictSame(await ask({ maxBytes: 7 }), ['abc', true]);
      t.strictSame(await ask({ maxBytes: 6, end: bytes('c') }), ['ab', false]);
      t.strictSame(await ask({ maxBytes: 3, valueBytesMax: 0 }), ['abc', true]);
      t.strictSame(await ask({ maxBytes: 30 }), ['abcdefghij', false]);
      await open?.close();
    }
    t.strictSame(await page({ limit: 1, start: bytes('z') }), ['', false]);
  });

  test('a scan can return only keys or truncated values', async (t, { engine }) => {
    await put(engine, { a: '1', b: '123' });
    const view = await engine.openView();
    for (const source of [engine, view]) {
      const values = async (valueBytesMax: number): Promise<string[]> =>
        (await scan(source, { valueBytesMax })).rows.map(({ value }) => value.toString());
      t.strictSame(await values(0), ['', '']);
      t.strictSame(await values(2), ['1', '12']);
      t.strictSame(await values(3), ['1', '123']);
    }
    await view.close();
  });

  test('a page of truncated values ends after cutPageBytesMax bytes were read', async (t, { engine }) => {
    const batch = engine.newBatch();
    const value = Buffer.alloc(cutPageBytesMax / 2);
    for (const key of ['a', 'b', 'c']) batch.put(bytes(key), value);
    await engine.write(batch);
    const page = await engine.scan(all({ valueBytesMax: 1 }));
    t.strictSame([keysOf(page).join(''), page.more], ['ab', true]);
  });

  test('a scan rejects invalid options', (t, { engine }) => {
    t.throws(() => engine.scan(all({ limit: 0 })), /at least one row/);
    t.throws(() => engine.scan(all({ maxBytes: 0 })), /at least one byte/);
    t.throws(() => engine.scan(all({ limit: Number.NaN })), /at least one row/);
    return Promise.resolve();
  });

  test('size estimates are exact immediately for small ranges, and converge for large ones', async (t, { engine }) => {
    const batch = engine.newBatch();
    const count = 5_000;
    for (let i = 0; i < count; i++) batch.put(bytes(`k${String(i).padStart(9, '0')}`), Buffer.alloc(90));
    await engine.write(batch);
    const [low, high] = [bytes('k000000100'), bytes('k000000200')];
    t.strictSame(await engine.approximateSize(low, high), { bytes: 10_000, keys: 100, complete: true });
    t.strictSame(await engine.approximateSize(bytes('z'), none), { bytes: 0, keys: 0, complete: true });
    t.strictSame(await engine.approximateSize(high, low), { bytes: 0, keys: 0, complete: true });
    let size = await engine.approximateSize(none, none);
    for (let i = 0; i < 8; i++) size = await engine.approximateSize(none, none);
    t.strictSame(size, { bytes: count * 100, keys: count, complete: true });
    t.ok((await engine.diskBytes()) > 0);
  });
}

/** Rows key0000… in one batch. */
async function fill(engine: Engine, count: number): Promise<void> {
  const batch = engine.newBatch();
  for (let i = 0; i < count; i++) batch.put(bytes(numbered(i)), bytes(String(i)));
  await engine.write(batch);
}

const numbered = (i: number): string => `key${String(i).padStart(6, '0')}`;

function testRanges(test: Define): void {
  for (const count of [10, deleteRangePointsMax, deleteRangePointsMax + 1, 3 * deleteRangePointsMax]) {
    test(`deleteRange of ${count} keys takes effect at its position in the batch`, async (t, { engine }) => {
      await fill(engine, count + 2);
      const batch = engine.newBatch();
      batch.put(bytes('key000001a'), bytes('goes'));
      batch.put(bytes('kez'), bytes('stays'));
      batch.deleteRange(bytes(numbered(1)), bytes(numbered(count + 1)));
      batch.put(bytes('key000001b'), bytes('new'));
      batch.delete(bytes(numbered(0)));
      const written = engine.write(batch);
      const page = scan(engine);
      await written;
      t.strictSame(keysOf(await page), ['key000001b', numbered(count + 1), 'kez']);
      t.strictSame(await get(engine, numbered(1), numbered(count)), [null, null]);
    });
  }

  test('several ranges in one batch, small, large, empty and overlapping, are one write', async (t, { engine }) => {
    await fill(engine, 4_000);
    const batch = engine.newBatch();
    batch.deleteRange(bytes(numbered(0)), bytes(numbered(10)));
    batch.deleteRange(bytes(numbered(5)), bytes(numbered(3_000)));
    batch.put(bytes(numbered(7)), bytes('again'));
    batch.deleteRange(bytes('x'), bytes('a'));
    batch.deleteRange(bytes(numbered(3_990)), none);
    await engine.write(batch);
    const page = await scan(engine, { valueBytesMax: 0 });
    t.equal(page.rows.length, 1 + 990);
    t.equal(page.rows[0]?.key.toString(), numbered(7));
    t.equal(page.rows.at(-1)?.key.toString(), numbered(3_989));
  });

  test('deleteRange without bounds removes everything', async (t, { engine }) => {
    for (const count of [5, 5_000]) {
      await fill(engine, count);
      const batch = engine.newBatch();
      batch.put(Buffer.alloc(8192, 0xff), none);
      batch.deleteRange(none, none);
      await engine.write(batch);
      t.strictSame(await scan(engine), { rows: [], more: false });
    }
  });
}

function testViews(test: Define): void {
  test('a view is unaffected by later writes', async (t, { engine }) => {
    await fill(engine, 3_000);
    const opening = engine.openView();
    const batch = engine.newBatch();
    batch.deleteRange(none, bytes(numbered(2_000)));
    batch.put(bytes(numbered(2_500)), bytes('changed'));
    const written = engine.write(batch);
    const view = await opening;
    await written;
    t.equal((await valueIn(view, bytes(numbered(17))))?.toString(), '17');
    t.equal((await valueIn(view, bytes(numbered(2_500))))?.toString(), '2500');
    t.equal(await valueIn(view, bytes('absent')), null);
    const numbers = Array.from({ length: 50 }, (_, at) => (at * 2_500) % 3_010);
    const keys = [bytes(`${numbered(5)}a`), ...numbers.map((number) => bytes(numbered(number)))];
    const expected = [undefined, ...numbers.map((number) => (number < 3_000 ? String(number) : undefined))];
    const getTexts = async (bytesMax: number): Promise<(string | undefined)[]> =>
      (await view.getMany(keys, bytesMax)).map((value) => value?.toString());
    const firstPage = await view.scan({ ...all(), limit: 10 });
    t.strictSame(await getTexts(1_000), expected);
    t.strictSame(await getTexts(1), expected.slice(0, 3), 'the result ends after the value that exceeds the limit');
    const rest = await view.scan({ ...all(), start: Buffer.concat([bytes(numbered(9)), Buffer.of(0)]) });
    t.equal(firstPage.rows.length + rest.rows.length, 3_000, 'gets do not disturb a scan');
    t.equal((await view.scan(all())).rows.length, 3_000);
    t.equal((await scan(engine)).rows.length, 1_000);
    await view.close();
    await view.close();
    await rejectsWith(t, valueIn(view, bytes('a')), 'closed');
  });

  test('concurrently requested pages of a view have no gaps or overlaps', async (t, { engine }) => {
    const batch = engine.newBatch();
    for (let i = 0; i < 6_000; i++) batch.put(bytes(numbered(i)), Buffer.alloc(200, i));
    await engine.write(batch);
    const view = await engine.openView();
    const bounds = [0, 1, 999, 2_500, 5_000, 6_000].map((i) => bytes(numbered(i)));
    const pages = await Promise.all(bounds.slice(1).map((end, i) => view.scan(all({ start: bounds[i] ?? none, end }))));
    t.strictSame(
      pages.flatMap(keysOf),
      Array.from({ length: 6_000 }, (_, i) => numbered(i)),
    );
    t.ok(pages.every((page) => !page.more));
    await view.close();
  });

  test('a view that is read page by page can be read elsewhere or closed at any time', async (t, { engine }) => {
    await fill(engine, 100);
    const view = await engine.openView();
    let start: Buffer = none;
    for (let first = 0; first < 90; first += 10) {
      const page = await view.scan(all({ start, limit: 10 }));
      t.strictSame(
        keysOf(page),
        Array.from({ length: 10 }, (_, i) => numbered(first + i)),
      );
      start = must(nextStart(page), 'another page');
      if (first === 40) t.equal((await valueIn(view, bytes(numbered(3))))?.toString(), '3');
    }
    await view.close();
  });

  test('no more than the allowed number of views is open at once', async (t, { engine }) => {
    const views = await Promise.all(Array.from({ length: openViewsMax }, () => engine.openView()));
    await rejectsWith(t, engine.openView(), 'tooManyViews');
    await views[0]?.close();
    const again = await engine.openView();
    t.strictSame(await again.scan(all()), { rows: [], more: false });
    await Promise.all([again, ...views].map((view) => view.close()));
  });
}

function testLifetime(test: Define): void {
  test('written data survives a clean close', async (t, f) => {
    await fill(f.engine, 2_000);
    const batch = f.engine.newBatch();
    batch.deleteRange(bytes(numbered(10)), bytes(numbered(1_990)));
    void f.engine.write(batch);
    const again = await f.reopen();
    t.equal((await again.scan(all())).rows.length, 20);
    await put(again, { later: '1' });
    await again.sync();
    t.strictSame(await get(again, 'later'), ['1']);
  });

  test(closingTest, async (t, f) => {
    const { engine } = f;
    const view = await engine.openView();
    const answers = [put(engine, { a: '1' }), engine.sync(), get(engine, 'a'), view.scan(all())];
    const closing = engine.close();
    await rejectsWith(t, get(engine, 'a'), 'closed');
    await rejectsWith(t, put(engine, { a: '2' }), 'closed');
    await rejectsWith(t, engine.sync(), 'closed');
    await rejectsWith(t, view.scan(all()), 'closed');
    await view.close();
    await closing;
    await engine.close();
    t.strictSame((await Promise.all(answers))[2], ['1']);
  });
}

function testModel(test: Define): void {
  test('random batches, reads, scans and views agree with a plain map', async (t, f) => {
    let engine = f.engine;
    const prng = new Prng(20_240_607);
    const model = new Map<string, string>();
    const key = (): string => `k${String(prng.int(0, 400)).padStart(3, '0')}`;
    const sorted = (state: Map<string, string>, { start, end, limit, reverse }: RangeScan): [string, string][] => {
      const [low, high] = [start.toString('latin1'), end.toString('latin1')];
      const rows = [...state].filter(([key]) => key >= low && (high === '' || key < high)).sort();
      return (reverse ? rows.reverse() : rows).slice(0, limit);
    };
    const randomScan = (): RangeScan => {
      const start = prng.chance(0.2) ? none : bytes(key());
      const end = prng.chance(0.2) ? none : bytes(key());
      return all({ start, end, limit: prng.int(1, 60), reverse: prng.chance(0.5) });
    };
    const flat = (page: RangePage): [string, string][] =>
      page.rows.map((row) => [row.key.toString('latin1'), row.value.toString('latin1')]);
    const checks: Promise<void>[] = [];
    const expect = async (page: Promise<RangePage>, rows: [string, string][], what: string): Promise<void> => {
      if (JSON.stringify(flat(await page)) !== JSON.stringify(rows)) t.strictSame(flat(await page), rows, what);
    };
    let view = { rows: new Map<string, string>(), source: await engine.openView() };
    for (let step = 0; step < 3_000; step++) {
      const kind = prng.random();
      if (kind < 0.5) {
        const batch = engine.newBatch();
        for (let i = prng.int(1, 20); i > 0; i--) writeRandom(batch, model, prng, key);
        checks.push(engine.write(batch));
      } else if (kind < 0.75) {
        const options = randomScan();
        // Await the scan, because one that skips many tombstones may see later writes. It may also end early.
        const page = await engine.scan(options);
        const rows = sorted(model, options);
        const wanted = page.more ? rows.slice(0, page.rows.length) : rows;
        await expect(Promise.resolve(page), wanted, `scan at step ${step}`);
      } else if (kind < 0.9) {
        const keys = Array.from({ length: prng.int(1, 10) }, key);
        const values = keys.map((k) => model.get(k) ?? null);
        checks.push(
          get(engine, ...keys).then((found) => {
            if (found.join() !== values.join()) t.strictSame(found, values, `getMany at step ${step}`);
          }),
        );
      } else if (kind < 0.97) {
        const options = { ...randomScan(), reverse: false };
        checks.push(expect(view.source.scan(options), sorted(view.rows, options), `view at step ${step}`));
      } else if (kind < 0.98) {
        await view.source.close();
        const rows = new Map(model);
        view = { rows, source: await engine.openView() };
      } else if (kind < 0.99) {
        checks.push(engine.sync());
      } else if (prng.chance(0.1)) {
        engine = await f.reopen();
        view = { rows: new Map(model), source: await engine.openView() };
      }
      if (checks.length > 50) await Promise.all(checks.splice(0));
    }
    await Promise.all(checks);
    const rows: [string, string][] = [];
    for (let start: Buffer = none, more = true; more;) {
      const page = await engine.scan(all({ start }));
      rows.push(...flat(page));
      more = page.more;
      start = bytes(`${rows.at(-1)?.[0] ?? ''}\0`);
    }
    t.strictSame(rows, [...model].sort(), 'the end state');
    await view.source.close();
  });
}

function writeRandom(
  batch: ReturnType<Engine['newBatch']>,
  model: Map<string, string>,
  prng: Prng,
  key: () => string,
): void {
  const kind = prng.random();
  const first = key();
  if (kind < 0.7) {
    const value = 'v'.repeat(prng.int(0, 40)) + String(prng.int(0, 1_000_000));
    batch.put(bytes(first), bytes(value));
    model.set(first, value);
  } else if (kind < 0.97) {
    batch.delete(bytes(first));
    model.delete(first);
  } else {
    const last = prng.chance(0.9) ? `${first.slice(0, 3)}z` : key();
    batch.deleteRange(bytes(first), bytes(last));
    for (const key of [...model.keys()]) if (key >= first && key < last) model.delete(key);
  }
}
