import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { anonymous } from '../../../src/model/identity.js';
import { clusterMismatch, keyLocked, permissionDenied, shardNotFound } from '../../../src/model/wire_errors.js';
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
const expiringRow = Buffer.concat([encodeRowHeader(1, 5, 9), value]);
const span = { startKey: key, endKey: key, limit: 0, reverse: false, keysOnly: false, prefix: key };
const get = { $case: 'get', value: key } as const;
/** The alias that placement gives to a version 1 client (docs/internals/protocol.md). */
const version1Alias = (id: number): number => id + 2 ** 52;
const version1 = { clusterId: version1Alias(clusterId) };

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

t.test('the store selects the wire version from the announcement, or else from the cluster id', async (t) => {
  const cases = [
    { request: {}, confirmed: 0, bytes: row },
    { request: version1, confirmed: 0, bytes: value },
    { request: { wireVersion: 1 }, confirmed: 1, bytes: value },
    { request: { wireVersion: 2 }, confirmed: 2, bytes: row },
    { request: { ...version1, wireVersion: 2 }, confirmed: 2, bytes: row },
    { request: { wireVersion: 99 }, confirmed: currentWireVersion, bytes: row },
  ];
  for (const { request, confirmed, bytes } of cases) {
    t.strictSame(
      await exchange(request, get, wire.ResultKind.get, wire.encodeValueResult(row)),
      { wireVersion: confirmed, result: { $case: 'get', value: { row: bytes } } },
      JSON.stringify(request),
    );
  }
});

t.test('the alias of another cluster is rejected', async (t) => {
  const { result } = await exchange({ clusterId: version1Alias(7) }, get, wire.ResultKind.get, Buffer.alloc(0));
  assertMatch(t, result, { value: { detail: { $case: 'clusterMismatch' } } });
});

t.test('version 1 distinguishes an empty value from a missing key', async (t) => {
  const read = async (found: Buffer | null): Promise<unknown> =>
    (await exchange(version1, get, wire.ResultKind.get, wire.encodeValueResult(found))).result?.value;
  t.strictSame(await read(null), { row: undefined });
  t.strictSame(await read(Buffer.from(encodeRowHeader(0, 5, 0))), { row: Buffer.alloc(0) });
});

t.test('version 1 gets partial results for a scan, and an error for a partial batch read', async (t) => {
  const partial = wire.encodeRowsResult({ rows: [{ key, row: expiringRow }], more: true, nextKey: key });
  const scan = await exchange(
    version1,
    {
      $case: 'scan',
      value: { ...span, countOnly: false, countBelow: Buffer.alloc(0), watchedKeys: [] },
    },
    wire.ResultKind.rows,
    partial,
  );
  const defaults = { count: 0, stampSource: 0, readStamp: 0, writeStamp: 0, changeStamp: 0, mark: undefined };
  t.strictSame(scan.result?.value, { rows: [{ key, row: value }], more: true, nextKey: key, ...defaults });
  const batch = await exchange(version1, { $case: 'batchGet', value: { keys: [key] } }, wire.ResultKind.rows, partial);
  assertMatch(t, batch.result?.value, {
    message: /upgrade the client/,
    detail: { value: { reason: 'RESULT_TOO_LARGE' } },
  });
});

t.test('version 1 gets only errors that it knows', async (t) => {
  const cases = [
    [keyLocked(), 'deadlineExceeded'],
    [permissionDenied('web', 'read', 1), 'invalidArgument'],
    [shardNotFound(1), 'shardNotFound'],
  ] as const;
  for (const [error, $case] of cases) {
    const { result } = await exchange(version1, get, wire.ResultKind.error, wire.encodeErrorResult(error));
    assertMatch(t, result?.value, { detail: { $case } });
  }
});

t.test('version 1 cannot open a watch', async (t) => {
  const { result } = await exchange(
    version1,
    {
      $case: 'watch',
      value: { ...span, countOnly: false, countBelow: Buffer.alloc(0), watchedKeys: [] },
    },
    wire.ResultKind.watch,
    Buffer.alloc(0),
  );
  assertMatch(t, result?.value, { message: /upgrade the client/, detail: { value: { reason: 'CLIENT_TOO_OLD' } } });
});

t.test('the client rejects results of another wire version', async (t) => {
  const decode = (version: number): unknown => wire.decodeBatchResponse(wire.encodeBatchResponse([], 0, version));
  t.strictSame([decode(0), decode(currentWireVersion)], [[], []]);
  assertThrows(t, () => decode(1), { name: 'WireError', message: /wire version 1.*upgrade the store/ });
  assertThrows(t, () => decode(currentWireVersion + 1), { name: 'WireError', message: /upgrade the client/ });
});
