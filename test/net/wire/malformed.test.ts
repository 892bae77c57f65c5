import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { tokenBytesMax } from '../../../src/base/limits.js';
import * as wire from '../../../src/net/wire/index.js';
import { frameItemsMax, frameOpsMax } from '../../../src/net/wire/limits.js';
import { Reader } from '../../../src/net/wire/reader.js';
import { varintSize, Writer } from '../../../src/net/wire/writer.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';
import { alike, bytes, id } from './arbitraries.js';
import { command, decoders, samples } from './samples.js';

/** Returns 'value' or 'WireError', and rethrows any other error. */
function outcome(decode: (frame: Buffer) => unknown, frame: Buffer): 'value' | 'WireError' {
  try {
    decode(frame);
    return 'value';
  } catch (error) {
    if (error instanceof wire.WireError) return 'WireError';
    throw error;
  }
}

t.test('arbitrary bytes give a value or a WireError, never anything else', async (t) => {
  for (const [name, decode] of Object.entries(decoders)) {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (array) => {
        outcome(decode, Buffer.from(array));
      }),
    );
    t.pass(name);
  }
});

t.test('a frame with any one byte changed gives a value or a WireError', (t) => {
  for (const [name, sample] of Object.entries(samples)) {
    const decode = must(decoders[name], name);
    t.equal(outcome(decode, sample), 'value', name);
    for (let at = 0; at < sample.length; at++) {
      for (const value of [0, 0x7f, 0x80, 0xff]) {
        const changed = Buffer.from(sample);
        changed[at] = value;
        outcome(decode, changed);
      }
    }
  }
  t.end();
});

t.test('decoding a truncated frame never reads beyond its end', (t) => {
  for (const [name, sample] of Object.entries(samples)) {
    const decode = must(decoders[name], name);
    let refused = 0;
    for (let length = 0; length < sample.length; length++) {
      // The rest of the sample is in memory right after the view.
      if (outcome(decode, sample.subarray(0, length)) === 'WireError') refused++;
    }
    t.ok(refused > sample.length / 2, `${name}: ${refused} of ${sample.length} prefixes refused`);
  }
  t.end();
});

t.test('a nested message cannot reach past its own end', (t) => {
  // The mutation declares a length of 4 bytes, but its key declares 100.
  const inner = Buffer.from([(5 << 3) | 2, 4, (1 << 3) | 2, 100, 1, 2]);
  assertThrows(t, () => wire.decodeWriteCommand(Buffer.concat([inner, Buffer.alloc(200)])), { name: 'WireError' });
  t.end();
});

t.test('unknown fields of every wire type are skipped', (t) => {
  const unknown = Buffer.from([
    ...[((100 << 3) & 0x7f) | 0x80, 100 >> 4, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
    ...[(30 << 3) | 1, 1, 1, 2, 3, 4, 5, 6, 7, 8],
    ...[(30 << 3) | 2, 1, 3, 1, 2, 3],
    ...[(30 << 3) | 5, 1, 1, 2, 3, 4],
  ]);
  for (const sample of [samples['decodeWriteCommand'], wire.encodeWriteCommand({ ...command, mutations: [] })]) {
    const plain = sample ?? Buffer.alloc(0);
    t.strictSame(wire.decodeWriteCommand(Buffer.concat([unknown, plain, unknown])), wire.decodeWriteCommand(plain));
  }
  t.end();
});

t.test('an oversized token is rejected before it is hashed', (t) => {
  const frame = (length: number): Buffer => wire.encodeBatchRequest(1, 2, [], 'x'.repeat(length));
  t.equal(wire.decodeBatchRequest(frame(tokenBytesMax)).token?.length, tokenBytesMax);
  assertThrows(t, () => wire.decodeBatchRequest(frame(tokenBytesMax + 1)), { message: /a token can have at most/ });
  t.end();
});

t.test('a write with very many small parts is decoded without repeated copying', (t) => {
  const count = 200_000;
  const parts = Buffer.alloc(4 * count);
  // An empty check, and the number 1 by itself.
  for (let at = 0; at < parts.length; at += 4) parts.set([(7 << 3) | 2, 0, 6 << 3, 1], at);
  const { checks = [], partOf } = wire.decodeWriteCommand(parts);
  t.strictSame([checks.length, partOf.length], [count, count]);
  t.end();
});

t.test('a known field with another wire type counts as unknown', (t) => {
  assertMatch(t, wire.decodeBatchRequest(Buffer.from([(1 << 3) | 2, 1, 9, (2 << 3) | 0, 5])), {
    clusterId: 0,
    storeId: 5,
  });
  t.end();
});

t.test('protobuf groups are rejected', (t) => {
  assertThrows(t, () => wire.decodeOp(Buffer.from([(14 << 3) | 3, (14 << 3) | 4])), {
    name: 'WireError',
    message: /wire type/,
  });
  t.end();
});

t.test('numbers are read back exactly, in as few bytes as protobuf needs', async (t) => {
  await fc.assert(
    fc.property(id, (value) => {
      const writer = new Writer(varintSize(value));
      writer.varint(value);
      alike(new Reader(writer.finish()).varint(), value);
    }),
  );
  t.pass();
});

t.test('numbers beyond 2^53 - 1 or ten bytes are rejected, padded ones are read', (t) => {
  const read = (...array: number[]): number => new Reader(Buffer.from(array)).varint();
  t.equal(read(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f), Number.MAX_SAFE_INTEGER);
  assertThrows(t, () => read(0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10), { name: 'WireError' }, '2^53');
  assertThrows(t, () => read(...Array<number>(9).fill(0xff), 1), { name: 'WireError' }, '2^64 - 1');
  t.equal(read(0x85, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x00), 5);
  assertThrows(t, () => read(...Array<number>(10).fill(0x80), 0), { name: 'WireError' }, 'eleven bytes');
  assertThrows(t, () => new Reader(Buffer.from([0xff, 0xff, 0xff, 0xff, 0x1f])).uint32(), { name: 'WireError' });
  assertThrows(t, () => new Writer(8).varint(2 ** 53), { name: 'AssertionError' });
  assertThrows(t, () => new Writer(8).varint(-1), { name: 'AssertionError' });
  assertThrows(t, () => new Writer(8).varint(1.5), { name: 'AssertionError' });
  t.end();
});

t.test('a frame with more elements than the limit is rejected', (t) => {
  const keys = (count: number): Buffer => Buffer.alloc(count * 2, Buffer.from([(1 << 3) | 2, 0]));
  t.equal(wire.decodeKeyList(keys(1000)).length, 1000);
  assertThrows(t, () => wire.decodeKeyList(keys(frameItemsMax + 1)), { name: 'WireError', message: /elements/ });
  t.end();
});

t.test('a frame with more operations than the limit is rejected', (t) => {
  const ops = (count: number): Buffer => Buffer.alloc(count * 2, Buffer.from([(3 << 3) | 2, 0]));
  t.equal(wire.decodeBatchRequest(ops(frameOpsMax)).ops.length, frameOpsMax);
  assertThrows(t, () => wire.decodeBatchRequest(ops(frameOpsMax + 1)), { name: 'WireError', message: /operations/ });
  t.end();
});

t.test('finish() throws if the buffer is not full', async (t) => {
  await fc.assert(
    fc.property(bytes, (value) => {
      const writer = new Writer(value.length + 1);
      writer.raw(value);
      assertThrows(t, () => writer.finish(), { name: 'AssertionError' });
    }),
    { numRuns: 5 },
  );
});
