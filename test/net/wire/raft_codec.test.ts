import * as fc from 'fast-check';
import t from 'tap';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import * as gen from '../../../src/gen/skerry/v1/raft.js';
import { MsgType, newMessage, type ConfState, type Message, type SnapshotMeta } from '../../../src/raft/message.js';
import * as wire from '../../../src/net/wire/index.js';
import { assertThrows } from '../../support/assertions.js';
import { alike, bytes, flag, id, record, same, uint32 } from './arbitraries.js';

const { decodeEnvelope, encodeEnvelope, decodeSnapshotFrame, encodeSnapshotFrame } = wire;

const wireType = fc.constantFrom(
  MsgType.MsgProp,
  MsgType.MsgApp,
  MsgType.MsgAppResp,
  MsgType.MsgVote,
  MsgType.MsgVoteResp,
  MsgType.MsgSnap,
  MsgType.MsgHeartbeat,
  MsgType.MsgHeartbeatResp,
  MsgType.MsgTransferLeader,
  MsgType.MsgTimeoutNow,
  MsgType.MsgReadIndex,
  MsgType.MsgReadIndexResp,
  MsgType.MsgPreVote,
  MsgType.MsgPreVoteResp,
);

const confState: fc.Arbitrary<ConfState> = record({
  voters: fc.array(id, { maxLength: 4 }),
  votersOutgoing: fc.array(id, { maxLength: 4 }),
  learners: fc.array(id, { maxLength: 3 }),
  learnersNext: fc.array(id, { maxLength: 3 }),
  autoLeave: flag,
});

const snapshotMeta: fc.Arbitrary<SnapshotMeta> = record({ index: id, term: id, confState });

const entry = record({
  term: id,
  index: id,
  type: fc.constantFrom(0 as const, 1 as const, 2 as const),
  data: bytes,
});

const message: fc.Arbitrary<Message> = record({
  type: wireType,
  to: id,
  from: id,
  term: id,
  logTerm: id,
  index: id,
  entries: fc.array(entry, { maxLength: 4 }),
  commit: id,
  vote: id,
  reject: flag,
  rejectHint: id,
  context: id,
  snapshot: fc.option(snapshotMeta),
});

function toGenMessage(groupId: number, m: Message): gen.RaftMessage {
  return {
    type: m.type,
    shardId: groupId,
    from: m.from,
    to: m.to,
    term: m.term,
    logTerm: m.logTerm,
    index: m.index,
    entries: [...m.entries],
    commit: m.commit,
    vote: m.vote,
    reject: m.reject,
    rejectHint: m.rejectHint,
    context: m.context,
    snapshot: m.snapshot === null ? undefined : toGenMeta(m.snapshot),
  };
}

function toGenMeta(meta: SnapshotMeta): gen.SnapshotMeta {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = meta.confState;
  return {
    index: meta.index,
    term: meta.term,
    confState: {
      voters: [...voters],
      votersOutgoing: [...votersOutgoing],
      learners: [...learners],
      learnersNext: [...learnersNext],
      autoLeave,
    },
  };
}

const heartbeat: fc.Arbitrary<wire.GroupHeartbeat> = record({
  groupId: id,
  from: id,
  to: id,
  term: id,
  commit: id,
  context: id,
  sleep: fc.constantFrom(0, 1, 2),
});

const beat: fc.Arbitrary<wire.HeartbeatBatch> = record({
  sequence: id,
  syncAgeMs: uint32,
  diskFull: fc.boolean(),
  clock: fc.option(
    record({
      timeMs: id,
      generation: uint32,
      clusterTimeMs: id,
      highestRevision: id,
      sentMs: id,
      echoMs: id,
      echoGeneration: uint32,
    }),
    {
      nil: undefined,
    },
  ),
  missingHostIds: fc.array(id, { maxLength: 3 }),
  heartbeats: fc.array(heartbeat, { maxLength: 5 }),
  responses: fc.array(heartbeat, { maxLength: 5 }),
}).chain((plain) => fc.constantFrom<wire.HeartbeatBatch>(plain, { ...plain, pulses: true }));

function toGenColumns(rows: readonly wire.GroupHeartbeat[]): gen.HeartbeatColumns | undefined {
  if (rows.length === 0) return undefined;
  return {
    shardIds: rows.map((row) => row.groupId),
    from: rows.map((row) => row.from),
    to: rows.map((row) => row.to),
    terms: rows.map((row) => row.term),
    commits: rows.map((row) => row.commit),
    contexts: rows.map((row) => row.context),
    sleeps: rows.some((row) => row.sleep !== 0) ? rows.map((row) => row.sleep) : [],
  };
}

