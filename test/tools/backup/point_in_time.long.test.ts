import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import type { NamedManifest } from '../../../src/tools/backup/manifest.js';
import { openLocation, openTarget } from '../../../src/tools/backup/open_target.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { findWindows, planBackup, planPointInTime, type RestorePlan } from '../../../src/tools/backup/restore_plan.js';
import { must } from '../../../src/base/assert.js';
import { forEachBounded } from '../../../src/client/core/bounded.js';
import { connect, type Key, SkerryError, type ShardInfo } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { parseRevision } from '../../../src/net/wire/row_codec.js';
import { runHosted } from '../cli/support/run_hosted.js';
import { type Ended, ended, runSkerry, startSkerry } from '../cli/support/run_skerry.js';
import { Pacer } from '../../cluster/pacer.js';
import {
  changeShard,
  clusterFor,
  eventually,
  leaderOf,
  metric,
  readKnob,
  shardId,
  storesOf,
} from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { connectBackupCluster, fullBackup, plainRestore, readAllManifests } from './support/backup_rig.js';
import { testDirectory } from '../../support/test_directory.js';
import { createRandom } from '../../support/random.js';
import { knownLeader } from '../../support/known_leader.js';

const random = createRandom();

/*
 * Runs transfers between accounts on real processes, while shards split and move and a store is killed.
 * Backups, points in time and snapshots must all show the constant total. SKERRY_CUTS scales the test.
 */

const cuts = readKnob('SKERRY_CUTS', 20, 1);
const accounts = 60;
const openingBalance = 100;
const total = accounts * openingBalance;
const accountKey = (account: number): Key => ['account', account];
const accountOf = (key: Key): number => Number((key as readonly unknown[])[1]);
const sum = (balances: readonly number[]): number => balances.reduce((a, b) => a + b, 0);

const cluster = await clusterFor(t, { stores: 4 });
const connection = { ...cluster.connection, timeoutMs: 120_000 };
const saved = await connectBackupCluster(t, connection);
const { admin } = saved;
const directory = testDirectory(t, { key: randomBytes(32).toString('hex') });
const [archive, encryptionKeyFile] = [join(directory, 'archive'), join(directory, 'key')];
const env = { SKERRY_PLACEMENT: cluster.placement, SKERRY_BACKUP_KEY_FILE: encryptionKeyFile, TZ: 'Asia/Tokyo' };
const skerry = (...args: string[]): Promise<Ended> => runHosted(['--timeout', '120000', ...args], { env });
/** Only a new process takes its time zone from TZ. */
const skerryInTokyo = (...args: string[]): Promise<Ended> => runSkerry(['--timeout', '120000', ...args], { env });

await admin.createKeyspace('bank', { splitKeys: [KeyCodec.whole.encode(accountKey(30))], wait: true });
const kv = await connect<number>({ ...connection, keyspace: 'bank' });
t.teardown(() => kv.close());
await Promise.all(Array.from({ length: accounts }, (_, account) => kv.set(accountKey(account), openingBalance)));
await kv.set('outside the prefix', 0);

/** All committed transfers. They give the exact balances at any revision. */
const transfers: { revision: number; from: number; to: number; amount: number }[] = [];
const backups: NamedManifest[] = [];
const backupTarget = openTarget(join(directory, 'backups'), {});

function balancesAt(revision: number): number[] {
  const balances = new Array<number>(accounts).fill(openingBalance);
  for (const { from, to, amount } of transfers.filter((transfer) => transfer.revision <= revision)) {
    balances[from] = must(balances[from], 'an account') - amount;
    balances[to] = must(balances[to], 'an account') + amount;
  }
  return balances;
}

async function transfer(): Promise<void> {
  const from = random.int(0, accounts - 1);
  const to = (from + random.int(1, accounts - 1)) % accounts;
  const amount = random.int(1, 49);
  const [source, destination] = await Promise.all([kv.get(accountKey(from)), kv.get(accountKey(to))]);
  const result = await kv
    .atomic()
    .check(source, destination)
    .set(source.key, must(source.value, 'a balance') - amount)
    .set(destination.key, must(destination.value, 'a balance') + amount)
    .commit();
  if (result.ok) transfers.push({ revision: must(parseRevision(result.revision), 'a revision'), from, to, amount });
}

