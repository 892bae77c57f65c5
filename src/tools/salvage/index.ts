/**
 * Salvage reads the data directories of stopped servers and writes an ordinary backup. It needs no running
 * server and never changes the directories. docs/recovery.md is the user documentation.
 *
 *     identify the directories                      source_directory.ts, lost_identity.ts
 *     open a copy of each engine, and each log      engine_copy.ts, table_manifest.ts, stopped_log.ts
 *     decide which entries were committed           commit_point.ts
 *     apply them with the servers' state machines   replay_shards.ts, stopped_store.ts, stopped_placement.ts
 *     choose a replica or remnant for each range    catalog.ts, stopped_remnants.ts, range_plan.ts
 *     resolve the locks of unfinished transactions  resolve_transactions.ts
 *     write the entries and settings                read_range.ts, save_keyspace.ts, save_settings.ts
 *
 * directory_format.ts has what depends on a directory's format. src/migration/format1 implements it for
 * the preview of 0.1.0.
 *
 * Limitation: all directories must be readable on one machine.
 */
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClusterState } from '../../../placement/state/cluster_state.js';
import { storeMigration } from '../../migration/shards/index.js';
import { backupNames, newBackupName, type SavedKeyspace, writeManifest } from '../backup/manifest.js';
import { type LocationOptions, openLocation } from '../backup/open_target.js';
import type { DirectoryLock } from '../../base/locks/directory_lock.js';
import type { Runtime } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { EngineError } from '../../storage/engine.js';
import { oldDirectories } from '../../migration/format1/index.js';
import { describeProblem } from '../../model/only_copy.js';
import { findLatestCatalog, listKeyspaces } from './catalog.js';
import { deriveIdentity } from './lost_identity.js';
import { sortByPreference } from './range_plan.js';
import { type ReplayedReplica, replayShards } from './replay_shards.js';
import type { TransactionCounts } from './resolve_transactions.js';
import { SalvageError } from './salvage_error.js';
import { type SalvagedRange, saveKeyspace } from './save_keyspace.js';
import { saveSettings } from './save_settings.js';
import {
  checkOutside,
  checkUnchanged,
  identifyDirectory,
  lockSource,
  type SourceDirectory,
} from './source_directory.js';
import { readPlacementState } from './stopped_placement.js';
import { loadRemnants } from './stopped_remnants.js';
import { StoppedStore } from './stopped_store.js';
import { placementMigration } from '../../migration/placement/index.js';

export interface SalvageOptions extends LocationOptions {
  /** The data directories of stores and placement members of one cluster, in any order. */
  readonly directories: readonly string[];
  /** The backup location: a directory or an s3:// URL. */
  readonly to: string;
  /** The directory for temporary files, which are removed afterwards. */
  readonly workDirectory: string;
  readonly environment: NodeJS.ProcessEnv;
  readonly runtime: Runtime;
  readonly progress: (bytes: number) => void;
}

export interface SalvageReport {
  /** The name of the backup. */
  readonly backup: string;
  /** All ranges of all keyspaces, in key order. */
  readonly ranges: readonly SalvagedRange[];
  readonly transactions: TransactionCounts;
  /** Problems that do not concern one range. */
  readonly warnings: readonly string[];
}

/** @throws SalvageError, BackupError */
export async function salvage(options: SalvageOptions): Promise<SalvageReport> {
  const locks: DirectoryLock[] = [];
  try {
    for (const path of options.directories) locks.push(lockSource(path, oldDirectories));
    return await salvageLocked(options);
  } finally {
    for (const lock of locks) lock.release();
  }
}

async function salvageLocked(options: SalvageOptions): Promise<SalvageReport> {
  const sources = options.directories.map((path) => identifyDirectory(path, oldDirectories));
  checkSources(sources);
  checkOutside(options.workDirectory, sources);
  if (!options.to.includes('://')) checkOutside(options.to, sources);
  await mkdir(options.workDirectory, { recursive: true });
  const workPath = await mkdtemp(join(options.workDirectory, 'skerry-salvage-'));
  const run = new SalvageRun(options, sources, workPath);
  try {
    return await run.run();
  } finally {
    await run.close();
    await rm(workPath, { recursive: true, force: true });
  }
}

function checkSources(sources: readonly SourceDirectory[]): void {
  if (!sources.some(({ kind, id, isIdentityLost = false }) => kind === 'store' && (id !== 0 || isIdentityLost)))
    throw new SalvageError('INVALID', 'none of the directories belongs to a store of a cluster');
  const [first, ...others] = sources.filter(({ clusterId }) => clusterId !== 0);
  const foreign = others.find(({ clusterId }) => clusterId !== first?.clusterId);
  if (first !== undefined && foreign !== undefined) throw differentClusters(first.path, foreign.path);
  for (const source of sources) {
    const duplicate = sources.find(({ kind, id }) => kind === source.kind && id === source.id);
    if (duplicate === undefined || duplicate === source || source.id === 0) continue;
    const server = `${source.kind === 'store' ? 'store' : 'placement member'} ${source.id}`;
    throw new SalvageError('INVALID', `${duplicate.path} and ${source.path} both belong to ${server}: pass only one`);
  }
}

function differentClusters(one: string, other: string): SalvageError {
  return new SalvageError(
    'INVALID',
    `${one} and ${other} belong to different clusters: pass the directories of only one cluster`,
  );
}