const raftTiming = fc.option(
  record({
    tickMs: uint32,
    electionTicks: uint32,
    leases: fc.boolean(),
    usesLeases: fc.constantFrom(true, false, undefined),
  }),
  {
    nil: undefined,
  },
);
const run = record({ runId: id, startSequence: id, startedAtMs: id });
const lineage = record({
  logId: fc.constant('0123456789abcdef'),
  runs: fc.array(run, { maxLength: 3 }),
  sequence: id,
  acceptedSequence: id,
  restoredAtMs: id,
  createdAtMs: fc.option(id, { nil: undefined }),
  generation: fc.option(id, { nil: undefined }),
  anchors: fc.option(record({ byWitnessId: fc.constant({}), sinceSequence: id }), { nil: undefined }),
  earlier: fc.option(record({ links: fc.array(record({ runId: id, successor: run }), { maxLength: 2 }) }), {
    nil: undefined,
  }),
  anchored: fc.option(record({ witnessId: id, runId: id, sequence: id }), { nil: undefined }),
  copied: fc.option(record({ runIds: fc.array(id, { maxLength: 3 }) }), { nil: undefined }),
});
const hello = record({
  clusterId: id,
  fromId: id,
  toId: id,
  incarnation: id,
  protocolVersion: uint32,
  raftTiming,
  lineage: fc.option(lineage, { nil: undefined }),
  witnessed: fc.option(lineage, { nil: undefined }),
  refuses: fc.constantFrom(true, undefined),
  clusterVersionMax: fc.option(uint32, { nil: undefined }),
});
const termCheck = record({ round: id, numbers: fc.array(id, { maxLength: 6 }) });
const forwarded = record({ id, payload: bytes });

const envelopeBody = record({
  hello: fc.option(hello),
  messages: fc.array(record({ groupId: id, message }), { maxLength: 4 }),
  beat: fc.option(beat),
  forwards: fc.array(forwarded, { maxLength: 3 }),
  forwardResponses: fc.array(forwarded, { maxLength: 3 }),
  removalNotices: fc.array(record({ groupId: id, replicaId: id, confVer: id, version: id }), { maxLength: 3 }),
  termChecks: fc.array(termCheck, { maxLength: 2 }),
  termCheckReplies: fc.array(termCheck, { maxLength: 2 }),
});
const envelope: fc.Arbitrary<wire.Envelope> = fc
  .tuple(envelopeBody, id, fc.boolean())
  .map(([body, logSequence, anchored]) => ({
    ...body,
    ...(logSequence !== 0 && { logSequence }),
    ...(anchored && { anchored }),
  }));

function toGenEnvelope(e: wire.Envelope): gen.Envelope {
  return {
    hello: e.hello ?? undefined,
    logSequence: e.logSequence,
    anchored: e.anchored,
    messages: e.messages.map(({ groupId, message: m }) => toGenMessage(groupId, m)),
    beat:
      e.beat === null
        ? undefined
        : {
            sequence: e.beat.sequence,
            syncAgeMs: e.beat.syncAgeMs,
            diskFull: e.beat.diskFull,
            clock: e.beat.clock,
            pulses: e.beat.pulses ?? false,
            missingHostIds: [...e.beat.missingHostIds],
            heartbeats: toGenColumns(e.beat.heartbeats),
            responses: toGenColumns(e.beat.responses),
          },
    termChecks: e.termChecks.map(({ round, numbers }) => ({ round, numbers: [...numbers] })),
    termCheckReplies: e.termCheckReplies.map(({ round, numbers }) => ({ round, numbers: [...numbers] })),
    forwards: [...e.forwards],
    forwardResponses: [...e.forwardResponses],
    gone: e.removalNotices.map(({ groupId, replicaId, confVer, version }) => ({
      shardId: groupId,
      replicaId,
      epoch: { confVer, version },
    })),
  };
}

t.test('envelopes are compatible with the generated code in both directions', async (t) => {
  await fc.assert(
    fc.property(envelope, (e) => {
      const ours = encodeEnvelope(e);
      const theirs = gen.Envelope.encode(toGenEnvelope(e)).finish();
      // The generated code writes empty packed fields, so bytes are compared after it has read and written
      // ours.
      same(gen.Envelope.encode(gen.Envelope.decode(ours)).finish(), theirs);
      alike(decodeEnvelope(Buffer.from(theirs)), e);
      alike(decodeEnvelope(ours), e);
    }),
  );
  t.pass();
});

t.test('messages without packed fields are byte for byte those of the generated code', async (t) => {
  await fc.assert(
    fc.property(id, message, (groupId, m) => {
      const plain = { ...m, snapshot: null };
      const ours = encodeEnvelope({
        hello: null,
        messages: [{ groupId, message: plain }],
        beat: null,
        forwards: [],
        forwardResponses: [],
        removalNotices: [],
        termChecks: [],
        termCheckReplies: [],
      });
      const theirs = gen.Envelope.create({ messages: [toGenMessage(groupId, plain)] });
      same(ours, gen.Envelope.encode(theirs).finish());
    }),
  );
  t.pass();
});

