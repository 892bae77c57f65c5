import { createHash } from 'node:crypto';
import { getEpoch } from '../../../store/shard/descriptor.js';
import type { BackupTarget } from '../backup/backup_target.js';
import { packEntries, type SavedEntry, writeChunk } from '../backup/chunk.js';
import type { SavedKeyspace, SavedShard } from '../backup/manifest.js';
import type { Row } from '../../storage/engine.js';
import { toEncodedKey, type RowRange } from '../../storage/keys.js';
import { PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import { Partitioning } from '../../gen/skerry/v1/meta.js';
import { isExpired, readRevision } from '../../net/wire/row_codec.js';
import type { CatalogKeyspace } from './catalog.js';
import { salvageChunkBytes } from './limits.js';
import { type PlannedRange, planRanges } from './range_plan.js';
import { type RangeSink, readRange } from './read_range.js';
import type { ReplayedReplica } from './replay_shards.js';
import { TransactionResolver } from './resolve_transactions.js';
import { saveRanges } from '../backup/saved_ranges.js';

/**
 *     complete   the backup has every acknowledged write to the range
 *     behind     the backup has the range as of some point in time, and may lack later writes
 *     corrupt    some or all entries of the range cannot be read
 *     missing    none of the directories has a replica or a remnant of the range
 */
export type RangeStatus = 'complete' | 'behind' | 'corrupt' | 'missing';

/** The outcome for a range of encoded keys. */
export interface SalvagedRange {
  readonly keyspace: string;
  readonly partitioning: Partitioning;
  readonly startKey: Buffer;
  /** An empty key means the end of the keyspace. */
  endKey: Buffer;
  readonly status: RangeStatus;
  /** Why the range is not complete, or an empty string. */
  readonly reason: string;
  /** The replica that the entries came from. Both are 0 if there is none. */
  readonly shardId: number;
  readonly storeId: number;
  /** True if the entries came from the rows that this replica has left behind. */
  readonly isRemnant?: true;
  entries: number;
}

type RangeOutcome = Pick<SalvagedRange, 'status' | 'reason' | 'shardId' | 'storeId' | 'isRemnant'>;

/** Writes the entries of a keyspace to a backup. `replicas` are its replicas, in order of preference. */
export async function saveKeyspace(
  target: BackupTarget,
  keyspace: CatalogKeyspace,
  replicas: readonly ReplayedReplica[],
  progress: (bytes: number) => void,
) {
  const writer = new KeyspaceWriter(target, keyspace, new TransactionResolver(replicas), progress);
  for (const range of planRanges(keyspace.keyspaceId, replicas)) await writer.write(range);
  await writer.finishChunk();
  const { name, partitioning, policy, ranges = [], overrides = [] } = keyspace;
  const saved: SavedKeyspace = {
    name,
    isHash: partitioning === Partitioning.HASH,
    replicas: policy.voters,
    policy: Buffer.from(PlacementPolicy.encode(policy).finish()).toString('base64'),
    ...saveRanges(ranges, overrides),
    shards: writer.shards,
  };
  return { saved, ranges: writer.ranges, transactions: writer.resolver.counts };
}

class KeyspaceWriter implements RangeSink {
  readonly shards: SavedShard[] = [];
  readonly ranges: SalvagedRange[] = [];
  readonly resolver: TransactionResolver;
  readonly #target: BackupTarget;
  readonly #keyspace: CatalogKeyspace;
  readonly #progress: (bytes: number) => void;
  #planned: PlannedRange | null = null;
  #shard: SavedShard = { start: '', end: '', revision: 0, chunks: [] };
  /** The entries of the next chunk. */
  #pending: SavedEntry[] = [];
  #pendingBytes = 0;
  /** The number of entries since the last reported range. */
  #entries = 0;

  constructor(
    target: BackupTarget,
    keyspace: CatalogKeyspace,
    resolver: TransactionResolver,
    progress: (bytes: number) => void,
  ) {
    this.#target = target;
    this.#keyspace = keyspace;
    this.resolver = resolver;
    this.#progress = progress;
  }

  /** Adjacent ranges with the same preferred replica become one shard of the backup. */
  async write(range: PlannedRange): Promise<void> {
    if (this.#planned === null || this.#planned.replicas[0] !== range.replicas[0]) {
      await this.finishChunk();
      this.#shard = { start: toEncodedKey(range.start).toString('base64'), end: '', revision: 0, chunks: [] };
      this.shards.push(this.#shard);
    }
    this.#planned = range;
    this.#shard.end = toEncodedKey(range.end).toString('base64');
    await readRange(range, range.replicas, this);
  }

  prepare(replica: ReplayedReplica): Promise<void> {
    return this.resolver.resolve(replica);
  }

  async rows({ store, machine }: ReplayedReplica, rows: readonly Row[]): Promise<void> {
    const shard = this.#shard;
    shard.revision = Math.max(shard.revision, machine.revision);
    for (const { key, value } of rows) {
      const row = store.format.toRow(value);
      if (isExpired(row, machine.timeUs)) continue;
      shard.revision = Math.max(shard.revision, readRevision(row));
      this.#pending.push({ key: toEncodedKey(key), row });
      this.#pendingBytes += key.length + row.length;
      this.#entries++;
      if (this.#pendingBytes >= salvageChunkBytes) await this.finishChunk();
    }
  }

  recordCovered(range: RowRange, replica: ReplayedReplica): void {
    const { machine, store, corruption, lag, isRemnant } = replica;
    const origin = { shardId: machine.shardId, storeId: store.source.id, ...(isRemnant && { isRemnant }) };
    const { version } = getEpoch(machine.shard);
    const isOutdated = this.#planned?.replicas.some((other) => getEpoch(other.machine.shard).version > version);
    const lagReason = lag ?? (isOutdated === true ? 'it has missed a split or a merge' : null);
    if (corruption !== null) this.#report(range, { ...origin, status: 'corrupt', reason: corruption });
    else
      this.#report(range, { ...origin, status: lagReason === null ? 'complete' : 'behind', reason: lagReason ?? '' });
  }

  recordLost(range: RowRange, failure: string | null): void {
    const origin = { shardId: 0, storeId: 0 };
    if (failure !== null) this.#report(range, { ...origin, status: 'corrupt', reason: failure });
    else if (!this.#keyspace.isReady)
      this.#report(range, { ...origin, status: 'behind', reason: 'it was being created' });
    else this.#report(range, { ...origin, status: 'missing', reason: 'none of the directories has a replica' });
  }

  async finishChunk(): Promise<void> {
    const [first] = this.#pending;
    if (first === undefined) return;
    const content = packEntries(this.#pending);
    const sha256 = createHash('sha256').update(content).digest('hex');
    await writeChunk(this.#target, sha256, content);
    const { chunks } = this.#shard;
    const start = chunks.length === 0 ? this.#shard.start : first.key.toString('base64');
    chunks.push({ start, sha256, entries: this.#pending.length, bytes: content.length });
    this.#progress(content.length);
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  #report({ start, end }: RowRange, outcome: RangeOutcome): void {
    const { name: keyspace, partitioning } = this.#keyspace;
    const [endKey, entries] = [toEncodedKey(end), this.#entries];
    this.#entries = 0;
    const last = this.ranges.at(-1);
    const isSameOrigin = last?.shardId === outcome.shardId && last.storeId === outcome.storeId;
    if (isSameOrigin && last.status === outcome.status && last.isRemnant === outcome.isRemnant)
      Object.assign(last, { endKey, entries: last.entries + entries });
    else this.ranges.push({ keyspace, partitioning, startKey: toEncodedKey(start), endKey, ...outcome, entries });
  }
}