class SalvageRun {
  readonly #options: SalvageOptions;
  readonly #sources: readonly SourceDirectory[];
  readonly #workPath: string;
  readonly #warnings: string[] = [];
  readonly #warn = (text: string): void => void this.#warnings.push(text);
  #stores: StoppedStore[] = [];

  constructor(options: SalvageOptions, sources: readonly SourceDirectory[], workPath: string) {
    this.#options = options;
    this.#sources = sources;
    this.#workPath = workPath;
  }

  async run(): Promise<SalvageReport> {
    const { runtime, to, environment, progress } = this.#options;
    const now = (): string => new Date(runtime.wallMs()).toISOString();
    const startedAt = now();
    const target = await openLocation(to, environment, this.#options);
    const backup = newBackupName(runtime.wallMs(), runtime.random(), (await backupNames(target)).at(-1));
    const storesClusterId = await this.#openStores();
    const members = this.#sources.filter(({ kind }) => kind === 'placement');
    const placement = await readPlacementState(members, this.#workPath, placementMigration, this.#warn);
    const clusterId = storesClusterId ?? placement?.state.clusterId ?? 0;
    if (placement !== null && placement.state.clusterId !== clusterId)
      throw differentClusters('the stores', 'placement');
    const replayed = await this.#replay(placement?.state);
    const latest = await findLatestCatalog(placement, this.#stores, this.#warn);
    const remnants = await Promise.all(this.#stores.map((store) => loadRemnants(store, this.#warn)));
    const replicas = [...replayed, ...remnants.flat()];
    const shards = replicas.map(({ machine }) => machine.shard);
    const catalog = listKeyspaces(latest, shards, this.#warn);
    const keyspaces: SavedKeyspace[] = [];
    let ranges: SalvagedRange[] = [];
    const transactions = { committed: 0, rolledBack: 0, undetermined: 0 };
    for (const keyspace of catalog) {
      const own = replicas.filter(({ machine }) => machine.shard.keyspaceId === keyspace.keyspaceId);
      const result = await saveKeyspace(target, keyspace, sortByPreference(own, latest), progress);
      keyspaces.push(result.saved);
      ranges = ranges.concat(result.ranges);
      for (const outcome of ['committed', 'rolledBack', 'undetermined'] as const)
        transactions[outcome] += result.transactions[outcome];
    }
    const settings = await saveSettings(target, placement?.state ?? null, this.#stores, catalog, this.#warn);
    this.#sources.forEach(checkUnchanged);
    const isIncomplete = ranges.some(({ status }) => status !== 'complete');
    await writeManifest(target, backup, { clusterId, startedAt, endedAt: now(), keyspaces, isIncomplete, ...settings });
    return { backup, ranges, transactions, warnings: this.#warnings };
  }

  async close(): Promise<void> {
    for (const store of this.#stores) await store.close();
  }

  /** Opens the stores that can be read, and returns their cluster id if one of them knows it. */
  async #openStores(): Promise<number | undefined> {
    const sources = this.#sources.filter(({ kind }) => kind === 'store');
    for (const [at, given] of sources.entries()) {
      let source = given;
      try {
        if (source.isIdentityLost === true) {
          source = sources[at] = await deriveIdentity(source, this.#workPath, oldDirectories);
          checkSources(sources);
          this.#warn(`${source.path} has no readable identity file; its replicas belong to store ${source.id}`);
        }
        if (source.id === 0) throw new Error('its store never joined a cluster');
        const store = await StoppedStore.open(source, this.#workPath, {
          runtime: this.#options.runtime,
          migration: storeMigration,
        });
        this.#stores.push(store);
        for (const problem of store.problems) this.#warn(`${source.path}: ${problem}`);
      } catch (error) {
        if (error instanceof SalvageError) throw error;
        // The data is intact, and another machine can read it.
        if (error instanceof EngineError && error.code === 'unsupported')
          throw new SalvageError('UNREADABLE', `${source.path}: ${describeProblem(error)}`);
        this.#warn(`${source.path} is skipped: ${describeProblem(error)}`);
      }
    }
    if (this.#stores.length === 0)
      throw new SalvageError('UNREADABLE', `no store can be read: ${this.#warnings.join('; ')}`);
    return sources.find(({ clusterId }) => clusterId !== 0)?.clusterId;
  }

  /**
   * Applies the logs. A corrupt table file can stop all writes to an engine, which then also rejects reads.
   * Such a store is opened again, and its replicas are read as they were on disk.
   */
  async #replay(placement: ClusterState | undefined): Promise<ReplayedReplica[]> {
    const unwritable = new Set<StoppedStore>();
    for (;;) {
      for (const store of this.#stores) store.addUnrecorded(placement?.shards.all() ?? []);
      const replicas = await replayShards(this.#stores, unwritable);
      let hasFailed = false;
      for (const [at, store] of this.#stores.entries()) {
        if (unwritable.has(store)) continue;
        const failure = await store.engine.sync().then(() => null, errorMessage);
        if (failure === null) continue;
        this.#warn(`${store.source.path}: its Raft log cannot be applied: ${failure}`);
        const reopened = await StoppedStore.open(store.source, this.#workPath, {
          runtime: this.#options.runtime,
          migration: storeMigration,
        });
        this.#stores[at] = reopened;
        unwritable.add(reopened);
        await store.close();
        hasFailed = true;
      }
      if (!hasFailed) return replicas;
    }
  }
}
