import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { connect } from '../../../src/client/index.js';
import { findDirectoryHolder } from '../../../src/base/locks/directory_lock.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

interface Ready {
  readonly storeId: number;
  readonly stores?: readonly { readonly storeId: number; readonly pid: number }[];
}

const newIdentity = JSON.stringify({ formatVersion: 2, clusterId: 0, storeId: 0, directoryId: 'd', incarnation: 1 });
const cluster = await clusterFor(t, { stores: 1 });
const dataDir = join(testDirectory(t), 'data');
const first = join(dataDir, 'process-0');
const second = join(dataDir, 'process-1');

/** Starts `skerry-store` in a process group of its own. */
function startStore(t: Test, ...flags: string[]) {
  const args = [join(packageRoot, 'bin/skerry-store.js'), '--placement', cluster.placement, '--data-dir', dataDir];
  const child = spawn(process.execPath, [...args, '--exit-on-stdin-end', ...flags], { detached: true });
  let log = '';
  child.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()));
  // The stores share the standard error, so it closes only when all of them have exited.
  const closed = once(child, 'close').then(([code]) => code as number | null);
  t.teardown(async () => {
    child.stdin.destroy();
    await closed;
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ready = async (): Promise<Ready> => {
    const line = await lines.next();
    if (line.done === true) throw new Error(`the store did not start: ${log}`);
    return JSON.parse(line.value) as Ready;
  };
  return { child, pid: must(child.pid, 'a pid'), closed, ready, log: () => log };
}

const listLabels = async (): Promise<string[]> =>
  (await cluster.withAdmin((admin) => admin.listStores())).map(({ labels }) =>
    labels.map(({ key, value }) => `${key}=${value}`).join(),
  );

t.test('a single store without a host label reports its machine', async (t) => {
  const store = startStore(t);
  assertMatch(t, await store.ready(), { storeId: 2 });
  t.match((await listLabels())[1], /^machine=.+$/);
});

t.test('a supervisor adopts that store, restarts a killed one, and stops all on Ctrl-C', async (t) => {
  const supervisor = startStore(t, '--processes', '2', '--labels', 'zone=a', '--engine-accelerator=false');
  const ready = await supervisor.ready();
  assertMatch(t, ready, { event: 'ready', storeId: 2, stores: [{ storeId: 2 }, { storeId: 3 }] });
  if (process.platform === 'linux') {
    const environment = readFileSync(`/proc/${must(ready.stores?.[1], 'a store').pid}/environ`, 'latin1');
    t.match(environment, /MALLOC_MMAP_THRESHOLD_=131072/, 'a store without the accelerator returns freed buffers');
  }
  const labels = `host=${hostname()},zone=a`;
  await eventually('both have one host label', async () => (await listLabels())[1] === labels || null);
  t.equal((await listLabels())[2], labels);
  await cluster.createKeyspace('default', { shards: 6, replicas: 1 });
  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  const keys = Array.from({ length: 50 }, (_, i) => `key${i}`);
  await Promise.all(keys.map((key) => kv.set(key, key)));

  const rival = startStore(t, '--processes', '2');
  t.equal(await rival.closed, 6);
  t.match(rival.log(), new RegExp(`is in use by process ${supervisor.pid}\\b`));

  process.kill(must(ready.stores?.[1], 'a store').pid, 'SIGKILL');
  t.strictSame(await Promise.all(keys.map(async (key) => (await kv.get(key)).value)), keys);
  t.match(supervisor.log(), /"process":1,.*"signal":"SIGKILL".*will be restarted/);

  process.kill(-supervisor.pid, 'SIGINT');
  t.equal(await supervisor.closed, 0);
  const locks = [join(dataDir, 'lock'), join(first, 'lock'), join(second, 'lock'), join(dataDir, 'supervisor.lock')];
  t.strictSame(locks.filter(existsSync), [], 'all have shut down gracefully');
  t.strictSame(
    readdirSync(dataDir).sort(),
    ['process-0', 'process-1', 'supervisor.flock'],
    'no store contains another',
  );
});

t.test('a corrupt store does not stop the others, and stores stop with a killed supervisor', async (t) => {
  writeFileSync(join(second, 'identity'), 'corrupt');
  const supervisor = startStore(t);
  t.strictSame(
    (await supervisor.ready()).stores?.map(({ storeId }) => storeId),
    [2],
  );
  supervisor.child.kill('SIGKILL');
  await supervisor.closed;
  t.equal(findDirectoryHolder(first), null);
  t.match(supervisor.log(), /beyond the configured number of processes keeps running.*identity is corrupt/s);
});

t.test('a new store that cannot start fails the command with its exit code', async (t) => {
  const fresh = testDirectory(t, { 'process-0': { identity: newIdentity } });
  const failed = startStore(t, '--data-dir', fresh, '--address', cluster.placement);
  t.equal(await failed.closed, 6);
  t.match(failed.log(), /is in use by another process.*process-0 could not start/s);
});
