import { must } from '../../src/base/assert.js';
import { silentLogger } from '../../src/base/logger.js';
import { rowLoader, packedEnd, packRows } from '../../src/storage/packed_rows.js';
import { KeyLocks, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import {
  ConfChangeTransition,
  ConfChangeType,
  decodeConfChange,
  encodeConfChange,
} from '../../src/raft/confchange/conf_change.js';
import { crc32 } from 'node:zlib';
import {
  decodeIdentity,
  decodeSegmentHeader,
  encodeFrameHeader,
  encodeIdentity,
  encodeSegmentHeader,
  frameBytes,
  frameHeaderBytes,
  framesOffset,
  LogFrameKind,
  segmentSeed,
} from '../../src/consensus/log/format.js';
import { scanSegment } from '../../src/consensus/log/opening/log_scan.js';
import { Replay } from '../../src/consensus/log/opening/replay.js';
import {
  decodeRecords,
  decodeTable,
  putDroppedRecord,
  putEntry,
  putRecordHeader,
} from '../../src/consensus/log/record_codec.js';
import { EntryAccess } from '../../src/consensus/log/segmented_group.js';
import { LogBuffer } from '../../src/consensus/log/segments/log_buffer.js';
import { Segment } from '../../src/consensus/log/segments/segment.js';
import { decodeCommand, encodeCommand } from '../../placement/state/command_codec.js';
import { encodeSnapshotRows, SnapshotRowReader } from '../../placement/group/placement_snapshot.js';
import { decodeReplicaRecord, encodeReplicaRecord, encodeSessionRecord } from '../../store/shard/replica_records.js';
import { SessionTable } from '../../store/shard/session_table.js';
import { snapshotTargets } from '../../store/snapshots/shard_snapshot.js';
import { testShard } from '../store/support/machine_driver.js';
import type { Decoder } from './decoder.js';

/* Fuzz targets for data that is read from the local disk or comes from another host's disk. */

const logId = Buffer.alloc(8, 1);
const seed = segmentSeed(logId, 1);

const records = ((): Buffer => {
  const out = new LogBuffer(1 << 16, 1 << 12);
  out.beginFrame(0, 1 << 12);
  const state = { groupId: 300, hardState: { term: 3, vote: 1, commit: 9 }, baseIndex: 8, baseTerm: 2, damaged: false };
  putRecordHeader(out, state, 10, 9, 2);
  for (const index of [9, 10]) putEntry(out, 300, { index, term: 3, type: 0, data: Buffer.from('entry') });
  putDroppedRecord(out, 7);
  return Buffer.from(out.buffer.subarray(0, out.pos));
})();

/** The frames of a segment, without the segment header. */
const logFrames = Buffer.concat([1, 2].map((sequence) => logFrame(sequence, records)));

function logFrame(sequence: number, content: Buffer): Buffer {
  const bytes = Buffer.alloc(frameBytes(content.length, 0));
  content.copy(bytes, frameHeaderBytes);
  const header = { sequence, firstSegment: 1, kind: LogFrameKind.batch, recordsBytes: content.length, tableBytes: 0 };
  encodeFrameHeader(bytes, { ...header, recordsCrc: crc32(content, seed) }, seed);
  return bytes;
}

/**
 * Fixes the checksum of the first frame's header, so that the mutated header is accepted. Records with a
 * valid checksum are trusted.
 */
function sealLog(bytes: Buffer): void {
  if (bytes.length >= frameHeaderBytes) bytes.writeUInt32LE(crc32(bytes.subarray(8, frameHeaderBytes), seed), 4);
}

function scanLog(bytes: Buffer): void {
  const whole = Buffer.concat([Buffer.alloc(framesOffset), bytes]);
  const host = new EntryAccess(0);
  const segment = new Segment(1, 0, whole.length, seed);
  host.table.push(segment);
  const replay = new Replay(host, silentLogger, 1);
  scanSegment(segment, whole, replay);
  replay.finish();
  replay.forgetAll();
}

const nothing = { dropped: () => undefined, state: () => undefined, entry: () => undefined };

const targets = snapshotTargets(testShard());
const snapshot = ((): Buffer => {
  const rows = Buffer.alloc(200);
  let at = 0;
  for (const { tag, prefix, start, keyBytes = 1 } of targets) {
    const key = Buffer.concat([start, Buffer.alloc(keyBytes, 'k')]).subarray(0, prefix.length + keyBytes);
    at = packRows(rows, at, [{ key, value: Buffer.from('value') }], tag, prefix.length);
  }
  return Buffer.concat([rows.subarray(0, at), packedEnd(targets.length)]);
})();

function loadRows(bytes: Buffer): void {
  const loader = rowLoader(targets, () => undefined);
  const half = bytes.length >>> 1;
  // Pass copies, because the loader modifies its input.
  for (const part of [bytes.subarray(0, half), bytes.subarray(half)]) loader.push(Buffer.from(part));
  loader.finish();
}

const sessions = new SessionTable();
for (const sequence of [1, 2, 300]) {
  const write = { sessionId: 5, sequence, ackedBelow: 1, retry: false, partOf: [] };
  sessions.record(write, 10, { revision: sequence, findings: [{ found: true, counter: Buffer.alloc(8) }] });
}
const sessionRow = encodeSessionRecord(must([...sessions.rows()][0], 'a session')[1]);

const id = { sessionId: 1024, number: 1 };
const lock = { id, primaryKey: Buffer.from('a'), revision: 5, write: { value: Buffer.from('b'), tag: 1 } };
const locks = Buffer.from(KeyLocks.encode(KeyLocks.fromPartial({ locks: [lock], records: [{ id }] })).finish());
const rules = Buffer.from(
  AccessRules.encode(
    AccessRules.fromPartial({
      required: true,
      roles: [{ name: 'shop', grants: [{ permission: 1, keyspaceId: 1, prefix: Buffer.from('a') }] }],
      users: [{ name: 'ada', roles: ['shop'], number: 1 }],
      tokens: [{ tokenId: 1, user: 'ada', hash: Buffer.alloc(32) }],
    }),
  ).finish(),
);

/** The errors that generated code throws. RocksDB and the transport have already verified these bytes. */
const plain = ['Error', 'RangeError'];

export const diskDecoders: readonly Decoder[] = [
  { name: 'log segment', samples: [logFrames], seal: sealLog, decode: scanLog, rejections: [], isSlow: true },
  {
    name: 'log records',
    samples: [records],
    decode: (bytes) => decodeRecords(bytes, 0, bytes.length, nothing),
    rejections: [],
  },
  { name: 'log table', samples: [Buffer.of(1, 2, 200, 1, 3)], decode: decodeTable, rejections: [] },
  {
    name: 'log headers',
    samples: [encodeIdentity(logId), encodeSegmentHeader({ logId, sequence: 2, base: 4096, sizeBytes: 4096 })],
    decode: (bytes) => [decodeIdentity(bytes), decodeSegmentHeader(bytes)],
    rejections: [],
  },
  {
    name: 'configuration change',
    samples: [
      encodeConfChange({
        transition: ConfChangeTransition.Auto,
        changes: [1, 2].map((replicaId) => ({ type: ConfChangeType.AddNode, replicaId })),
        context: Buffer.from('context'),
      }),
    ],
    decode: decodeConfChange,
    rejections: [],
  },
  { name: 'snapshot', samples: [snapshot], decode: loadRows, rejections: ['EngineError'] },
  {
    name: 'session',
    samples: [sessionRow],
    isMessage: true,
    decode: (bytes) => SessionRecord.decode(bytes),
    rejections: plain,
  },
  {
    name: 'replica',
    samples: [encodeReplicaRecord({ replicaId: 1, state: 1, shard: testShard() })],
    isMessage: true,
    decode: decodeReplicaRecord,
    rejections: plain,
  },
  { name: 'locks', samples: [locks], isMessage: true, decode: (bytes) => KeyLocks.decode(bytes), rejections: plain },
  { name: 'rules', samples: [rules], isMessage: true, decode: (bytes) => AccessRules.decode(bytes), rejections: plain },
  {
    name: 'placement command',
    samples: [
      encodeCommand({ kind: 'allocateIds', count: 3 }),
      encodeCommand({ kind: 'updateShards', shards: [testShard()] }),
    ],
    decode: decodeCommand,
    // Commands come from placement's own checksummed log, so an invalid one is meant to stop the process.
    rejections: [...plain, 'AssertionError', 'SyntaxError'],
  },
  {
    name: 'placement snapshot',
    samples: [encodeSnapshotRows([{ key: Buffer.from('key'), value: Buffer.from('value') }])],
    decode: (bytes) => {
      const reader = new SnapshotRowReader();
      const rows = reader.push(bytes);
      reader.finish();
      return rows;
    },
    rejections: ['AssertionError', 'RangeError'],
  },
];
