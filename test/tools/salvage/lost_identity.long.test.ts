import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { describeFiles, salvageAndRead } from './support/backups.js';
import { CrashableCluster } from './support/crashed_cluster.js';

const parent = testDirectory(t);

async function crashCluster(seed: number) {
  const cluster = await CrashableCluster.start(seed);
  await cluster.createKeyspace('single', { shards: 3, replicas: 1 });
  await cluster.createKeyspace('triple', { replicas: 3 });
  await cluster.clock.advance(3_000);
  for (const { engine } of cluster.stores) await cluster.clock.resolve(engine.sync());
  for (const name of ['single', 'triple']) {
    const client = await cluster.client(name);
    await cluster.clock.resolve(Promise.all(Array.from({ length: 20 }, (_, i) => client.set(`key-${i}`, name))));
  }
  return cluster.crash(join(parent, `cluster-${seed}`));
}

const { stores } = await crashCluster(1);
const [first = '', second = ''] = stores;

function withoutIdentity(directory: string): string {
  const copy = `${directory}-lost`;
  cpSync(directory, copy, { recursive: true });
  rmSync(join(copy, 'identity'));
  return copy;
}

t.test('stores whose identity is lost or corrupt give the same salvage', async (t) => {
  const intact = await salvageAndRead(stores, parent);
  const lost = stores.map(withoutIdentity);
  writeFileSync(join(`${second}-lost`, 'identity'), readFileSync(join(second, 'identity')).subarray(0, 20));
  const before = describeFiles(lost);
  const { entries, ranges, statuses, manifest, warnings } = await salvageAndRead(lost.toReversed(), parent);
  t.strictSame([entries, statuses, manifest.clusterId], [intact.entries, ['complete'], intact.manifest.clusterId]);
  t.strictSame(ranges.slice(0, 3), intact.ranges.slice(0, 3), 'the only copies name their stores');
  assertMatch(t, warnings.join('\n'), /store-2-lost has no readable identity file; its replicas belong to store 2/);
  t.strictSame(describeFiles(lost), before);
});

t.test('such a store is checked like any other', async (t) => {
  const foreign = withoutIdentity((await crashCluster(2)).stores[1] ?? '');
  await assertRejects(t, salvageAndRead([first, foreign], parent), { message: /different clusters/ });
  await assertRejects(t, salvageAndRead([first, withoutIdentity(first)], parent), {
    message: /both belong to store 1/,
  });
  const empty = join(parent, 'empty');
  mkdirSync(join(empty, 'raftlog'), { recursive: true });
  const { warnings } = await salvageAndRead([...stores, empty], parent);
  assertMatch(t, warnings.join('\n'), /empty is skipped: .*CURRENT is missing/);
  await assertRejects(t, salvageAndRead([empty], parent), { code: 'UNREADABLE', message: /CURRENT is missing/ });
});
