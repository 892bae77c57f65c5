import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { descriptorBounds, openFilesMax } from '../../../src/net/transport/port/descriptors.js';
import { encodePreamble, type StreamKind } from '../../../src/net/transport/frames/frame_format.js';
import { dialRaw } from './support/raw.js';

const server = fileURLToPath(import.meta.resolve('./support/few_descriptors_process.js'));
const limit = 256;
const noLimits = process.platform === 'win32' ? 'there are no such limits on Windows' : false;

/** Returns how the server treats a connection of this kind. Served connections stay open until it exits. */
async function outcome(port: number, kind: StreamKind): Promise<'served' | 'refused'> {
  const socket = dialRaw(`127.0.0.1:${port}`);
  socket.on('error', () => undefined);
  socket.write(encodePreamble(kind));
  return new Promise((resolve) => {
    socket.once('data', () => resolve('served'));
    socket.once('close', () => resolve('refused'));
  });
}

async function answer(child: ChildProcess): Promise<number> {
  const [value] = (await once(child, 'message')) as [number];
  return value;
}

t.test(
  'clients are rejected before file descriptors run out, but hosts are still accepted',
  { skip: noLimits },
  async (t) => {
    const child = spawn('/bin/sh', ['-c', `ulimit -n ${limit}; exec "$0" "$1"`, process.execPath, server], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    const port = await answer(child);
    const outcomes: string[] = [];
    for (let i = 0; i < limit; i++) outcomes.push(await outcome(port, 'client'));
    const served = outcomes.filter((o) => o === 'served').length;
    t.ok(served > limit / 2 && served < limit, `${served} are served`);
    t.equal(outcomes.lastIndexOf('served'), served - 1, 'the earliest connections are accepted');
    t.equal(await outcome(port, 'exchange'), 'served');
    child.send(32);
    t.equal(await answer(child), 32, 'files that can be opened');
  },
);

t.test('the limit is read from the process, and nothing is reserved without a limit', (t) => {
  t.ok(openFilesMax() >= limit);
  t.strictSame(descriptorBounds(Infinity), { clients: Infinity, hosts: Infinity });
  t.strictSame(descriptorBounds(65_536), { clients: 49_152, hosts: 57_344 });
  t.end();
});
