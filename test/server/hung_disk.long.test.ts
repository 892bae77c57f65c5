import { type ChildProcessWithoutNullStreams, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { tcpNetwork } from '../../src/server/tcp_network.js';
import { silentLogger } from '../../src/base/logger.js';
import { packageRoot } from '../../src/base/package_root.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { StoreServer } from '../../store/store_server.js';
import { assertRejects } from '../support/assertions.js';
import { ended } from '../tools/cli/support/run_skerry.js';
import { testDirectory } from '../support/test_directory.js';

async function start(
  t: Test,
  knowledge: 'stalled' | 'unaware' | 'starting',
  prefix: readonly string[] = [],
): Promise<ChildProcessWithoutNullStreams> {
  const fifo = join(testDirectory(t), 'fifo');
  execFileSync('mkfifo', [fifo]);
  const [command, ...args] = [
    ...prefix,
    process.execPath,
    join(packageRoot, 'dist/test/server/hanging_server.js'),
    fifo,
    knowledge,
  ];
  const server = spawn(command, args);
  t.teardown(() => server.kill('SIGKILL'));
  if (knowledge !== 'starting') await once(server.stdout, 'data');
  return server;
}

for (const [name, knowledge, signals, logged] of [
  ['at the shutdown limit', 'unaware', ['SIGTERM'], 'did not finish in time'],
  ['early if it knows that its disk is stalled', 'stalled', ['SIGTERM'], 'the disk is stalled'],
  ['on a second signal', 'unaware', ['SIGTERM', 'SIGINT'], 'second request to stop'],
  ['after a fatal error', 'stalled', ['SIGUSR2'], 'as meant.*the disk is stalled'],
  ['after a fatal error, before it has noticed the stall', 'unaware', ['SIGUSR2'], 'as meant'],
  ['after an error during its start', 'starting', [], 'as meant'],
] as const) {
  await t.test(`a server with a blocked thread exits ${name}`, async (t) => {
    const server = await start(t, knowledge);
    for (const signal of signals) server.kill(signal);
    t.match((await ended(server)).stderr, new RegExp(logged, 's'));
    t.equal(server.signalCode, 'SIGKILL');
  });
}

const namespace = ['--user', '--map-root-user', '--pid', '--kill-child'];
const skip = spawnSync('unshare', [...namespace, 'true']).status !== 0 && 'needs a PID namespace';

await t.test('a server with a blocked thread exits as process 1 of a container', { skip }, async (t) => {
  // The shell becomes the server. Its child sends the signal, and no core file is written.
  const script = 'ulimit -c 0; exec 3<&0; (read -r line <&3; kill -TERM 1) & exec "$@"';
  const server = await start(t, 'stalled', ['unshare', ...namespace, 'sh', '-c', script, 'sh']);
  server.stdin.write('stop\n');
  t.match((await ended(server)).stderr, /the disk is stalled","pid":1,/);
});

await t.test('process 1 exits after a fatal error, before it has noticed the stall', { skip }, async (t) => {
  const script = 'ulimit -c 0; exec 3<&0; (read -r line <&3; kill -USR2 1) & exec "$@"';
  const server = await start(t, 'unaware', ['unshare', ...namespace, 'sh', '-c', script, 'sh']);
  server.stdin.write('fail\n');
  t.match((await ended(server)).stderr, /as meant/);
  if ('execve' in process) t.equal(server.exitCode, 1);
  else t.not(server.exitCode, 0);
});

await t.test('a store whose start fails reports the error even if it cannot close', async (t) => {
  // The start fails before the store uses either address.
  const dataDir = testDirectory(t, { identity: 'corrupt' });
  const config = storeConfigSchema.parse({ dataDir, address: '127.0.0.1:0', placement: ['127.0.0.1:1'] });
  const server = new StoreServer({
    network: tcpNetwork,
    config,
    logger: silentLogger,
    fatal: (error) => t.threw(error),
  });
  server.close = () => new Promise(() => undefined);
  await assertRejects(t, server.start(), { message: /identity is corrupt/ });
});
