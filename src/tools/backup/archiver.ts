import { once, setMaxListeners } from 'node:events';
import { backoffMs } from '../../base/backoff.js';
import { pause } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { hasErrorCode } from '../../client/errors.js';
import type { HistoryStatus } from '../../client/index.js';
import { type ArchiveId, type SegmentBounds, listArchives, listSegments, readSegment, recordDrop } from './archive.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { selectKeyspaces } from './create_backup.js';
import { archiveRetryMsMax, requestTimeoutMs } from './limits.js';
import type { Cut, Manifest } from './manifest.js';
import { SegmentWriter } from './segment_writer.js';

export interface ArchiverOptions {
  /** The keyspaces to archive. An empty list selects all whose history is on. */
  readonly keyspaces: readonly string[];
  readonly intervalMs: number;
  /** Creates a backup at the archive's location. */
  readonly createBackup: () => Promise<Manifest>;
  /** Publishes the time up to which all keyspaces are archived. */
  readonly report: (archivedToMs: number) => Promise<void>;
  readonly log: (text: string) => void;
  /** Stops the archiver after it has archived the remaining changes. */
  readonly signal: AbortSignal;
}

interface ArchivedKeyspace {
  readonly name: string;
  readonly client: KeyspaceClient;
  /** Null until there is a backup or an earlier archive to continue from. */
  writer: SegmentWriter | null;
}

/**
 * A continuous backup. It creates a backup and then appends each keyspace's change log to the archive. After
 * a restart it continues where the archive ends. If the log no longer reaches back that far, or is on
 * another timeline, it starts again from a new backup.
 */
export class Archiver {
  readonly #cluster: BackupCluster;
  readonly #target: BackupTarget;
  readonly #options: ArchiverOptions;
  /** The archived keyspaces, by keyspace id. */
  readonly #keyspaces = new Map<number, ArchivedKeyspace>();
  /** The cuts of the newest backup, by keyspace id. */
  readonly #cuts = new Map<number, Cut>();
  /** The names of archived keyspaces that were dropped. A restore may bring them back. */
  readonly #dropped = new Set<string>();
  readonly #loops: Promise<void>[] = [];
  readonly #stopping = new AbortController();
  #runningBackup: Promise<void> | null = null;

  constructor(cluster: BackupCluster, target: BackupTarget, options: ArchiverOptions) {
    this.#cluster = cluster;
    this.#target = target;
    this.#options = options;
  }

