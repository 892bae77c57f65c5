import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { EngineError } from '../../src/storage/engine.js';
import {
  engineKeyBytesMax,
  engineValueBytesMax,
  packedRowBytesMax,
  partialRowGrowthMax,
} from '../../src/storage/limits.js';
import { cutChunks, packedBytes, packedEnd, packRows, rowLoader, RowUnpacker } from '../../src/storage/packed_rows.js';

interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

const tag = 2;
const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array));

function packed(rows: readonly Row[]): Buffer {
  const out = Buffer.alloc(packedBytes(rows, 0));
  packRows(out, 0, rows, tag, 0);
  return Buffer.concat([out, packedEnd(rows.length)]);
}

function unpacked(chunks: readonly Buffer[]): Row[] {
  const rows: Row[] = [];
  const unpacker = new RowUnpacker((rowTag, from, at, keyLength, valueLength) => {
    if (rowTag !== tag) throw new EngineError('corruption', 'another tag');
    const key = Buffer.from(from.subarray(at + 9, at + 9 + keyLength));
    rows.push({ key, value: Buffer.from(from.subarray(at + 9 + keyLength, at + 9 + keyLength + valueLength)) });
  });
  for (const chunk of chunks) unpacker.push(chunk);
  if (unpacker.finish() !== rows.length) throw new Error('the count is wrong');
  return rows;
}

void t.test('rows round-trip with any chunk size', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.record({ key: bytes, value: bytes }), { maxLength: 20 }),
      fc.integer({ min: 1, max: 64 }),
      (rows, chunkBytes) => {
        const chunks = cutChunks(packed(rows), chunkBytes);
        if (chunks.some((chunk) => chunk.length > chunkBytes)) throw new Error('a chunk is too large');
        const found = unpacked(chunks);
        if (found.length !== rows.length) throw new Error('rows are missing');
        found.forEach((row, at) => {
          const wanted = must(rows[at], 'the row');
          if (!row.key.equals(wanted.key) || !row.value.equals(wanted.value)) throw new Error(`row ${at}`);
        });
      },
    ),
  );
});

void t.test('arbitrary bytes are either parsed or rejected with an EngineError', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), fc.integer({ min: 1, max: 20 }), (array, chunkBytes) => {
      try {
        unpacked(cutChunks(Buffer.from(array), chunkBytes));
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
      }
    }),
  );
});

void t.test('a row gets memory only as its bytes arrive, and little more than its size in all', async (t) => {
  const allocations = t.capture(Buffer, 'allocUnsafe', Buffer.allocUnsafe.bind(Buffer));
  await fc.assert(
    fc.property(fc.integer({ min: 1_000, max: 100_000 }), fc.integer({ min: 7, max: 20_000 }), (length, chunkBytes) => {
      const value = Buffer.alloc(length, 'abcdefg');
      let [arrived, allocated, isIntact] = [0, 0, false];
      const unpacker = new RowUnpacker((_tag, from, at) => {
        isIntact = value.equals(from.subarray(at + 9, at + 9 + length));
      });
      for (const chunk of cutChunks(packed([{ key: Buffer.of(), value }]), chunkBytes)) {
        allocations();
        unpacker.push(chunk);
        arrived += chunk.length;
        for (const [size] of allocations.args()) {
          if (size > partialRowGrowthMax * arrived) return false;
          allocated += size;
        }
      }
      return isIntact && allocated <= 1.25 * length;
    }),
  );
});

void t.test('a row above packedRowBytesMax is rejected as soon as its header arrives', (t) => {
  const head = Buffer.alloc(9);
  head[0] = tag;
  head.writeUInt32BE(packedRowBytesMax, 5);
  for (const chunks of [[head], [head.subarray(0, 4), head.subarray(4)]]) {
    t.throws(() => unpacked(chunks), /a packed row of \d+ bytes/);
  }
  t.end();
});

void t.test('the header of the largest row that an engine can hold is accepted', (t) => {
  const head = Buffer.alloc(9);
  head[0] = tag;
  head.writeUInt32BE(engineKeyBytesMax, 1);
  head.writeUInt32BE(engineValueBytesMax, 5);
  t.doesNotThrow(() => new RowUnpacker(() => undefined).push(head));
  t.end();
});

void t.test('a wrong count, rows after the end marker and truncation are rejected', (t) => {
  const row = { key: Buffer.from('a'), value: Buffer.from('1') };
  const whole = packed([row, row]);
  t.equal(unpacked([whole]).length, 2);
  t.throws(() => unpacked([whole.subarray(0, -1)]), /truncated/);
  t.throws(() => unpacked([whole, packed([])]), /after their end/);
  t.throws(() => unpacked([packed([row]).subarray(0, 11), packedEnd(2)]), /count of packed rows/);
  t.end();
});

void t.test('a loader adds its prefix to each key and validates the key’s range and length', (t) => {
  const prefix = Buffer.from('p/');
  const target = { tag, prefix, start: Buffer.from('p/b'), end: Buffer.from('p/d') };
  const load = (row: Row, keyBytes?: number): [string, string][] => {
    const found: [string, string][] = [];
    const targets = [keyBytes === undefined ? target : { ...target, keyBytes }];
    const loader = rowLoader(targets, (key, value) => found.push([key.toString(), value.toString()]));
    loader.push(packed([row]));
    loader.finish();
    return found;
  };
  const row = (key: string): Row => ({ key: Buffer.from(key), value: Buffer.from('value') });
  t.strictSame(load(row('b')), [['p/b', 'value']]);
  t.strictSame(load(row('cc')), [['p/cc', 'value']]);
  for (const key of ['a', 'd']) t.throws(() => load(row(key)), /outside of its range/);
  t.throws(() => load(row('cc'), 1), /outside of its range/);
  t.end();
});
