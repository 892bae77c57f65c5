import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { compareTargets } from '../../bench/support/peers/key_value.js';
import { keyValueOptions, type Target, type WatchedTarget } from '../../bench/support/peers/target.js';
import { startEtcdTarget } from '../../bench/support/peers/etcd_target.js';
import { readOptions, UsageError, workload } from '../../bench/support/workload.js';
import { packageRoot } from '../../src/base/package_root.js';
import { assertRejects, assertThrows } from '../support/assertions.js';

// Building the pinned etcd takes minutes, so these tests always name a program in ETCD.
const noRealEtcd =
  spawnSync('etcd', ['--version']).error !== undefined && 'no etcd on the PATH; only the fake etcd was tested';

/** A test that can register cleanup functions. */
interface Owner {
  teardown(fn: () => void): unknown;
}

/** Sets an environment variable until the test ends. */
function setVariable(t: Owner, name: string, value: string): void {
  const previous = process.env[name];
  process.env[name] = value;
  t.teardown(() => {
    if (previous === undefined) Reflect.deleteProperty(process.env, name);
    else process.env[name] = previous;
  });
}

/** Selects the fake `etcd` until the test ends. Returns a temporary directory for the test. */
function withFakeEtcd(t: Owner): string {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-fake-etcd-'));
  const script = join(directory, 'etcd');
  const fake = join(packageRoot, 'dist/test/bench/fake_etcd.js');
  writeFileSync(script, `#!/bin/sh\nexec "${process.execPath}" "${fake}" "$@"\n`);
  chmodSync(script, 0o755);
  setVariable(t, 'ETCD', script);
  setVariable(t, 'ETCD_NAME', 'a setting for another etcd');
  setVariable(t, 'FAKE_LOG', join(directory, 'log'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return directory;
}

function logged(directory: string): { name: string; puts: number; ranges: number; keys: number }[] {
  const lines = readFileSync(join(directory, 'log'), 'utf8').trim().split('\n');
  return lines
    .map((line) => JSON.parse(line) as { name: string; puts: number; ranges: number; keys: number })
    .sort((a, b) => a.name.localeCompare(b.name));
}

t.test('starts three members of the named etcd, sends all puts and gets to the leader, and stops them', async (t) => {
  const directory = withFakeEtcd(t);
  const target = await startEtcdTarget();
  t.equal(target.name, 'etcd 0.0.0-fake');
  const value = Buffer.from([0, 1, 255, 7]);
  for (let i = 0; i < 10; i++) await target.put(`key-${i}`, value);
  t.strictSame(await target.get('key-3'), value, 'bytes round-trip unchanged');
  t.equal(await target.get('no such key'), null);
  const counters = await target.counters();
  for (const name of ['CPU client', 'CPU etcd 1', 'CPU etcd 2', 'CPU etcd 3']) {
    t.ok((counters.get(name) ?? NaN) > 0, `${name} is measured`);
  }
  await target.stop();
  t.strictSame(logged(directory), [
    { name: 'm1', puts: 0, ranges: 0, keys: 0 },
    { name: 'm2', puts: 10, ranges: 2, keys: 10 },
    { name: 'm3', puts: 0, ranges: 0, keys: 0 },
  ]);
  t.notOk(readdirSync(tmpdir()).includes(target.dataDir.slice(tmpdir().length + 1)), 'its data is removed');
});

async function checkTransactionAndLease(t: Test, target: Target): Promise<void> {
  const value = Buffer.from('v');
  t.equal(await target.putUnless('lock', ['a', 'b'], value), true);
  await target.putWithTtl('lock', value);
  t.equal(await target.putUnless('lock', ['a', 'c'], value), false);
  const found = await Promise.all(['a', 'b', 'c', 'lock'].map((key) => target.get(key)));
  t.strictSame(found, [value, value, null, value]);
}

t.test('supports conditional transactions and puts with a lease', async (t) => {
  withFakeEtcd(t);
  const target = await startEtcdTarget();
  await checkTransactionAndLease(t, target);
  await target.stop();
});

t.test('watches a key and a prefix', async (t) => {
  withFakeEtcd(t);
  const target = await startEtcdTarget();
  // Events are ordered only within one watch, so collect them separately.
  const received = { key: [] as string[], prefix: [] as string[] };
  const [keyEvents, prefixEvents] = await Promise.all([
    watchUntil(target, 'a/1', false, 'last', received.key),
    watchUntil(target, 'a/', true, 'last', received.prefix),
  ]);
  for (const key of ['a/1', 'a/2', 'b']) await target.put(key, Buffer.from(key));
  await target.put('a/1', Buffer.from('last'));
  await Promise.all([keyEvents.done, prefixEvents.done]);
  t.strictSame(received, { key: ['a/1', 'last'], prefix: ['a/1', 'a/2', 'last'] });
  await target.stop();
});

/** Collects the values that a watch delivers. `done` resolves once it has delivered `last`. */
async function watchUntil(
  target: WatchedTarget,
  key: string,
  isPrefix: boolean,
  last: string,
  received: string[],
): Promise<{ readonly done: Promise<void> }> {
  let end = (): void => undefined;
  const done = new Promise<void>((resolve) => (end = resolve));
  await target.watch(key, isPrefix, (value) => {
    received.push(value);
    if (value === last) end();
  });
  return { done };
}

t.test('alternates the same load between two targets, and reports both and their ratio', async (t) => {
  const directory = withFakeEtcd(t);
  const file = join(directory, 'report.json');
  const names: string[] = [];
  const etcd = await startEtcdTarget();
  const stored = new Map<string, Buffer>();
  /** A second target, which keeps its data in memory. */
  const other: Target = {
    name: 'other',
    dataDir: directory,
    put: (key, value) => Promise.resolve(stored.set(key, value)),
    get: (key) => Promise.resolve(stored.get(key) ?? null),
    putWithTtl: () => Promise.resolve(),
    putUnless: () => Promise.resolve(true),
    counters: () => Promise.resolve(new Map([['CPU client', process.cpuUsage().user / 1e6]])),
    figures: () => ({}),
    stop: () => Promise.resolve(),
  };
  const args = ['--clients', '4', '--seconds', '0.2', '--runs', '2', '--warmup', '0', '--json', file];
  const work = async (target: Target, key: string, value: Buffer): Promise<void> => {
    if (names.at(-1) !== target.name) names.push(target.name);
    await target.put(key, value);
    await new Promise((resolve) => setImmediate(resolve));
  };
  const compare = workload('put', keyValueOptions, (options, report) =>
    compareTargets([other, etcd], 'put', options, work, report),
  );
  await compare(args);
  const forgetful = { ...other, name: 'forgetful', put: () => Promise.resolve(), get: () => Promise.resolve(null) };
  const unfair = workload('put', keyValueOptions, (options, report) =>
    compareTargets([forgetful], 'put', options, (target, key, value) => target.put(key, value), report),
  );
  await assertRejects(t, unfair(['--warmup', '0', '--json=']), { message: /^forgetful: the comparison is invalid/ });
  await etcd.stop();
  t.strictSame(names, ['other', etcd.name, 'other'], 'the targets alternate, in both orders');
  const report = JSON.parse(readFileSync(file, 'utf8')) as {
    groups: Record<string, Record<string, number>[]>;
    notes: string[];
  };
  t.strictSame(Object.keys(report.groups), ['other, 4 outstanding', `${etcd.name}, 4 outstanding`]);
  for (const runs of Object.values(report.groups)) {
    t.equal(runs.length, 2);
    for (const run of runs) t.ok((run['puts/s'] ?? 0) > 0 && run['failed operations'] === 0, 'every put succeeded');
  }
  t.match(report.notes.join('\n'), /and etcd 0\.0\.0-fake; ratio: .*\n +puts\/s +[\d,.]+ +[\d,.]+ +\d/);
});

t.test('runs the benchmark operations against a real etcd on the PATH', { skip: noRealEtcd }, async (t) => {
  setVariable(t, 'ETCD', 'etcd');
  const target = await startEtcdTarget();
  t.teardown(() => target.stop());
  t.match(target.name, /^etcd \d+\.\d+/);
  const value = Buffer.from([0, 1, 255, 7]);
  for (let i = 0; i < 10; i++) await target.put(`key-${i}`, value);
  t.strictSame(await target.get('key-3'), value);
  t.equal(await target.get('no such key'), null);
  await checkTransactionAndLease(t, target);
});

t.test('explains what to do if the named etcd is missing', async (t) => {
  setVariable(t, 'ETCD', join(tmpdir(), 'no such program'));
  await assertRejects(t, startEtcdTarget(), { name: 'UsageError', message: /^ETCD names.*no such program.*unset/ });
});

t.test('builds etcd even if one is on the PATH, and explains how to install Go', async (t) => {
  setVariable(t, 'PATH', withFakeEtcd(t));
  process.env['ETCD'] = '';
  await assertRejects(t, startEtcdTarget(), { name: 'UsageError', message: /^Go cannot be run.*Install Go/ });
});

t.test('pins the same release of the etcd server and its Go client', (t) => {
  const read = (module: string): string => readFileSync(join(packageRoot, module, 'go.mod'), 'utf8');
  const server = /etcd\/server\/v3 (\S+)/.exec(read('bench/go/etcd'))?.[1];
  t.type(server, 'string');
  t.equal(server, /etcd\/client\/v3 (\S+)/.exec(read('bench/go'))?.[1]);
  t.end();
});

t.test('rejects invalid options by name and exits with code 2', async (t) => {
  for (const [args, message] of [
    [['--clients', '0'], /--clients must be a whole number from 1 to 65536, not "0"/],
    [['--clients', '1.5'], /--clients must be a whole number/],
    [['--seconds', 'long'], /--seconds must be a number from/],
    [['--seconds', ''], /--seconds must be a number from/],
    [['--peer', 'redis'], /--peer must be one of .*etcd/],
    [['--outstanding', '5'], /--outstanding[^]*options:[^]*--clients/],
    [['positional'], /positional/],
  ] as const) {
    assertThrows(t, () => readOptions(args, keyValueOptions), { name: 'UsageError', message }, args.join(' '));
  }
  assertThrows(t, () => readOptions(['--clients', '0'], keyValueOptions), UsageError);
  const main = join(packageRoot, 'dist/bench/main.js');
  const code = await new Promise((resolve) =>
    execFile(process.execPath, [main, 'put', '--bogus', '1'], { cwd: packageRoot }, (error) => resolve(error?.code)),
  );
  t.equal(code, 2);
});
