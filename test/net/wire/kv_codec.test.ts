import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import * as gen from '../../../src/gen/skerry/v1/kv.js';
import type { Error as ErrorMessage } from '../../../src/gen/skerry/v1/error.js';
import * as wire from '../../../src/net/wire/index.js';
import { currentWireVersion } from '../../../src/net/wire/wire_version.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';
import { alike, bytes, flag, id, record, same, uint32 } from './arbitraries.js';

const counter = fc.uint8Array({ minLength: 8, maxLength: 8 }).map((content) => Buffer.from(content));

const mutation: fc.Arbitrary<wire.Mutation> = fc.oneof(
  record({ kind: fc.constant('set' as const), key: bytes, value: bytes, tag: uint32, expireInMs: id, expiresAtMs: id }),
  record({
    kind: fc.constant('fold' as const),
    key: bytes,
    by: fc.constantFrom('sum' as const, 'min' as const, 'max' as const),
    operand: counter,
    expireInMs: id,
  }),
  record({ kind: fc.constant('touch' as const), key: bytes, expireInMs: id, expiresAtMs: id }),
  record({ kind: fc.constant('delete' as const), key: bytes }),
  record({ kind: fc.constant('deleteRange' as const), key: bytes, end: bytes }),
  record({
    kind: fc.constant('swap' as const),
    key: bytes,
    expected: fc.option(bytes),
    value: fc.option(bytes),
  }),
);

const step: fc.Arbitrary<gen.TransactionStep> = record({ sessionId: id, number: id }).map((name) => ({
  step: { $case: 'ask', value: { id: name, primaryKey: Buffer.from('primary'), revision: name.number, clock: 0 } },
}));

const command: fc.Arbitrary<wire.WriteCommand> = record({
  sessionId: id,
  sequence: id,
  ackedBelow: id,
  retry: flag,
  isRecent: flag,
  partOf: fc.array(id, { maxLength: 3 }),
  mutations: fc.array(mutation, { maxLength: 6 }),
  checks: fc.array(record({ key: bytes, revision: id }), { maxLength: 3 }),
  report: flag,
  transaction: fc.option(step),
  rangeStart: fc.option(bytes),
  rangeEnd: fc.option(bytes),
  after: id,
}).map(({ transaction, rangeStart, rangeEnd, after, ...rest }) => ({
  ...rest,
  ...(transaction === null ? {} : { transaction: Buffer.from(gen.TransactionStep.encode(transaction).finish()) }),
  ...(rangeStart === null ? {} : { rangeStart }),
  ...(rangeEnd === null ? {} : { rangeEnd }),
  ...(after === 0 ? {} : { after }),
}));
const plain = { tag: 0, expireInMs: 0, expiresAtMs: 0 };

function toGenMutation(m: wire.Mutation): gen.Mutation {
  switch (m.kind) {
    case 'set':
      return {
        key: m.key,
        op: { $case: 'set', value: m.value },
        tag: m.tag ?? 0,
        expireInMs: m.expireInMs ?? 0,
        expiresAtMs: m.expiresAtMs ?? 0,
      };
    case 'fold':
      return {
        ...plain,
        key: m.key,
        op: { $case: 'fold', value: { by: wire.foldings[m.by], operand: m.operand } },
        expireInMs: m.expireInMs ?? 0,
      };
    case 'touch':
      return {
        ...plain,
        key: m.key,
        op: { $case: 'touch', value: true },
        expireInMs: m.expireInMs,
        expiresAtMs: m.expiresAtMs ?? 0,
      };
    case 'delete':
      return { key: m.key, op: { $case: 'delete', value: true }, ...plain };
    case 'deleteRange':
      return { key: m.key, op: { $case: 'deleteRange', value: m.end }, ...plain };
    case 'swap':
      return {
        key: m.key,
        op: { $case: 'compareAndSwap', value: { expected: m.expected ?? undefined, value: m.value ?? undefined } },
        ...plain,
      };
  }
}

