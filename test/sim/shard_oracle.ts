import { createHash } from 'node:crypto';
import type { Row } from '../../src/storage/engine.js';
import {
  archiveRange,
  type RowRange,
  keyedRanges,
  replicaKey,
  sessionKey,
  sessionRange,
} from '../../src/storage/keys.js';
import type { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { ReplicaState, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { isExpired } from '../../src/net/wire/row_codec.js';
import { decodeReplicaRecord } from '../../store/shard/replica_records.js';
import { headerRowId, historyRowId } from '../../store/shard/shard_state.js';
import type { Store } from '../../store/store.js';
import { SafetyError } from './verdict.js';
import { omitLocation } from '../../store/shard/session_archive.js';
import { ShardClock } from '../../store/shard/shard_clock.js';
import { affectsSpan, streamRange } from '../../store/history/log_rows.js';
import { listStreams } from '../../store/history/shard_history.js';

/** The number of checksums kept per shard. Older log positions are no longer compared. */
const positionsMax = 4_096;

/**
 * Checks state machine safety above the log. Replicas of a shard with the same applied index must have the
 * same rows and sessions, and the ranges of one store's replicas must never overlap.
 */
export class ShardOracle {
  readonly #checksums = new Map<number, Map<number, { readonly sum: string; readonly by: string }>>();
  compared = 0;

  /** Checks the current content of a store's engine. */
  observe(name: string, store: Store, engine: MemoryEngine): void {
    const shards: Shard[] = [];
    for (const machine of store.replicas.machines()) {
      if (machine.phase !== 'normal') continue;
      shards.push(machine.shard);
      this.#compare(name, machine.shardId, engine);
    }
    checkDisjoint(name, shards);
  }

  #compare(name: string, shardId: number, engine: MemoryEngine): void {
    const { contents } = engine;
    const bytes = contents.get(replicaKey(shardId));
    if (bytes === null) return;
    const { state, shard, appliedIndex } = decodeReplicaRecord(bytes);
    if (state !== ReplicaState.NORMAL || shard === undefined) return;
    const hash = createHash('md5');
    const read = (range: RowRange): readonly Row[] =>
      contents.page({ ...range, limit: 1_000_000, maxBytes: 2 ** 30, reverse: false }).rows;
    const add = (range: RowRange, counts: (row: Buffer, key: Buffer) => boolean = () => true): void => {
      for (const { key, value } of read(range))
        if (counts(value, key)) hash.update(key).update('=').update(value).update(';');
    };
    const table = contents.get(sessionKey(shardId, headerRowId));
    const timeUs = table === null ? 0 : new ShardClock(SessionRecord.decode(table)).timeUs;
    const [values, locks] = keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
    // Replicas remove expired rows at different times, so those rows are excluded.
    add(values, (row) => !isExpired(row, timeUs));
    add(locks);
    // Each replica has its archived sessions at a location of its own.
    for (const { key, value } of read(sessionRange(shardId))) {
      hash.update(key).update(omitLocation(key, value));
      const { archive } = SessionRecord.decode(value);
      if (archive === undefined) continue;
      for (const row of read(archiveRange(archive.location)))
        hash.update(row.key.subarray(archive.location.length)).update(row.value);
    }
    const historyRow = contents.get(sessionKey(shardId, historyRowId));
    const history = historyRow === null ? undefined : SessionRecord.decode(historyRow).history;
    const revision = table === null ? 0 : SessionRecord.decode(table).clock;
    for (const stream of history === undefined ? [] : listStreams(history, { shardId, revision })) {
      if (stream.after >= stream.upTo) continue;
      add(streamRange(shard.keyspaceId, stream), (value, key) => affectsSpan({ key, value }, shard));
    }
    const { confVer = 0, version = 0 } = shard.epoch ?? {};
    hash.update(`${confVer}/${version}`);
    this.#note(shardId, appliedIndex, hash.digest('hex'), name);
  }

  #note(shardId: number, index: number, sum: string, by: string): void {
    let positions = this.#checksums.get(shardId);
    if (positions === undefined) {
      positions = new Map();
      this.#checksums.set(shardId, positions);
    }
    const known = positions.get(index);
    if (known === undefined) {
      positions.set(index, { sum, by });
      const [oldest] = positions.keys();
      if (positions.size > positionsMax && oldest !== undefined) positions.delete(oldest);
      return;
    }
    if (known.by !== by) this.compared++;
    if (known.sum !== sum) {
      throw new SafetyError(`replicas of shard ${shardId} differ at applied index ${index}: ${known.by} and ${by}`);
    }
  }
}

function checkDisjoint(name: string, shards: readonly Shard[]): void {
  const sorted = [...shards].sort((a, b) => a.keyspaceId - b.keyspaceId || Buffer.compare(a.startKey, b.startKey));
  sorted.forEach((shard, at) => {
    const next = sorted[at + 1];
    if (next === undefined || next.keyspaceId !== shard.keyspaceId) return;
    if (shard.endKey.length === 0 || Buffer.compare(shard.endKey, next.startKey) > 0) {
      throw new SafetyError(`${name} holds shards ${shard.shardId} and ${next.shardId}, which overlap`);
    }
  });
}

/** The shards of each keyspace must cover it without a gap or overlap. */
export function checkCover(shards: readonly Shard[]): void {
  for (const keyspaceId of new Set(shards.map((shard) => shard.keyspaceId))) {
    checkKeyspace(shards.filter((shard) => shard.keyspaceId === keyspaceId));
  }
}

function checkKeyspace(shards: readonly Shard[]): void {
  const sorted = [...shards].sort((a, b) => Buffer.compare(a.startKey, b.startKey));
  let at: Uint8Array | null = Buffer.alloc(0);
  for (const shard of sorted) {
    if (at === null || Buffer.compare(shard.startKey, at) !== 0) {
      throw new SafetyError(`the keyspace has a gap or an overlap before shard ${shard.shardId}`);
    }
    at = shard.endKey.length === 0 ? null : shard.endKey;
  }
  if (at !== null) throw new SafetyError('the end of the keyspace belongs to no shard');
}
