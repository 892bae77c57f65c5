import { Worker } from 'node:worker_threads';
import { assert, AssertionError } from '../../base/assert.js';
import { hasCode, toError } from '../../base/thrown.js';
import { readerIdleMs, readerScanShare, readerStartsMax, readerThreadsMax, readerYoungHeapMb } from '../limits.js';
import type { BindingName } from './load_binding.js';
import { type ReaderJob, type ReaderResult, runJob } from './reader_jobs.js';
import { DatabaseError, type DatabaseHandle, type DatabaseReader } from './rocksdb_binding.js';
import type { ClockKind, StorageClock } from './storage_clock.js';

export interface ReaderSettings {
  readonly binding: BindingName;
  readonly handle: DatabaseHandle;
  readonly clock: ClockKind;
  /** At least 2. Default and maximum: readerThreadsMax. */
  readonly threadsMax?: number | undefined;
}

/** A reader's first message is empty and says that it is ready. Each later one is the result of a job. */
export interface ReaderMessage extends ReaderResult {
  readonly error?: { readonly isCorruption: boolean; readonly message: string };
}

export interface ReaderTask {
  readonly job: ReaderJob;
  readonly done: (result: ReaderResult | Error) => void;
}

/** Returns the next task when a thread is free for it, or null if it has nothing left to read. */
export type TaskSource = () => ReaderTask | null;

interface Reader {
  readonly worker: Worker;
  task: ReaderTask | null;
  idleSinceMs: number;
}

/**
 * Threads that read the database while the storage thread goes on. They are worker threads rather than those
 * of libuv's pool, so no number of slow reads can delay a write of the Raft log. They start a few at a time
 * while tasks are waiting, and exit when they have been idle for readerIdleMs.
 */
export class ReaderPool {
  readonly #settings: ReaderSettings;
  readonly #threadsMax: number;
  readonly #db: DatabaseReader;
  readonly #clock: StorageClock;
  readonly #startThread: typeof startThread;
  /** All threads that have not exited. */
  readonly #readers = new Set<Reader>();
  /** The most recently used reader is last and is used first, so that surplus ones stay idle. */
  readonly #idle: Reader[] = [];
  /** A source goes to the back after each task, so that a read of many keys does not delay small ones. */
  readonly #gets: TaskSource[] = [];
  readonly #scans: TaskSource[] = [];
  #readyCount = 0;
  #scansRunning = 0;
  #prefersScan = false;
  #startingCount = 0;
  #nextStartMs = 0;
  #idleTimer: NodeJS.Timeout | null = null;
  #isClosed = false;

  /** `db` serves the tasks that are waiting when no thread can start. */
  constructor(settings: ReaderSettings, db: DatabaseReader, clock: StorageClock, start = startThread) {
    this.#db = db;
    this.#clock = clock;
    this.#startThread = start;
    this.#settings = settings;
    this.#threadsMax = Math.min(readerThreadsMax, settings.threadsMax ?? Infinity);
  }

  get size(): number {
    return this.#readyCount;
  }

  /**
   * Returns true if tasks may be added. They wait for the first thread, because a caller that went on reading
   * would not learn that it is ready. If no thread can start, the caller reads by itself.
   */
  prepare(): boolean {
    if (!this.#hasThreads) void this.start();
    return this.#hasThreads;
  }

  get #hasThreads(): boolean {
    return this.#readyCount + this.#startingCount > 0;
  }

