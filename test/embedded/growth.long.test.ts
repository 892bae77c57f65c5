import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { findDirectoryHolder } from '../../src/base/locks/directory_lock.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient, connect, type Kv } from '../../src/client/index.js';
import { open } from '../../src/embedded/index.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { eventually, isSettled, shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { newPath, Program, skerry, startHolder } from './support.js';

t.setTimeout(600_000);

const entries = 5_000;
const keyspaces = ['default', 'other'];

function start(t: Test, program: string, ...args: string[]): Program {
  return new Program(t, [join(packageRoot, `bin/${program}.js`), ...args, '--exit-on-stdin-end']);
}

async function startServer(t: Test, program: string, ...args: string[]): Promise<Program> {
  const server = start(t, program, ...args);
  await server.printed(/"ready"/);
  return server;
}

/** Counts the entries that have their value, and closes the client. */
async function countEntries(opening: Promise<Kv>): Promise<number> {
  const kv = await opening;
  let count = 0;
  for await (const { key, value } of kv.list({ prefix: ['n'] }, { timeoutMs: 60_000 }))
    if ((key as unknown[])[1] === value) count++;
  await kv.close();
  return count;
}

t.test('a directory grows to three stores and three members, which survive its loss', async (t) => {
  const directory = newPath(t);
  const [first = '', store = '', ...later] = (await freePorts(4)).map((port) => `127.0.0.1:${port}`);
  const addresses = ['--address', first, '--store-address', store];
  const serve = (): Promise<Program> =>
    startServer(t, 'skerry', 'serve', directory, ...addresses, '--labels', 'host=h1');
  const status = (): Promise<string> => skerry('--placement', first, 'cluster', 'status');
  for (const keyspace of keyspaces) {
    const kv = await open(directory, { keyspace, timeoutMs: 60_000 });
    await Promise.all(Array.from({ length: entries }, (_, n) => kv.set(['n', n], n)));
    await kv.close();
  }

  const application = await startHolder(t, directory);
  const refused = await start(t, 'skerry', 'serve', directory, ...addresses).outcome();
  t.match(refused.stderr, new RegExp(`is in use by process ${application.pid}`));
  await application.kill();

  let original = await serve();
  t.equal(await countEntries(connect({ placement: first })), entries);
  t.match(await status(), /2 keyspaces have a single copy \(default, other\)[^]*placement has a single copy/);
  await assertRejects(t, open(directory), {
    details: { reason: 'DIRECTORY_SERVED' },
    message: new RegExp(`connect\\(\\{ placement: \\['${first}'\\] \\}\\)`),
  });
  await original.kill();
  const member = ['--data-dir', join(directory, 'placement'), '--member-id', '1', '--members', `1=${first}`];
  const alone = await startServer(t, 'skerry-placement', ...member);
  await assertRejects(t, open(directory), { details: { reason: 'DIRECTORY_IN_USE' }, message: /use connect\(\)/ });
  await alone.kill();
  t.equal(await countEntries(open(directory)), entries, 'a cluster of one can return to open()');

  original = await serve();
  for (const n of [2, 3]) {
    const flags = ['--placement', first, '--labels', `host=h${n}`];
    await startServer(t, 'skerry-store', '--data-dir', join(dirname(directory), `store-${n}`), ...flags);
  }
  const admin = await AdminClient.connect({ placement: first, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  for (const keyspace of keyspaces) {
    await eventually(`${keyspace} has three replicas`, async () => {
      const shards = await shardsOf(admin, keyspace);
      return shards.every((shard) => isSettled(shard) && storesOf(shard).length === 3) || null;
    });
  }
  t.notMatch(await status(), /keyspaces? ha\w+ a single copy/);
  t.match(await status(), /placement has a single copy/);
  t.equal((await admin.createKeyspace('later', { wait: true })).replicaCount, 3);

  const joined = {
    details: { reason: 'JOINED_CLUSTER' },
    message: /skerry serve .*call connect\(\{ placement: \['127/,
  };
  await original.kill('SIGTERM');
  t.equal(await original.exited, 0);
  await assertRejects(t, open(directory), joined, 'open() refuses a directory with other stores');
  original = await serve();

  for (const [at, address] of later.entries()) {
    await skerry('--placement', first, 'placement', 'member', 'add', address);
    const flags = ['--address', address, '--join', first];
    await startServer(t, 'skerry-placement', '--data-dir', join(dirname(directory), `placement-${at + 2}`), ...flags);
    await skerry('--placement', first, 'placement', 'member', 'add', address, '--wait');
  }
  await skerry('--placement', first, 'cluster', 'wait');
  t.notMatch(await status(), /single copy|both of its members/);

  await original.kill();
  await assertRejects(t, open(directory), joined, 'open() refuses a directory with other members');
  t.equal(findDirectoryHolder(directory), null);
  original = await serve();
  await skerry('--placement', first, 'cluster', 'wait');

  await original.kill();
  rmSync(directory, { recursive: true });
  for (const keyspace of keyspaces)
    t.equal(await countEntries(connect({ placement: later, keyspace, connectTimeoutMs: 60_000 })), entries);
});

t.test('serve starts a new directory with TLS, and rejects an open address without it', async (t) => {
  const directory = newPath(t);
  const exposed = await start(t, 'skerry', 'serve', directory, '--address', '0.0.0.0:0').outcome();
  assertMatch(t, exposed, { exit: 2, stderr: /wildcard/ });

  const certificates = join(dirname(directory), 'certificates');
  await skerry('cert', '--dir', certificates, '--hosts', '127.0.0.1', '--users', 'admin');
  const server = start(t, 'skerry', 'serve', directory, '--address', '127.0.0.1:0', '--certificates', certificates);
  const { placement } = JSON.parse(await server.printed(/"ready"/)) as { placement: string };
  const file = (name: string): string => join(certificates, `${name}.pem`);
  const kv = await connect({
    placement,
    tls: { ca: file('ca'), cert: file('user-admin'), key: file('user-admin-key') },
  });
  await kv.set(['n', 1], 1);
  await kv.close();
  server.endInput();
  t.equal(await server.exited, 0);
  t.equal(await countEntries(open(directory)), 1);
});