function split(account: number): Promise<unknown> {
  const splitKey = KeyCodec.whole.encode(accountKey(account));
  const start = (shard: ShardInfo): Uint8Array => must(shard.route?.shard, 'a shard').startKey;
  const select = (shards: readonly ShardInfo[]): ShardInfo | undefined =>
    shards
      .filter((shard) => splitKey.compare(start(shard)) > 0)
      .sort((a, b) => Buffer.compare(start(a), start(b)))
      .at(-1);
  return changeShard(admin, 'bank', select, (shard) =>
    admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }),
  );
}

function move(): Promise<unknown> {
  const select = (shards: readonly ShardInfo[]): ShardInfo | undefined => shards[random.int(0, shards.length - 1)];
  return changeShard(admin, 'bank', select, (shard) => {
    const toStoreId = must(
      [1, 2, 3, 4].find((store) => !storesOf(shard).includes(store)),
      'a spare store',
    );
    return admin.moveReplica({ shardId: shardId(shard), fromStoreId: leaderOf(shard), toStoreId, wait: true });
  });
}

/** Kills the leader of the first account's shard. */
function killStore(): Promise<void> {
  const leader = knownLeader(kv.raw, KeyCodec.whole.encode(accountKey(0)));
  return must(cluster.stores.find(({ ready }) => ready.storeId === leader) ?? cluster.stores[0], 'a store').kill();
}

function restartStore(): Promise<void> {
  return must(
    cluster.stores.find(({ running }) => !running),
    'a killed store',
  ).start();
}

async function readBalances(keyspace: string): Promise<number[]> {
  const reader = await connect<number>({ ...connection, keyspace });
  const balances: number[] = [];
  for await (const { value } of reader.list({ prefix: ['account'] })) balances.push(value);
  await reader.close();
  return balances;
}

/** A snapshot does not survive the loss of its store, so it is then taken again. */
function readSnapshot(): Promise<{ revision: string; balances: number[] }> {
  return eventually('a snapshot', async () => {
    const snapshot = await kv.snapshot();
    try {
      const balances: number[] = [];
      for await (const { value } of snapshot.list({ prefix: ['account'] })) balances.push(value);
      return { revision: snapshot.revision, balances };
    } catch (error) {
      if (error instanceof SkerryError && error.details['reason'] === 'SNAPSHOT_LOST') return null;
      throw error;
    } finally {
      await snapshot.close();
    }
  });
}

let restores = 0;
async function checkRestore(t: Test, target: BackupTarget, plan: RestorePlan, what: string): Promise<void> {
  const name = `restored${++restores}`;
  await restoreKeyspace(saved, target, plan, { name, ...plainRestore });
  const balances = await readBalances(name);
  t.equal(sum(balances), total, what);
  t.strictSame(balances, balancesAt(plan.revision), 'every balance is that of the revision');
  await admin.dropKeyspace(name);
}

