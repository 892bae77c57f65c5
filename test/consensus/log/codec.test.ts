import * as fc from 'fast-check';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { Prng } from '../../../src/base/prng.js';
import {
  decodeFrameFooter,
  decodeFrameHeader,
  decodeIdentity,
  decodeSegmentHeader,
  encodeFrame,
  encodeFrameHeader,
  encodeIdentity,
  encodeSegmentHeader,
  framesOffset,
  parseSegmentName,
  segmentName,
  segmentSeed,
} from '../../../src/consensus/log/format.js';
import { LogBuffer } from '../../../src/consensus/log/segments/log_buffer.js';
import type { DecodedState } from '../../../src/consensus/log/record_codec.js';
import {
  checkEntry,
  decodeRecords,
  entrySeed,
  putDroppedRecord,
  putEntry,
  putRecordHeader,
  putVarint,
} from '../../../src/consensus/log/record_codec.js';
import { scanSegment } from '../../../src/consensus/log/opening/log_scan.js';
import { Replay } from '../../../src/consensus/log/opening/replay.js';
import { EntryAccess } from '../../../src/consensus/log/segmented_group.js';
import { Segment } from '../../../src/consensus/log/segments/segment.js';
import { varintSize } from '../../../src/net/wire/writer.js';
import { entry } from './support.js';

const safe = fc.maxSafeNat();

void t.test('an entry’s checksum rejects another group, index or length, and any flipped bit', (t) => {
  const out = new LogBuffer(1 << 20, 1 << 16);
  out.beginFrame(1024, 100);
  const e = { ...entry(2 ** 40 + 7, 2 ** 33 + 1, 'payload'), type: 1 as const };
  const at = putEntry(out, 9, e) - 1024;
  const bytes = Buffer.from(out.buffer.subarray(0, out.pos));
  t.strictSame(checkEntry(bytes, at, 9, e.index, 7), e);
  t.equal(checkEntry(bytes, at, 10, e.index, 7), null, 'another group');
  t.equal(checkEntry(bytes, at, 9, e.index + 1, 7), null, 'another index');
  t.equal(checkEntry(bytes, at, 9, e.index, 6), null, 'another length');
  t.equal(checkEntry(bytes, at + 1, 9, e.index, 7), null, 'beyond the end');
  for (let i = 0; i < bytes.length; i++) {
    const flipped = Buffer.from(bytes);
    flipped[i] = (flipped[i] ?? 0) ^ 0x10;
    if (checkEntry(flipped, at, 9, e.index, 7) !== null) t.fail(`flip at ${i} passed`);
  }
  t.not(entrySeed(1, 2, 3, 0, 4), entrySeed(2, 1, 3, 0, 4));
  t.end();
});

void t.test('an empty entry has a valid checksum even if its buffer has no address', (t) => {
  const out = new LogBuffer(1 << 20, 1 << 16);
  out.beginFrame(1024, 100);
  const empty = { ...entry(6, 5, ''), data: Buffer.from(new ArrayBuffer(0)) };
  const at = putEntry(out, 9, empty) - 1024;
  const bytes = Buffer.from(out.buffer.subarray(0, out.pos));
  t.equal(bytes.readUInt32LE(at), entrySeed(9, 6, 5, empty.type, 0));
  t.strictSame(checkEntry(bytes, at, 9, 6, 0), empty);
  bytes.writeUInt32LE(0, at);
  t.strictSame(checkEntry(bytes, at, 9, 6, 0), empty, 'as earlier releases could write it');
  t.equal(checkEntry(bytes.fill(0), at, 9, 6, 0), null, 'zeroed bytes');
  t.end();
});

void t.test('varints hold every number below 2^53', async (t) => {
  await fc.assert(
    fc.property(safe, (value) => {
      const b = Buffer.alloc(9);
      const end = putVarint(b, 0, value);
      const got: number[] = [];
      // A dropped record is flags and one varint.
      decodeRecords(Buffer.concat([Buffer.from([2]), b.subarray(0, end)]), 0, end + 1, {
        dropped: (groupId) => got.push(groupId),
        state: () => undefined,
        entry: () => undefined,
      });
      return end === varintSize(value) && got[0] === value;
    }),
  );
  t.pass('one to eight bytes');
});

void t.test('records round-trip through their encoding', async (t) => {
  const state = fc.record({
    groupId: safe,
    hardState: fc.option(fc.record({ term: safe, vote: safe, commit: safe }), { nil: null }),
    baseIndex: fc.nat({ max: 2 ** 40 }),
    baseTerm: safe,
    damaged: fc.boolean(),
    length: fc.nat({ max: 1000 }),
    entries: fc.array(fc.uint8Array({ maxLength: 200 }), { maxLength: 5 }),
    term: safe,
  });
  await fc.assert(
    fc.property(fc.array(state, { maxLength: 6 }), (states) => {
      const out = new LogBuffer(1 << 20, 1 << 16);
      out.beginFrame(0, 1 << 15);
      const expected: unknown[] = [];
      for (const s of states) {
        const { groupId, hardState, baseIndex, baseTerm, damaged } = s;
        const first = baseIndex + 1 + s.length;
        const lastIndex = baseIndex + s.length + s.entries.length;
        putRecordHeader(out, s, lastIndex, first, s.entries.length);
        expected.push({ groupId, hardState: hardState && { ...hardState }, baseIndex, baseTerm, damaged, lastIndex });
        for (const [i, data] of s.entries.entries()) {
          putEntry(out, groupId, { index: first + i, term: s.term, type: 0, data: Buffer.from(data) });
          expected.push([first + i, s.term, data.length]);
        }
        putDroppedRecord(out, groupId);
        expected.push(groupId);
      }
      const got: unknown[] = [];
      const good = decodeRecords(out.buffer, 0, out.pos, {
        dropped: (groupId) => got.push(groupId),
        state: ({ groupId, hasHardState, term, vote, commit, baseIndex, baseTerm, damaged, lastIndex }: DecodedState) =>
          got.push({
            groupId,
            hardState: hasHardState ? { term, vote, commit } : null,
            baseIndex,
            baseTerm,
            damaged,
            lastIndex,
          }),
        entry: (index, term, length) => got.push([index, term, length]),
      });
      t.strictSame(got, expected);
      return good;
    }),
    { numRuns: 200 },
  );
});

