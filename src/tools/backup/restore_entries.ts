import { decodeKey, endOfPrefix, hasPrefix, inRange, rangesOverlap, toMapKey } from '../../model/encoded_key.js';
import { forEachBounded } from '../../client/core/bounded.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { asMaintaining } from '../../client/core/mutations.js';
import type { ClientMutation } from '../../client/index.js';
import { isLock } from '../../client/recipes/locks/is_lock.js';
import { Partitioning } from '../../gen/skerry/v1/meta.js';
import { decodeRow, readRevision } from '../../net/wire/row_codec.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { changeOverheadBytes, decodeChange, decodeRangeDeletion, type SavedChange } from './change_set.js';
import { readChunk, type SavedEntry } from './chunk.js';
import { DeletedRanges } from './deleted_ranges.js';
import * as limits from './limits.js';
import { type Chunk, chunkName, type SavedKeyspace } from './manifest.js';
import type { RestoreClaim } from './restore_claim.js';
import type { PlannedChanges, RestorePlan } from './restore_plan.js';

/** Writes the entries and the changes of a restore. */

export interface EntryOptions {
  /** If given, only the user keys that begin with these bytes are restored. */
  readonly prefix?: Buffer | undefined;
  /** Reports the uncompressed size of each chunk that has been processed. */
  readonly progress: (bytes: number) => void;
  /** The memory for range deletions, in bytes. Default: deletedRangesBytesMax. */
  readonly deletedRangesBytes?: number | undefined;
}

interface RestoreContext extends EntryOptions {
  readonly client: KeyspaceClient;
  readonly target: BackupTarget;
  readonly plan: RestorePlan;
  readonly claim: RestoreClaim;
}

interface PlannedChunk extends Omit<PlannedChanges, 'changes'> {
  readonly chunk: Chunk;
}

type Mutation = Extract<ClientMutation, { type: 'set' | 'delete' }> & { readonly key: Buffer };

const noBytes = Buffer.alloc(0);
const timeout = { timeoutMs: limits.requestTimeoutMs };

/**
 * Writes the entries of the backup, then the changes up to the plan's revision, from where the claim's marker
 * stopped. These are ordinary writes, so they get new revisions that are higher than the saved ones. Expired
 * entries and locks are not restored. Returns the number of entries in the keyspace.
 * @throws BackupError, SkerryError
 */
export async function restoreEntries(context: RestoreContext): Promise<number> {
  const { client, claim } = context;
  const { marker } = claim;
  let isCounted = marker.entriesUpTo === '';
  let entries = 0;
  await client.confirmTime(timeout);
  for (;;) {
    const deleted = await readDeletedRanges(context, Buffer.from(marker.restoredUpTo, 'base64'));
    const pass = new RestorePass(context, deleted);
    entries += await pass.writeEntries();
    if ((await pass.replayChanges()) > 0) isCounted = false;
    if (deleted.endKey.length === 0) break;
    marker.restoredUpTo = marker.entriesUpTo = deleted.endKey.toString('base64');
  }
  if (isCounted) return entries;
  // The changes are written blindly, so only a scan can tell how many entries they added and removed.
  const rows = client.scan({ keysOnly: true, ...timeout });
  let count = 0;
  while ((await rows.next()).done !== true) count++;
  return count;
}

/** Returns the chunks that a restore reads. */
export function listPlannedChunks(plan: RestorePlan, prefix: Buffer = noBytes): PlannedChunk[] {
  const entries = selectChunks(plan.keyspace, prefix).map(({ chunk }) => ({ chunk, after: 0, nameChunk: chunkName }));
  return [...entries, ...listChangeChunks(plan, 'keys'), ...listChangeChunks(plan, 'ranges')];
}

function listChangeChunks({ changeSets }: RestorePlan, kind: 'keys' | 'ranges'): PlannedChunk[] {
  return changeSets.flatMap(({ changes, ...set }) => changes[kind].map((chunk) => ({ ...set, chunk })));
}

