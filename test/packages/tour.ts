import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { eventually } from '../cluster/support.js';

/** This limit only detects a hang. */
const outputMsMax = 300_000;

export interface Tour {
  readonly placement: string;
  /** Waits until the output matches, and returns all of it. */
  readonly waitFor: (pattern: RegExp) => Promise<string>;
  /** Acts like Ctrl-C, and returns the exit code. */
  readonly stop: () => Promise<number | null>;
  /** What the playground had printed at the end of the tour. */
  readonly text: string;
}

/** Runs a playground on a free port until the test ends. Resolves at the end of its tour. */
export async function startTour(t: Test, cwd: string, [program = '', ...args]: readonly string[]): Promise<Tour> {
  const child = spawn(program, [...args, '--port', '0'], { cwd, detached: true });
  const closed = once(child, 'close');
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null;
  const stop = async (): Promise<number | null> => {
    // Ctrl-C also goes to the whole process group.
    if (isRunning()) process.kill(-must(child.pid, 'a process'), 'SIGINT');
    await closed;
    return child.exitCode;
  };
  t.teardown(stop);
  let printed = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => (printed += chunk.toString()));
  const waitFor = async (pattern: RegExp): Promise<string> => {
    await eventually(
      `the playground prints ${pattern}`,
      () => pattern.test(printed) || !isRunning() || null,
      outputMsMax,
    );
    if (!pattern.test(printed)) throw new Error(`the playground exited before it printed ${pattern}:\n${printed}`);
    return printed;
  };
  const text = await waitFor(/Ctrl-C stops everything/);
  return { placement: must(/export SKERRY_PLACEMENT=(\S+)/.exec(text)?.[1], 'an address'), waitFor, stop, text };
}
