import { decodeKey } from '../base/encoded_key.js';
import { forEachBounded } from '../client/bounded.js';
import type { ClientMutation, KeyEntry, SkerryClient } from '../client/index.js';
import { isLock } from '../client/locks/is_lock.js';
import { PlacementPolicy } from '../gen/skerry/v1/admin.js';
import { Partitioning } from '../gen/skerry/v1/meta.js';
import { decodeRow } from '../wire/row_codec.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { readChunk } from './chunk.js';
import type { BackupCluster } from './create_backup.js';
import type { Chunk, Manifest, SavedKeyspace } from './manifest.js';

/** The number of chunks that are restored concurrently. */
const chunksAtOnce = 4;
/** The maximum entries and bytes of one write. */
const batchEntriesMax = 512;
const batchBytesMax = 1024 * 1024;
/** The timeout of one write in milliseconds. A cluster can be slow during a bulk load. */
const writeTimeoutMs = 60_000;

export interface RestoreOptions {
  /** Maps the keyspaces to restore to their new names. */
  readonly names: ReadonlyMap<string, string>;
  /** If true, restores the keyspaces' placement policies, and not only their replica counts. */
  readonly policies: boolean;
  readonly progress: (bytes: number) => void;
}

/**
 * Restores a backup into keyspaces that it creates. The entries are ordinary writes, so they get new
 * revisions that are higher than the saved ones. Expired entries and locks are not restored.
 * @throws BackupError, SkerryError ALREADY_EXISTS
 */
export async function restoreBackup(
  cluster: BackupCluster,
  target: BackupTarget,
  manifest: Manifest,
  options: RestoreOptions,
): Promise<{ readonly entries: number }> {
  let entries = 0;
  for (const [from, to] of options.names) {
    const saved = manifest.keyspaces.find(({ name }) => name === from);
    if (saved === undefined) throw new BackupError('NOT_FOUND', `the backup has no keyspace ${from}`);
    await createAs(cluster, saved, to, options.policies);
    const client = await cluster.connect(to);
    try {
      const chunks = saved.shards.flatMap(({ chunks, revision }) => chunks.map((chunk) => ({ chunk, revision })));
      await forEachBounded(chunks, chunksAtOnce, async ({ chunk, revision }) => {
        // This takes two statements, because other chunks add to `entries` during the await.
        const restored = await restoreChunk(cluster, client, target, saved, chunk, revision);
        entries += restored;
        options.progress(chunk.bytes);
      });
    } finally {
      client.close();
    }
  }
  return { entries };
}

/** Creates the keyspace pre-split as in the backup, so that all stores share the load from the start. */
async function createAs(
  { admin }: BackupCluster,
  { isHash, replicas, policy, shards }: SavedKeyspace,
  name: string,
  byPolicy: boolean,
): Promise<void> {
  const starts = shards.slice(1).map(({ start }) => Buffer.from(start, 'base64'));
  await admin.createKeyspace(name, {
    ...(byPolicy ? { policy: PlacementPolicy.decode(Buffer.from(policy, 'base64')) } : { replicas }),
    wait: true,
    ...(isHash ? { shards: shards.length } : { splitKeys: starts }),
  });
}

async function restoreChunk(
  cluster: BackupCluster,
  client: SkerryClient,
  target: BackupTarget,
  { isHash }: SavedKeyspace,
  chunk: Chunk,
  revision: number,
): Promise<number> {
  const partitioning = isHash ? Partitioning.HASH : Partitioning.RANGE;
  const wallMs = cluster.runtime.wallMs();
  const entries = (await readChunk(target, chunk)).flatMap(({ key, row }) => {
    const entry = { ...decodeRow(row), key: decodeKey(partitioning, key) };
    const hasExpired = entry.expiresAtMs !== 0 && entry.expiresAtMs <= wallMs;
    return hasExpired || isLock(entry) ? [] : [mutationOf(entry)];
  });
  const [first] = entries;
  if (first === undefined) return 0;
  const written = await client.write({ mutations: [first], after: revision }, { timeoutMs: writeTimeoutMs });
  if (!written.ok) throw new Error('a write without checks has failed');
  if (written.revision <= revision) {
    const behindMs = Math.ceil((revision - written.revision) / 1000);
    throw new BackupError(
      'CLOCK',
      `the cluster's clock is ${behindMs} ms behind the backup: set the time of its stores`,
    );
  }
  for (const batch of batchesOf(entries)) await client.batchWrite(batch, { timeoutMs: writeTimeoutMs });
  return entries.length;
}

type SetMutation = Extract<ClientMutation, { type: 'set' }> & {
  readonly key: Buffer;
  readonly value: Buffer;
};

function mutationOf({ key, tag, value, expiresAtMs }: KeyEntry): SetMutation {
  return { type: 'set', key, value, tag, expiresAtMs };
}

function* batchesOf(entries: readonly SetMutation[]): Generator<SetMutation[], void, undefined> {
  let batch: SetMutation[] = [];
  let bytes = 0;
  for (const entry of entries) {
    const size = entry.key.length + entry.value.length;
    if (batch.length > 0 && (batch.length === batchEntriesMax || bytes + size > batchBytesMax)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(entry);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
