import { z } from 'zod';
import { hasErrorCode } from '../../client/errors.js';
import { restoreMarkerPrefix } from '../../model/backup_report.js';
import { sleep, type TimerHandle } from '../../base/runtime.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import { SkerryError } from '../../client/index.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError } from './backup_target.js';
import { requestTimeoutMs, restoreLeaseMs, restoreRenewalMs, restoreSilenceMs } from './limits.js';

/**
 * A restore keeps a marker for its keyspace in the metadata table. It holds the progress from which a later run
 * continues, and its renewals keep a second run from writing at the same time. The first marker reserves the name,
 * and the complete one shows the keyspace to its clients (placement/state/restore_phase.ts).
 */

/** The owner of a marker that only reserves a name. No run has to wait for it. */
const noOwner = -1;

const markerSchema = z.object({
  /** 0 until the keyspace has been created. */
  keyspaceId: z.int(),
  /** The incomplete keyspace that a restore drops to start over. */
  replacedId: z.int().optional(),
  isComplete: z.boolean(),
  /** Identifies what is being restored. */
  source: z.string(),
  /** Identifies the run. */
  owner: z.number(),
  /** The encoded keys below which everything is restored, and below which the backup's entries are written. */
  restoredUpTo: z.base64(),
  entriesUpTo: z.base64(),
  /** The number of restored entries, once the restore is complete. */
  entries: z.int(),
});

export type RestoreMarker = z.output<typeof markerSchema>;
export interface StoredMarker {
  readonly marker: RestoreMarker | null;
  /** The version of the metadata entry, or 0 if there is none. */
  readonly version: number;
}

export const noProgress = { isComplete: false, restoredUpTo: '', entriesUpTo: '', entries: 0 } as const;

/** Returns null if the user may not use markers. */
export async function readMarker({ meta }: BackupCluster, name: string): Promise<StoredMarker | null> {
  try {
    const entry = await meta.get(restoreMarkerPrefix + name);
    if (entry === null) return { marker: null, version: 0 };
    return { marker: markerSchema.parse(JSON.parse(entry.value.toString())), version: entry.version };
  } catch (error) {
    if (hasErrorCode(error, 'PERMISSION_DENIED')) return null;
    throw error;
  }
}

/**
 * Hides the keyspaces that a command has yet to create. Applications create missing keyspaces, and would take
 * an empty one for their data if the command failed before it had reached them.
 * @throws BackupError RUNNING, SkerryError
 */
export async function reserveNames(cluster: BackupCluster, names: readonly string[]): Promise<void> {
  const listNames = async (): Promise<Set<string>> =>
    new Set((await cluster.admin.listKeyspaces()).map(({ name }) => name));
  const existing = await listNames();
  const versions = new Map<string, number>();
  for (const name of names.filter((one) => !existing.has(one))) {
    const stored = await readMarker(cluster, name);
    if (stored === null) break;
    const earlier = stored.marker?.isComplete === false ? stored.marker : null;
    if (earlier?.keyspaceId === 0) continue;
    const marker = { ...noProgress, source: '', keyspaceId: 0, owner: earlier?.owner ?? noOwner };
    versions.set(name, await saveMarker(cluster, name, marker, stored.version));
  }
  // An application may have created a keyspace just before its marker was saved.
  for (const name of await listNames()) {
    const ifVersion = versions.get(name);
    if (ifVersion !== undefined) await cluster.meta.delete(restoreMarkerPrefix + name, { ifVersion });
  }
}

async function saveMarker(
  { meta }: BackupCluster,
  name: string,
  marker: RestoreMarker,
  ifVersion: number,
): Promise<number> {
  try {
    // With this field, placement lets only a request with `isRestore` create the keyspace.
    const value = JSON.stringify({ ...marker, flagsCreation: true });
    return await meta.set(restoreMarkerPrefix + name, value, { ifVersion });
  } catch (error) {
    throw hasReason(error, 'VERSION_NOT_MATCH') ? restoreInProgress(name) : error;
  }
}