  add(kind: ReaderJob['kind'], source: TaskSource): void {
    assert(this.#hasThreads, 'a reader is running or starting');
    (kind === 'get' ? this.#gets : this.#scans).push(source);
    this.#dispatch();
  }

  /** Starts another thread if that is allowed. Resolves when it is ready or has failed to start. */
  async start(): Promise<void> {
    if (this.#startingCount >= readerStartsMax || this.#isClosed || this.#readers.size >= this.#threadsMax) return;
    if (this.#clock.nowMs() < this.#nextStartMs) return;
    this.#startingCount++;
    try {
      const reader = await this.#startReader();
      this.#readyCount++;
      this.#idleTimer ??= setInterval(() => this.#retireIdle(), readerIdleMs).unref();
      this.#idle.push(reader);
    } catch (error) {
      // The process has no thread or descriptor to spare. Reads work without more readers, only slower.
      if (!hasCode(error, 'ERR_WORKER_INIT_FAILED')) throw error;
      this.#nextStartMs = this.#clock.nowMs() + readerIdleMs;
    }
    this.#startingCount--;
    if (this.#hasThreads) this.#dispatch();
    else this.#runWithoutThreads();
  }

  #runWithoutThreads(): void {
    for (let task = this.#takeTask(); task !== null && !this.#isClosed; task = this.#takeTask()) {
      if (task.job.kind === 'scan') this.#scansRunning--;
      let result: ReaderResult | Error;
      try {
        result = runJob(this.#db, task.job, this.#clock);
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        result = toError(error);
      }
      task.done(result);
    }
  }

  /** Resolves when no reader uses the database any more. Running jobs finish first. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#idleTimer !== null) clearInterval(this.#idleTimer);
    const exits = Array.from(this.#readers, ({ worker }) => new Promise((resolve) => worker.once('exit', resolve)));
    for (const reader of this.#readers) send(reader, null);
    await Promise.all(exits);
  }

  #startReader(): Promise<Reader> {
    return new Promise((resolve, reject) => {
      const worker = this.#startThread(this.#settings);
      const reader: Reader = { worker, task: null, idleSinceMs: this.#clock.nowMs() };
      this.#readers.add(reader);
      worker.once('exit', () => this.#readers.delete(reader));
      worker.once('error', reject);
      worker.once('message', () => {
        // From here on, an error of the reader is unhandled and ends the storage thread.
        worker.off('error', reject);
        worker.on('message', (message: ReaderMessage) => this.#complete(reader, message));
        resolve(reader);
      });
    });
  }

  #dispatch(): void {
    if (this.#isClosed) return;
    for (let reader = this.#idle.at(-1); reader !== undefined; reader = this.#idle.at(-1)) {
      reader.task = this.#takeTask();
      if (reader.task === null) return;
      this.#idle.pop();
      send(reader, reader.task.job);
    }
    if (this.#gets.length > 0 || this.#mayStartScan) void this.start();
  }

  get #mayStartScan(): boolean {
    return this.#scans.length > 0 && this.#scansRunning < Math.floor(this.#threadsMax * readerScanShare);
  }

  /** Alternates between gets and scans, so that neither starves the other. */
  #takeTask(): ReaderTask | null {
    for (;;) {
      const isScan = this.#mayStartScan && (this.#prefersScan || this.#gets.length === 0);
      const sources = isScan ? this.#scans : this.#gets;
      const source = sources.shift();
      if (source === undefined) return null;
      const task = source();
      if (task === null) continue;
      if (isScan) this.#scansRunning++;
      else sources.push(source);
      this.#prefersScan = !isScan;
      return task;
    }
  }

  #complete(reader: Reader, message: ReaderMessage): void {
    const { task } = reader;
    assert(task !== null, 'a result belongs to a task');
    if (task.job.kind === 'scan') this.#scansRunning--;
    reader.task = null;
    reader.idleSinceMs = this.#clock.nowMs();
    this.#idle.push(reader);
    if (this.#isClosed) return;
    this.#dispatch();
    const { error } = message;
    if (error === undefined) task.done(message);
    else task.done(error.isCorruption ? new DatabaseError('corruption', error.message) : new Error(error.message));
  }

  #retireIdle(): void {
    const nowMs = this.#clock.nowMs();
    const count = this.#idle.findLastIndex(({ idleSinceMs }) => nowMs - idleSinceMs >= readerIdleMs) + 1;
    for (const reader of this.#idle.splice(0, count)) send(reader, null);
    this.#readyCount -= count;
    if (this.#readyCount > 0 || this.#idleTimer === null) return;
    clearInterval(this.#idleTimer);
    this.#idleTimer = null;
  }
}

/** A null job ends the reader. */
function send({ worker }: Reader, job: ReaderJob | null): void {
  worker.postMessage(job);
}

function startThread(settings: ReaderSettings): Worker {
  return new Worker(new URL('./reader_thread.js', import.meta.url), {
    workerData: settings,
    name: 'skerry-reader',
    resourceLimits: { maxYoungGenerationSizeMb: readerYoungHeapMb },
  });
}
