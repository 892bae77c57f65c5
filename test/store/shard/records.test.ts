import { isDeepStrictEqual } from 'node:util';
import * as fc from 'fast-check';
import t from 'tap';
import {
  EvictionBound,
  KeptRejection,
  ReplicaRecord,
  ReplicaState,
  SessionArchive,
  SessionRecord,
} from '../../../src/gen/skerry/v1/kv.js';
import {
  decodeReplicaRecord,
  encodeReplicaRecord,
  encodeSessionRecord,
  recordAt,
} from '../../../store/shard/replica_records.js';
import { testShard } from '../support/machine_driver.js';
import { CollectionGuard, TimelineSpan } from '../../../src/gen/skerry/v1/history.js';
import { ShardMirror } from '../../../src/gen/skerry/v1/mirror.js';

const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });

t.test('the session encoder writes every field exactly as the generated code does', async () => {
  const plain = { noNullPrototype: true };
  const counter = fc.uint8Array({ minLength: 1 }).map((bytes) => Buffer.from(bytes));
  const finding = fc.record(
    { found: fc.boolean(), counter, expiresAtMs: fc.option(number, { nil: undefined }) },
    plain,
  );
  const report = fc.record({ sequence: number, findings: fc.array(finding) }, plain);
  const record = fc.record({
    ackedBelow: number,
    applied: fc.array(number, { maxLength: 5 }),
    lastIndex: number,
    refused: fc.array(number, { maxLength: 5 }),
    droppedBefore: fc.boolean(),
    droppedIndex: fc.option(number, { nil: undefined, freq: 2 }),
    droppedBound: fc.constantFrom(undefined, EvictionBound.decode(Buffer.of(0x0a, 2, 0x10, 1))),
    idleRank: fc.constantFrom(undefined, 3),
    revisions: fc.array(number, { maxLength: 5 }),
    reports: fc.array(report, { maxLength: 2 }),
    clock: number,
    timeMs: number,
    timeEpoch: fc.nat(),
    mayExpire: fc.boolean(),
    expiredBefore: fc.constantFrom(true, undefined),
    expiredUpTo: fc.array(number, { maxLength: 5 }),
    droppedUpTo: fc.array(number, { maxLength: 5 }),
    history: fc.constant(undefined),
    expiredHashedUpTo: fc.constantFrom(undefined, 3),
    rejections: fc.array(fc.constant(KeptRejection.decode(Buffer.of(0x12, 1, 5))), { maxLength: 1 }),
    archive: fc.constantFrom(
      undefined,
      SessionArchive.decode(Buffer.of(0x0a, 1, 1, 0x12, 1, 2, 0x1a, 1, 3, 0x22, 1, 4)),
    ),
    guard: fc.constantFrom(
      undefined,
      CollectionGuard.decode(Buffer.of(0x0a, 1, 1, 0x12, 1, 2, 0x1a, 1, 3, 0x22, 1, 4)),
    ),
    timelines: fc.array(fc.constant(TimelineSpan.decode(Buffer.of(0x18, 1))), { maxLength: 1 }),
    mirror: fc.constantFrom(undefined, ShardMirror.decode(Buffer.of(0x18, 1))),
    rollbacks: fc.array(fc.record({ id: fc.constant({ sessionId: 1, number: 2 }), deadline: number }, plain), {
      maxLength: 1,
    }),
    keyWatermarks: fc.array(fc.record({ startKey: counter, ackedBelow: number }, plain), { maxLength: 1 }),
  });
  await fc.assert(
    fc.property(record, (fields) => {
      const bytes = encodeSessionRecord(fields);
      if (!bytes.equals(SessionRecord.encode(fields).finish())) throw new Error('other bytes');
      // This catches a field that was added to the message but not to the hand-written encoder.
      const again: SessionRecord = SessionRecord.decode(bytes);
      for (const key of Object.keys(SessionRecord.create()) as (keyof SessionRecord)[]) {
        if (!isDeepStrictEqual(again[key], fields[key])) throw new Error(key);
      }
    }),
  );
});

t.test('the replica record encoder matches the generated code at any position', async () => {
  const shard = testShard();
  const head = encodeReplicaRecord({ replicaId: 11, state: ReplicaState.NORMAL, shard });
  await fc.assert(
    fc.property(number, number, (appliedIndex, appliedTerm) => {
      const record = { replicaId: 11, state: ReplicaState.NORMAL, shard, appliedIndex, appliedTerm };
      const bytes = recordAt(head, appliedIndex, appliedTerm);
      if (!bytes.equals(encodeReplicaRecord(record))) throw new Error('other bytes');
      if (decodeReplicaRecord(bytes).appliedIndex !== appliedIndex) throw new Error('other index');
    }),
  );
});

t.test('a record of another format version is rejected', async (t) => {
  const bytes = Buffer.from(ReplicaRecord.encode(ReplicaRecord.fromPartial({ formatVersion: 9 })).finish());
  t.throws(() => decodeReplicaRecord(bytes), /format version 9; this version reads 1/);
});
