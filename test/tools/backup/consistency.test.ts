import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import t from 'tap';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import type { BackupCluster } from '../../../src/tools/backup/backup_cluster.js';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { toRecords } from '../../../src/tools/backup/change_log.js';
import { DeletedRanges } from '../../../src/tools/backup/deleted_ranges.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { backupNames } from '../../../src/tools/backup/manifest.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { verifyBackup } from '../../../src/tools/backup/verify_backup.js';
import { inRange } from '../../../src/model/encoded_key.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { serveRedis } from '../../frontends/redis/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import {
  clusterFor,
  fullBackup,
  listEntries,
  memoryTarget,
  restoreAndList,
  plainRestore,
} from './support/backup_rig.js';
import { furtherTest, rounds, variants } from '../../support/rounds.js';

/**
 * Runs `write` after each page that a backup reads. No write follows the last page, so a consistent backup
 * equals the final state of the keyspace.
 */
function writingBetweenPages(cluster: BackupCluster, write: (keyspace: string) => Promise<unknown>): BackupCluster {
  const connect = async (keyspace: string): Promise<KeyspaceClient> => {
    const client = await cluster.connect(keyspace);
    const copyPage = client.copyPage.bind(client);
    client.copyPage = async (...args) => {
      const page = await copyPage(...args);
      await write(keyspace);
      return page;
    };
    return client;
  };
  return { ...cluster, connect };
}

async function readFormat(target: BackupTarget, name: string): Promise<unknown> {
  return (JSON.parse(String(await target.get(`backups/${name}.json`))) as { format: unknown }).format;
}

for (const [kind, keyspace] of variants([
  ['an ordered', { splitKeys: ['{c}', '{e}'] }],
  ['a hash', { hash: true, shards: 3 }],
] as const)) {
  t.test(`full, incremental and resumed backups of ${kind} keyspace are consistent snapshots`, async (t) => {
    const { cluster, saved } = await clusterFor(t, { keyspace });
    const { raw } = await cluster.connect();
    const groups = ['{a}', '{b}', '{c}', '{d}', '{e}', '{f}'];
    let round = 0;
    const write = async (): Promise<void> => {
      const value = String(++round);
      if (round % 2 === 0) for (const group of groups) await raw.deleteRange({ prefix: `${group}range` });
      const mutations = groups.flatMap((group) => [
        { type: 'set', key: `${group}same`, value } as const,
        { type: 'set', key: `${group}range${round % 3}`, value, tag: 7 } as const,
        { type: 'set', key: `${group}new${round}`, value } as const,
        { type: 'delete', key: `${group}new${round - 2}` } as const,
        { type: 'touch', key: `${group}new${round - 1}`, expireInMs: 3_600_000 } as const,
      ]);
      await raw.write({ mutations });
    };
    await write();
    const busy = writingBetweenPages(saved, write);
    const target = memoryTarget();
    const check = async (what: string, options: Partial<typeof fullBackup>): Promise<void> => {
      const backup = await createBackup(busy, target, { ...fullBackup, ...options });
      t.strictSame(await restoreAndList(saved, target, planBackup(backup, 'default')), await listEntries(raw), what);
      t.strictSame((await verifyBackup(target, backup.manifest, () => undefined)).problems, []);
      t.equal(await readFormat(target, backup.name), 6);
    };
    await check('full', {});
    const signal = AbortSignal.abort(new Error('interrupted'));
    await assertRejects(t, createBackup(busy, target, { ...fullBackup, signal }), { message: 'interrupted' });
    t.equal((await backupNames(target, true)).length, 1);
    await cluster.advance(61_000);
    await check('resumed, incremental and throttled', { incremental: true, bytesPerSecond: 10_000, keep: 1 });
    assertMatch(t, await raw.history.status(), { holds: 0, loggingShards: 0 }, 'the change log is off again');
  });
}

furtherTest(t, 'a throttled backup outlasts its views and its first hold', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const { raw } = await cluster.connect();
  // Each of these values fills a page.
  for (const key of ['b', 'c', 'd']) await raw.set(key, Buffer.alloc(4 * 1024 * 1024, key));
  let pages = 0;
  const slow = writingBetweenPages(saved, async () => {
    const value = String(++pages);
    await raw.write({ mutations: ['a', 'z'].map((key) => ({ type: 'set', key, value })) });
    if (pages > 4) throw new Error('the backup has restarted the shard');
    if (pages < 3) await cluster.advance(330_000);
  });
  const target = memoryTarget();
  const plan = planBackup(await createBackup(slow, target, fullBackup), 'default');
  t.ok((await restoreAndList(saved, target, plan)).join() === (await listEntries(raw)).join());
});

