import t from 'tap';
import type { Runtime } from '../../../src/base/runtime.js';
import { MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { KeyspaceClaim } from '../../../src/tools/mirror/claim.js';
import { idlePollMs } from '../../../src/tools/mirror/limits.js';
import { forcePromotion, rehearseSwitchover, switchOver } from '../../../src/tools/mirror/promote.js';
import { inspect, resetStandby } from '../../../src/tools/mirror/standby.js';
import { classifyDataLoss, classifyLineage, describePromotion } from '../../../src/tools/mirror/statements.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { logged, Pair, retainMs, startSites, type Tamper, withReason } from './support/mirror_rig.js';

const sites = await startSites(t);
const [source, standby] = sites;
const confirmed = (): void => undefined;

t.test('a keyspace is not its own standby, but another one of its cluster can be', async (t) => {
  const pair = await Pair.create(t, [source, source]);
  await assertRejects(t, pair.start().ended, withReason('SAME_KEYSPACE'));
  await assertRejects(t, resetStandby(pair.options(), confirmed), withReason('SAME_KEYSPACE'));
  await assertRejects(t, switchOver(pair.options()), withReason('SAME_KEYSPACE'));
  await (await pair.connect(source)).raw.set('a', 'v');
  const mirror = pair.start({ name: 'sibling' });
  await logged(mirror, /following/);
  t.strictSame(await new Pair(t, source, source, 'sibling').entries(source), ['a=v 0 0']);
  await mirror.stop();
});

t.test('swapped arguments change nothing, even if the source is empty', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const swapped = pair.reversed;
  await assertRejects(t, swapped.start().ended, withReason('SWAPPED'));
  await assertRejects(t, resetStandby(swapped.options(), confirmed), withReason('SWAPPED'));
  await assertRejects(t, switchOver(swapped.options()), withReason('SWAPPED'));
  await assertRejects(t, forcePromotion(swapped.options()), withReason('NOT_A_STANDBY'));
  assertMatch(t, await pair.state(source), { claim: undefined, record: undefined });
});

t.test('a keyspace with entries becomes a standby only by a confirmed reset', async (t) => {
  const pair = await Pair.create(t, sites);
  await Pair.create(t, [standby, source], {}, pair.name);
  await (await pair.connect(source)).raw.set('a', 'source');
  const { raw } = await pair.connect(standby);
  await raw.set('b', 'own');
  await assertRejects(t, pair.start({ recopy: true }).ended, withReason('NOT_EMPTY'));
  const decline = (): never => {
    throw new Error('not confirmed');
  };
  await assertRejects(t, resetStandby(pair.options(), decline), /not confirmed/);
  assertMatch(t, await pair.state(), { claim: undefined });
  await resetStandby(pair.options(), confirmed);
  await pair.sync();
  t.strictSame(await pair.entries(standby), ['a=source 0 0']);
});

t.test('a write that arrives while an empty keyspace is adopted is kept', async (t) => {
  const pair = await Pair.create(t, sites);
  await Pair.create(t, [standby, source], {}, pair.name);
  const { raw } = await pair.connect(standby);
  const writeFirst: Tamper = ({ mirror }) => {
    const command = mirror.command.bind(mirror);
    mirror.command = async (change, ...rest) => {
      if (change.record?.role === MirrorRole.ADOPTING) await raw.set('late', 'v');
      return command(change, ...rest);
    };
  };
  await assertRejects(t, pair.start({}, writeFirst).ended, withReason('NOT_EMPTY'));
  await raw.set('later', 'v');
  t.strictSame(await pair.entries(standby), ['late=v 0 0', 'later=v 0 0']);
});

t.test('a source without history and a standby of another kind are rejected', async (t) => {
  const plain = new Pair(t, source, standby, 'plain');
  await source.saved.admin.createKeyspace('plain', { replicas: 1, wait: true });
  await assertRejects(t, plain.start().ended, { message: /skerry keyspace history set plain/ });
  await assertRejects(t, plain.state(), { code: 'KEYSPACE_NOT_FOUND' }, 'no standby was created');
  const pair = await Pair.create(t, sites);
  await standby.saved.admin.createKeyspace(pair.name, { replicas: 1, shards: 2, wait: true });
  await assertRejects(t, pair.start().ended, withReason('PARTITIONING_DIFFERS'));
  const missing = new Pair(t, source, standby, 'missing');
  await assertRejects(t, missing.start().ended, { code: 'KEYSPACE_NOT_FOUND', message: /^at the source: / });
});

t.test('the standby outlives a source that is dropped and created again', async (t) => {
  const pair = await Pair.create(t, sites);
  await (await pair.connect(source)).raw.set('a', 'old');
  const mirror = pair.start({ recopy: true });
  await pair.caughtUp();
  await source.saved.admin.dropKeyspace(pair.name);
  await assertRejects(t, mirror.ended, withReason('SOURCE_DROPPED'));
  await assertRejects(t, pair.start().ended, withReason('SOURCE_DROPPED'), 'a supervisor does not restart it');
  const elsewhere = pair.start({ findSourceClusterId: () => Promise.resolve(1) });
  await assertRejects(t, elsewhere.ended, { code: 'KEYSPACE_NOT_FOUND' }, 'another cluster proves no drop');
  await Pair.create(t, sites, {}, pair.name);
  const { warnings } = await standby.saved.admin.clusterStatus();
  t.ok(warnings.some(({ problem }) => problem.includes(`${pair.name} does not follow its source`)));
  const recreated = { message: /was dropped and created again/, ...withReason('OTHER_SOURCE') };
  await assertRejects(t, pair.start({ recopy: true }).ended, recreated);
  await assertRejects(t, switchOver(pair.options()), recreated);
  await forcePromotion(pair.options());
  t.strictSame(await pair.entries(standby), ['a=old 0 0']);
});

