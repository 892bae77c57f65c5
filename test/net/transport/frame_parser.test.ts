import * as fc from 'fast-check';
import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { frameBytesMax } from '../../../src/base/limits.js';
import {
  decodePreamble,
  encodeFrameHeader,
  encodePreamble,
  FrameParser,
  FramingError,
  frameHeaderBytes,
  preambleBytes,
  recognize,
  type FrameKind,
  type FrameHandler,
  type StreamKind,
} from '../../../src/net/transport/frames/frame_format.js';
import { firstFrameBytesMax } from '../../../src/net/transport/limits.js';
import { assertThrows } from '../../support/assertions.js';
import { frame } from './support/raw.js';

/** Records the output of a parser. */
class Taken {
  readonly streams: StreamKind[] = [];
  readonly frames: { kind: FrameKind; payload: string }[] = [];
  readonly parser = new FrameParser(
    {
      preamble: (stream) => this.streams.push(stream),
      frame: (kind, payload) => this.frames.push({ kind, payload: payload.toString('hex') }),
    },
    frameBytesMax,
  );
}

/** Cuts bytes at the given fractions of their length. */
function cut(bytes: Buffer, fractions: readonly number[]): Buffer[] {
  const ends = fractions.map((fraction) => Math.floor(fraction * bytes.length)).sort((a, b) => a - b);
  return [...ends, bytes.length].map((end, i) => bytes.subarray(i === 0 ? 0 : ends[i - 1], end));
}

const fractions = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 20 });
const kinds = fc.constantFrom<FrameKind>('data', 'alive', 'rejection');

t.test('frames round-trip regardless of read boundaries', async () => {
  const frames = fc.array(fc.record({ kind: kinds, payload: fc.uint8Array({ maxLength: 300 }) }), { maxLength: 12 });
  await fc.assert(
    fc.property(fc.constantFrom<StreamKind>('exchange', 'snapshot'), frames, fractions, (stream, sent, ends) => {
      const parts = sent.map(({ kind, payload }) => frame(Buffer.from(payload), kind));
      const taken = new Taken();
      for (const chunk of cut(Buffer.concat([encodePreamble(stream), ...parts]), ends)) taken.parser.push(chunk);
      const expected = sent.map(({ kind, payload }) => ({ kind, payload: Buffer.from(payload).toString('hex') }));
      return (
        taken.streams.join() === stream &&
        JSON.stringify(taken.frames) === JSON.stringify(expected) &&
        taken.parser.isBetweenFrames()
      );
    }),
    { numRuns: 500 },
  );
});

t.test('truncated input is incomplete unless it ends at a frame boundary', async (t) => {
  const whole = Buffer.concat([encodePreamble('exchange'), frame(Buffer.from('first')), frame(Buffer.from('second'))]);
  const ends = new Set([preambleBytes, preambleBytes + frameHeaderBytes + 5, whole.length]);
  for (let length = 0; length <= whole.length; length++) {
    const taken = new Taken();
    taken.parser.push(whole.subarray(0, length));
    t.equal(taken.parser.isBetweenFrames(), ends.has(length), `after ${length} bytes`);
  }
});

t.test('arbitrary bytes are frames or a FramingError, never anything else', async () => {
  const bytes = fc.uint8Array({ maxLength: 400 }).map((array) => Buffer.from(array));
  const begun = fc.boolean();
  await fc.assert(
    fc.property(bytes, begun, fractions, (garbage, withPreamble, ends) => {
      const taken = new Taken();
      const all = withPreamble ? Buffer.concat([encodePreamble('exchange'), garbage]) : garbage;
      try {
        for (const chunk of cut(all, ends)) taken.parser.push(chunk);
      } catch (error) {
        return error instanceof FramingError;
      }
      const received = taken.frames.reduce((sum, { payload }) => sum + frameHeaderBytes + payload.length / 2, 0);
      return received <= garbage.length;
    }),
    { numRuns: 1_000 },
  );
});

