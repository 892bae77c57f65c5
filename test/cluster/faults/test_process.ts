import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { eventually } from '../support.js';

/** Every wait is limited only to detect a hang. A busy machine needs a small part of this time. */
export const hangMs = 240_000;
const linesKept = 30;

/** A Node.js process of a test. It is killed when the test's process exits. */
export class TestProcess {
  readonly name: string;
  /** The exit code or the signal, or null while the process runs. */
  exit: number | string | null = null;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #replies: string[] = [];
  readonly #lastLines: string[] = [];

  /** @param launcher a command that executes Node.js in its own process, such as nsenter */
  constructor(name: string, args: readonly string[], launcher: readonly string[] = []) {
    this.name = name;
    const [command = '', ...rest] = [...launcher, process.execPath, ...args];
    this.#child = spawn(command, rest);
    const kill = (): void => this.signal('SIGKILL');
    process.setMaxListeners(process.getMaxListeners() + 1).once('exit', kill);
    this.#child.on('error', (error) => this.#keep(error.message));
    this.#child.stdin.on('error', (error) => this.#keep(error.message));
    this.#child.once('close', (code, signal) => {
      process.off('exit', kill).setMaxListeners(process.getMaxListeners() - 1);
      this.exit = code ?? signal;
    });
    createInterface({ input: this.#child.stderr }).on('line', (line) => this.#keep(line));
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      this.#replies.push(line);
      this.#keep(line);
    });
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /** The last lines of its output. */
  get output(): string {
    return this.#lastLines.join('\n');
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  send(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  endInput(): void {
    this.#child.stdin.end();
  }

  assertRunning(): void {
    if (this.exit !== null) throw new Error(`${this.name} exited with ${this.exit}:\n${this.output}`);
  }

  /** Waits for a line on standard output that contains the text, and consumes the lines up to it. */
  async reply(text: string, check: () => void = () => this.assertRunning()): Promise<void> {
    await this.#until(`prints "${text}"`, () => {
      const index = this.#replies.findIndex((line) => line.includes(text));
      if (index === -1) check();
      this.#replies.splice(0, index + 1);
      return index !== -1;
    });
  }

  /** Waits until the process has exited by itself. */
  async exited(limitMs = hangMs): Promise<number | string | null> {
    await this.#until('exits', () => this.exit !== null, limitMs);
    return this.exit;
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.exited();
  }

  async #until(what: string, condition: () => boolean, limitMs = hangMs): Promise<void> {
    const deadlineMs = performance.now() + limitMs;
    await eventually(`${this.name} ${what}`, () => condition() || performance.now() > deadlineMs || null, Infinity);
    if (performance.now() > deadlineMs) {
      throw new Error(`waited ${limitMs} ms in vain until ${this.name} ${what}:\n${this.output}`);
    }
  }

  #keep(line: string): void {
    this.#lastLines.push(line.slice(0, 1_000));
    if (this.#lastLines.length > linesKept) this.#lastLines.shift();
  }
}
