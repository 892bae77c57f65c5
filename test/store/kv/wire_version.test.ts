import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { anonymous } from '../../../src/model/identity.js';
import { clusterMismatch } from '../../../src/model/wire_errors.js';
import { BatchOp, BatchRequest, BatchResponse, type BatchResult } from '../../../src/gen/skerry/v1/kv.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import * as wire from '../../../src/net/wire/kv_codec.js';
import { encodeRowHeader } from '../../../src/net/wire/row_codec.js';
import { currentWireVersion } from '../../../src/net/wire/wire_version.js';
import { BatchStream } from '../../../store/kv/batch_stream.js';
import { DeadlineWheel } from '../../../store/kv/deadline_wheel.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';

const clusterId = 2 ** 52 - 1;
const key = Buffer.from('key');
const value = Buffer.from('value');
const row = Buffer.concat([encodeRowHeader(1, 5, 0), value]);
const get = { $case: 'get', value: key } as const;

/** Sends one operation to a stream whose service returns the given result. */
async function exchange(
  request: Partial<BatchRequest>,
  op: BatchOp['op'],
  kind: wire.ResultKind,
  body: Buffer,
): Promise<{ wireVersion: number; result: BatchResult['result'] }> {
  const frame = await new Promise<Buffer>((resolve) => {
    const stream = new BatchStream(
      {
        checkTarget: (named) => (named === clusterId ? null : clusterMismatch(named, clusterId)),
        execute: (op, caller) => caller.respond(op, kind, body),
        flush: () => undefined,
        abandonLocks: () => undefined,
        readTime: () => ({ timeMs: 1, isVerified: true }),
        trackResponseBytes: () => undefined,
        deadlines: new DeadlineWheel(new VirtualRuntime(new VirtualClock(), 1)),
      },
      {
        identity: anonymous,
        write: (bytes) => (resolve(bytes), true),
        pause: () => undefined,
        resume: () => undefined,
        end: (problem) => t.fail(`the stream ended: ${problem ?? ''}`),
      },
    );
    const ops = [{ ...BatchOp.create({ id: 1, shardId: 1 }), op }];
    stream.frame(Buffer.from(BatchRequest.encode({ ...BatchRequest.create({ clusterId }), ...request, ops }).finish()));
  });
  const { wireVersion, results } = BatchResponse.decode(frame);
  return { wireVersion, result: must(results[0], 'a result').result };
}

const found = wire.encodeValueResult(row);

t.test('the store uses its wire version with a client that reads at least that one', async (t) => {
  for (const wireVersion of [currentWireVersion, 99]) {
    t.strictSame(await exchange({ wireVersion }, get, wire.ResultKind.get, found), {
      wireVersion: currentWireVersion,
      result: { $case: 'get', value: { row } },
    });
  }
});

t.test('it rejects a client that announces version 1 or none, and names the remedy', async (t) => {
  for (const wireVersion of [0, 1]) {
    const { result } = await exchange({ wireVersion }, get, wire.ResultKind.get, found);
    assertMatch(t, result?.value, { message: /too old: upgrade it/, detail: { value: { reason: 'CLIENT_TOO_OLD' } } });
  }
});

t.test('the client rejects results of another wire version', async (t) => {
  const decode = (version: number): unknown => wire.decodeBatchResponse(wire.encodeBatchResponse([], 0, version));
  t.strictSame([decode(0), decode(currentWireVersion)], [[], []]);
  assertThrows(t, () => decode(1), { name: 'WireError', message: /wire version 1.*upgrade the store/ });
  assertThrows(t, () => decode(currentWireVersion + 1), { name: 'WireError', message: /upgrade the client/ });
});
