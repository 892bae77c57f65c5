import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { must } from '../../src/base/assert.js';

const childFile = fileURLToPath(new URL('./rocksdb_child.js', import.meta.url));

export function start(mode: string, path: string, shellPrefix = ''): ChildProcess {
  const node = [process.execPath, childFile, mode, path];
  const stdio = ['ignore', 'pipe', 'inherit'] as const;
  const plain = `${shellPrefix === '' ? '' : `${shellPrefix}; `}exec "$@"`;
  return spawn('bash', ['-c', plain, '-', ...node], { stdio: [...stdio] });
}

export async function* linesOf(child: ChildProcess): AsyncGenerator {
  for await (const line of createInterface({ input: must(child.stdout, 'a pipe') })) yield JSON.parse(line);
}

export async function exited(child: ChildProcess): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await new Promise((resolve) => child.once('exit', resolve));
}
