import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AccessRules } from '../../../src/gen/skerry/v1/access.js';
import type { SalvageView } from '../../../src/tools/cli/commands/store_salvage.js';
import { StoppedLog } from '../../../src/tools/salvage/stopped_log.js';
import { dataKey } from '../../../src/storage/keys.js';
import { runSkerry } from '../cli/support/run_skerry.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { describeFiles, type Entries, readBackup, salvageAndRead } from './support/backups.js';
import { CrashableCluster, withEngine } from './support/crashed_cluster.js';
import { testDirectory } from '../../support/test_directory.js';

const parent = testDirectory(t);
const orders: Entries = {};
for (let i = 0; i < 600; i++) orders[`order-${String(i).padStart(3, '0')}`] = `value-${i}-`.padEnd(400, String(i));

const cluster = await CrashableCluster.start(1);
await cluster.createKeyspace('orders', { splitKeys: ['order-500'], replicas: 3 });
await cluster.createKeyspace('single', { shards: 3, replicas: 1 });
await cluster.createKeyspace('dropped', { replicas: 3 });
const { clock } = cluster;
const [client, single] = [await cluster.client('orders'), await cluster.client('single')];
await clock.resolve(Promise.all(Object.entries(orders).map(([key, value]) => client.set(key, value))));
await clock.resolve(Promise.all(Array.from({ length: 30 }, (_, i) => single.set(`key-${i}`, 'x'))));
await clock.resolve(client.set('a-expired', 'x', { expireInMs: 1 }));
await cluster.setMetadata('service', 'web');
await cluster.withAdmin((admin) => admin.setUser('ada', ['admin']));
await clock.advance(3_000);
for (const { engine } of [...cluster.stores, ...cluster.placements]) await clock.resolve(engine.sync());
await cluster.withAdmin((admin) => admin.dropKeyspace('dropped'));
// The power fails at the instant at which this write is acknowledged.
await clock.resolve(client.set('last', (orders['last'] = 'acknowledged')));
const { all, stores, placement } = await cluster.crash(parent);
const [first = '', second = '', third = ''] = stores;
for (const store of stores) await withEngine(store, () => Promise.resolve());

let copies = 0;
function copyOf(directory: string): string {
  const copy = join(parent, `copy-${++copies}`);
  cpSync(directory, copy, { recursive: true });
  return copy;
}

/** Returns a copy of a store in which one block of the table file with the orders is corrupt. */
function withCorruptTable(store: string, share: number): string {
  const copy = copyOf(store);
  const tables = readdirSync(join(copy, 'engine')).filter((name) => name.endsWith('.sst'));
  const [largest = ''] = tables
    .map((name) => join(copy, 'engine', name))
    .sort((a, b) => statSync(b).size - statSync(a).size);
  const bytes = readFileSync(largest);
  const at = Math.floor(bytes.length * share);
  writeFileSync(largest, bytes.fill(0xa5, at, at + 16));
  return copy;
}

function withCorruptPlacementLog(): string {
  const damaged = copyOf(placement);
  const segments = readdirSync(join(damaged, 'raft')).map((name) => join(damaged, 'raft', name));
  const segment = segments.find((path) => readFileSync(path).includes('service')) ?? '';
  const bytes = readFileSync(segment);
  const at = bytes.indexOf('service');
  writeFileSync(segment, bytes.fill(0xa5, at, at + 4));
  return damaged;
}

/**
 * Salvages in a new process. The harper binding has one block cache for each process, from which the corrupt
 * copy of a table file would get the intact blocks of its original.
 */
async function salvageUncached(directories: readonly string[]) {
  const to = join(parent, `backup-${++copies}`);
  const { stdout } = await runSkerry(['store', 'salvage', ...directories, '--to', to, '--output', 'json']);
  const { backup, ranges } = JSON.parse(stdout.toString()) as SalvageView;
  return { ranges, ...(await readBackup(to, backup)) };
}

t.test('all directories give a complete backup, and stay unchanged', async (t) => {
  // A crash during a flush leaves table files whose numbers RocksDB has not recorded as used.
  for (let number = 20; number < 60; number++) {
    const path = join(first, 'engine', `${String(number).padStart(6, '0')}.sst`);
    if (!existsSync(path)) writeFileSync(path, 'unfinished');
  }
  const before = describeFiles(all);
  const { statuses, entries, metadata, manifest, warnings } = await salvageAndRead(all, parent);
  t.strictSame([statuses, warnings], [['complete'], []]);
  t.strictSame(Object.keys(entries), ['orders', 'single'], 'the dropped keyspace is not included');
  t.strictSame(entries['orders'], orders);
  t.equal(Object.keys(entries['single'] ?? {}).length, 30);
  assertMatch(t, manifest.keyspaces, [
    { isHash: false, replicas: 3 },
    { isHash: true, replicas: 1 },
  ]);
  t.strictSame(metadata, { service: 'web' });
  assertMatch(t, AccessRules.decode(Buffer.from(manifest.access?.rules ?? '', 'base64')).users, [{ name: 'ada' }]);
  t.strictSame(describeFiles(all), before);
});

