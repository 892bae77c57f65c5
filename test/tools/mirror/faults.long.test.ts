import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import { requestTimeoutMs } from '../../../src/tools/mirror/limits.js';
import { forcePromotion, switchOver } from '../../../src/tools/mirror/promote.js';
import { resetStandby } from '../../../src/tools/mirror/standby.js';
import { classifyLineage } from '../../../src/tools/mirror/statements.js';
import { eventually, retryUntilDone } from '../../cluster/support.js';
import { assertRejects } from '../../support/assertions.js';
import { clusterFor } from '../backup/support/backup_rig.js';
import { logged, Pair, retainMs, sets, startSites, withReason } from './support/mirror_rig.js';

async function listShardIds(admin: AdminClient, keyspace: string): Promise<number[]> {
  const ids: number[] = [];
  for await (const { route } of admin.listShards(keyspace)) ids.push(must(route?.shard, 'a shard').shardId);
  return ids;
}

t.test('the standby stays whole and read-only while the shards of both sides split and merge', async (t) => {
  const sites = await startSites(t);
  const [source, standby] = sites;
  const pair = await Pair.create(t, sites, {});
  const { raw } = await pair.connect(source);
  const keys = ['a', 'k', 'z'];
  let round = 0;
  const check = async (): Promise<void> => {
    const value = String(++round);
    await raw.write({ mutations: keys.map((key) => ({ type: 'set', key, value })) });
    await pair.caughtUp();
    t.strictSame(await pair.entries(standby), await pair.entries(source));
    for (const key of keys) {
      await assertRejects(
        t,
        pair.with(standby, (client) => client.set(key, 'own')),
        withReason('KEYSPACE_READ_ONLY'),
      );
    }
  };
  const mirror = pair.start();
  await check();
  for (const [{ saved }, splitKey] of [
    [standby, 'f'],
    [source, 'h'],
    [standby, 'p'],
  ] as const) {
    const shardId = must((await listShardIds(saved.admin, pair.name)).at(-1), 'a shard');
    await Promise.all([
      retryUntilDone('a split', () => saved.admin.splitShard({ shardId, splitKey, wait: true })),
      check(),
    ]);
    await check();
  }
  for (const { saved } of [standby, source, standby]) {
    const [shardId = 0, targetShardId = 0] = await listShardIds(saved.admin, pair.name);
    await Promise.all([
      retryUntilDone('a merge', () => saved.admin.mergeShards({ shardId, targetShardId, wait: true })),
      check(),
    ]);
    await check();
  }
  t.equal((await pair.state()).shards, 1);
  await mirror.stop();
  t.equal(mirror.logs.filter((text) => text.startsWith('copying')).length, 1);
});

t.test('a mirror reports a partition from either cluster, and continues after it', async (t) => {
  const sites = await startSites(t);
  const [source, standby] = sites;
  const pair = await Pair.create(t, sites);
  const { raw } = await pair.connect(source);
  const mirror = pair.start();
  await pair.caughtUp();
  source.cluster.partition(['clients'], [1, 'placement']);
  await pair.advance(2 * requestTimeoutMs);
  await logged(mirror, /was interrupted and will continue: at the source: /);
  const { warnings } = await standby.saved.admin.clusterStatus();
  t.ok(warnings.some(({ problem }) => problem.includes('does not follow its source: at the source: ')));
  source.cluster.heal();
  await pair.advance(10_000);
  standby.cluster.partition(['clients'], [1, 'placement']);
  await raw.write({ mutations: [...sets('a', 2), ...sets('z', 2)] });
  await pair.advance(300_000);
  await logged(mirror, /was interrupted and will continue: (?!at the source)/);
  standby.cluster.heal();
  await pair.advance(10_000);
  await pair.caughtUp();
  t.strictSame(await pair.entries(standby), await pair.entries(source));
  await mirror.stop();
});

t.test('failing back before the reverse mirror has ever run keeps the writes of the meantime', async (t) => {
  const sites = await startSites(t);
  const pair = await Pair.create(t, sites);
  await pair.sync();
  await switchOver(pair.options());
  await pair.with(pair.standby, (client) => client.set('a', 'meantime'));
  await switchOver(pair.reversed.options());
  t.strictSame(await pair.entries(pair.source), ['a=meantime 0 0']);
});

