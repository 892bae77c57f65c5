import { must } from '../../src/base/assert.js';
import { RemnantRecord, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { RemnantQuery } from '../../src/gen/skerry/v1/placement.js';
import { inRange, isBelow, rangesOverlap } from '../../src/model/encoded_key.js';
import { asBuffer, decodeUnbounded, encodeGenerated } from '../../src/net/wire/generated_messages.js';
import type { Engine, EngineBatch } from '../../src/storage/engine.js';
import { keyedRanges, type RowRange, storeKey } from '../../src/storage/keys.js';
import { isLost, type LostRows } from '../../src/storage/rocksdb/rebuild.js';
import type { TimeSource } from '../clock/leader_clock.js';
import { queriedReplicasMax } from '../limits.js';
import { dropRows, encodeSessionRecord } from '../shard/replica_records.js';
import { listArchiveRanges } from '../shard/session_archive.js';
import type { ShardStateRow } from '../shard/session_table.js';
import type { FormerReplica, RemnantHost } from '../snapshots/install_snapshot.js';
import { rowsIn } from '../snapshots/shard_snapshot.js';
import { LocalRanges } from './held_ranges.js';

const rowPrefix = 'remnant/';
/** The character after the slash. */
export const remnantRows: RowRange = { start: storeKey(rowPrefix), end: storeKey('remnant0') };

export interface Remnant extends RemnantRecord {
  readonly shard: Shard;
  /** When the store gave up the keys or started, on the monotonic clock. */
  readonly sinceMs: number;
}

/**
 * The rows that replicas have left behind. A store gives up keys when it learns that a move, a split or a
 * merge has put them elsewhere. That may have been long ago, and all other copies may have been lost since.
 * The store therefore keeps the rows as a remnant, which neither serves nor votes:
 *
 *   a replica is destroyed ──────┐             ┌─▶ deleted: each key has a leader that has reported since
 *   a snapshot shrinks it ───────┼─▶ remnant ──┼─▶ overwritten by a snapshot
 *   a split's half is unwanted ──┘             └─▶ restarted by a recovery that finds no newer copy
 *
 * Nothing waits for a remnant, so repairs and catch-ups do not depend on other shards or on placement. A
 * remnant overlaps neither a local replica nor another remnant, so the store has each key at most once.
 */
export class Remnants implements RemnantHost {
  readonly #engine: Engine;
  readonly #time: TimeSource;
  /** In the order of their next queries. */
  readonly #byId = new Map<number, Remnant>();
  /** The ids of the remnants stand for those of shards. */
  readonly #ranges = new LocalRanges();
  #lastId = 0;

  constructor(engine: Engine, time: TimeSource) {
    this.#engine = engine;
    this.#time = time;
  }

  /** Must be called before the replicas start. `occupied` yields their descriptors. */
  async load(lostRows: LostRows | null, occupied: AsyncIterable<Shard>): Promise<void> {
    const sinceMs = this.#time.runtime.nowMs();
    for await (const record of readRemnants(this.#engine)) this.#index({ ...record, sinceMs });
    if (this.#byId.size === 0) return;
    // The rebuild of a corrupt engine can bring a deleted record back. It must not cost a replica its rows.
    const batch = this.#engine.newBatch();
    for await (const shard of occupied) this.cede(batch, shard);
    if (batch.count > 0) await this.#engine.write(batch);
    if (lostRows === null) return;
    const isDamaged = (remnant: Remnant): boolean => listRowRanges(remnant).some((range) => isLost(range, lostRows));
    await this.drop([...this.#byId].filter(([, remnant]) => isDamaged(remnant)).map(([id]) => id));
  }

  list(): Remnant[] {
    return [...this.#byId.values()];
  }

  /** Returns the remnant that has all keys of a range. */
  find(range: Shard): Remnant | undefined {
    const remnant = this.#byId.get(this.#ranges.find(range.keyspaceId, range.startKey)?.shardId ?? 0);
    return remnant !== undefined && subtract(range, remnant.shard).length === 0 ? remnant : undefined;
  }

  keep(batch: EngineBatch, former: FormerReplica, except?: Shard): void {
    const { replicaId, shard, applied, isDamaged } = former;
    const parts = except === undefined ? [shard] : subtract(shard, except);
    if (parts.length === 0) return;
    // A replica with missing rows is damaged, or reports nothing as applied (load_replicas.ts).
    if (isDamaged || applied.index === 0) {
      for (const part of parts) dropRows(batch, part);
      return;
    }
    const state = [...former.state.rows()].map(([id, row]) => ({
      rowId: BigInt(id).toString(),
      record: encodeSessionRecord(row),
    }));
    const record = { replicaId, appliedIndex: applied.index, appliedTerm: applied.term, hasOwnPosition: true, state };
    for (const part of parts) this.#add(batch, { ...record, shard: part, sinceMs: this.#time.runtime.nowMs() });
  }

  cede(batch: EngineBatch, range: Shard): boolean {
    const overlapped = this.#ranges.overlapping(range.keyspaceId, range.startKey, range.endKey, Infinity);
    for (const { shardId: remnantId } of overlapped) {
      const remnant = this.#remove(batch, remnantId);
      for (const shard of subtract(remnant.shard, range)) this.#add(batch, { ...remnant, shard });
    }
    return overlapped.length > 0;
  }

  /** Returns the next queries for placement. Remnants that must stay do not starve the others. */
  takeQueries(): RemnantQuery[] {
    return [...this.#byId].slice(0, queriedReplicasMax).map(([remnantId, remnant]) => {
      this.#byId.delete(remnantId);
      this.#byId.set(remnantId, remnant);
      const { keyspaceId, startKey, endKey } = remnant.shard;
      const ageMs = Math.floor(this.#time.runtime.nowMs() - remnant.sinceMs);
      return { remnantId, keyspaceId, startKey, endKey, ageMs };
    });
  }

  /** Deletes remnants with their rows. One that has changed since its query has a new id, and stays. */
  async drop(remnantIds: readonly number[]): Promise<void> {
    const known = new Set(remnantIds.filter((id) => this.#byId.has(id)));
    if (known.size === 0) return;
    const batch = this.#engine.newBatch();
    for (const remnantId of known) dropRows(batch, this.#remove(batch, remnantId).shard);
    await Promise.all([this.#engine.write(batch), this.#engine.sync()]);
  }

  #add(batch: EngineBatch, remnant: Remnant): void {
    this.#index(remnant);
    batch.put(toRowKey(remnant.shard), encodeGenerated(RemnantRecord, remnant));
  }

  #index(remnant: Remnant): void {
    this.#byId.set(++this.#lastId, remnant);
    this.#ranges.set({ ...remnant.shard, shardId: this.#lastId });
  }

  #remove(batch: EngineBatch, remnantId: number): Remnant {
    const remnant = must(this.#byId.get(remnantId), 'an indexed remnant');
    this.#byId.delete(remnantId);
    this.#ranges.delete(remnantId);
    batch.delete(toRowKey(remnant.shard));
    return remnant;
  }
}

export async function* readRemnants(engine: Engine): AsyncGenerator<Omit<Remnant, 'sinceMs'>> {
  for await (const { value } of rowsIn(engine, remnantRows)) {
    const record = decodeUnbounded(RemnantRecord, Buffer.from(value));
    yield { ...record, shard: must(record.shard, 'the range of a remnant') };
  }
}

/** Returns the rows for the ShardState of a remnant. */
export function decodeRemnantState({ state }: RemnantRecord): ShardStateRow[] {
  return state.map(({ rowId, record }) => [Number(rowId), decodeUnbounded(SessionRecord, asBuffer(record))]);
}

/** Returns the engine ranges that a recovery from a remnant needs. */
function listRowRanges(remnant: Remnant): RowRange[] {
  const { keyspaceId, startKey, endKey } = remnant.shard;
  return [...keyedRanges(keyspaceId, startKey, endKey), ...listArchiveRanges(decodeRemnantState(remnant))];
}

function toRowKey({ keyspaceId, startKey }: Shard): Buffer {
  return Buffer.concat([storeKey(`${rowPrefix}${keyspaceId}/`), startKey]);
}

/** Returns the parts of a range that lie outside another one of the same keyspace. */
export function subtract(whole: Shard, { startKey, endKey }: Shard): Shard[] {
  if (!rangesOverlap(whole.startKey, whole.endKey, startKey, endKey)) return [whole];
  const parts: Shard[] = [];
  if (isBelow(whole.startKey, startKey)) parts.push({ ...whole, endKey: startKey });
  if (endKey.length > 0 && inRange(endKey, whole.startKey, whole.endKey)) parts.push({ ...whole, startKey: endKey });
  return parts;
}