t.test('a single store yields its own replicas, and the command reports the missing ranges', async (t) => {
  const args = ['store', 'salvage', second, '--to', join(parent, 'one'), '--output', 'json'];
  const { code, stdout, stderr } = await runSkerry(args);
  const { complete, ranges } = JSON.parse(stdout.toString()) as SalvageView;
  t.strictSame([code, complete], [1, false]);
  assertMatch(t, ranges.slice(0, 2), [
    { keyspace: 'orders', startKey: '', status: 'behind', storeId: 2, reason: /majority of its stores \(1, 2, 3\)/ },
    { endKey: '', status: 'behind', entries: 100 },
  ]);
  t.ok(ranges.some(({ status, partitioning }) => status === 'missing' && partitioning === 'hash'));
  t.match(stderr, /the metadata table is not included/);
});

t.test('corrupt rows are read from another replica', async (t) => {
  const damaged = [withCorruptTable(first, 0.2), withCorruptTable(second, 0.4), withCorruptTable(third, 0.6)];
  const { entries, ranges } = await salvageUncached([...damaged, placement]);
  t.strictSame(entries['orders'], orders);
  t.notOk(ranges.some(({ status }) => status === 'corrupt'));
  t.ok(ranges.filter(({ keyspace }) => keyspace === 'orders').length > 2, 'a shard came from two stores');
});

t.test('without another replica, only the corrupt block is lost', async (t) => {
  const { entries, ranges } = await salvageUncached([withCorruptTable(first, 0.4), placement]);
  const corrupt = ranges.filter(({ status }) => status === 'corrupt');
  t.equal(corrupt.length, 1);
  const [start = '', end = ''] = [corrupt[0]?.startKey, corrupt[0]?.endKey].map((hex = '') =>
    Buffer.from(hex, 'hex').toString(),
  );
  const kept = Object.entries(orders).filter(([key]) => key !== 'last' && (key < start || key >= end));
  t.ok(kept.length > 400 && kept.length < 600, `${kept.length} entries are outside the reported range`);
  assertMatch(t, entries['orders'], Object.fromEntries(kept));
});

const tableFaults: Record<string, (path: string) => void> = {
  truncated: (path) => truncateSync(path, 100),
  missing: (path) => rmSync(path),
  overwritten: (path) => writeFileSync(path, readFileSync(path).fill(0xa5)),
};
for (const [name, damage] of Object.entries(tableFaults)) {
  t.test(`a table file that is ${name} affects only the shards of its keys`, async (t) => {
    const copy = copyOf(first);
    const listTables = (): string[] => readdirSync(join(copy, 'engine')).filter((file) => file.endsWith('.sst'));
    const earlier = listTables();
    await withEngine(copy, (engine) => {
      const batch = engine.newBatch();
      batch.put(dataKey(1, Buffer.from('order-100')), Buffer.from('lost'));
      return engine.write(batch);
    });
    await withEngine(copy, () => Promise.resolve());
    for (const file of listTables()) if (!earlier.includes(file)) damage(join(copy, 'engine', file));
    const before = describeFiles([copy]);
    const { ranges, entries, warnings, manifest } = await salvageAndRead([copy, placement], parent);
    assertMatch(t, ranges.slice(0, 2), [{ status: 'corrupt' }, { status: 'behind', entries: 100 }]);
    t.equal(entries['orders']?.['order-007'], orders['order-007']);
    t.match(warnings.join(), /table file \d+\.sst cannot be read/);
    assertMatch(t, manifest, { isIncomplete: true });
    t.strictSame((await salvageAndRead([copy, second, third, placement], parent)).entries['orders'], orders);
    t.strictSame(describeFiles([copy]), before);
  });
}