function toGenCommand(c: wire.WriteCommand): gen.WriteCommand {
  const { checks = [], report = false } = c;
  return {
    ...c,
    isRecent: c.isRecent === true ? true : undefined,
    partOf: [...c.partOf],
    mutations: c.mutations.map(toGenMutation),
    checks: [...checks],
    report,
    transaction: c.transaction === undefined ? undefined : gen.TransactionStep.decode(c.transaction),
    rangeStart: c.rangeStart,
    rangeEnd: c.rangeEnd,
    after: c.after ?? 0,
  };
}

const scan: fc.Arbitrary<Required<wire.ScanOp> & gen.ScanOp> = record({
  startKey: bytes,
  endKey: bytes,
  limit: uint32,
  reverse: flag,
  keysOnly: flag,
  prefix: bytes,
  countOnly: flag,
  countWithoutIndexRows: flag,
  countBelow: bytes,
  watchedKeys: fc.array(bytes),
  mark: fc.option(bytes, { nil: undefined }),
});

type GenOp = NonNullable<gen.BatchOp['op']>;

/** A body of each kind, with its equivalent for the generated code. */
const content: fc.Arbitrary<{ kind: wire.OpKind; body: Buffer; op: GenOp }> = fc.oneof(
  command.map((c) => ({
    kind: wire.OpKind.write,
    body: wire.encodeWriteCommand(c),
    op: { $case: 'write' as const, value: toGenCommand(c) },
  })),
  bytes.map((key) => ({ kind: wire.OpKind.get, body: key, op: { $case: 'get' as const, value: key } })),
  bytes.map((key) => ({ kind: wire.OpKind.exists, body: key, op: { $case: 'exists' as const, value: key } })),
  fc.array(bytes).map((keys) => ({
    kind: wire.OpKind.batchGet,
    body: wire.encodeKeyList(keys),
    op: { $case: 'batchGet' as const, value: { keys } },
  })),
  scan.map((s) => ({
    kind: wire.OpKind.scan,
    body: wire.encodeScanOp(s),
    op: { $case: 'scan' as const, value: s },
  })),
  scan.map((s) => ({
    kind: wire.OpKind.watch,
    body: wire.encodeScanOp(s),
    op: { $case: 'watch' as const, value: s },
  })),
  uint32.map((results) => ({
    kind: wire.OpKind.watchMore,
    body: wire.encodeWatchMore(results),
    op: { $case: 'watchMore' as const, value: { results } },
  })),
);

const op = record({
  content,
  id,
  shardId: id,
  confVer: id,
  version: id,
  timeoutMs: uint32,
  consistency: fc.constantFrom(0 as const, 1 as const, 2 as const, 3 as const),
  allowForward: flag,
  followingWrites: fc.array(bytes, { maxLength: 3 }),
  bound: fc.record(
    { maxStalenessMs: fc.nat({ max: 2 ** 32 - 1 }), provisional: fc.constant(true) },
    { requiredKeys: [], noNullPrototype: true },
  ),
}).map(({ content: { kind, body, op: genOp }, followingWrites, bound, ...head }) => ({
  ours: {
    ...head,
    kind,
    body,
    followingWrites: followingWrites.length === 0 ? undefined : followingWrites,
    maxStalenessMs: bound.maxStalenessMs,
    isProvisional: bound.provisional,
  },
  theirs: { ...head, ...bound, op: genOp, followingWrites },
}));

t.test('batch requests are byte for byte those of the generated code, both ways', async (t) => {
  await fc.assert(
    fc.property(id, id, fc.array(op, { maxLength: 5 }), fc.option(fc.string()), (clusterId, storeId, ops, given) => {
      const ours = wire.encodeBatchRequest(
        clusterId,
        storeId,
        ops.map((o) => o.ours),
        given,
      );
      const token = given ?? undefined;
      const theirs = gen.BatchRequest.encode({
        clusterId,
        storeId,
        ops: ops.map((o) => o.theirs),
        token,
        wireVersion: currentWireVersion,
      }).finish();
      same(ours, theirs);
      const decoded = wire.decodeBatchRequest(Buffer.from(theirs));
      alike(decoded, { clusterId, storeId, ops: ops.map((o) => o.ours), wireVersion: currentWireVersion, token });
    }),
  );
  t.pass();
});

t.test('a single operation is encoded as a BatchOp', async (t) => {
  await fc.assert(
    fc.property(op, ({ ours, theirs }) => {
      same(wire.encodeOp(ours), gen.BatchOp.encode(theirs).finish());
      alike(wire.decodeOp(wire.encodeOp(ours)), ours);
    }),
  );
  t.pass();
});

