import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { eventually } from '../cluster/support.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';

type Owner = Pick<Test, 'teardown'>;

/** Returns a path that does not exist yet. Its parent is removed after the programs that start later. */
export function newPath(t: Owner): string {
  const parent = mkdtempSync(join(tmpdir(), 'skerry-embedded-'));
  t.teardown(() => rmSync(parent, { recursive: true, force: true, maxRetries: 5 }));
  return join(parent, 'data');
}

/** A Node.js process, which is killed at the end of the test. */
export class Program {
  readonly lines: string[] = [];
  stderr = '';
  /** The exit code, or the signal. */
  readonly exited: Promise<number | string>;
  isRunning = true;
  readonly #child: ChildProcessWithoutNullStreams;

  constructor(t: Owner, args: readonly string[], cwd = packageRoot, env: NodeJS.ProcessEnv = {}) {
    const child = (this.#child = spawn(process.execPath, args, { cwd, env: { ...process.env, ...env } }));
    createInterface({ input: child.stdout }).on('line', (line) => this.lines.push(line));
    child.stderr.on('data', (chunk: Buffer) => (this.stderr += chunk.toString()));
    this.exited = once(child, 'close').then(() => {
      this.isRunning = false;
      return child.exitCode ?? must(child.signalCode, 'a signal');
    });
    t.teardown(() => this.kill());
  }

  get pid(): number {
    return must(this.#child.pid, 'a process');
  }

  /** Waits for a line of the output, and returns it. */
  printed(pattern: RegExp): Promise<string> {
    return eventually(`a program prints ${pattern}`, () => {
      const line = this.lines.find((one) => pattern.test(one));
      if (line === undefined && !this.isRunning) throw new Error(`it exited without ${pattern}: ${this.stderr}`);
      return line ?? null;
    });
  }

  /** Waits for the exit, and returns all that the program has shown. */
  async outcome(): Promise<{ exit: number | string; lines: string[]; stderr: string }> {
    return { exit: await this.exited, lines: this.lines, stderr: this.stderr };
  }

  endInput(): void {
    this.#child.stdin.end();
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.#child.kill(signal);
    await this.exited;
  }
}

/**
 * Runs a module that has `open`, `directory` and `inputEnded()`. It imports the package by its name, and its
 * flag --input-type is invalid for a thread that inherits it.
 */
export function startProgram(
  t: Owner,
  directory: string,
  source: string,
  cwd?: string,
  env?: NodeJS.ProcessEnv,
): Program {
  const prelude = `import { open } from 'skerry/embedded';
    const directory = ${JSON.stringify(directory)};
    const inputEnded = () => new Promise((resolve) => process.stdin.resume().on('end', resolve));`;
  return new Program(t, ['--input-type=module', '-e', `${prelude}\n${source}`], cwd, env);
}

/** Gives a program `exhaust(ms)`, which takes every free descriptor for that time. */
export const descriptorFaults = `import { execFileSync } from 'node:child_process';
  import { closeSync, openSync } from 'node:fs';
  execFileSync('prlimit', ['--nofile=512', '--pid', String(process.pid)]);
  const exhaust = async (ms) => {
    const held = [];
    const take = () => { try { for (;;) held.push(openSync('/dev/null')); } catch {} };
    take();
    const timer = setInterval(take, 5);
    await new Promise((resolve) => setTimeout(resolve, ms));
    clearInterval(timer);
    for (const descriptor of held) closeSync(descriptor);
  };`;

/** Starts a program that keeps the directory open until its input ends. */
export async function startHolder(t: Owner, directory: string): Promise<Program> {
  const program = startProgram(t, directory, `await open(directory); console.log('open'); await inputEnded();`);
  await program.printed(/^open$/);
  return program;
}

/** Runs the `skerry` command, and returns both of its outputs. @throws Error if it fails */
export async function skerry(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runSkerry([...args, '--timeout', '60000']);
  if (code !== 0) throw new Error(`skerry ${args.join(' ')} exited with ${code}: ${stdout.toString()}${stderr}`);
  return (stdout.toString() + stderr).trim();
}
