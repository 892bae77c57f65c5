import { type ChildProcess, spawn } from 'node:child_process';
import { createWriteStream, type WriteStream } from 'node:fs';
import { createInterface } from 'node:readline';
import { z } from 'zod';
import { realTimers } from '../../base/real_time.js';
import { parseJson } from '../../model/text_form/literals.js';
import { outputLinesShown, readyMsMax, stopGraceMs } from './limits.js';
import { packageRoot } from '../../base/package_root.js';

/** The JSON line that a server prints when it is ready. */
const readyLine = z.object({
  event: z.literal('ready'),
  address: z.string(),
  metrics: z.string().optional(),
  redis: z.string().optional(),
  denoKv: z.string().optional(),
  dashboard: z.string().optional(),
  storeId: z.number().optional(),
  memberId: z.number().optional(),
});
export type ReadyLine = z.infer<typeof readyLine>;

export interface ServerSpec {
  /** The name used in messages and for the log file. */
  readonly name: string;
  readonly binary: 'skerry-store' | 'skerry-placement';
  /** Returns the flags for a start. */
  readonly flags: () => readonly string[];
  readonly logFile: string;
  /** Returns the directory of the package to run, at each start. Default: this package. */
  readonly root?: (() => string) | undefined;
  /** Environment variables in addition to those of this process. */
  readonly environment?: Readonly<Record<string, string>> | undefined;
}

/**
 * A server running as a child process, with its output in a log file. Its standard input is a pipe from this
 * process. However this process exits, the pipe closes and the server stops (--exit-on-stdin-end).
 */
export class ServerProcess {
  readonly name: string;
  readonly logFile: string;
  readonly #spec: ServerSpec;
  #child: ChildProcess | null = null;
  #exited: Promise<void> = Promise.resolve();
  #ready: ReadyLine | null = null;

  constructor(spec: ServerSpec) {
    this.#spec = spec;
    this.name = spec.name;
    this.logFile = spec.logFile;
  }

  /** What the server reported when it became ready after its last start. */
  get ready(): ReadyLine {
    if (this.#ready === null) throw new Error(`${this.name} is not ready yet`);
    return this.#ready;
  }

  get address(): string {
    return this.ready.address;
  }

  /** The process id, or 0 if the server is not running. */
  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get running(): boolean {
    return this.#child !== null;
  }

  /** Starts the server and waits until it is ready. @throws Error with the last lines of its output */
  async start(): Promise<void> {
    if (this.#child !== null) throw new Error(`${this.name} is already running`);
    const root = this.#spec.root?.() ?? packageRoot;
    const child = spawn(
      process.execPath,
      [`${root}/bin/${this.#spec.binary}.js`, ...this.#spec.flags(), '--exit-on-stdin-end'],
      {
        stdio: ['pipe', 'pipe', 'pipe'],
        // Ctrl-C in a terminal must reach only this process, which then stops the servers in order.
        detached: true,
        cwd: root,
        env: { ...process.env, ...this.#spec.environment },
      },
    );
    this.#child = child;
    const log = createWriteStream(this.logFile, { flags: 'a' });
    log.on('error', ({ message }) => process.emitWarning(`the log of ${this.name} cannot be written: ${message}`));
    this.#exited = new Promise((resolve) => {
      child.once('close', () => {
        if (this.#child === child) this.#child = null;
        log.end();
        resolve();
      });
    });
    // Ignore pipe errors after the server has exited. The 'close' event handles the exit.
    child.stdin.on('error', () => undefined);
    this.#ready = await this.#untilReady(child, log);
  }

  #untilReady(child: ChildProcess, log: WriteStream): Promise<ReadyLine> {
    const last: string[] = [];
    return new Promise((resolve, reject) => {
      const fail = (reason: string): void => {
        timer.cancel();
        child.kill('SIGKILL');
        reject(new Error(`${this.name} ${reason}; its last output was:\n${last.join('\n')}\n(log: ${this.logFile})`));
      };
      const timer = realTimers.timeout(readyMsMax, () => fail(`was not ready within ${readyMsMax} ms`));
      const follow = (input: NodeJS.ReadableStream | null, onLine: (line: string) => void): void => {
        if (input === null) return;
        createInterface({ input }).on('line', (line) => {
          log.write(`${line}\n`);
          last.push(line);
          if (last.length > outputLinesShown) last.shift();
          onLine(line);
        });
      };
      follow(child.stdout, (line) => {
        const ready = parseReadyLine(line);
        if (ready === null) return;
        timer.cancel();
        resolve(ready);
      });
      follow(child.stderr, () => undefined);
      child.once('error', (error) => fail(`could not be started: ${error.message}`));
      // 'close' comes after the last line of output.
      child.once('close', (code, signal) => fail(`ended with ${signal ?? `code ${code ?? 'unknown'}`}`));
    });
  }

  /** Sends a signal and waits for the process to exit. For SIGSTOP and SIGCONT, it resolves immediately. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.#child?.kill(signal);
    if (signal !== 'SIGSTOP' && signal !== 'SIGCONT') await this.#exited;
  }

  /** Sends SIGKILL without waiting, for use in an 'exit' handler. */
  killNow(): void {
    this.#child?.kill('SIGKILL');
  }

  /** Stops the server gracefully, and kills it after a grace period. */
  async stop(): Promise<void> {
    if (this.#child === null) return;
    const timer = realTimers.timeout(stopGraceMs, () => this.#child?.kill('SIGKILL'));
    this.#child.kill('SIGTERM');
    // The process may be paused by SIGSTOP.
    this.#child.kill('SIGCONT');
    await this.#exited;
    timer.cancel();
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }
}

function parseReadyLine(line: string): ReadyLine | null {
  if (!line.startsWith('{') || !line.includes('"ready"')) return null;
  return readyLine.safeParse(parseJson(line)).data ?? null;
}
