import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { checkLoad, type DataReader } from './load_check.js';
import { type LoadRequest, loadResult, type LoadResult } from './protocol.js';

/** A child process that generates load. See protocol.ts. */
export class LoadGenerator implements AsyncDisposable {
  /** The line that the generator printed when it was connected. */
  readyLine = '';
  /** Reads the system that this generator loads. */
  readonly reader: DataReader;
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string, unknown>;
  readonly #exited: Promise<string>;
  readonly #kill = (): void => void this.#child.kill('SIGKILL');

  private constructor(command: string, args: readonly string[], reader: DataReader) {
    this.reader = reader;
    const child = (this.#child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] }));
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    this.#exited = new Promise((resolve) => {
      child.once('error', (error) => resolve(error.message));
      child.stdin.once('error', (error) => resolve(error.message));
      child.once('close', (code, signal) => resolve(`it exited with ${signal ?? `code ${String(code)}`}`));
    });
    process.once('exit', this.#kill);
  }

  /** Starts a generator and waits until it is connected. */
  static async start(command: string, args: readonly string[], reader: DataReader): Promise<LoadGenerator> {
    const generator = new LoadGenerator(command, args, reader);
    generator.readyLine = await generator.#readLine();
    return generator;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  async run(request: LoadRequest): Promise<LoadResult> {
    this.#child.stdin.write(`${JSON.stringify(request)}\n`);
    return loadResult.parse(JSON.parse(await this.#readLine()));
  }

  /** Like run(). @throws Error if the data afterwards does not match the request */
  runChecked(request: LoadRequest): Promise<LoadResult> {
    return checkLoad(this.#child.spawnargs.join(' '), this.reader, request, () => this.run(request));
  }

  /** Writes every key once with one of the "fill" operations. @throws Error if a write fails */
  async fill(operation: string, data: Pick<LoadRequest, 'keys' | 'valueBytes'>): Promise<void> {
    const request = { ...data, operation, callers: 512, settleSeconds: 0, seconds: 0 };
    const { failed, firstError } = await this.runChecked(request);
    if (failed > 0) throw new Error(`${failed} writes failed while loading the data: ${firstError}`);
  }

  async #readLine(): Promise<string> {
    const line = await this.#lines.next();
    if (line.done !== true) return line.value;
    throw new Error(`the load generator "${this.#child.spawnargs.join(' ')}" failed: ${await this.#exited}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    process.removeListener('exit', this.#kill);
    this.#kill();
    await this.#exited;
  }
}
