import { hasErrorCode } from '../../client/errors.js';
import { endOfPrefix, inRange } from '../../model/encoded_key.js';
import { forEachBounded } from '../../client/core/bounded.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { type CreateKeyspaceOptions, SkerryError } from '../../client/index.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { readChunk } from './chunk.js';
import { chunksInFlightMax, requestTimeoutMs } from './limits.js';
import type { SavedKeyspace } from './manifest.js';
import { noProgress, readMarker, RestoreClaim, type RestoreMarker, type StoredMarker } from './restore_claim.js';
import { type EntryOptions, listPlannedChunks, restoreEntries } from './restore_entries.js';
import type { RestorePlan } from './restore_plan.js';
import { hashShardsMax } from '../../base/limits.js';
import { choosePlacement, type PolicyWishes } from './restore_policy.js';
import { planWarningPrefix } from '../../model/placement_policy.js';

/** Checks a restore, creates its keyspace, and continues one that was interrupted. */

export interface RestoreOptions extends EntryOptions, PolicyWishes {
  /** The name of the keyspace to create. */
  readonly name: string;
  /** If false, the quota and the rate limit are not restored. */
  readonly limits?: boolean | undefined;
  readonly log: (text: string) => void;
}

/** What a restore finds under its keyspace's name. */
interface Destination {
  /**
   *     free        no keyspace has the name
   *     taken       a keyspace that applications may use has it
   *     restored    an earlier run has completed the same restore
   *     resumable   an earlier run of the same restore was interrupted
   *     abandoned   an interrupted restore of something else has left a hidden keyspace
   */
  readonly state: 'free' | 'taken' | 'restored' | 'resumable' | 'abandoned';
  /** Null if the user may not use the metadata table. */
  readonly stored: StoredMarker | null;
}

function describeSource({ backup, keyspace, revision }: RestorePlan, { prefix }: RestoreOptions): string {
  return [backup.name, keyspace.name, revision, prefix?.toString('hex') ?? ''].join(' ');
}

export async function inspectDestination(
  cluster: BackupCluster,
  plan: RestorePlan,
  options: RestoreOptions,
): Promise<Destination> {
  const stored = await readMarker(cluster, options.name);
  const existing = (await cluster.admin.listKeyspaces()).find(({ name }) => name === options.name);
  const marker = stored?.marker ?? null;
  if (existing === undefined) return { state: 'free', stored };
  if (marker === null && existing.isRestoring === true) throw progressLost(options.name);
  if (marker?.replacedId === existing.keyspaceId) return { state: 'abandoned', stored };
  // The earlier run had not finished creating the keyspace, so another client may have created it.
  if (marker?.keyspaceId === 0)
    return { state: (await isEmpty(cluster, options.name)) ? 'abandoned' : 'taken', stored };
  if (marker?.keyspaceId !== existing.keyspaceId) return { state: 'taken', stored };
  const isSame = marker.source === describeSource(plan, options);
  if (marker.isComplete) return { state: isSame ? 'restored' : 'taken', stored };
  return { state: isSame ? 'resumable' : 'abandoned', stored };
}

/** Only the administrator can know that a rebuild of placement has not lost the end of the restore too. */
function progressLost(name: string): SkerryError {
  const problem = `keyspace ${name} is incomplete, and a rebuild of placement has lost the progress of its restore`;
  const remedy = `drop it with \`skerry keyspace drop ${name} --confirm ${name}\`, and restore it again`;
  return new SkerryError('FAILED_PRECONDITION', `${problem}: ${remedy}`, { details: { reason: 'KEYSPACE_RESTORING' } });
}

async function isEmpty(cluster: BackupCluster, name: string): Promise<boolean> {
  const client = await cluster.connect(name, { isRestore: true });
  try {
    return (await client.scan({ keysOnly: true, limit: 1, timeoutMs: requestTimeoutMs }).next()).done === true;
  } finally {
    client.close();
  }
}

/** `remedies` lists further ones, each followed by a comma and a space. */
export function keyspacesExist(taken: readonly { name: string; savedName: string }[], remedies = ''): SkerryError {
  const names = taken.map(({ name }) => JSON.stringify(name)).join(', ');
  const problem = taken.length === 1 ? `keyspace ${names} already exists` : `keyspaces ${names} already exist`;
  const rename = `restore under another name with --keyspace ${taken[0]?.savedName ?? ''} --as NAME`;
  return new SkerryError('ALREADY_EXISTS', `${problem}: ${rename}, ${remedies}or drop the existing one first`);
}

/** Checks that the cluster can hold the new keyspace. @throws SkerryError */
export async function checkPlacement(
  { admin }: BackupCluster,
  plan: RestorePlan,
  options: RestoreOptions,
): Promise<void> {
  const creation = planCreation(plan.keyspace, options);
  try {
    const lines = await admin.planKeyspace(options.name, creation);
    // The cluster accepts some rules that it cannot meet yet, such as learners in a missing region.
    for (const line of lines.filter((one) => one.startsWith(planWarningPrefix)))
      options.log(`${line}; see skerry keyspace policy status ${options.name}`);
  } catch (error) {
    if (!hasErrorCode(error, 'FAILED_PRECONDITION')) throw error;
    const remedy = creation.policy === undefined ? '' : '; to restore it without its policy, pass --no-policies';
    const message = `keyspace ${options.name} cannot be created: ${error.message}${remedy}`;
    throw new SkerryError(error.code, message, { details: error.details, cause: error });
  }
}