/** Returns the chunks that can contain keys with the prefix, with their encoded bounds. */
function selectChunks(
  { shards, isHash }: SavedKeyspace,
  prefix: Buffer,
): { chunk: Chunk; start: Buffer; end: Buffer }[] {
  const all = shards.flatMap(({ chunks }) => chunks);
  const startAt = (at: number): Buffer => Buffer.from(all[at]?.start ?? '', 'base64');
  return all
    .map((chunk, at) => ({ chunk, start: startAt(at), end: startAt(at + 1) }))
    .filter(({ start, end }) => isHash || rangesOverlap(start, end, prefix, endOfPrefix(prefix)));
}

/** Reads several chunks at a time, and yields them in order. */
async function* readInOrder(
  target: BackupTarget,
  all: readonly PlannedChunk[],
): AsyncGenerator<PlannedChunk & { records: SavedEntry[] }, void, undefined> {
  for (let at = 0; at < all.length; at += limits.chunksInFlightMax) {
    const reads = all.slice(at, at + limits.chunksInFlightMax).map(async (planned) => ({
      ...planned,
      records: await readChunk(target, planned.chunk, planned.nameChunk),
    }));
    yield* await Promise.all(reads);
  }
}

/**
 * Range deletions are not replayed. The restore omits the entries and changes that they removed, which needs
 * no order between a range and its keys.
 */
async function readDeletedRanges(context: RestoreContext, startKey: Buffer): Promise<DeletedRanges> {
  const { target, plan, progress, deletedRangesBytes = limits.deletedRangesBytesMax } = context;
  const deleted = new DeletedRanges(startKey, deletedRangesBytes);
  for await (const { chunk, records } of readInOrder(target, listChangeChunks(plan, 'ranges'))) {
    for (const record of records) {
      const deletion = decodeRangeDeletion(record);
      if (deletion.revision <= plan.revision) deleted.add(deletion);
    }
    progress(chunk.bytes);
  }
  return deleted;
}

/** Restores the keys whose range deletions are in memory, which are usually all keys. */
class RestorePass {
  readonly #context: RestoreContext;
  readonly #deleted: DeletedRanges;
  readonly #partitioning: Partitioning;
  /** The shards whose revision has been raised above the saved revisions. */
  readonly #raisedShards = new Set<number>();

  constructor(context: RestoreContext, deleted: DeletedRanges) {
    this.#context = context;
    this.#deleted = deleted;
    this.#partitioning = context.plan.keyspace.isHash ? Partitioning.HASH : Partitioning.RANGE;
  }