t.test(
  'a mirror that keeps running outlasts a dropped source and a promotion, and resumes after a reset',
  async (t) => {
    const pair = await Pair.create(t, sites);
    const { cluster } = pair.options();
    const after: Runtime['after'] = (delayMs, run) => cluster.runtime.after(delayMs === idlePollMs ? 50 : delayMs, run);
    const runtime = new Proxy(cluster.runtime, {
      get: (real, name): unknown => {
        const member: unknown = name === 'after' ? after : Reflect.get(real, name);
        return typeof member === 'function' ? member.bind(real) : member;
      },
    });
    const mirror = pair.start({ keepRunning: true, cluster: { ...cluster, runtime } });
    const isIdle = (cause: string) => Promise.race([logged(mirror, new RegExp(`${cause}.* is idle`)), mirror.ended]);
    await pair.caughtUp();
    await source.saved.admin.dropKeyspace(pair.name);
    t.match(await isIdle('was dropped'), /remove this mirror/);
    await forcePromotion(pair.options());
    t.match(await isIdle('was promoted'), /remove this mirror/);
    await Pair.create(t, sites, {}, pair.name);
    await (await pair.connect(source)).raw.set('a', 'new');
    await resetStandby(pair.options(), confirmed);
    await Promise.race([pair.caughtUp(), mirror.ended]);
    t.strictSame(await pair.entries(standby), ['a=new 0 0']);
    await t.resolves(mirror.stop());
  },
);

t.test('a mirror ends if its standby is dropped', async (t) => {
  const pair = await Pair.create(t, sites);
  const mirror = pair.start();
  await pair.caughtUp();
  await standby.saved.admin.dropKeyspace(pair.name);
  await assertRejects(t, mirror.ended, { code: 'KEYSPACE_NOT_FOUND' });
  const { warnings } = await standby.saved.admin.clusterStatus();
  t.notOk(
    warnings.some(({ problem }) => problem.includes(`${pair.name} `)),
    'its report no longer counts',
  );
});

t.test('a cursor that the history no longer reaches is reported, and copied again only on request', async (t) => {
  const pair = await Pair.create(t, sites);
  const { raw } = await pair.connect(source);
  await raw.set('a', 'old');
  await pair.sync();
  await raw.history.setRetention(0);
  await raw.write({
    mutations: [
      { type: 'delete', key: 'a' },
      { type: 'set', key: 'b', value: 'new' },
    ],
  });
  await raw.history.setRetention(retainMs);
  const expired = { message: /skerry mirror reset/, ...withReason('CURSOR_EXPIRED') };
  await assertRejects(t, pair.start().ended, expired);
  await assertRejects(t, switchOver(pair.options()), expired);
  t.strictSame(await pair.entries(standby), ['a=old 0 0']);
  await raw.set('c', 'the source was not frozen');
  const mirror = pair.start({ recopy: true });
  await pair.caughtUp();
  t.strictSame(await pair.entries(standby), await pair.entries(source));
  await mirror.stop();
});

t.test('a standby without a lineage continues, and its switchover claims no proof', async (t) => {
  const pair = await Pair.create(t, sites);
  const { raw } = await pair.connect(source);
  await raw.set('a', 'v');
  await pair.sync();
  t.equal(classifyLineage((await pair.state()).record), 'verified');
  await pair.with(standby, async (client) => {
    const claim = await KeyspaceClaim.take(client, await inspect(client));
    await claim.publish({ lineage: undefined });
    await claim.release();
  });
  await raw.set('z', 'v');
  await pair.sync();
  const before = await pair.state();
  assertMatch(t, await rehearseSwitchover(pair.options()), { claim: before.claim }, 'a dry run takes no claim');
  const promotion = await switchOver(pair.options());
  t.equal(classifyDataLoss(promotion), 'unknown');
  t.equal(classifyDataLoss({ ...promotion, isLossless: false }), 'possible');
  const text = describePromotion(promotion, pair.name).join('\n');
  t.match(text, /unknown whether the source ever went back/);
  t.notMatch(text, /no write was lost/);
  t.strictSame(await pair.entries(standby), ['a=v 0 0', 'z=v 0 0']);
});

t.test('a log that was split is no fork', async (t) => {
  const pair = await Pair.create(t, sites, {});
  const { raw } = await pair.connect(source);
  await raw.write({ mutations: ['a', 'n', 'z'].map((key) => ({ type: 'set', key, value: 'v' })) });
  await pair.sync();
  await raw.deleteRange({ start: 'b', end: 'y' });
  await pair.sync();
  const shardId = await pair.with(source, (client) => Promise.resolve(client.shardOf(Buffer.from('m'))));
  await source.saved.admin.splitShard({ shardId, splitKey: 'm', wait: true });
  await pair.sync();
  t.equal(classifyLineage(await switchOver(pair.options())), 'verified');
});