/** Reads every file that the restore needs. @throws BackupError DAMAGED */
export async function checkFiles(target: BackupTarget, plan: RestorePlan, options: EntryOptions): Promise<void> {
  try {
    await forEachBounded(listPlannedChunks(plan, options.prefix), chunksInFlightMax, async ({ chunk, nameChunk }) => {
      await readChunk(target, chunk, nameChunk);
      options.progress(chunk.bytes);
    });
  } catch (error) {
    if (!(error instanceof BackupError) || error.code !== 'DAMAGED') throw error;
    const problem = `keyspace ${plan.keyspace.name} cannot be restored from backup ${plan.backup.name}`;
    throw new BackupError('DAMAGED', `${problem}: ${error.message}; name another backup, or use --exclude`, error);
  }
}

/** The keyspace is pre-split as in the backup, so that all stores share the load from the start. */
function planCreation(keyspace: SavedKeyspace, options: RestoreOptions): CreateKeyspaceOptions {
  const { isHash, shards } = keyspace;
  const { prefix = Buffer.alloc(0) } = options;
  const starts = shards.slice(1).map(({ start }) => Buffer.from(start, 'base64'));
  const inPrefix = starts.filter((key) => inRange(key, prefix, endOfPrefix(prefix)));
  // A keyspace can grow to more shards than it can be created with.
  const stride = Math.ceil(inPrefix.length / (hashShardsMax - 1));
  const layout = isHash ? { shards: shards.length } : { splitKeys: inPrefix.filter((_, at) => at % stride === 0) };
  return { ...choosePlacement(keyspace, options), ...layout, isRestore: true };
}

/**
 * Restores a keyspace into a new one, which clients cannot open until it is complete. Returns its number of
 * entries. Call removeMarkers() when all keyspaces of a command have been restored.
 * @throws BackupError, SkerryError ALREADY_EXISTS
 */
export async function restoreKeyspace(
  cluster: BackupCluster,
  target: BackupTarget,
  plan: RestorePlan,
  options: RestoreOptions,
): Promise<number> {
  const { name, log } = options;
  const { state, stored } = await inspectDestination(cluster, plan, options);
  if (state === 'taken') throw keyspacesExist([{ name, savedName: plan.keyspace.name }]);
  const earlier = stored?.marker ?? null;
  if (state === 'restored') {
    log(`an earlier run has already restored ${name}`);
    return earlier?.entries ?? 0;
  }
  const fresh = { ...noProgress, source: describeSource(plan, options) };
  const claim = new RestoreClaim(
    cluster,
    name,
    state === 'free' || earlier === null ? { ...fresh, keyspaceId: 0 } : earlier,
  );
  if (stored !== null) await claim.take(stored, log);
  else log(`this cluster's release needs the metadata grant to hide ${name} from clients, or to continue its restore`);
  try {
    if (state === 'resumable') log(`continuing the interrupted restore of ${name}`);
    else await createKeyspace(cluster, plan, options, claim, state === 'abandoned' ? fresh : null);
    const client = await cluster.connect(name, { isRestore: true });
    try {
      claim.marker.entries = await restoreEntries({
        ...options,
        client,
        target,
        plan,
        claim,
      });
      await restoreSettings(cluster, client, plan.keyspace, options);
    } finally {
      client.close();
    }
    claim.marker.isComplete = true;
    await claim.flush();
    return claim.marker.entries;
  } finally {
    await claim.release();
  }
}

/** `replacement` is the progress to start again from, if an abandoned keyspace must be dropped first. */
async function createKeyspace(
  cluster: BackupCluster,
  plan: RestorePlan,
  options: RestoreOptions,
  claim: RestoreClaim,
  replacement: Partial<RestoreMarker> | null,
): Promise<void> {
  const { admin } = cluster;
  const { name } = options;
  if (replacement !== null) {
    options.log(`dropping the incomplete keyspace ${name} that an interrupted restore has left`);
    // Once the name is free, an application can create it, so the marker must hide any id by then.
    const replacedId = claim.marker.keyspaceId || claim.marker.replacedId;
    Object.assign(claim.marker, replacement, { keyspaceId: 0, replacedId });
    await claim.flush();
    await admin.dropKeyspace(name);
  }
  try {
    const creation = planCreation(plan.keyspace, options);
    const created = await admin.createKeyspace(name, { ...creation, isRestore: claim.isTaken, wait: true });
    claim.marker.keyspaceId = created.keyspaceId;
  } catch (error) {
    // The marker must not hide another user's data. An empty keyspace stays hidden.
    if (hasErrorCode(error, 'ALREADY_EXISTS') && !(await isEmpty(cluster, name))) await claim.release(true);
    throw error;
  }
  await claim.flush();
}

/** These come last, because limits would throttle the restore, and a history would store it twice. */
async function restoreSettings(
  { admin }: BackupCluster,
  client: KeyspaceClient,
  saved: SavedKeyspace,
  { name, limits = true, log }: RestoreOptions,
): Promise<void> {
  const restore = async (what: string, change: Promise<unknown>): Promise<void> => {
    try {
      await change;
      log(`restored the ${what} of ${name}`);
    } catch (error) {
      if (!hasErrorCode(error, 'PERMISSION_DENIED')) throw error;
      log(`could not restore the ${what} of ${name}: ${error.message}`);
    }
  };
  if (limits && saved.limits !== undefined) await restore('limits', admin.setKeyspaceLimits(name, saved.limits));
  // A copy under another name is usually temporary, and a continuous backup should not archive it.
  if (name === saved.name && saved.retainMs !== undefined) {
    await restore('history retention', client.history.setRetention(saved.retainMs, { timeoutMs: requestTimeoutMs }));
  }
}
