import { Worker } from 'node:worker_threads';
import { serverCloseMsMax } from '../base/limits.js';
import type { DirectoryLock } from '../base/locks/directory_lock.js';
import { type Runtime, within } from '../base/runtime.js';
import { DatabaseUnusableError, type UnusableReason } from './layout.js';
import { isShortage } from './shortage.js';
import { toThreadEnvironment } from './thread_environment.js';

export interface OwnerSettings {
  readonly root: string;
  readonly socketDirectory: string;
  /** The result of identifyDirectory() for the directory of the sockets. */
  readonly directoryId: string;
}

/**
 * Whether another start can succeed after a failure.
 *
 * - `passing`: it can, once a shortage has ended.
 * - `doubtful`: it may. A start rebuilds a corrupt engine, and a shortage can show as any error of a start.
 * - `final`: it cannot, or must not be tried, as after a failed sync.
 */
export type Outlook = 'passing' | 'doubtful' | 'final';

export type ThreadReport =
  | { readonly kind: 'ready' }
  | {
      readonly kind: 'failed';
      readonly reason: UnusableReason;
      readonly message: string;
      readonly stack: string;
      readonly outlook: Outlook;
    };

/**
 * Runs the servers of a locked directory in their own thread. The thread keeps their exceptions from the
 * application, and keeps the application's fake timers and long computations from them. It keeps the process
 * alive only while it starts and stops.
 */
export class Owner {
  /** Resolves once the servers are serving or have failed. */
  readonly started: Promise<void>;
  /** Resolves once the thread has exited and the lock is released. */
  readonly exited: Promise<void>;
  readonly #worker: Worker;
  #isStopping = false;

  /** Takes over the lock. `onFailure` is called at most once. */
  constructor(
    settings: OwnerSettings,
    lock: DirectoryLock,
    onFailure: (error: DatabaseUnusableError, outlook: Outlook) => void,
  ) {
    // The application's flags, such as --input-type or a loader, may be invalid for this thread.
    const options = {
      workerData: settings,
      name: 'skerry-embedded',
      execArgv: [],
      env: toThreadEnvironment(process.env),
    };
    const worker = (this.#worker = new Worker(new URL('./embedded_thread.js', import.meta.url), options));
    let hasFailed = false;
    let endStart = (): void => undefined;
    this.started = new Promise((resolve) => (endStart = resolve));
    const fail = (reason: UnusableReason, message: string, outlook: Outlook, stack = ''): void => {
      if (hasFailed) return;
      hasFailed = true;
      const error = new DatabaseUnusableError(reason, message);
      if (stack !== '') error.stack = stack;
      onFailure(error, outlook);
      endStart();
    };
    const failUnexpectedly = (cause: string, stack?: string): void =>
      fail(
        'DATABASE_FAILED',
        `the database in ${settings.root} has stopped (${cause}): open it again`,
        isShortage(cause) ? 'passing' : 'doubtful',
        stack,
      );
    worker.on('message', (report: ThreadReport) => {
      if (report.kind === 'failed') fail(report.reason, report.message, report.outlook, report.stack);
      else if (!this.#isStopping) worker.unref();
      endStart();
    });
    worker.on('error', (error: Error) => failUnexpectedly(error.message, error.stack));
    this.exited = new Promise((resolve) => {
      worker.once('exit', () => {
        releaseLock(lock);
        if (!this.#isStopping) failUnexpectedly('its thread has exited');
        endStart();
        resolve();
      });
    });
  }

  /** Every acknowledged write is already durable. A stop that is not graceful writes nothing more. */
  async stop(runtime: Runtime, isGraceful: boolean): Promise<void> {
    this.#isStopping = true;
    if (isGraceful) this.#worker.postMessage('stop');
    else void this.#worker.terminate();
    if ((await within(runtime, serverCloseMsMax, this.exited)) !== null) return;
    this.#worker.unref();
    void this.#worker.terminate();
  }
}

/** Releases the lock of a directory whose disk may have failed. */
export function releaseLock(lock: DirectoryLock): void {
  try {
    lock.release();
  } catch {
    // Only the pid file remains, and the next owner replaces it.
  }
}
