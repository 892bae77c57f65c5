import t from 'tap';
import { anonymous } from '../../../src/model/identity.js';
import { must } from '../../../src/base/assert.js';
import { clusterMismatch, storeNotMatch } from '../../../src/model/wire_errors.js';
import type { WireOp, WireResult } from '../../../src/net/wire/kv_codec.js';
import {
  decodeBatchResponse,
  decodeErrorResult,
  encodeBatchRequest,
  encodeExistsResult,
  encodeValueResult,
  OpKind,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import { BatchStream, type BatchTarget } from '../../../store/kv/batch_stream.js';
import type { Caller } from '../../../store/kv/kv_call.js';
import { DeadlineWheel } from '../../../store/kv/deadline_wheel.js';
import {
  opTimeoutMaxMs,
  replyBytesMax,
  replyResultsMax,
  resultOverheadBytes,
  streamReplyBytesMax,
} from '../../../store/limits.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch } from '../../support/assertions.js';

/** A fake service that records operations, and a connection that can apply backpressure. */
class Harness {
  readonly pending: { readonly op: WireOp; readonly caller: Caller }[] = [];
  readonly frames: WireResult[][] = [];
  readonly events: string[] = [];
  /** Bytes of responses that the connection has not sent yet. */
  held = 0;
  writable = true;
  flushes = 0;
  readonly clock = new VirtualClock();
  readonly stream: BatchStream;

  constructor() {
    const service: BatchTarget = {
      checkTarget: (clusterId, storeId) => {
        if (clusterId !== 7) return clusterMismatch(clusterId, 7);
        return storeId === 0 || storeId === 1 ? null : storeNotMatch(storeId, 1);
      },
      execute: (op, caller) => {
        caller.load?.take(1);
        this.pending.push({ op, caller });
      },
      flush: () => {
        this.flushes++;
      },
      abandonLocks: () => undefined,
      readTime: () => ({ timeMs: 1, isVerified: true }),
      trackResponseBytes: (load, bytes) => {
        load.responseBytes += bytes;
        this.held += bytes;
      },
      deadlines: new DeadlineWheel(new VirtualRuntime(this.clock, 1)),
    };
    this.stream = new BatchStream(service, {
      identity: anonymous,
      write: (frame, tail) => {
        this.frames.push(decodeBatchResponse(Buffer.concat([frame, ...tail])));
        return this.writable;
      },
      pause: () => void this.events.push('pause'),
      resume: () => void this.events.push('resume'),
      end: (problem) => void this.events.push(`end ${problem ?? ''}`.trim()),
    });
  }

  send(ids: readonly number[], clusterId = 7, storeId = 1): void {
    const ops = ids.map((id) => ({ ...emptyOp, id }));
    this.stream.frame(encodeBatchRequest(clusterId, storeId, ops));
  }

  answer(count: number, body = encodeExistsResult(true), kind: ResultKind = ResultKind.exists): void {
    for (const { op, caller } of this.pending.splice(0, count)) {
      caller.load?.release(1);
      caller.respond(op, kind, body);
    }
  }

  /** Resolves after the current microtasks, before any other event. */
  passEnds(): Promise<void> {
    return Promise.resolve();
  }
}

const emptyOp: WireOp = {
  id: 0,
  shardId: 1,
  confVer: 0,
  version: 0,
  timeoutMs: 0,
  consistency: 0,
  allowForward: false,
  kind: OpKind.exists,
  body: Buffer.from('k'),
};

t.test('results that complete together are sent in one frame', async (t) => {
  const harness = new Harness();
  harness.send([1, 2, 3]);
  t.equal(harness.flushes, 1, 'a frame ends with one flush');
  harness.answer(2);
  t.strictSame(harness.frames, [], 'nothing leaves within the pass');
  harness.answer(1);
  await harness.passEnds();
  t.strictSame(
    harness.frames.map((frame) => frame.map((r) => r.id)),
    [[1, 2, 3]],
  );
});

t.test('every operation of a frame for another cluster or store is rejected', async (t) => {
  const harness = new Harness();
  harness.send([1, 2], 8);
  harness.send([3], 7, 2);
  await harness.passEnds();
  const cases = harness.frames.flat().map((r) => decodeErrorResult(r.body).detail?.$case);
  t.strictSame(cases, ['clusterMismatch', 'clusterMismatch', 'storeNotMatch']);
});

t.test('an operation without a shard is rejected', async (t) => {
  const harness = new Harness();
  harness.stream.frame(encodeBatchRequest(7, 1, [{ ...emptyOp, id: 4, shardId: 0 }]));
  await harness.passEnds();
  assertMatch(t, decodeErrorResult(must(harness.frames[0]?.[0], 'a result').body).detail, { $case: 'invalidArgument' });
});

t.test('a blocked connection gets no frames until it drains, and then gets all results', async (t) => {
  const harness = new Harness();
  harness.send([1, 2, 3]);
  harness.writable = false;
  harness.answer(1);
  await harness.passEnds();
  harness.answer(2);
  await harness.passEnds();
  t.equal(harness.frames.length, 1);
  t.equal(harness.held, 3 * (resultOverheadBytes + encodeExistsResult(true).length), 'its queued results count too');
  harness.writable = true;
  harness.stream.drained();
  t.equal(harness.held, 0);
  t.strictSame(
    harness.frames.map((frame) => frame.map((r) => r.id)),
    [[1], [2, 3]],
  );
});

t.test('results above the count limit are split into several frames', async (t) => {
  const harness = new Harness();
  harness.send(Array.from({ length: replyResultsMax + 5 }, (_, id) => id + 1));
  harness.answer(replyResultsMax + 5);
  await harness.passEnds();
  t.strictSame(
    harness.frames.map((frame) => frame.length),
    [replyResultsMax, 5],
  );
});

t.test('results above the byte limit are split into several frames', async (t) => {
  const harness = new Harness();
  harness.send([1, 2, 3]);
  harness.answer(3, encodeValueResult(Buffer.alloc(replyBytesMax)), ResultKind.get);
  await harness.passEnds();
  t.strictSame(
    harness.frames.map((frame) => frame.map((r) => r.id)),
    [[1], [2], [3]],
  );
});

t.test('the store stops reading from a client until it reads its responses', async (t) => {
  const harness = new Harness();
  const count = Math.ceil(streamReplyBytesMax / replyBytesMax) + 2;
  harness.send(Array.from({ length: count }, (_, id) => id + 1));
  harness.writable = false;
  harness.answer(1);
  await harness.passEnds();
  harness.answer(count, encodeValueResult(Buffer.alloc(replyBytesMax)), ResultKind.get);
  await harness.passEnds();
  t.strictSame(harness.events, ['pause']);
  harness.writable = true;
  harness.stream.drained();
  t.strictSame(harness.events, ['pause', 'resume']);
});

t.test('an unauthenticated client that does not read its errors is disconnected immediately', async (t) => {
  const harness = new Harness();
  harness.writable = false;
  harness.send([1, 2], 8);
  await harness.passEnds();
  t.equal(harness.frames.length, 1, 'it may still read why');
  assertMatch(t, harness.events, [/^end ./]);
  t.equal(harness.held, 0);
});

t.test('a client that is blocked beyond the maximum timeout is disconnected, but a slow one is not', async (t) => {
  const harness = new Harness();
  harness.writable = false;
  harness.send([1, 2, 3]);
  for (let i = 0; i < 3; i++) {
    harness.answer(1);
    await harness.passEnds();
    await harness.clock.advance(opTimeoutMaxMs - 1_000);
    t.strictSame(harness.events, []);
    if (i < 2) harness.stream.drained();
  }
  t.ok(harness.held > 0);
  await harness.clock.advance(2_000);
  assertMatch(t, harness.events, [/^end ./]);
  t.equal(harness.held, 0);
});

t.test('a malformed frame closes the stream with the reason', async (t) => {
  const harness = new Harness();
  harness.stream.frame(Buffer.from([0xff, 0xff]));
  t.match(harness.events[0], /^end malformed frame: /);
  harness.send([1]);
  t.strictSame(harness.pending, [], 'no later frame is executed');
});

t.test('a client that has finished sending gets its responses before the stream closes', async (t) => {
  const harness = new Harness();
  harness.send([1]);
  harness.stream.clientEnded();
  t.strictSame(harness.events, []);
  harness.answer(1);
  await harness.passEnds();
  t.equal(harness.frames.length, 1);
  t.strictSame(harness.events, ['end']);
});

t.test('a closed stream releases its response budget, however it was closed', async (t) => {
  for (const end of [
    (h: Harness) => h.stream.clientEnded(),
    (h: Harness) => h.stream.frame(Buffer.from([0xff, 0xff])),
  ]) {
    const harness = new Harness();
    harness.send([1]);
    harness.writable = false;
    harness.answer(1);
    await harness.passEnds();
    t.ok(harness.held > 0, 'the connection has yet to take it');
    end(harness);
    t.equal(harness.held, 0);
  }
});

t.test('responses to a disconnected client are dropped', async (t) => {
  const harness = new Harness();
  harness.writable = false;
  harness.send([1, 2, 3]);
  harness.answer(1);
  await harness.passEnds();
  harness.answer(1);
  harness.stream.close();
  harness.answer(1);
  await harness.passEnds();
  t.equal(harness.frames.length, 1);
  t.equal(harness.held, 0, 'nothing is kept for it');
});