  /** Writes the entries of the backup, and returns their number. */
  async writeEntries(): Promise<number> {
    const { target, plan, prefix = noBytes, progress, claim } = this.#context;
    const from = Buffer.from(claim.marker.entriesUpTo, 'base64');
    const chunks = selectChunks(plan.keyspace, prefix).filter(({ start, end }) =>
      rangesOverlap(start, end, from, this.#deleted.endKey),
    );
    const unfinished = new Set(chunks);
    let entries = 0;
    await forEachBounded(chunks, limits.chunksInFlightMax, async (selected) => {
      const mutations = (await readChunk(target, selected.chunk))
        .filter(({ key, row }) => this.#shouldRestore(key, readRevision(row)))
        .map(({ key, row }) => this.#toMutation(key, row))
        .filter(({ type }) => type === 'set');
      await this.#write(mutations, 1);
      entries += mutations.length;
      unfinished.delete(selected);
      const [first] = unfinished;
      if (first !== undefined && first.start.compare(from) > 0) claim.marker.entriesUpTo = first.chunk.start;
      progress(selected.chunk.bytes);
    });
    return entries;
  }

  /**
   * Applies the changes in the order in which they were saved, and returns the number of writes. An entry of
   * the backup may be newer than some changes of its key, but the last change always restores it.
   */
  async replayChanges(): Promise<number> {
    const { target, plan, progress } = this.#context;
    const newest = new Map<string, SavedChange>();
    let bufferedBytes = 0;
    let writes = 0;
    const flush = async (): Promise<void> => {
      await this.#write(
        [...newest.values()].map(({ key, row }) => this.#toMutation(key, row)),
        limits.chunksInFlightMax,
      );
      writes += newest.size;
      newest.clear();
      bufferedBytes = 0;
    };
    for await (const { chunk, after, records } of readInOrder(target, listChangeChunks(plan, 'keys'))) {
      for (const record of records) {
        const change = decodeChange(record);
        const { key, revision } = change;
        if (revision <= after || revision > plan.revision || !this.#shouldRestore(key, revision)) continue;
        newest.set(toMapKey(key), change);
      }
      // A buffered change keeps its whole chunk in memory.
      bufferedBytes += chunk.bytes;
      if (bufferedBytes + newest.size * changeOverheadBytes >= limits.replayBufferBytesMax) await flush();
      progress(chunk.bytes);
    }
    await flush();
    return writes;
  }

  #shouldRestore(key: Buffer, revision: number): boolean {
    const { prefix = noBytes } = this.#context;
    const deleted = this.#deleted;
    if (!inRange(key, deleted.startKey, deleted.endKey)) return false;
    return hasPrefix(decodeKey(this.#partitioning, key), prefix) && !deleted.covers(key, revision);
  }

  /** An expired entry or a lock becomes a deletion, because it replaces the key's earlier value. */
  #toMutation(encodedKey: Buffer, row: Buffer | null): Mutation {
    const key = decodeKey(this.#partitioning, encodedKey);
    if (row === null) return { type: 'delete', key };
    const { tag, value, expiresAtMs } = decodeRow(row);
    const hasExpired = expiresAtMs !== 0 && expiresAtMs <= this.#context.client.clusterTimeMs();
    const entry = { key, value, tag, expiresAtMs };
    return hasExpired || isLock(entry) ? { type: 'delete', key } : asMaintaining({ type: 'set', ...entry });
  }

  /** Writes mutations of distinct keys. */
  async #write(mutations: readonly Mutation[], batchesInFlight: number): Promise<void> {
    const { client, claim } = this.#context;
    for (const mutation of mutations) {
      // Shard 0 stands for an unknown route, which the write then looks up.
      if (this.#raisedShards.has(client.shardOf(mutation.key))) continue;
      await claim.check();
      await this.#raiseRevision(mutation);
      this.#raisedShards.add(client.shardOf(mutation.key)).delete(0);
    }
    await forEachBounded(splitIntoBatches(mutations), batchesInFlight, async (batch) => {
      await claim.check();
      await client.batchWrite(batch, timeout);
      await client.guardCopies(batch, timeout);
    });
  }

  /** Keeps revisions valid as fencing tokens, even if this cluster's clock is behind the original one. */
  async #raiseRevision(mutation: Mutation): Promise<void> {
    const { client, plan } = this.#context;
    const written = await client.write({ mutations: [mutation], after: plan.revision }, timeout);
    if (!written.ok) throw new Error('an unconditional write was not applied');
    if (written.revision > plan.revision) return;
    const behindMs = Math.ceil((plan.revision - written.revision) / 1000);
    throw new BackupError(
      'CLOCK',
      `the cluster's clock is ${behindMs} ms behind the backup: set the time of its stores`,
    );
  }
}

function* splitIntoBatches(mutations: readonly Mutation[]): Generator<Mutation[], void, undefined> {
  let batch: Mutation[] = [];
  let bytes = 0;
  for (const mutation of mutations) {
    const size = mutation.key.length + (mutation.type === 'set' ? mutation.value.length : 0);
    const isFull = batch.length === limits.restoreBatchEntriesMax || bytes + size > limits.restoreBatchBytesMax;
    if (batch.length > 0 && isFull) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(mutation);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
