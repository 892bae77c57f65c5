import { decodeKey, endOfPrefix, hasPrefix, inRange, rangesOverlap } from '../base/encoded_key.js';
import { forEachBounded } from '../client/bounded.js';
import { type ClientMutation, type SkerryClient, SkerryError } from '../client/index.js';
import { isLock } from '../client/locks/is_lock.js';
import { PlacementPolicy } from '../gen/skerry/v1/admin.js';
import { Partitioning } from '../gen/skerry/v1/meta.js';
import { decodeRow, readRevision } from '../wire/row_codec.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import {
  changeOverheadBytes,
  decodeChange,
  decodeRangeDeletion,
  DeletedRanges,
  type ArchivedRangeDeletion,
  type SavedChange,
} from './change_set.js';
import { readChunk, type SavedEntry } from './chunk.js';
import * as limits from './limits.js';
import type { Chunk, SavedKeyspace } from './manifest.js';
import type { RestorePlan } from './restore_plan.js';

export interface RestoreOptions {
  /** The name of the keyspace to create. */
  readonly name: string;
  /** If given, only the user keys that begin with these bytes are restored. */
  readonly prefix?: Buffer | undefined;
  /** If true, restores the keyspace's placement policy, and not only its replica count. */
  readonly policies: boolean;
  /** Reports the uncompressed size of each chunk that has been processed. */
  readonly progress: (bytes: number) => void;
}

type Mutation = Extract<ClientMutation, { type: 'set' | 'delete' }> & { readonly key: Buffer };

const noBytes = Buffer.alloc(0);
const timeout = { timeoutMs: limits.requestTimeoutMs };

/**
 * Restores a keyspace into a new one: first the entries of the backup, then the changes up to the plan's
 * revision. These are ordinary writes, so they get new revisions that are higher than the saved ones. Expired
 * entries and locks are not restored. Returns the number of entries in the new keyspace.
 * @throws BackupError, SkerryError ALREADY_EXISTS
 */
export async function restoreKeyspace(
  cluster: BackupCluster,
  target: BackupTarget,
  plan: RestorePlan,
  options: RestoreOptions,
): Promise<number> {
  const deleted = await readDeletedRanges(target, plan, options.progress);
  await createKeyspace(cluster, plan.keyspace, options);
  const client = await cluster.connect(options.name);
  try {
    const restore = new KeyspaceRestore({ ...options, cluster, client, target, plan, deleted });
    const entries = await restore.writeEntries();
    if ((await restore.replayChanges()) === 0) return entries;
    // The changes are written blindly, so only a scan can tell how many entries they added and removed.
    const rows = client.scan({ keysOnly: true, ...timeout });
    let count = 0;
    while ((await rows.next()).done !== true) count++;
    return count;
  } finally {
    client.close();
  }
}