t.test('a store without its engine is skipped, and one without its log is still read', async (t) => {
  const [noEngine, noLog] = [copyOf(first), copyOf(second)];
  rmSync(join(noEngine, 'engine'), { recursive: true });
  rmSync(join(noLog, 'raftlog'), { recursive: true });
  const { warnings, ranges, entries } = await salvageAndRead([noEngine, noLog, placement], parent);
  assertMatch(t, warnings, [/is skipped: the file engine\/CURRENT is missing/, /the Raft log cannot be read/]);
  assertMatch(t, ranges[0], { status: 'behind', storeId: 2 });
  t.equal(entries['orders']?.['order-007'], orders['order-007']);
});

t.test('a corrupt entry in the log of a placement member does not prevent the salvage', async (t) => {
  const damaged = withCorruptPlacementLog();
  const { warnings, entries } = await salvageAndRead([...stores, damaged], parent);
  t.strictSame(entries['orders'], orders);
  t.match(warnings.join('\n'), /their state may be behind/);
});

t.test('a placement member with an empty engine and a corrupt log does not prevent the salvage', async (t) => {
  const damaged = withCorruptPlacementLog();
  rmSync(join(damaged, 'engine'), { recursive: true });
  await withEngine(damaged, () => Promise.resolve());
  const { warnings, entries } = await salvageAndRead([...stores, damaged], parent);
  t.strictSame(entries['orders'], orders);
  t.match(warnings.join('\n'), /no placement state could be read/);
});

t.test('a read error in the log of a placement member does not prevent the salvage', async (t) => {
  const open = StoppedLog.open.bind(StoppedLog);
  t.capture(StoppedLog, 'open', async (...[directory, formats]: Parameters<typeof open>) => {
    const log = await open(directory, formats);
    const replicaLog = log.replicaLog.bind(log);
    const entries = (): never => {
      throw new Error('EIO: i/o error, read');
    };
    if (directory.startsWith(placement)) log.replicaLog = (...args) => ({ ...replicaLog(...args), entries });
    return log;
  });
  const { warnings, entries } = await salvageAndRead(all, parent);
  t.strictSame(entries['orders'], orders);
  assertMatch(t, warnings, [/its Raft log cannot be applied after entry \d+, so its state may be behind: EIO/]);
});

t.test('wrong arguments are rejected before anything is written', async (t) => {
  const withIdentity = (change: object): string => {
    const path = join(copyOf(third), 'identity');
    writeFileSync(path, JSON.stringify({ ...(JSON.parse(readFileSync(path, 'utf8')) as object), ...change }));
    return join(path, '..');
  };
  const running = copyOf(third);
  writeFileSync(join(running, 'lock'), `${process.ppid} unknown\n`);
  const cases = [
    [[join(parent, 'absent')], 'NOT_FOUND', /has no identity file/],
    [[placement], 'INVALID', /none of the directories belongs to a store/],
    [[first, first], 'INVALID', /both belong to store 1/],
    [[first, withIdentity({ clusterId: 7 })], 'INVALID', /different clusters/],
    [[placement, withIdentity({ clusterId: 7 })], 'INVALID', /different clusters/],
    [[withIdentity({ clusterVersion: { required: 99 } })], 'UNREADABLE', /cluster version 99/],
    [[running], 'IN_USE', /in use by process/],
  ] as const;
  for (const [directories, code, message] of cases)
    await assertRejects(t, salvageAndRead(directories, parent), { code, message });
  await assertRejects(t, salvageAndRead([third], third), { code: 'INVALID', message: /is inside the data directory/ });
  await withEngine(placement, () =>
    assertRejects(t, salvageAndRead(all, parent), { code: 'IN_USE' }).then(() => undefined),
  );
});

t.test('a write that reached only an isolated leader is not salvaged', async (t) => {
  const cluster = await CrashableCluster.start(2);
  await cluster.createKeyspace('orders', { replicas: 3 });
  const client = await cluster.client('orders');
  await cluster.clock.resolve(client.set('key', 'committed'));
  const leader = cluster.running().find(({ store }) => store.multi.leaderCount > 0)?.machine;
  for (const machine of cluster.stores) if (machine !== leader) machine.powerCut();
  client.set('key', 'uncommitted').catch(() => undefined);
  await cluster.clock.advance(100);
  const parent = testDirectory(t);
  const { all, stores, placement } = await cluster.crash(parent);
  t.strictSame((await salvageAndRead(all, parent)).entries, { orders: { key: 'committed' } });
  const alone = await salvageAndRead([placement, stores[(leader?.storeId ?? 0) - 1] ?? ''], parent);
  assertMatch(
    t,
    alone,
    { statuses: ['behind'], entries: { orders: { key: 'uncommitted' } } },
    'unless it may have committed',
  );
});
