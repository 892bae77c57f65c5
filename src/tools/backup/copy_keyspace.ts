import { errorMessage } from '../../base/thrown.js';
import { hasErrorCode } from '../../client/errors.js';
import { incompleteReason } from '../../model/mirror_state.js';
import { forEachBounded } from '../../client/core/bounded.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { BackupCluster } from './backup_cluster.js';
import { cutAt, LogHold, toRecords } from './change_log.js';
import { ChangeSetWriter } from './change_set.js';
import { type CopyOptions, copyShards } from './copy_shards.js';
import { requestTimeoutMs } from './limits.js';
import type { Cut, SavedKeyspace, SavedShard } from './manifest.js';

export interface KeyspaceCopyOptions extends Omit<CopyOptions, 'client'> {
  readonly keyspaceId: number;
  /** The name under which the backup holds the change log. */
  readonly holdId: string;
  /** The number of shards to read concurrently. */
  readonly parallel: number;
  readonly warn: (text: string) => void;
}

/**
 * Adds the shards and the cut of a keyspace to `keyspace`, which the backup's checkpoint saves meanwhile.
 *
 *     hold the change log ──▶ copy the shards ──▶ close a revision ──▶ save the changes up to it
 *
 * Each copy contains all changes up to the hold and none above the closed revision, so applying the changes
 * between the two gives the state at that revision. Writers are never blocked.
 *
 * Returns false if the keyspace is being restored or copied, or was dropped during the backup, even if it
 * has since been recreated.
 */
export async function copyKeyspace(
  cluster: BackupCluster,
  keyspace: SavedKeyspace,
  options: KeyspaceCopyOptions,
): Promise<boolean> {
  const { runtime } = cluster;
  const { keyspaceId, warn } = options;
  let client: KeyspaceClient | null = null;
  let hold: LogHold | null = null;
  try {
    client = await cluster.connect(keyspace.name);
    if (client.keyspaceId !== keyspaceId) return false;
    hold = await LogHold.take(client.history, options.holdId, { runtime, warn });
    // The timeline is read before the entries, so that a recovery or a restore during the copy fails it.
    const { retainMs, timeline } = await client.history.status({ timeoutMs: requestTimeoutMs });
    await copyEntries(client, keyspace.shards, options);
    if (retainMs > 0) keyspace.retainMs = retainMs;
    const atLeast = keyspace.shards.reduce((highest, { revision }) => Math.max(highest, revision), hold.after);
    const cut = cutAt(await client.history.closeRevision({ atLeast, timeoutMs: requestTimeoutMs }), timeline, runtime);
    keyspace.consistent = { keyspaceId, cut, changes: await copyChanges(client, hold.after, cut, options) };
    return true;
  } catch (error) {
    if (hasErrorCode(error, 'KEYSPACE_NOT_FOUND')) return false;
    if (hasReason(error, 'KEYSPACE_RESTORING')) {
      warn(`keyspace ${keyspace.name} is not backed up, because it is being restored`);
      return false;
    }
    if (hasReason(error, incompleteReason)) {
      warn(`keyspace ${keyspace.name} is not backed up, because it is a standby whose copy is not complete`);
      return false;
    }
    throw error;
  } finally {
    await hold?.release().catch((error: unknown) => {
      if (!hasErrorCode(error, 'KEYSPACE_NOT_FOUND'))
        warn(`the hold on the change log will expire by itself: ${errorMessage(error)}`);
    });
    client?.close();
  }
}

async function copyEntries(client: KeyspaceClient, saved: SavedShard[], options: KeyspaceCopyOptions) {
  const starts = [
    Buffer.alloc(0),
    ...(await client.listShards()).flatMap(({ startKey }) => (startKey.length > 0 ? [startKey] : [])),
  ];
  const ranges = starts.map((start, at) => ({ start, end: starts[at + 1] ?? Buffer.alloc(0) }));
  await forEachBounded(ranges, options.parallel, async ({ start, end }) => {
    saved.push(...(await copyShards({ ...options, client }, start, end)));
  });
  const startKey = ({ start }: SavedShard): Buffer => Buffer.from(start, 'base64');
  saved.sort((a, b) => startKey(a).compare(startKey(b)));
}

async function copyChanges(
  client: KeyspaceClient,
  after: number,
  { revision: upTo, timeline }: Cut,
  { keep, throttle }: KeyspaceCopyOptions,
) {
  const writer = new ChangeSetWriter(async (sha256, content) => {
    await keep(sha256, content);
    await throttle({ bytes: content.length, entries: 0 });
  });
  for await (const { changes } of client.history.changes({ after, upTo, timeline }, { timeoutMs: requestTimeoutMs })) {
    await writer.add(toRecords(changes));
  }
  return writer.finish();
}
