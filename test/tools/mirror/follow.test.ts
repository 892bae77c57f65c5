import t from 'tap';
import { SkerryError } from '../../../src/client/index.js';
import { mirrorReportPrefix, readMirrorReport } from '../../../src/model/mirror_report.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { takeoverMs } from '../../../src/tools/mirror/limits.js';
import { forcePromotion, switchOver } from '../../../src/tools/mirror/promote.js';
import { resetStandby } from '../../../src/tools/mirror/standby.js';
import { eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { fullBackup, memoryTarget } from '../backup/support/backup_rig.js';
import { logged, Pair, sets, startSites, type Tamper, withReason } from './support/mirror_rig.js';
import { furtherTest } from '../../support/rounds.js';

const sites = await startSites(t);
const [source, standby] = sites;
const readOnly = { code: 'FAILED_PRECONDITION', ...withReason('KEYSPACE_READ_ONLY') };

for (const [kind, shape] of [
  ['an ordered', { splitKeys: ['h', 'p'] }],
  ['a hash', { shards: 3 }],
] as const) {
  t.test(`copies ${kind} keyspace, and then follows every kind of write`, async (t) => {
    const pair = await Pair.create(t, sites, shape);
    const { raw } = await pair.connect(source);
    await raw.batchWrite([...sets('{a}', 5), ...sets('k', 5), ...sets('z', 5)]);
    await raw.set('expiring', 'v', { expireInMs: 600_000, tag: 17 });
    const mirror = pair.start();
    await pair.caughtUp();
    t.strictSame(await pair.entries(standby), await pair.entries(source));
    t.equal((await pair.state()).shards, 3, "the standby has the source's shards");
    await raw.write({ mutations: [...sets('b', 3), ...sets('y', 3), { type: 'delete', key: 'k1' }] });
    await raw.write({ mutations: [{ type: 'fold', key: 'counter', by: 'sum', operand: 3n }] });
    await raw.write({ mutations: [{ type: 'touch', key: 'expiring', expireInMs: 900_000 }] });
    await pair.with(source, async (client) => {
      await client.set('{a}old', 'opens the session');
      // The deletion does not wait for an urgent write, so the two share a frame and a Raft entry.
      const written = client.writeUrgently({ mutations: [{ type: 'set', key: '{a}new', value: 'v' }] });
      await Promise.all([written, client.deleteRange({ prefix: '{a}' })]);
    });
    const revision = await raw.set('{a}2', 'after the range');
    await pair.caughtUp();
    t.strictSame(await pair.entries(standby), await pair.entries(source));
    const entry = await pair.with(standby, (client) => client.getEntry('{a}2'));
    t.ok((entry?.revision ?? 0) > revision, "an entry's revision is above the source's");
    await mirror.stop();
  });
}

t.test('a standby serves every kind of read, and rejects every kind of write', async (t) => {
  const pair = await Pair.create(t, sites);
  await (await pair.connect(source)).raw.batchWrite([...sets('a', 1), ...sets('z', 1)]);
  await pair.sync();
  const kv = await pair.connect(standby);
  const { raw } = kv;
  t.strictSame((await raw.batchGet(['a0', 'z0'])).map(String), ['v', 'v']);
  const read = await raw.transaction(async (tx) => [await tx.getEntry('a0'), await tx.getEntry('z0')].length);
  t.equal(read.value, 2);
  const locked = await raw.transaction(async (tx) => [await tx.getEntry('a0'), await tx.count({ prefix: 'z' })]);
  t.equal(locked.value[1], 1, 'a transaction can take read locks');
  for (const write of [
    () => raw.set('a0', 'w'),
    () => Promise.all([raw.set('a0', 'w'), raw.set('a0', 'x'), raw.set('a0', 'y')]),
    () => raw.delete('a0'),
    () => raw.deleteRange({ prefix: 'a' }),
    () => raw.compareAndSwap('a0', 'v', 'w'),
    () => raw.write({ mutations: [{ type: 'touch', key: 'a0', expireInMs: 1_000 }] }),
    () => raw.write({ mutations: [...sets('b', 1), ...sets('y', 1)] }),
    () => kv.lock('lock'),
    () => kv.queue('jobs').enqueue('job'),
  ]) {
    await assertRejects(t, write(), readOnly);
  }
  t.strictSame(await pair.entries(standby), await pair.entries(source));
});

furtherTest(t, 'a copy hides the standby, and continues where it was interrupted', async (t) => {
  const pair = await Pair.create(t, sites);
  const { raw } = await pair.connect(source);
  await raw.batchWrite([...sets('a', 3), ...sets('k', 3), ...sets('z', 3)]);
  await pair.sync();
  const kv = await pair.connect(standby);
  await kv.raw.history.setRetention(60_000);
  const after = await kv.raw.history.closeRevision();
  const watch = kv.raw.watch({ prefix: 'a' });
  await watch.next();
  await resetStandby(pair.options(), () => undefined);
  const incomplete = withReason('STANDBY_INCOMPLETE');
  await assertRejects(t, watch.next(), incomplete, 'an open watch ends');
  const crash = (): never => {
    throw new Error('killed');
  };
  await assertRejects(t, pair.start({ progress: crash }).ended, /killed/);
  for (const read of [
    () => kv.raw.get('a0'),
    () => kv.raw.get('a0', { consistency: 'stale' }),
    () => kv.raw.get('a0', { maxStaleness: 5_000 }),
    () => kv.raw.scan().next(),
    () => kv.snapshot(),
    () => kv.raw.history.changes({ after }).next(),
    () => kv.raw.write({ checks: [{ key: 'k0', revision: 0 }] }),
    () => kv.raw.set('a0', 'w'),
  ]) {
    await assertRejects(t, read(), {
      code: 'FAILED_PRECONDITION',
      details: { reason: /STANDBY_INCOMPLETE|CURSOR_EXPIRED/ },
    });
  }
  await assertRejects(t, forcePromotion(pair.options()), withReason('COPY_INCOMPLETE'));
  const backup = createBackup(standby.saved, memoryTarget(), { ...fullBackup, keyspaces: [pair.name] });
  await assertRejects(t, backup, { code: 'NOT_FOUND', message: /is being restored or copied/ });
  await raw.write({ mutations: [{ type: 'delete', key: 'a1' }, { type: 'delete', key: 'z1' }, ...sets('b', 1)] });
  await pair.advance(takeoverMs);
  let copied = 0;
  const mirror = pair.start({ progress: (entries) => (copied += entries) });
  await pair.caughtUp();
  t.equal(copied, 6, 'the first page is not copied again');
  t.strictSame(await pair.entries(standby), await pair.entries(source));
  await assertRejects(
    t,
    kv.raw.history.changes({ after }).next(),
    withReason('CURSOR_EXPIRED'),
    'no feed replays the copy',
  );
  await eventually('the hold is released', async () => ((await raw.history.status()).holds === 0 ? true : null));
  await mirror.stop();
});

furtherTest(t, 'a write whose response is lost is neither skipped nor repeated over later ones', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const { raw } = await pair.connect(source);
  let writes = 0;
  const loseResponses: Tamper = (client) => {
    const write = client.mirror.write.bind(client.mirror);
    client.mirror.write = async (request, options) => {
      if (request.mutations.length === 0 || ++writes > 2) return write(request, options);
      if (writes === 1) await write(request, options);
      throw new SkerryError('UNDETERMINED', 'the connection was lost');
    };
  };
  const mirror = pair.start({}, loseResponses);
  for (const prefix of ['a', 'b', 'c']) {
    await raw.write({ mutations: [...sets(prefix, 1), ...sets(`z${prefix}`, 1)] });
    await pair.caughtUp();
    t.strictSame(await pair.entries(standby), await pair.entries(source));
  }
  t.equal(writes, 4, 'only the write that was not applied is sent again');
  await mirror.stop();
});