t.test('write commands, key lists and scans read back as they were written', async (t) => {
  await fc.assert(
    fc.property(command, fc.array(bytes), scan, (c, keys, s) => {
      same(wire.encodeWriteCommand(c), gen.WriteCommand.encode(toGenCommand(c)).finish());
      alike(wire.decodeWriteCommand(wire.encodeWriteCommand(c)), c);
      alike(wire.decodeKeyList(wire.encodeKeyList(keys)), keys);
      alike(wire.decodeScanOp(wire.encodeScanOp(s)), s);
    }),
  );
  t.pass();
});

const stamps = record({ source: id, read: id, write: id, change: id });
const row = record({ key: bytes, row: bytes });
const rows: fc.Arbitrary<wire.RowsResult> = record({
  rows: fc.array(row),
  more: flag,
  nextKey: bytes,
  count: uint32,
}).map(({ count, ...rest }) => (count === 0 ? rest : { ...rest, count }));
const watchResult: fc.Arbitrary<wire.WatchResult> = record({ changes: fc.array(row), sinceRevision: id });
const writeResult: fc.Arbitrary<wire.WriteResult> = record({
  applied: flag,
  current: fc.option(bytes),
  revision: id,
  failedChecks: fc.array(uint32, { maxLength: 3 }),
  findings: fc.array(record({ found: flag, counter }), { maxLength: 3 }),
  lockedKeys: fc.array(bytes, { maxLength: 3 }),
  followingRevisions: fc.array(id, { maxLength: 3 }),
}).map(({ lockedKeys, followingRevisions, ...rest }) => ({
  ...rest,
  ...(followingRevisions.length === 0 ? {} : { followingRevisions }),
  ...(lockedKeys.length === 0 ? {} : { lockedKeys }),
}));
const errorMessage: fc.Arbitrary<ErrorMessage> = record({
  message: fc.string({ unit: 'grapheme' }),
  detail: fc.oneof(
    record({
      $case: fc.constant('notLeader' as const),
      value: record({ shardId: id, leaderReplicaId: id, leaderStoreId: id, term: id }),
    }),
    fc.constant(undefined),
  ),
});

const result = record({
  id,
  content: fc.oneof(
    errorMessage.map((value) => ({
      kind: wire.ResultKind.error,
      body: wire.encodeErrorResult(value),
      result: { $case: 'error' as const, value },
    })),
    writeResult.map((value) => ({
      kind: wire.ResultKind.write,
      body: wire.encodeWriteResult(value),
      result: {
        $case: 'write' as const,
        value: {
          ...value,
          current: value.current ?? undefined,
          failedChecks: [...value.failedChecks],
          findings: [...value.findings],
          lockedKeys: [...(value.lockedKeys ?? [])],
          followingRevisions: [...(value.followingRevisions ?? [])],
        },
      },
    })),
    fc.option(bytes).map((row) => ({
      kind: wire.ResultKind.get,
      body: wire.encodeValueResult(row),
      result: { $case: 'get' as const, value: { row: row ?? undefined } },
    })),
    flag.map((value) => ({
      kind: wire.ResultKind.exists,
      body: wire.encodeExistsResult(value),
      result: { $case: 'exists' as const, value },
    })),
    fc.tuple(rows, stamps).map(([value, { source, read, write, change }]) => ({
      kind: wire.ResultKind.rows,
      body: wire.encodeRowsResult(value, { source, read, write, change }),
      result: {
        $case: 'rows' as const,
        value: {
          ...value,
          rows: [...value.rows],
          count: value.count ?? 0,
          stampSource: source,
          readStamp: read,
          writeStamp: write,
          changeStamp: change,
        },
      },
    })),
    watchResult.map((value) => ({
      kind: wire.ResultKind.watch,
      body: wire.encodeWatchResult(value),
      result: { $case: 'watch' as const, value: { ...value, changes: [...value.changes] } },
    })),
  ),
}).map(({ id, content: { kind, body, result } }) => ({ ours: { id, kind, body }, theirs: { id, result } }));