/** Removes the markers of complete restores, which let a repeated command skip their keyspaces. */
export async function removeMarkers(cluster: BackupCluster, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const stored = await readMarker(cluster, name);
    if (stored?.marker?.isComplete === true) await cluster.meta.delete(restoreMarkerPrefix + name);
  }
}

function restoreInProgress(name: string): BackupError {
  return new BackupError('RUNNING', `another command is restoring keyspace ${name}: wait for it, or stop it`);
}

export class RestoreClaim {
  /** Changes are saved with the next renewal. */
  readonly marker: RestoreMarker;
  readonly #cluster: BackupCluster;
  readonly #name: string;
  #timer: TimerHandle | null = null;
  #renewedAtMs = Infinity;
  #renewing: Promise<void> | null = null;

  /** Until take() is called, the claim saves nothing and excludes nobody. */
  constructor(cluster: BackupCluster, name: string, marker: Omit<RestoreMarker, 'owner'>) {
    this.#cluster = cluster;
    this.#name = name;
    this.marker = { ...marker, owner: cluster.runtime.random() };
  }

  /** Whether this run saves the marker, and can therefore end the restore. */
  get isTaken(): boolean {
    return this.#timer !== null;
  }

  /** Replaces the stored marker, once its owner has stopped renewing it. @throws BackupError RUNNING */
  async take({ marker, version }: StoredMarker, log: (text: string) => void): Promise<void> {
    const { runtime } = this.#cluster;
    if (marker?.isComplete === false && marker.owner !== noOwner) {
      log(`waiting ${restoreSilenceMs / 1000} s to be sure that the earlier restore of ${this.#name} has stopped`);
      await sleep(runtime, restoreSilenceMs);
    }
    await this.#save(version, runtime.nowMs());
    // check() repeats a failed renewal before the next write, and reports its error.
    this.#timer = runtime.every(restoreRenewalMs, () => void this.#renew().catch(() => undefined));
  }

  /** Resolves if this run may still write. @throws BackupError RUNNING, SkerryError */
  async check(): Promise<void> {
    if (this.#cluster.runtime.nowMs() - this.#renewedAtMs > restoreLeaseMs) await this.flush();
  }

  /** Saves the marker now. It waits for a placement leader to be elected. */
  async flush(): Promise<void> {
    if (this.#timer === null) return;
    const { runtime } = this.#cluster;
    const deadlineMs = runtime.nowMs() + requestTimeoutMs;
    await Promise.allSettled([this.#renewing]);
    for (;;) {
      try {
        await this.#renew();
        return;
      } catch (error) {
        const isTransient = error instanceof SkerryError && (error.retryable || error.code === 'UNDETERMINED');
        if (!isTransient || runtime.nowMs() > deadlineMs) throw error;
        await sleep(runtime, restoreRenewalMs);
      }
    }
  }

  /** Stops renewing. With `removesMarker`, the keyspace's name is free again. */
  async release(removesMarker = false): Promise<void> {
    if (this.#timer === null) return;
    this.#timer.cancel();
    this.#timer = null;
    await Promise.allSettled([this.#renewing]);
    if (removesMarker) await this.#cluster.meta.delete(restoreMarkerPrefix + this.#name);
  }

  #renew(): Promise<void> {
    const renew = async (): Promise<void> => {
      const startMs = this.#cluster.runtime.nowMs();
      // The version is read again, because the outcome of the previous renewal may be unknown.
      const stored = await readMarker(this.#cluster, this.#name);
      if (stored?.marker?.owner !== this.marker.owner) throw restoreInProgress(this.#name);
      await this.#save(stored.version, startMs);
    };
    return (this.#renewing ??= renew().finally(() => (this.#renewing = null)));
  }

  async #save(ifVersion: number, startMs: number): Promise<void> {
    await saveMarker(this.#cluster, this.#name, this.marker, ifVersion);
    this.#renewedAtMs = startMs;
  }
}