t.test('a standby that went through an unsafe recovery is not trusted', async (t) => {
  const sites = [await clusterFor(t), await clusterFor(t, { stores: 3 })] as const;
  const { cluster, saved } = sites[1];
  const pair = await Pair.create(t, sites, {});
  await pair.with(pair.source, (client) => client.set('a', 'v'));
  const mirror = pair.start({ replicas: 3 });
  await pair.caughtUp();
  await mirror.stop();
  const dead = cluster.stores.slice(1);
  for (const store of dead) await store.kill();
  await pair.advance(120_000);
  const deadIds = dead.map(({ id }) => id);
  const plan = await saved.admin.planRecovery(deadIds);
  await saved.admin.applyRecovery(deadIds, plan.planId, plan.confirmation, { wait: true });
  await assertRejects(t, pair.start().ended, withReason('STANDBY_DAMAGED'));
  await assertRejects(t, switchOver(pair.options()), withReason('STANDBY_DAMAGED'));
  t.equal((await forcePromotion(pair.options())).isDamaged, true, 'a forced promotion says so');
});

t.test('the standby of a standby is copied again by itself after a reset of its source', async (t) => {
  const [first, second] = await startSites(t);
  const upper = await Pair.create(t, [first, second]);
  const lower = new Pair(t, second, await clusterFor(t), upper.name);
  await upper.sync();
  await upper.with(second, (client) => client.history.setRetention(retainMs));
  await lower.sync();
  await upper.with(first, (client) => client.set('a', 'v'));
  await resetStandby(upper.options(), () => undefined);
  await upper.sync();
  await assertRejects(t, lower.start().ended, withReason('CURSOR_EXPIRED'));
  const mirror = lower.start({ recopy: true });
  await Promise.race([mirror.ended, lower.caughtUp()]);
  t.strictSame(await lower.entries(lower.standby), ['a=v 0 0']);
  await mirror.stop();
});

for (const isLate of [false, true]) {
  const when = isLate ? 'even after the retention' : 'while the mirror was stopped';
  t.test(`a new copy needs a reset after an unsafe recovery at the source, ${when}`, async (t) => {
    const [source, standby] = [await clusterFor(t, { stores: 3 }), await clusterFor(t)];
    const { admin } = source.saved;
    const pair = new Pair(t, source, standby, 'recovered');
    const setRetention = (ms: number) => pair.with(source, (client) => client.history.setRetention(ms));
    await admin.createKeyspace(pair.name, { replicas: 3, wait: true });
    await setRetention(retainMs);
    const [survivor, ...dead] = source.cluster.stores;
    await survivor?.kill();
    await pair.with(source, (client) => client.set('lost', 'v'));
    await pair.sync();
    for (const store of dead) await store.kill();
    await survivor?.start();
    await pair.advance(120_000);
    const deadIds = dead.map(({ id }) => id);
    const plan = await admin.planRecovery(deadIds);
    await admin.applyRecovery(deadIds, plan.planId, plan.confirmation, { wait: true });
    t.strictSame(await pair.entries(source), []);
    const expireCursor = async (): Promise<void> => {
      const revision = await pair.with(source, (client) => client.history.closeRevision());
      await setRetention(1_000);
      await eventually('the log is trimmed', async () => {
        await pair.with(source, (client) => client.set('new', 'v'));
        await pair.advance(1_000);
        return ((await pair.state(source)).availableAfter ?? 0) > revision ? true : null;
      });
      await setRetention(retainMs);
    };
    if (isLate) await expireCursor();

    const stopAfterCopy = (text: string): void => {
      if (text.startsWith('following')) void mirror.stop();
    };
    const mirror = pair.start({ recopy: true, log: stopAfterCopy });
    const refused = { message: /shard recovery.*skerry mirror reset/, ...withReason('FORKED') };
    await assertRejects(t, mirror.ended, refused);
    t.strictSame(await pair.entries(standby), ['lost=v 0 0']);
    t.equal(classifyLineage((await pair.state()).record), 'forked');

    await resetStandby(pair.options(), () => undefined);
    await pair.sync();
    await expireCursor();
    const next = pair.start({ recopy: true });
    await Promise.race([next.ended, pair.caughtUp()]);
    t.strictSame(await pair.entries(standby), ['new=v 0 0'], 'an earlier recovery does not prevent a new copy');
    await next.stop();
  });
}