t.test('batch responses are byte for byte those of the generated code, both ways', async (t) => {
  await fc.assert(
    fc.property(fc.array(result, { maxLength: 5 }), (results) => {
      const ours = wire.encodeBatchResponse(results.map((r) => r.ours));
      const theirs = gen.BatchResponse.encode({ results: results.map((r) => r.theirs), wireVersion: 0 }).finish();
      same(ours, theirs);
      alike(
        wire.decodeBatchResponse(Buffer.from(theirs)),
        results.map((r) => r.ours),
      );
      for (const { ours } of results) alike(wire.decodeResult(wire.encodeResult(ours)), ours);
    }),
  );
  t.pass();
});

t.test('the content of a copy page can be appended after the encoded frame', (t) => {
  const content = Buffer.alloc(1_000, 'row');
  const page = {
    view: 5,
    revision: 300,
    resolved: 290,
    nextKey: Buffer.from('k'),
    entries: 2,
    sha256: Buffer.alloc(32, 1),
  };
  const results = [
    { id: 1, kind: wire.ResultKind.exists, body: wire.encodeExistsResult(true) },
    { id: 2, kind: wire.ResultKind.copy, body: wire.encodeCopyPageHead(page, content.length) },
  ];
  const theirs = gen.BatchResponse.encode({
    wireVersion: 0,
    results: [
      { id: 1, result: { $case: 'exists', value: true } },
      { id: 2, result: { $case: 'copy', value: { ...page, content } } },
    ],
  }).finish();
  same(Buffer.concat([wire.encodeBatchResponse(results, content.length), content]), theirs);
  const body = must(wire.decodeBatchResponse(Buffer.from(theirs))[1], 'the second result').body;
  alike(wire.decodeCopyPage(body), { ...page, content });
  t.pass();
  t.end();
});

t.test('stamps and marks read back, and do not disturb the rows', async (t) => {
  await fc.assert(
    fc.property(rows, stamps, (result, written) => {
      const body = wire.encodeRowsResult(result, written);
      alike(wire.decodeRowsResult(body), result);
      alike(wire.decodeReadStamps(body), written.source === 0 ? null : written);
      alike(wire.decodeRowsResult(wire.withMark(body, Buffer.of(7))), { count: 0, ...result, mark: Buffer.of(7) });
    }),
  );
  t.equal(wire.decodeReadStamps(Buffer.alloc(0)), null, 'an earlier release sends none');
});

t.test('bodies of results read back as they were written', async (t) => {
  await fc.assert(
    fc.property(rows, writeResult, fc.option(bytes), flag, errorMessage, (r, w, value, exists, error) => {
      alike(wire.decodeRowsResult(wire.encodeRowsResult(r)), r);
      alike(wire.decodeWriteResult(wire.encodeWriteResult(w)), w);
      alike(wire.decodeValueResult(wire.encodeValueResult(value)), value);
      alike(wire.decodeExistsResult(wire.encodeExistsResult(exists)), exists);
      alike(wire.decodeErrorResult(wire.encodeErrorResult(error)), error);
    }),
  );
  await fc.assert(
    fc.property(watchResult, uint32, (w, results) => {
      alike(wire.decodeWatchResult(wire.encodeWatchResult(w)), w);
      alike(wire.decodeWatchMore(wire.encodeWatchMore(results)), results);
    }),
  );
  t.pass();
});

t.test('entries keep the common order of client and administrative commands', async (t) => {
  const command = record({
    kind: fc.constantFrom('write' as const, 'admin' as const),
    bytes,
    content: fc.constant(undefined),
  });
  const entry = fc.array(command);
  const stamps = record({ timeMs: id, clusterVersion: fc.constantFrom(1, 2), shardTimeMs: id, timeEpoch: uint32 });
  await fc.assert(
    fc.property(entry, stamps, (commands, stamp) => {
      const ours = wire.encodeEntryPayload(commands, stamp);
      alike(wire.decodeEntryStamp(ours), stamp);
      alike(wire.decodeEntryPayload(ours), commands);
      const theirs = gen.EntryPayload.decode(ours);
      alike(
        theirs.commands.map((b) => Buffer.from(b)),
        commands.filter((c) => c.kind === 'write').map((c) => c.bytes),
      );
      const sorted = [...commands].sort((a, b) => b.kind.localeCompare(a.kind));
      alike([theirs.stampMs, theirs.shardTimeMs, theirs.timeEpoch], [stamp.timeMs, stamp.shardTimeMs, stamp.timeEpoch]);
      // An entry of cluster version 1 has exactly the bytes that a store of that version writes.
      const plain = gen.EntryPayload.encode({ ...theirs, clusterVersion: 0, shardTimeMs: 0, timeEpoch: 0 }).finish();
      same(wire.encodeEntryPayload(sorted, wire.plainStamp(stamp.timeMs)), plain);
    }),
  );
  t.throws(() => wire.decodeEntryPayload(Buffer.from([9 << 3, 1])), /unknown field 9/);
  t.strictSame(wire.decodeEntryPayload(Buffer.alloc(0)), [], 'an entry without data has no commands');
});

