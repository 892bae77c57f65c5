import { assert } from '../../src/base/assert.js';
import { inRange, type KeySpan, rangesOverlap } from '../../src/model/encoded_key.js';
import { readU64, writeU64 } from '../../src/base/uint64.js';
import type { EngineBatch, Row } from '../../src/storage/engine.js';
import { toEncodedKey, readKeyspaceId, type RowRange } from '../../src/storage/keys.js';
import type { ChangeRecord, LogStream } from '../../src/gen/skerry/v1/history.js';
import type { AppliedChange, AppliedChanges, ChangeListener } from '../shard/applied_changes.js';
import type { ShardState } from '../shard/shard_state.js';

/**
 * The rows of the change log. Each shard appends to a stream of its own, which is ordered by revision:
 *
 *   'c' ‖ keyspaceId u32 ‖ shardId u64 ‖ revision u64 ‖ order u8 ‖ encoded key
 *                                        └───────────── position ────────────┘
 *
 * `order` arranges the changes of one write around its range deletions. If it is odd, the row deletes the
 * keys from its own key up to its value. Otherwise the value is the entry's new row, or empty for a delete.
 *
 * A row never changes and is the same on every replica. Shards on one store can therefore share a stream
 * after a split, and a Raft snapshot can be loaded over rows that are already there.
 */
const logKind = 0x63;
const streamOffset = 5;
const positionOffset = 13;
const orderOffset = 21;
const keyOffset = 22;
const empty: Buffer = Buffer.alloc(0);

/** The size of a position without its key. */
export const positionHeadBytes = keyOffset - positionOffset;

/** The rows of all keyspaces. */
export const wholeLog: RowRange = { start: Buffer.of(logKind), end: Buffer.of(logKind + 1) };

export function keyspaceLog(keyspaceId: number): RowRange {
  return {
    start: logKey(keyspaceId, 0, 0).subarray(0, streamOffset),
    end: logKey(keyspaceId + 1, 0, 0).subarray(0, streamOffset),
  };
}

/** The rows of a stream with a revision above `after`, up to `upTo`. */
export function streamRange(keyspaceId: number, { shardId, after, upTo }: LogStream): RowRange {
  return { start: logKey(keyspaceId, shardId, after + 1), end: logKey(keyspaceId, shardId, upTo + 1) };
}

export function keyAtPosition(keyspaceId: number, shardId: number, position: Uint8Array): Buffer {
  return Buffer.concat([logKey(keyspaceId, shardId, 0).subarray(0, positionOffset), position]);
}

/** Positions order the changes of all streams. Returns a view of the key. */
export function readRowPosition(key: Buffer): Buffer {
  return key.subarray(positionOffset);
}

export function readRowRevision(key: Buffer): number {
  return readU64(key, positionOffset);
}

export function readRowStream(key: Buffer): { readonly keyspaceId: number; readonly shardId: number } {
  return { keyspaceId: key.readUInt32BE(1), shardId: readU64(key, streamOffset) };
}

/** Whether a row changes a key of the span. */
export function affectsSpan({ key, value }: Row, { startKey, endKey }: Record<keyof KeySpan, Uint8Array>): boolean {
  const encodedKey = key.subarray(keyOffset);
  return deletesRange(key) ? rangesOverlap(encodedKey, value, startKey, endKey) : inRange(encodedKey, startKey, endKey);
}

/** Decodes a row that affects the span. A range deletion is clipped to the span. */
export function decodeChange({ key: rowKey, value }: Row, { startKey, endKey }: KeySpan): ChangeRecord {
  const revision = readRowRevision(rowKey);
  const key = rowKey.subarray(keyOffset);
  if (!deletesRange(rowKey)) return value.length === 0 ? { revision, key } : { revision, key, row: value };
  const endsLater = value.length === 0 || (endKey.length > 0 && value.compare(endKey) > 0);
  return { revision, key: key.compare(startKey) < 0 ? startKey : key, endKey: endsLater ? endKey : value };
}

interface LoggedShard {
  readonly shardId: number;
  readonly state: Pick<ShardState, 'history'>;
  readonly changes: AppliedChanges;
}

/** Appends the changes of one replica to its stream, in the same engine batch and without reading anything. */
export class ChangeLogWriter implements ChangeListener {
  readonly #shard: LoggedShard;

  constructor(shard: LoggedShard) {
    this.#shard = shard;
  }

  changed(change: AppliedChange, batch: EngineBatch): void {
    const { state, shardId, changes } = this.#shard;
    if (state.history === null || change.kind === 'internal' || change.kind === 'expire') return;
    const isRange = change.kind === 'deleteRange';
    const dataKey = isRange ? change.start : change.key;
    const keyspaceId = readKeyspaceId(dataKey);
    const order = 2 * change.rangesBefore + (isRange ? 1 : 0);
    assert(order <= 0xff, 'the range deletions of one write fit into the order byte');
    const key = logKey(keyspaceId, shardId, change.revision, order, toEncodedKey(dataKey));
    // The log is only ever scanned, so it must not displace values from the cache.
    const { keep } = batch;
    batch.keep = false;
    if (change.kind === 'set') changes.apply({ kind: 'internal', key, head: change.head, value: change.value }, batch);
    // The end of a keyspace is the start of the next one, whose encoded key is empty too.
    else changes.apply({ kind: 'internal', key, value: isRange ? toEncodedKey(change.end) : empty }, batch);
    batch.keep = keep;
  }
}

function logKey(keyspaceId: number, shardId: number, revision: number, order = 0, encodedKey = empty): Buffer {
  const key = Buffer.allocUnsafe(keyOffset + encodedKey.length);
  key[0] = logKind;
  key.writeUInt32BE(keyspaceId, 1);
  writeU64(key, streamOffset, shardId);
  writeU64(key, positionOffset, revision);
  key[orderOffset] = order;
  key.set(encodedKey, keyOffset);
  return key;
}

export function deletesRange(key: Buffer): boolean {
  return (key[orderOffset] ?? 0) % 2 === 1;
}
