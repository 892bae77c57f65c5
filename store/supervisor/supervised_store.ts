import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { backoffMs } from '../../src/base/backoff.js';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import type { Logger } from '../../src/base/logger.js';
import { childStopMsMax, restartDelays } from '../limits.js';

/** The result of a store's first start: the fields of its ready line, or its exit code. */
export type FirstStart = { readonly ready: object } | { readonly exitCode: number };

interface SupervisedStoreOptions {
  /** The arguments of Node.js. The program must stop when its standard input ends. */
  readonly args: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
  readonly logger: Logger;
}

/**
 * Keeps one store process running, and restarts it with backoff whenever it exits. Its standard input is a
 * pipe that the system closes however the supervisor ends, so the store never outlives it.
 */
export class SupervisedStore {
  readonly #options: SupervisedStoreOptions;
  #child: ChildProcess | null = null;
  #restartTimer: NodeJS.Timeout | undefined;
  #failures = 0;
  #isStopping = false;

  constructor(options: SupervisedStoreOptions) {
    this.#options = options;
  }

  /** Resolves when the first process is ready or has exited. */
  start(): Promise<FirstStart> {
    return new Promise((resolve) => this.#spawn(resolve));
  }

  /** Stops the store gracefully, and kills it if that takes too long. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    clearTimeout(this.#restartTimer);
    const child = this.#child;
    if (child === null) return;
    const closed = new Promise((resolve) => child.once('close', resolve));
    // Ctrl-C reaches the whole process group, so a signal would be the second one and abort the shutdown.
    child.stdin?.destroy();
    const timer = setTimeout(() => {
      this.#options.logger.error({ pid: child.pid }, 'a store did not stop in time and is killed');
      child.kill('SIGKILL');
    }, childStopMsMax);
    await closed;
    clearTimeout(timer);
  }

  #spawn(report: (outcome: FirstStart) => void): void {
    const { args, environment, logger } = this.#options;
    const startedAtMs = performance.now();
    const child = spawn(process.execPath, args, { env: environment, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#child = child;
    // The event `close` follows a failed spawn too.
    child.on('error', (err) => logger.error({ err }, 'cannot start a store process'));
    child.once('spawn', () => {
      createInterface({ input: child.stdout }).on('line', (line) => {
        // Options of Node.js such as --trace-gc also write to the standard output.
        if (!line.startsWith('{"event":"ready"')) process.stdout.write(`${line}\n`);
        else report({ ready: { ...(JSON.parse(line) as object), event: undefined, pid: child.pid } });
      });
    });
    child.once('close', (code, signal) => {
      this.#child = null;
      report({ exitCode: code !== null && code > 0 ? code : exitCodes.failure });
      if (this.#isStopping) return;
      if (performance.now() - startedAtMs >= restartDelays.maxMs) this.#failures = 0;
      const delayMs = Math.round(backoffMs(this.#failures++, restartDelays, Math.random()));
      logger.error({ pid: child.pid, code, signal, delayMs }, 'a store exited and will be restarted');
      this.#restartTimer = setTimeout(() => this.#spawn(report), delayMs);
    });
  }
}