t.test('the backup of Redis and Deno KV data is a consistent snapshot', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const { connection } = cluster;
  await saved.admin.createKeyspace('redis', { hash: true, shards: 4, replicas: 1, wait: true });
  await saved.admin.createKeyspace('deno', { splitKeys: [Buffer.from('\x02m')], replicas: 1, wait: true });
  const openRedis = async (keyspace: string): Promise<Redis> => {
    const server = await serveRedis(cluster, 1, { cluster: { ...connection, keyspace } });
    const client = new Redis({ port: server.port, host: '127.0.0.1' });
    t.teardown(async () => {
      client.disconnect();
      await server.close();
    });
    return client;
  };
  const redis = await openRedis('redis');
  const deno = await openKv(connection);
  t.teardown(() => deno.close());
  const keys = ['a', 'b', 'c', 'z'];
  let round = 0;
  const write = async (): Promise<void> => {
    round++;
    await keys.reduce((all, key) => all.set(key, round).rpush(`list-${key}`, round), redis.multi()).exec();
    await keys.reduce((all, key) => all.set([key], round), deno.atomic()).commit();
  };
  await write();
  const lastRounds = new Map<string, number>();
  const busy = writingBetweenPages(saved, (keyspace) => write().then(() => lastRounds.set(keyspace, round)));
  const target = memoryTarget();
  const backup = await createBackup(busy, target, { ...fullBackup, keyspaces: ['redis', 'deno'] });
  for (const name of ['redis', 'deno']) {
    const options = { name: `${name}-copy`, ...plainRestore };
    await restoreKeyspace(saved, target, planBackup(backup, name), options);
  }
  const redisCopy = await openRedis('redis-copy');
  const denoCopy = await openKv({ ...connection, keyspace: 'deno-copy' });
  t.teardown(() => denoCopy.close());
  for (const key of keys) {
    t.equal(Number(await redisCopy.get(key)), lastRounds.get('redis'));
    t.equal(await redisCopy.llen(`list-${key}`), lastRounds.get('redis'));
    t.equal((await denoCopy.get([key])).value, lastRounds.get('deno'));
  }
});

t.test('a key counts as deleted if any later range deletion covers it, whatever the memory limit', async () => {
  const key = fc.uint8Array({ maxLength: 2, max: 3 }).map((bytes) => Buffer.from(bytes));
  const deletion = fc
    .record({ startKey: key, endKey: key, revision: fc.nat(9) })
    .filter(({ startKey, endKey }) => endKey.length === 0 || startKey.compare(endKey) < 0);
  const property = fc.property(
    fc.array(deletion),
    key,
    fc.nat(9),
    fc.nat(3_000),
    (deletions, one, revision, bytesMax) => {
      const expected = deletions.some(
        (range) => range.revision > revision && inRange(one, range.startKey, range.endKey),
      );
      for (let start: Buffer = Buffer.alloc(0); ;) {
        const deleted = new DeletedRanges(start, bytesMax);
        for (const range of deletions) deleted.add(range);
        if (inRange(one, start, deleted.endKey)) return deleted.covers(one, revision) === expected;
        start = deleted.endKey;
      }
    },
  );
  await fc.assert(property, { numRuns: rounds(1_000) });
});

t.test('a range deletion removes only the earlier mutations of its own write', async (t) => {
  const [a, b, c, row] = [Buffer.from('a'), Buffer.from('b'), Buffer.from('c'), Buffer.from('row')];
  const records = toRecords([
    { type: 'set', revision: 1, key: a, row },
    { type: 'set', revision: 1, key: c, row },
    { type: 'deleteRange', revision: 1, key: a, endKey: c },
    { type: 'set', revision: 1, key: b, row },
  ]);
  assertMatch(t, records, [
    { key: a, row: null },
    { key: c, row },
    { startKey: a, endKey: c },
    { key: b, row },
  ]);
});
