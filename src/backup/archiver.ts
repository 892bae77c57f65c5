import { once, setMaxListeners } from 'node:events';
import { backoffMs } from '../base/backoff.js';
import { errorMessage } from '../base/thrown.js';
import { hasReason } from '../client/history/history_calls.js';
import { type HistoryStatus, type SkerryClient, SkerryError } from '../client/index.js';
import { listSegments } from './archive.js';
import type { BackupCluster } from './backup_cluster.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { selectKeyspaces } from './create_backup.js';
import { archiveRetryMsMax, requestTimeoutMs } from './limits.js';
import type { Cut, Manifest } from './manifest.js';
import { pause } from './pause.js';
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
  readonly client: SkerryClient;
  /** Null until there is a backup or an earlier archive to continue from. */
  writer: SegmentWriter | null;
}

/**
 * A continuous backup. It creates a backup and then appends each keyspace's change log to the archive. After
 * a restart it continues where the archive ends. If the log no longer reaches back that far, it starts again
 * from a new backup.
 */
export class Archiver {
  readonly #cluster: BackupCluster;
  readonly #target: BackupTarget;
  readonly #options: ArchiverOptions;
  /** The archived keyspaces, by keyspace id. */
  readonly #keyspaces = new Map<number, ArchivedKeyspace>();
  /** The cuts of the newest backup, by keyspace id. */
  readonly #cuts = new Map<number, Cut>();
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
    const added: ArchivedKeyspace[] = [];
    for (const { keyspaceId, name } of await selectKeyspaces(this.#cluster.admin, names)) {
      if (this.#keyspaces.has(keyspaceId)) continue;
      const keyspace = await this.#open(name);
      if (keyspace === null && isStarting && names.length > 0) throw historyIsOff(name);
      if (keyspace === null) {
        if (isStarting) log(`keyspace ${name} is backed up but not archived, because its history is off`);
        continue;
      }
      this.#keyspaces.set(keyspace.client.keyspaceId, keyspace);
      added.push(keyspace);
      this.#loops.push(this.#keepArchiving(keyspace));
    }
    if (isStarting && added.length === 0) {
      throw new BackupError('NO_HISTORY', `no keyspace has a change log to archive: ${historyRemedy('NAME')}`);
    }
    if (added.length > 0) log(`archiving the changes of ${added.map(({ name }) => name).join(', ')}`);
  }

  /** Returns null if the keyspace's history is off. */
  async #open(name: string): Promise<ArchivedKeyspace | null> {
    const client = await this.#cluster.connect(name);
    let keyspace: ArchivedKeyspace | null = null;
    try {
      if (!isRetained(await client.history.status({ timeoutMs: requestTimeoutMs }))) return null;
      const { clusterId, keyspaceId } = client;
      const last = (await listSegments(this.#target, { clusterId, keyspaceId })).at(-1);
      keyspace = { name, client, writer: last === undefined ? null : this.#createWriter(client, last.cut) };
      return keyspace;
    } finally {
      if (keyspace === null) client.close();
    }
  }

  #createWriter({ clusterId, keyspaceId }: SkerryClient, position: Cut): SegmentWriter {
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
        if (error instanceof SkerryError && error.code === 'KEYSPACE_NOT_FOUND') {
          log(`keyspace ${keyspace.name} was dropped, so its archive ends`);
          this.#keyspaces.delete(keyspace.client.keyspaceId);
          keyspace.client.close();
          return;
        }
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
      if (!isRetained(await client.history.status({ timeoutMs: requestTimeoutMs }))) throw historyIsOff(name);
      this.#options.log(
        `the archive of keyspace ${name} has a gap, and continues from a new backup: ${errorMessage(error)}`,
      );
      const newestCut = (): Cut => this.#cuts.get(client.keyspaceId) ?? writer.position;
      if (newestCut().revision <= writer.position.revision) await this.backUp();
      keyspace.writer = this.#createWriter(client, newestCut());
    }
  }

  async #keepReporting(): Promise<void> {
    while (await pause(this.#cluster.runtime, this.#options.intervalMs, this.#stopping.signal)) await this.#report();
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