t.test('an oversized frame is rejected as soon as its header arrives', async (t) => {
  for (const [title, limit] of [
    ['of somebody who is not known yet', firstFrameBytesMax],
    ['of somebody who is', frameBytesMax],
  ] as const) {
    for (const excess of [0, 1]) {
      const { parser } = new Taken();
      parser.push(Buffer.concat([encodePreamble('exchange'), encodeFrameHeader('alive', 0)]));
      parser.lengthBytesMax = limit;
      const head = encodeFrameHeader('data', limit + excess);
      if (excess === 0) t.doesNotThrow(() => parser.push(head), title);
      else assertThrows(t, () => parser.push(head), { name: 'FramingError', message: /exceeds the limit/ }, title);
    }
  }
});

t.test('incomplete frames use bounded memory, and small frames still pass', async (t) => {
  const unfinished = new MemoryAccount({ bytesMax: 1_000 });
  const taken: Buffer[] = [];
  const handler: FrameHandler = { preamble: () => undefined, frame: (_kind, payload) => void taken.push(payload) };
  const parsers = [0, 1, 2].map(() => new FrameParser(handler, frameBytesMax, unfinished));
  const [large, small, third] = parsers as [FrameParser, FrameParser, FrameParser];
  for (const parser of parsers) parser.push(Buffer.concat([encodePreamble('client'), encodeFrameHeader('data', 900)]));
  large.push(Buffer.alloc(500));
  small.push(Buffer.alloc(100));
  assertThrows(t, () => large.push(Buffer.alloc(1)), { name: 'FramingError', message: /too many clients/ });
  assertThrows(t, () => third.push(Buffer.alloc(300)), { name: 'FramingError' }, 'it exceeds the remaining budget');
  for (const broken of [large, third]) broken.drop();
  small.push(Buffer.alloc(300));
  small.push(Buffer.alloc(500));
  t.strictSame(taken, [Buffer.alloc(900)]);
  small.push(Buffer.concat([encodeFrameHeader('data', 900), Buffer.alloc(500)]));
  t.equal(taken.length, 1, 'nothing of the others is held any more');
});

t.test('a frame within one read is not copied, and one that spans reads is copied once', async (t) => {
  const frames: Buffer[] = [];
  const handler: FrameHandler = { preamble: () => undefined, frame: (_kind, payload) => void frames.push(payload) };
  const parser = new FrameParser(handler, frameBytesMax);
  parser.push(encodePreamble('exchange'));
  const chunk = frame(Buffer.from('whole'));
  parser.push(chunk);
  const other = frame(Buffer.from('in two parts'));
  parser.push(other.subarray(0, 9));
  parser.push(other.subarray(9));
  chunk.fill('x');
  other.fill('x');
  t.strictSame(frames.map(String), ['xxxxx', 'in two parts']);
});

t.test('the protocol is recognized from as few bytes as possible', async (t) => {
  const preamble = encodePreamble('snapshot');
  for (let length = 0; length < preambleBytes; length++) t.equal(recognize(preamble.subarray(0, length)), null);
  t.equal(recognize(preamble), 'frames');
  t.equal(decodePreamble(preamble), 'snapshot');
  for (const text of ['P', 'PRI * HTTP/2.0', 'GET / HTTP/1.1', 'SET a b', 'SKERRz', '\x16\x03\x01']) {
    t.equal(recognize(Buffer.from(text, 'latin1')), 'other', text);
  }
});

t.test('the framing has the expected byte layout', async (t) => {
  t.equal(encodePreamble('exchange').toString('hex'), '534b455252590101');
  t.equal(encodePreamble('snapshot').toString('hex'), '534b455252590102');
  t.equal(frame(Buffer.from('ab')).toString('hex'), '00000000026162');
  t.equal(encodeFrameHeader('alive', 0).toString('hex'), '0100000000');
  t.equal(frame(Buffer.from('no'), 'rejection').toString('hex'), '02000000026e6f');
});