  /**
   * Runs until the signal is aborted. Failures after the first backup are logged and retried.
   * @throws BackupError NO_HISTORY, the failure of the first backup, or the failure to archive the last
   * changes
   */
  async run(): Promise<void> {
    const { signal } = this.#options;
    // Each keyspace's loop listens to this signal.
    setMaxListeners(Infinity, this.#stopping.signal);
    try {
      await this.#addKeyspaces(true);
      await this.#recordEarlierDrops();
      this.#loops.push(this.#keepReporting());
      await this.#createFirstBackup();
      await this.#report();
      if (!signal.aborted) await once(signal, 'abort');
      await this.#stopLoops();
      for (const { writer, client } of this.#keyspaces.values()) await writer?.catchUp(client.history);
      await this.#report();
    } finally {
      await this.#stopLoops();
      for (const { client } of this.#keyspaces.values()) client.close();
    }
  }

  /** Creates a backup, or waits for the running one. Keyspaces whose history has been turned on are added. */
  backUp(): Promise<void> {
    this.#runningBackup ??= this.#createBackup().finally(() => (this.#runningBackup = null));
    return this.#runningBackup;
  }

  /**
   * Waits for another backup at the location, which may be an unfinished backup of this command's previous
   * run.
   */
  async #createFirstBackup(): Promise<void> {
    const { log, signal } = this.#options;
    for (;;) {
      try {
        await this.backUp();
        return;
      } catch (error) {
        if (!(error instanceof BackupError) || error.code !== 'RUNNING') throw error;
        log(`${error.message}; this command will try again`);
        if (!(await pause(this.#cluster.runtime, archiveRetryMsMax, signal))) return;
      }
    }
  }

  async #createBackup(): Promise<void> {
    const isFirst = this.#cuts.size === 0;
    if (!isFirst) await this.#addKeyspaces(false);
    for (const { consistent } of (await this.#options.createBackup()).keyspaces) {
      if (consistent === undefined) continue;
      const { keyspaceId, cut } = consistent;
      this.#cuts.set(keyspaceId, cut);
      const keyspace = this.#keyspaces.get(keyspaceId);
      if (keyspace !== undefined) keyspace.writer ??= this.#createWriter(keyspace.client, cut);
    }
  }

  async #addKeyspaces(isStarting: boolean): Promise<void> {
    const { keyspaces: names, log } = this.#options;
    const added: string[] = [];
    for (const { keyspaceId, name } of await selectKeyspaces(this.#cluster.admin, names)) {
      if (this.#keyspaces.has(keyspaceId)) continue;
      if (await this.#add(name)) added.push(name);
      else if (isStarting && names.length > 0) throw historyIsOff(name);
      else if (isStarting) log(`keyspace ${name} is backed up but not archived, because its history is off`);
    }
    if (isStarting && added.length === 0) {
      throw new BackupError('NO_HISTORY', `no keyspace has a change log to archive: ${historyRemedy('NAME')}`);
    }
    if (added.length > 0) log(`archiving the changes of ${added.join(', ')}`);
  }

  /** Returns false if the keyspace cannot be archived yet. */
  async #add(name: string): Promise<boolean> {
    const keyspace = await this.#open(name);
    if (keyspace === null) return false;
    this.#dropped.delete(name);
    // A scheduled backup and the search for restored keyspaces can find the same one.
    if (this.#keyspaces.has(keyspace.client.keyspaceId) || this.#stopping.signal.aborted) keyspace.client.close();
    else {
      this.#keyspaces.set(keyspace.client.keyspaceId, keyspace);
      this.#loops.push(this.#keepArchiving(keyspace));
    }
    return true;
  }

  async #addRestoredKeyspaces(): Promise<void> {
    const { log } = this.#options;
    for (const name of this.#dropped) {
      try {
        if (await this.#add(name)) log(`keyspace ${name} exists again, and is archived from its next backup on`);
      } catch (error) {
        log(`could not look for keyspace ${name}, and will try again: ${errorMessage(error)}`);
      }
    }
  }

  /** Records the keyspaces that were dropped while no archiver was running. */
  async #recordEarlierDrops(): Promise<void> {
    const { admin, runtime } = this.#cluster;
    const archived = await listArchives(this.#target, admin.clusterId);
    for (const { keyspaceId } of await admin.listKeyspaces()) archived.delete(keyspaceId);
    for (const keyspaceId of archived)
      await recordDrop(this.#target, { clusterId: admin.clusterId, keyspaceId }, runtime.wallMs());
  }

  /** Returns null if the keyspace does not exist, is being restored, or has its history off. */
  async #open(name: string): Promise<ArchivedKeyspace | null> {
    const client = await this.#cluster.connect(name).catch((error: unknown) => {
      if (hasErrorCode(error, 'KEYSPACE_NOT_FOUND') || hasReason(error, 'KEYSPACE_RESTORING')) return null;
      throw error;
    });
    if (client === null) return null;
    let keyspace: ArchivedKeyspace | null = null;
    try {
      if (!isRetained(await client.history.status({ timeoutMs: requestTimeoutMs }))) return null;
      const { clusterId, keyspaceId } = client;
      const bounds = (await listSegments(this.#target, { clusterId, keyspaceId })).at(-1);
      const last = bounds && (await this.#readEnd({ clusterId, keyspaceId }, bounds));
      keyspace = { name, client, writer: last === undefined ? null : this.#createWriter(client, last) };
      return keyspace;
    } finally {
      if (keyspace === null) client.close();
    }
  }

  /** The name of a segment lacks its timeline. If the file is unreadable, the archive needs a new backup. */
  async #readEnd(id: ArchiveId, bounds: SegmentBounds): Promise<Cut | undefined> {
    try {
      return (await readSegment(this.#target, id, bounds))?.cut;
    } catch (error) {
      if (!(error instanceof BackupError) || error.code !== 'DAMAGED') throw error;
      this.#options.log(`the archive continues from a new backup: ${error.message}`);
      return undefined;
    }
  }

  #createWriter({ clusterId, keyspaceId }: KeyspaceClient, position: Cut): SegmentWriter {
    return new SegmentWriter(this.#target, { clusterId, keyspaceId }, this.#cluster.runtime, position);
  }

  async #keepArchiving(keyspace: ArchivedKeyspace): Promise<void> {
    const { runtime } = this.#cluster;
    const { intervalMs, log } = this.#options;
    const bounds = { firstMs: intervalMs, maxMs: Math.max(intervalMs, archiveRetryMsMax) };
    let failures = 0;
    do {
      try {
        await this.#archive(keyspace);
        if (failures > 0) log(`archiving keyspace ${keyspace.name} has resumed`);
        failures = 0;
      } catch (error) {
        if (hasErrorCode(error, 'KEYSPACE_NOT_FOUND')) return this.#endArchive(keyspace);
        failures++;
        log(`archiving keyspace ${keyspace.name} failed and will be retried: ${errorMessage(error)}`);
      }
    } while (
      await pause(
        runtime,
        failures === 0 ? intervalMs : backoffMs(failures, bounds, runtime.random()),
        this.#stopping.signal,
      )
    );
  }

  async #endArchive({ name, client }: ArchivedKeyspace): Promise<void> {
    const { log } = this.#options;
    const { clusterId, keyspaceId } = client;
    log(`keyspace ${name} was dropped, so its archive ends`);
    this.#keyspaces.delete(keyspaceId);
    this.#dropped.add(name);
    client.close();
    await recordDrop(this.#target, { clusterId, keyspaceId }, this.#cluster.runtime.wallMs()).catch(
      (error: unknown) => {
        log(`could not record that keyspace ${name} was dropped: ${errorMessage(error)}`);
      },
    );
  }

  async #archive(keyspace: ArchivedKeyspace): Promise<void> {
    const { name, client, writer } = keyspace;
    if (writer === null) {
      // The keyspace waits for its first backup. Start another one if that has failed.
      if (this.#cuts.size > 0 && this.#runningBackup === null) await this.backUp();
      return;
    }
    try {
      await writer.catchUp(client.history);
    } catch (error) {
      if (!hasReason(error, 'CURSOR_EXPIRED') && !hasReason(error, 'HISTORY_OFF')) throw error;
      const status = await client.history.status({ timeoutMs: requestTimeoutMs });
      if (!isRetained(status)) throw historyIsOff(name);
      this.#options.log(
        `the archive of keyspace ${name} has a gap, and continues from a new backup: ${errorMessage(error)}`,
      );
      const newestCut = (): Cut => this.#cuts.get(client.keyspaceId) ?? writer.position;
      const { revision, timeline } = newestCut();
      const isNewer = revision > writer.position.revision || timeline !== writer.position.timeline;
      if (!isNewer || (timeline ?? null) !== status.timeline) await this.backUp();
      keyspace.writer = this.#createWriter(client, newestCut());
    }
  }

  async #keepReporting(): Promise<void> {
    while (await pause(this.#cluster.runtime, this.#options.intervalMs, this.#stopping.signal)) {
      await this.#addRestoredKeyspaces();
      await this.#report();
    }
  }

  async #report(): Promise<void> {
    const times = [...this.#keyspaces.values()].flatMap(({ writer }) => writer?.position.timeMs ?? []);
    if (times.length === 0) return;
    await this.#options.report(Math.min(...times)).catch((error: unknown) => {
      this.#options.log(`could not report the archive's progress to the cluster: ${errorMessage(error)}`);
    });
  }

  async #stopLoops(): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#loops);
  }
}

function isRetained({ retainMs, shards, loggingShards }: HistoryStatus): boolean {
  return retainMs > 0 && loggingShards === shards;
}

function historyRemedy(name: string): string {
  return `turn it on with \`skerry keyspace history set ${name} --retain 24h\``;
}

function historyIsOff(name: string): BackupError {
  return new BackupError('NO_HISTORY', `the history of keyspace ${name} is off: ${historyRemedy(name)}`);
}