void t.test('arbitrary bytes are decoded or rejected without reading out of bounds', (t) => {
  const prng = new Prng(7);
  let refused = 0;
  for (let n = 0; n < 20_000; n++) {
    const bytes = Buffer.alloc(prng.int(0, 80));
    for (let i = 0; i < bytes.length; i++) bytes[i] = prng.chance(0.5) ? prng.int(0, 3) : prng.int(0, 255);
    let entries = 0;
    const good = decodeRecords(bytes, 0, bytes.length, {
      dropped: () => undefined,
      state: (s) => {
        if (!Number.isSafeInteger(s.groupId)) t.fail('group id out of range');
      },
      entry: (_index, _term, length, position) => {
        entries++;
        if (position + length > bytes.length) t.fail('entry out of bounds');
      },
    });
    if (!good) refused++;
    if (entries > bytes.length) t.fail('more entries than bytes');
  }
  t.ok(refused > 1000 && refused < 20_000, `${refused} refused`);
  t.end();
});

void t.test('headers, footers and names round-trip, and corrupt ones are rejected', (t) => {
  const logId = Buffer.from('98badcfe10325476', 'hex');
  t.strictSame(decodeIdentity(encodeIdentity(logId)), { version: 2, id: logId });
  const header = { logId, sequence: 2 ** 34, base: 2 ** 45, sizeBytes: 4096 };
  t.strictSame(decodeSegmentHeader(encodeSegmentHeader(header)), { version: 2, header });
  const seed = segmentSeed(logId, 5);
  t.not(seed, segmentSeed(logId, 6));
  const frame = {
    sequence: 2 ** 33,
    firstSegment: 3,
    kind: 0 as const,
    recordsBytes: 17,
    tableBytes: 4,
    recordsCrc: 99,
  };
  const whole = Buffer.alloc(80, 3);
  encodeFrame(whole, frame, seed);
  t.strictSame(decodeFrameHeader(whole, 0, seed), frame);
  t.equal(decodeFrameHeader(whole, 0, segmentSeed(logId, 6)), null, 'remains of another segment');
  t.strictSame(decodeFrameFooter(whole, 80, frame.sequence, seed), { totalBytes: 80, groupIds: [3, 3, 3, 3] });
  t.equal(decodeFrameFooter(whole, 80, frame.sequence + 1, seed), null);
  for (let i = 60; i < 80; i++) {
    const flipped = Buffer.from(whole);
    flipped[i] = (flipped[i] ?? 0) ^ 1;
    if (decodeFrameFooter(flipped, 80, frame.sequence, seed) !== null) t.fail(`flip at ${i} passed`);
  }
  t.strictSame(parseSegmentName(segmentName(12, 'log')), { sequence: 12, kind: 'log' });
  t.equal(parseSegmentName('12.log'), null);
  t.equal(parseSegmentName('identity'), null);
  t.end();
});

void t.test('scanning a segment of random bytes does not throw', (t) => {
  const prng = new Prng(11);
  const logId = Buffer.alloc(8, 1);
  for (let n = 0; n < 500; n++) {
    const segment = new Segment(1, 0, 4096, segmentSeed(logId, 1));
    const bytes = Buffer.alloc(4096);
    for (let i = framesOffset; i < bytes.length; i++) bytes[i] = prng.int(0, 255);
    // Add headers with valid checksums and random contents.
    for (let at = framesOffset; at < 4000; at += 8 * prng.int(5, 40)) {
      encodeFrameHeader(
        bytes.subarray(at),
        {
          sequence: prng.int(1, 20),
          firstSegment: prng.int(0, 3),
          kind: prng.chance(0.2) ? 1 : 0,
          recordsBytes: prng.chance(0.1) ? 0xffff_ffff : prng.int(0, 200),
          tableBytes: prng.chance(0.1) ? 0xffff_ffff : prng.int(0, 20),
          recordsCrc: prng.chance(0.5) ? segment.seed : 1,
        },
        segment.seed,
      );
    }
    const host = new EntryAccess(0);
    host.table.push(segment);
    const scan = scanSegment(segment, bytes, new Replay(host, silentLogger, 1));
    if (scan.end < framesOffset || scan.end > bytes.length) t.fail(`end ${scan.end}`);
  }
  t.pass('500 segments');
  t.end();
});
