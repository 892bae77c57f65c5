import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';

/** Returns the reason to skip a test of `subject`, or false if valkey-server is installed. */
export function skipWithoutValkey(subject: string): string | false {
  const isInstalled = spawnSync('valkey-server', ['--version']).status === 0;
  return isInstalled ? false : `there is no valkey-server on the PATH, so ${subject} is not tested`;
}

export interface ValkeyServer {
  readonly port: number;
  /** Kills the server and starts it again with its port and its files. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

/** Starts an empty Valkey or Redis on the loopback interface. */
export async function startValkey(program = 'valkey-server', moreFlags: readonly string[] = []): Promise<ValkeyServer> {
  const [port = 0] = await freePorts(1);
  const directory = mkdtempSync(join(tmpdir(), 'skerry-valkey-'));
  const removeFiles = (): void => rmSync(directory, { recursive: true, force: true });
  // The server checks the timeouts of blocked clients `hz` times per second.
  const flags = ['--bind', '127.0.0.1', '--port', String(port), '--dir', directory, '--save', '', '--hz', '200'];
  const start = (): Promise<() => Promise<void>> =>
    startProcess(program, [...flags, ...moreFlags]).catch((error: unknown) => {
      removeFiles();
      throw error;
    });
  let kill = await start();
  const restart = async (): Promise<void> => {
    await kill();
    kill = await start();
  };
  return { port, restart, stop: () => kill().then(removeFiles) };
}

/** Resolves when the server is ready, to a function that kills it. */
async function startProcess(program: string, flags: readonly string[]): Promise<() => Promise<void>> {
  const child = spawn(program, flags, { stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  const kill = (): void => void child.kill('SIGKILL');
  process.once('exit', kill);
  const stop = async (): Promise<void> => {
    process.off('exit', kill);
    kill();
    await exited;
  };
  const log: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    if (line.includes('Ready to accept connections')) {
      child.stdout.resume();
      return stop;
    }
    log.push(line);
  }
  await stop();
  throw new Error(`${program} did not start:\n${log.join('\n')}`);
}