t.test('snapshots and the change feed are correct while the cluster changes', async (t) => {
  assertMatch(t, await skerry('keyspace', 'history', 'set', 'bank', '--retain', '1h'), { code: 0 });
  const archiver = startSkerry(['backup', 'create', '--to', archive, '--continuous', '--archive-interval', '1000'], {
    env,
  });
  t.teardown(() => void archiver.kill('SIGKILL'));
  const archiverEnded = ended(archiver);
  const archiveLag = async (): Promise<number | null> => {
    const address = must(cluster.placements[0]?.ready.metrics, 'the metrics address');
    return (await metric(address, 'skerry_placement_archive_lag_seconds')).get(`{destination="${archive}"}`) ?? null;
  };
  await eventually('the archive has started', async () => {
    if (archiver.exitCode !== null) throw new Error((await archiverEnded).stderr);
    return archiveLag();
  });

  const stopping = new AbortController();
  t.teardown(() => stopping.abort());
  const copy = new Map<number, number>();
  const following = (async () => {
    for await (const { changes } of kv.changes({ prefix: ['account'] }, { snapshot: true })) {
      for (const change of changes) {
        if (change.type !== 'set') throw new Error(`the feed has an unexpected ${change.type}`);
        if (accountOf(change.key) === accounts) return;
        copy.set(accountOf(change.key), change.entry.value);
      }
    }
  })();
  // Backups and snapshots are taken at full load, so that they meet transactions in progress.
  const pacer = new Pacer(400);
  const underFullLoad = <T>(take: () => Promise<T>): Promise<T> => pacer.burst(sleep(random.int(0, 99)).then(take));
  const writers = Array.from({ length: 4 }, async () => {
    while (!stopping.signal.aborted) {
      await Promise.all([transfer(), sleep(20)]);
      await pacer.pause();
    }
  });
  const snapshots: { revision: string; balances: number[] }[] = [];
  const cutUntil = async (count: number): Promise<void> => {
    while (backups.length < count) {
      const options = { ...fullBackup, incremental: backups.length % 2 === 1, bytesPerSecond: 10_000 };
      const [backup, snapshot] = await Promise.all([
        underFullLoad(() => createBackup(saved, backupTarget, options)),
        underFullLoad(readSnapshot),
      ]);
      backups.push(backup);
      snapshots.push(snapshot);
    }
  };
  // Each fault begins together with its share of the backups and snapshots.
  const faults = [() => split(10), move, () => split(45), killStore, restartStore, () => split(20), move];
  const cutting = (async () => {
    await cutUntil(1);
    for (const [at, fault] of faults.entries()) {
      await Promise.all([fault(), cutUntil(Math.ceil(((at + 1) * cuts) / faults.length))]);
    }
  })();
  await Promise.race([cutting, following, ...writers]);
  stopping.abort();
  await Promise.all(writers);
  t.ok(transfers.length > cuts, `${transfers.length} transfers`);
  for (const { revision, balances } of snapshots) {
    t.equal(sum(balances), total, `the snapshot at ${revision}`);
    t.strictSame(balances, balancesAt(must(parseRevision(revision), 'a revision')));
  }
  archiver.kill('SIGTERM');
  assertMatch(t, await archiverEnded, { code: 0, stderr: /archiving the changes of bank/ });
  const final = await readBalances('bank');
  // This key tells the feed's consumer that it has seen all transfers.
  await kv.set(accountKey(accounts), 0);
  await following;
  t.strictSame(
    final.map((_, account) => copy.get(account)),
    final,
    'the copy from the feed equals the keyspace',
  );
  t.strictSame(final, balancesAt(Infinity));
});

t.test('every backup restores to one revision', async (t) => {
  t.equal(backups.length, cuts);
  await forEachBounded(backups, 2, (backup) => checkRestore(t, backupTarget, planBackup(backup, 'bank'), backup.name));
});

const times: number[] = [];
t.test('random points in time restore to their revisions', async (t) => {
  const target = await openLocation(archive, {}, { encryptionKeyFile });
  const bases = await readAllManifests(target);
  const { first, last } = must((await findWindows(target, bases))[0], 'a window');
  while (times.length < cuts) times.push(random.int(first.timeMs + 1, last.timeMs - 1));
  await forEachBounded(times, 2, async (timeMs) => {
    const plan = await planPointInTime(target, bases, 'bank', { timeMs }, String);
    t.equal(plan.revision, timeMs * 1000);
    await checkRestore(t, target, plan, `the state at ${new Date(timeMs).toISOString()}`);
  });
});

t.test('the command restores a local time for a prefix, and explains other times', async (t) => {
  const timeMs = must(times[0], 'a time');
  const tokyoTime = new Date(timeMs + 9 * 3_600_000).toISOString().slice(0, -1).replace('T', ' ');
  const restore = (...args: string[]): Promise<Ended> => skerryInTokyo('backup', 'restore', '--from', archive, ...args);
  const restored = await restore('--at', tokyoTime, '--as', 'before', '--prefix', '["account"]');
  const understood = new RegExp(`understood --at as ${tokyoTime} \\+09:00 \\(Asia/Tokyo\\)`);
  assertMatch(t, restored, { code: 0, stderr: understood });
  t.match(restored.stderr, new RegExp(`restored ${accounts} entries to before`));
  t.strictSame(await readBalances('before'), balancesAt(timeMs * 1000));
  assertMatch(t, await restore('--at', 'latest', '--as', 'latest'), { code: 0 });
  t.strictSame(await readBalances('latest'), balancesAt(Infinity));
  assertMatch(t, await restore('--at', '2 days ago', '--as', 'x'), { code: 3, stderr: /available from .*\+09:00 to / });
  const listed = await skerryInTokyo('backup', 'list', '--from', archive);
  t.match(listed.stdout.toString(), /TIME +REVISION.*\n.* \+09:00 +[0-9a-f]{20} +yes/);
  t.match(listed.stderr, /bank can be restored to any time from/);
  assertMatch(t, await skerry('backup', 'verify', '--from', archive), { code: 0, stderr: /archive segments/ });
});