t.test('an operation that this version does not know is read as unknown, with its id', (t) => {
  const known = wire.encodeOp({
    id: 9,
    shardId: 2,
    confVer: 0,
    version: 0,
    timeoutMs: 0,
    consistency: 0,
    allowForward: false,
    kind: wire.OpKind.unknown,
    body: Buffer.alloc(0),
  });
  // Field 100 is not defined.
  const decoded = wire.decodeOp(Buffer.concat([known, Buffer.from([0xa2, 0x06, 2, 1, 2])]));
  assertMatch(t, decoded, { id: 9, shardId: 2, kind: wire.OpKind.unknown });
  assertMatch(t, wire.decodeResult(Buffer.from([8, 5, (15 << 3) | 0, 1])), { id: 5, kind: wire.ResultKind.unknown });
  t.end();
});

t.test('decoded byte strings are views of the frame', (t) => {
  const body = wire.encodeWriteCommand({
    sessionId: 1,
    sequence: 1,
    ackedBelow: 1,
    retry: false,
    partOf: [],
    mutations: [{ kind: 'set', key: Buffer.from('key'), value: Buffer.from('value') }],
  });
  const [first] = wire.decodeWriteCommand(body).mutations;
  t.ok(first?.kind === 'set' && first.key.buffer === body.buffer && first.value.buffer === body.buffer);
  t.end();
});

t.test('a retried write is decoded with the shape of a first attempt', (t) => {
  const listFields = (retry: boolean) => {
    const write = { sessionId: 1, sequence: 1, ackedBelow: 1, retry, isRecent: retry, partOf: [], mutations: [] };
    return Object.keys(wire.decodeWriteCommand(wire.encodeWriteCommand(write)));
  };
  t.strictSame(listFields(true), listFields(false));
  t.end();
});

t.test('a mutation without an operation, or with delete set to false, is malformed', (t) => {
  const bad = (m: gen.Mutation): Buffer =>
    Buffer.from(
      gen.WriteCommand.encode({
        sessionId: 0,
        sequence: 0,
        ackedBelow: 0,
        retry: false,
        partOf: [],
        mutations: [m],
        checks: [],
        report: false,
        transaction: undefined,
        rangeEnd: undefined,
        after: 0,
      }).finish(),
    );
  const key = Buffer.from('k');
  assertThrows(t, () => wire.decodeWriteCommand(bad({ key, op: undefined, ...plain })), { name: 'WireError' });
  assertThrows(t, () => wire.decodeWriteCommand(bad({ key, op: { $case: 'delete', value: false }, ...plain })), {
    name: 'WireError',
  });
  t.end();
});

t.test('every writer that an earlier leader can put into the log is decoded', async (t) => {
  const decode = (bytes: Uint8Array): number | undefined => wire.decodeWriteCommand(Buffer.from(bytes)).writer;
  for (const writer of [undefined, 0, 1, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
    const generated = Buffer.from(gen.WriteCommand.encode(gen.WriteCommand.create({ writer })).finish());
    t.equal(decode(generated), writer);
    t.strictSame(wire.encodeWriteCommand(wire.decodeWriteCommand(generated)), generated);
  }
  t.equal(decode(Buffer.from('88018080808080808010', 'hex')), 0, '2^53');
  t.equal(decode(Buffer.from('8801ffffffffffffffffff01', 'hex')), 0, '2^64 - 1');
});
