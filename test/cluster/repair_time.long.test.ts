import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { connect } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import { assertMatch } from '../support/assertions.js';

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

const directory = t.testdir();
const { address: placement } = await serve('skerry-placement', [
  ...['--member-id', '1', '--members', '1=127.0.0.1:0', '--data-dir', join(directory, 'placement')],
  ...['--metrics-address', '', '--dashboard-address', ''],
]);

function startStores(clockErrorMs: number) {
  const flags = ['--address', '127.0.0.1:0', '--placement', placement, '--metrics-address', '127.0.0.1:0'];
  const start = (name: string) => serve('skerry-store', [...flags, '--data-dir', join(directory, name)], clockErrorMs);
  return Promise.all(['a', 'b', 'c'].map(start));
}

function skerry(...args: string[]): Promise<{ failed: boolean; output: string }> {
  return new Promise((resolve) => {
    const words = [join(packageRoot, 'bin', 'skerry.js'), '--placement', placement, ...args];
    execFile(process.execPath, words, (error, out, err) => resolve({ failed: error !== null, output: out + err }));
  });
}

async function until(holds: () => Promise<boolean>): Promise<void> {
  while (!(await holds())) await setTimeout(300);
}

await t.test('the command line reports and repairs shards that were written with clocks one year ahead', async (t) => {
  const wrong = await startStores(yearMs);
  const before = await connect({ placement: [placement], timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const revision = await before.set('session', 1, { expireIn: 3_600_000 });
  await before.close();
  await Promise.all(wrong.map(({ stop }) => stop()));

  await startStores(0);
  await until(async () =>
    /ahead of the cluster time +skerry cluster repair-time/.test((await skerry('cluster', 'health')).output),
  );
  await until(async () => /, 0 without a leader/.test((await skerry('cluster', 'status')).output));
  assertMatch(t, await skerry('cluster', 'repair-time'), { failed: false, output: /no shard is ahead/ });
  await until(async () => !(await skerry('cluster', 'health')).failed);

  await using kv = await connect({ placement: [placement], timeoutMs: 60_000 });
  const lifetimeMs = ((await kv.get('session')).expiresAt ?? 0) - Date.now();
  t.ok(lifetimeMs > 3_000_000 && lifetimeMs <= 3_601_000, `the entry has ${lifetimeMs} ms left`);
  t.ok((await kv.set('brief', 1, { expireIn: 200 })) > revision);
  await until(async () => (await kv.get('brief')).value === null);
  assertMatch(t, await skerry('cluster', 'version'), { failed: false, output: /cluster version [2-9]/ });
});
