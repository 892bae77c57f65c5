import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { connect } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';
import { assertMatch } from '../support/assertions.js';
import { eventually } from './support.js';
import { testDirectory } from '../support/test_directory.js';

const yearMs = 365 * 24 * 3_600_000;

/** Starts a server whose Date.now() is off, and returns its address. The machine's clock is not changed. */
async function serve(name: string, flags: string[], clockErrorMs = 0) {
  const shim = `const real = Date.now; Date.now = () => real() + ${clockErrorMs};`;
  const preload = `data:text/javascript,${encodeURIComponent(shim)}`;
  const bin = join(packageRoot, 'bin', `${name}.js`);
  const child = spawn(process.execPath, ['--import', preload, bin, ...flags, '--exit-on-stdin-end'], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  const exited = once(child, 'exit');
  const stop = async () => {
    child.kill('SIGKILL');
    await exited;
  };
  t.teardown(stop);
  for await (const line of createInterface(child.stdout)) {
    if (line.includes('"ready"')) return { address: (JSON.parse(line) as { address: string }).address, stop };
  }
  throw new Error(`${name} exited before it was ready`);
}

const directory = testDirectory(t);
const { address: placement } = await serve('skerry-placement', [
  ...['--member-id', '1', '--members', '1=127.0.0.1:0', '--data-dir', join(directory, 'placement')],
  ...['--metrics-address', '', '--dashboard-address', ''],
]);

function startStores(clockErrorMs: number) {
  const flags = ['--address', '127.0.0.1:0', '--placement', placement, '--metrics-address', '127.0.0.1:0'];
  const start = (name: string) => serve('skerry-store', [...flags, '--data-dir', join(directory, name)], clockErrorMs);
  return Promise.all(['a', 'b', 'c'].map(start));
}

async function skerry(...args: string[]): Promise<{ failed: boolean; output: string }> {
  const { code, stdout, stderr } = await runHosted(['--placement', placement, ...args]);
  return { failed: code !== 0, output: stdout.toString() + stderr };
}

const until = (what: string, holds: () => Promise<boolean>): Promise<true> =>
  eventually(what, async () => (await holds()) || null, 180_000);

await t.test('the command line reports and repairs shards that were written with clocks one year ahead', async (t) => {
  const wrong = await startStores(yearMs);
  const before = await connect({ placement: [placement], timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const revision = await before.set('session', 1, { expireIn: 3_600_000 });
  await before.close();
  await Promise.all(wrong.map(({ stop }) => stop()));

  await startStores(0);
  await until('the health check names the repair', async () =>
    /ahead of the cluster time +skerry cluster repair-time/.test((await skerry('cluster', 'health')).output),
  );
  await until('every shard has a leader', async () =>
    /, 0 without a leader/.test((await skerry('cluster', 'status')).output),
  );
  assertMatch(t, await skerry('cluster', 'repair-time'), { failed: false, output: /no shard is ahead/ });
  await until('the cluster is healthy', async () => !(await skerry('cluster', 'health')).failed);

  await using kv = await connect({ placement: [placement], timeoutMs: 60_000 });
  const lifetimeMs = ((await kv.get('session')).expiresAt ?? 0) - Date.now();
  t.ok(lifetimeMs > 3_000_000 && lifetimeMs <= 3_601_000, `the entry has ${lifetimeMs} ms left`);
  t.ok((await kv.set('brief', 1, { expireIn: 200 })) > revision);
  await until('the entry has expired', async () => (await kv.get('brief')).value === null);
  assertMatch(t, await skerry('cluster', 'version'), {
    failed: false,
    output: `cluster version ${supportedVersions.max}\n`,
  });
});