furtherTest(t, 'a second mirror waits, and takes over when the first one stops', async (t) => {
  const pair = await Pair.create(t, sites);
  const first = pair.start();
  await pair.caughtUp();
  const { claim } = await pair.state();
  const second = pair.start();
  await logged(second, /takes over if it stops/);
  await pair.advance(2 * takeoverMs);
  t.strictSame((await pair.state()).claim, claim, 'the first one keeps its claim');
  await first.stop();
  await (await pair.connect(source)).raw.set('a', 'v');
  await pair.caughtUp();
  t.strictSame(await pair.entries(standby), ['a=v 0 0']);
  await second.stop();
});

t.test('entries expire at the standby, and come back if the source has renewed them', async (t) => {
  const pair = await Pair.create(t, sites);
  const { raw } = await pair.connect(source);
  for (const key of ['ends', 'renewed']) await raw.set(key, 'v', { expireInMs: 20_000 });
  await pair.sync();
  await raw.write({ mutations: [{ type: 'touch', key: 'renewed', expireInMs: null }] });
  await raw.set('short', 'v', { expireInMs: 1_000 });
  await pair.advance(25_000);
  t.strictSame(await pair.entries(standby), []);
  await pair.sync();
  t.strictSame(await pair.entries(standby), ['renewed=v 0 0']);
});

furtherTest(t, 'an idle source shows no lag, and a stopped mirror does', async (t) => {
  const pair = await Pair.create(t, sites);
  const mirror = pair.start();
  await pair.caughtUp();
  const laterMs = source.cluster.now() + 2_000;
  await pair.advance(2_000);
  await eventually('the report has advanced', async () => {
    const entry = await standby.saved.meta.get(mirrorReportPrefix + pair.name);
    return (readMirrorReport(entry?.value ?? Buffer.alloc(0))?.completeAtMs ?? 0) >= laterMs ? true : null;
  });
  const warnings = async (): Promise<string[]> =>
    (await standby.saved.admin.clusterStatus()).warnings
      .map(({ problem }) => problem)
      .filter((text) => text.includes(`${pair.name} `));
  t.strictSame(await warnings(), []);
  await mirror.stop();
  await pair.advance(70_000);
  assertMatch(t, await warnings(), [/is \d+ s behind its source/]);
});

// https://github.com/etcd-io/etcd/issues/7356
furtherTest(
  t,
  'a standby at its quota keeps whole transactions, and catches up when the quota is lifted',
  async (t) => {
    const pair = await Pair.create(t, sites);
    const { raw } = await pair.connect(source);
    await raw.set('large', 'x'.repeat(5_000));
    await pair.sync();
    const before = await pair.entries(standby);
    await standby.saved.admin.setKeyspaceLimits(pair.name, { storageBytes: 1_000 });
    await pair.advance(5_000);
    await raw.write({ mutations: [{ type: 'set', key: 'large', value: 'y'.repeat(4_000) }, ...sets('z', 2)] });

    const mirror = pair.start();
    await logged(mirror, /will continue: .*quota/);
    await mirror.stop();
    await assertRejects(t, switchOver(pair.options()), { code: 'QUOTA_EXCEEDED' });
    await t.resolves(raw.set('later', 'v'), 'the failed switchover has not frozen the source');
    t.strictSame(await pair.entries(standby), before);

    await standby.saved.admin.setKeyspaceLimits(pair.name, { storageBytes: 0 });
    await pair.advance(takeoverMs);
    await pair.sync();
    t.strictSame(await pair.entries(standby), await pair.entries(source));
  },
);