/** Returns the total that restoreKeyspace() will report as progress. */
export function countPlannedBytes({ keyspace, changeSets }: RestorePlan, prefix: Buffer = noBytes): number {
  const changes = changeSets.flatMap(({ changes: { keys, ranges } }) => [...keys, ...ranges]);
  return [...selectChunks(keyspace, prefix), ...changes].reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Returns the chunks that can contain keys with the prefix. */
function selectChunks({ shards, isHash }: SavedKeyspace, prefix: Buffer): Chunk[] {
  const all = shards.flatMap(({ chunks }) => chunks);
  const startAt = (at: number): Buffer => Buffer.from(all[at]?.start ?? '', 'base64');
  return isHash ? all : all.filter((_, at) => rangesOverlap(startAt(at), startAt(at + 1), prefix, endOfPrefix(prefix)));
}

/**
 * Range deletions are not replayed. The restore omits the entries and changes that they removed, which needs
 * no order between a range and its keys.
 */
async function readDeletedRanges(target: BackupTarget, plan: RestorePlan, progress: (bytes: number) => void) {
  const deletions: ArchivedRangeDeletion[] = [];
  const chunks = plan.changeSets.flatMap(({ changes, nameChunk }) =>
    changes.ranges.map((chunk) => ({ chunk, nameChunk })),
  );
  await forEachBounded(chunks, limits.chunksInFlightMax, async ({ chunk, nameChunk }) => {
    for (const entry of await readChunk(target, chunk, nameChunk)) {
      const deletion = decodeRangeDeletion(entry);
      if (deletion.revision <= plan.revision) deletions.push(deletion);
    }
    progress(chunk.bytes);
  });
  return new DeletedRanges(deletions);
}

/** Creates the keyspace pre-split as in the backup, so that all stores share the load from the start. */
async function createKeyspace(
  { admin }: BackupCluster,
  { name: savedName, isHash, replicas, policy, shards }: SavedKeyspace,
  { name, policies, prefix = noBytes }: RestoreOptions,
): Promise<void> {
  const starts = shards.slice(1).map(({ start }) => Buffer.from(start, 'base64'));
  const splitKeys = starts.filter((key) => inRange(key, prefix, endOfPrefix(prefix)));
  try {
    await admin.createKeyspace(name, {
      ...(policies ? { policy: PlacementPolicy.decode(Buffer.from(policy, 'base64')) } : { replicas }),
      wait: true,
      ...(isHash ? { shards: shards.length } : { splitKeys }),
    });
  } catch (error) {
    if (!(error instanceof SkerryError) || error.code !== 'ALREADY_EXISTS') throw error;
    const flags = `--keyspace ${savedName} --as NAME`;
    const remedy = `restore it under another name with ${flags}, or drop the existing one first`;
    throw new SkerryError(error.code, `${error.message}: ${remedy}`, { details: error.details, cause: error });
  }
}

interface RestoreContext extends RestoreOptions {
  readonly cluster: BackupCluster;
  readonly client: SkerryClient;
  readonly target: BackupTarget;
  readonly plan: RestorePlan;
  readonly deleted: DeletedRanges;
}

class KeyspaceRestore {
  readonly #context: RestoreContext;
  readonly #partitioning: Partitioning;
  /** The shards whose revision has been raised above the saved revisions. */
  readonly #raisedShards = new Set<number>();

  constructor(context: RestoreContext) {
    this.#context = context;
    this.#partitioning = context.plan.keyspace.isHash ? Partitioning.HASH : Partitioning.RANGE;
  }

  /** Writes the entries of the backup, and returns their number. */
  async writeEntries(): Promise<number> {
    const { target, plan, prefix = noBytes, progress } = this.#context;
    let entries = 0;
    await forEachBounded(selectChunks(plan.keyspace, prefix), limits.chunksInFlightMax, async (chunk) => {
      const mutations = (await readChunk(target, chunk))
        .filter(({ key, row }) => this.#shouldRestore(key, readRevision(row)))
        .map(({ key, row }) => this.#toMutation(key, row))
        .filter(({ type }) => type === 'set');
      await this.#write(mutations, 1);
      entries += mutations.length;
      progress(chunk.bytes);
    });
    return entries;
  }

  /**
   * Applies the changes in the order in which they were saved, and returns the number of writes. An entry of
   * the backup may be newer than some changes of its key, but the last change always restores it.
   */
  async replayChanges(): Promise<number> {
    const { plan, progress } = this.#context;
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
    for await (const { chunk, after, records } of this.#readChanges()) {
      for (const record of records) {
        const change = decodeChange(record);
        const { key, revision } = change;
        if (revision <= after || revision > plan.revision || !this.#shouldRestore(key, revision)) continue;
        newest.set(key.toString('latin1'), change);
      }
      // A buffered change keeps its whole chunk in memory.
      bufferedBytes += chunk.bytes;
      if (bufferedBytes + newest.size * changeOverheadBytes >= limits.replayBufferBytesMax) await flush();
      progress(chunk.bytes);
    }
    await flush();
    return writes;
  }

  async *#readChanges(): AsyncGenerator<{ chunk: Chunk; after: number; records: SavedEntry[] }, void, undefined> {
    const { target, plan } = this.#context;
    const all = plan.changeSets.flatMap((set) => set.changes.keys.map((chunk) => ({ ...set, chunk })));
    for (let at = 0; at < all.length; at += limits.chunksInFlightMax) {
      const reads = all.slice(at, at + limits.chunksInFlightMax).map(async ({ chunk, after, nameChunk }) => ({
        chunk,
        after,
        records: await readChunk(target, chunk, nameChunk),
      }));
      yield* await Promise.all(reads);
    }
  }

  #shouldRestore(key: Buffer, revision: number): boolean {
    const { prefix = noBytes, deleted } = this.#context;
    return hasPrefix(decodeKey(this.#partitioning, key), prefix) && !deleted.covers(key, revision);
  }

  /** An expired entry or a lock becomes a deletion, because it replaces the key's earlier value. */
  #toMutation(encodedKey: Buffer, row: Buffer | null): Mutation {
    const key = decodeKey(this.#partitioning, encodedKey);
    if (row === null) return { type: 'delete', key };
    const { tag, value, expiresAtMs } = decodeRow(row);
    const hasExpired = expiresAtMs !== 0 && expiresAtMs <= this.#context.cluster.runtime.wallMs();
    const entry = { key, value, tag, expiresAtMs };
    return hasExpired || isLock(entry) ? { type: 'delete', key } : { type: 'set', ...entry };
  }

  /** Writes mutations of distinct keys. */
  async #write(mutations: readonly Mutation[], batchesInFlight: number): Promise<void> {
    const { client } = this.#context;
    for (const mutation of mutations) {
      // Shard 0 stands for an unknown route, which the write then looks up.
      if (this.#raisedShards.has(client.shardOf(mutation.key))) continue;
      await this.#raiseRevision(mutation);
      this.#raisedShards.add(client.shardOf(mutation.key)).delete(0);
    }
    await forEachBounded(splitIntoBatches(mutations), batchesInFlight, async (batch) => {
      await client.batchWrite(batch, timeout);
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