t.test('unpacked columns and lists are decoded', (t) => {
  const unpacked = Buffer.from([...[(3 << 3) | 2, 14, (3 << 3) | 2, 12], ...[8, 5, 16, 1, 24, 2, 32, 3, 40, 4, 48, 0]]);
  t.strictSame(decodeEnvelope(unpacked).beat?.heartbeats, [
    { groupId: 5, from: 1, to: 2, term: 3, commit: 4, context: 0, sleep: 0 },
  ]);
  t.end();
});

t.test('columns of different lengths are malformed', (t) => {
  const bad = gen.Envelope.encode(
    gen.Envelope.create({
      beat: {
        heartbeats: {
          shardIds: [1, 2],
          from: [1, 2],
          to: [1],
          terms: [1, 2],
          commits: [1, 2],
          contexts: [0, 0],
          sleeps: [],
        },
      },
    }),
  ).finish();
  assertThrows(t, () => decodeEnvelope(Buffer.from(bad)), { name: 'WireError', message: /columns/ });
  t.end();
});

t.test('local and unknown message types are rejected on the wire', (t) => {
  const withType = (type: number): Buffer =>
    Buffer.from(gen.Envelope.encode(gen.Envelope.create({ messages: [{ type, shardId: 1 }] })).finish());
  for (const type of [
    MsgType.MsgHup,
    MsgType.MsgBeat,
    MsgType.MsgStorageAppend,
    MsgType.MsgStorageApplyResp,
    24,
    999,
  ]) {
    assertThrows(t, () => decodeEnvelope(withType(type)), { name: 'WireError' }, `type ${type}`);
  }
  const local = newMessage(MsgType.MsgStorageAppend, 1, 2);
  assertThrows(
    t,
    () =>
      encodeEnvelope({
        hello: null,
        messages: [{ groupId: 1, message: local }],
        beat: null,
        forwards: [],
        forwardResponses: [],
        removalNotices: [],
        termChecks: [],
        termCheckReplies: [],
      }),
    { name: 'AssertionError' },
  );
  t.end();
});

const snapMessage = fc.tuple(message, snapshotMeta).map(([m, snapshot]) => ({ ...m, type: MsgType.MsgSnap, snapshot }));

/** The flag is absent unless it is set. */
function maybeYielding<T extends object>(base: fc.Arbitrary<T>): fc.Arbitrary<T> {
  return fc.tuple(base, flag).map(([value, yields]) => (yields ? { ...value, yields } : value));
}

const snapshotFrame: fc.Arbitrary<wire.SnapshotFrame> = fc.oneof(
  record({
    kind: fc.constant('head' as const),
    hello: fc.option(hello),
    snapshotId: id,
    head: maybeYielding(
      record({
        groupId: id,
        message: snapMessage,
        descriptor: fc.constant(Buffer.from([8, 5])),
        formatVersion: uint32,
      }),
    ),
  }),
  maybeYielding(record({ kind: fc.constant('chunk' as const), sequence: id, crc32: uint32, data: bytes })),
  record({ kind: fc.constant('end' as const), chunks: id, bytes: id }),
  record({ kind: fc.constant('ack' as const), chunks: id, done: flag, failure: fc.string({ unit: 'grapheme' }) }),
);

function genFrame(f: wire.SnapshotFrame): NonNullable<gen.SnapshotFrame['frame']> {
  switch (f.kind) {
    case 'head':
      return {
        $case: 'head',
        value: {
          hello: f.hello ?? undefined,
          snapshotId: f.snapshotId,
          message: toGenMessage(f.head.groupId, f.head.message),
          shard: Shard.create({ shardId: 5 }),
          formatVersion: f.head.formatVersion,
          yields: f.head.yields,
        },
      };
    case 'chunk':
      return { $case: 'chunk', value: { sequence: f.sequence, crc32: f.crc32, data: f.data, yields: f.yields } };
    case 'end':
      return { $case: 'end', value: { chunks: f.chunks, bytes: f.bytes } };
    case 'ack':
      return { $case: 'ack', value: { chunks: f.chunks, done: f.done, failure: f.failure } };
  }
}

t.test('snapshot frames are compatible with the generated code in both directions', async (t) => {
  await fc.assert(
    fc.property(snapshotFrame, (f) => {
      const ours = encodeSnapshotFrame(f);
      const theirs = gen.SnapshotFrame.encode({ frame: genFrame(f) }).finish();
      same(gen.SnapshotFrame.encode(gen.SnapshotFrame.decode(ours)).finish(), theirs);
      alike(decodeSnapshotFrame(ours), f);
      alike(decodeSnapshotFrame(Buffer.from(theirs)), f);
    }),
  );
  t.pass();
});

t.test('a snapshot frame without content, or a header without its MsgSnap, is malformed', (t) => {
  assertThrows(t, () => decodeSnapshotFrame(Buffer.alloc(0)), { name: 'WireError' });
  const head = gen.SnapshotFrame.encode(
    gen.SnapshotFrame.create({ frame: { $case: 'head', value: { snapshotId: 1 } } }),
  );
  assertThrows(t, () => decodeSnapshotFrame(Buffer.from(head.finish())), { name: 'WireError' });
  t.end();
});
