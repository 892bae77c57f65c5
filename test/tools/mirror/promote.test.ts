import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { hasReason, wholeKeyspace } from '../../../src/client/core/history/history_calls.js';
import type { Kv } from '../../../src/client/index.js';
import { mirrorReportPrefix } from '../../../src/model/mirror_report.js';
import { type MirrorRecord, MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { KeyspaceClaim } from '../../../src/tools/mirror/claim.js';
import { takeoverMs } from '../../../src/tools/mirror/limits.js';
import { forcePromotion, switchOver } from '../../../src/tools/mirror/promote.js';
import { inspect, resetStandby } from '../../../src/tools/mirror/standby.js';
import { eventually, reasonOf } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { killAt, logged, Pair, startSites, type Tamper, withReason } from './support/mirror_rig.js';
import { furtherTest } from '../../support/rounds.js';

const sites = await startSites(t);
const [source, standby] = sites;
const readOnly = withReason('KEYSPACE_READ_ONLY');

const crash = (): Promise<never> => Promise.reject(new Error('killed'));

/** Returns how many of the three shards accept a write. The write changes nothing. */
async function writableShards({ raw }: Kv): Promise<number> {
  let count = 0;
  for (const key of ['a-none', 'k-none', 'z-none']) {
    try {
      await raw.delete(key);
      count++;
    } catch (error) {
      if (!hasReason(error, 'KEYSPACE_READ_ONLY')) throw error;
    }
  }
  return count;
}

t.test('a switchover under load loses no write, and failing back needs no copy', async (t) => {
  const pair = await Pair.create(t, sites);
  const [old, mirror] = [await pair.connect(source), pair.start()];
  await pair.caughtUp();
  const acknowledged: string[] = [];
  let lastRevision = 0;
  const writeUntilStopped = async (writer: string): Promise<void> => {
    for (let number = 0; ; number++) {
      const keys = [`a${writer}${number}`, `z${writer}${number}`];
      const result = await old.raw.write({ mutations: keys.map((key) => ({ type: 'set', key, value: 'v' })) });
      if (result.ok) lastRevision = Math.max(lastRevision, result.revision);
      acknowledged.push(...keys.map((key) => `${key}=v 0 0`));
    }
  };
  const writers = ['x', 'y', 'z'].map((writer) => assertRejects(t, writeUntilStopped(writer), readOnly));
  assertMatch(t, await switchOver(pair.options()), { role: MirrorRole.PROMOTED, isLossless: true });
  await Promise.all([...writers, mirror.ended]);
  t.ok(acknowledged.length > 0);
  t.strictSame((await pair.entries(standby)).sort(), acknowledged.sort());
  t.equal(await standby.saved.meta.get(mirrorReportPrefix + pair.name), null, 'it has no lag any more');
  const promoted = await pair.connect(standby);
  const revision = await promoted.raw.set('k', 'new');
  t.ok(revision > lastRevision);
  await assertRejects(t, pair.start().ended, withReason('PROMOTED'), 'the old mirror does not start again');
  assertMatch(t, await switchOver(pair.options()), { isLossless: true }, 'the command can be repeated');

  const back = pair.reversed;
  t.notOk((await back.sync()).some((text) => text.includes('copy')));
  await promoted.raw.set('k2', 'after the mirror has stopped');
  await switchOver(back.options());
  t.strictSame(await pair.entries(source), await pair.entries(standby));
  t.strictSame([await writableShards(old), await writableShards(promoted)], [3, 0]);
  t.ok((await old.raw.set('k', 'newer')) > revision);
  await pair.sync();
  t.strictSame(await pair.entries(standby), await pair.entries(source));
});

furtherTest(
  t,
  'wherever a switchover is interrupted, at most one side is writable, and it can be repeated',
  async (t) => {
    let isComplete = false;
    for (let nth = 1; !isComplete; nth++) {
      const pair = await Pair.create(t, sites);
      await pair.sync();
      const [old, promoted] = [await pair.connect(source), await pair.connect(standby)];
      await old.raw.set('k', 'not mirrored yet');
      const [outcome] = await Promise.allSettled([switchOver(pair.options(killAt(nth)))]);
      isComplete = outcome.status === 'fulfilled';
      if (outcome.status === 'rejected') assertMatch(t, outcome.reason, { message: 'killed' });
      t.equal(Math.min(await writableShards(old), await writableShards(promoted)), 0, `interrupted at ${nth}`);
      assertMatch(t, await switchOver(pair.options()), { isLossless: true });
      t.strictSame([await writableShards(old), await writableShards(promoted)], [0, 3]);
      t.strictSame(await pair.entries(standby), ['k=not mirrored yet 0 0']);
      assertMatch(t, await pair.state(source), { record: { role: MirrorRole.STANDBY }, isUniform: true });
    }
  },
);

t.test('an interrupted switchover can be cancelled at the source', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const old = await pair.connect(source);
  await assertRejects(t, switchOver(pair.options(killAt(4))), /killed/);
  assertMatch(t, await pair.state(source), { record: { role: MirrorRole.FROZEN }, isUniform: false });
  await assertRejects(t, forcePromotion(pair.reversed.options(killAt(2))), /killed/);
  await forcePromotion(pair.reversed.options());
  t.equal(await writableShards(old), 3);
  await old.raw.set('a', 'v');
  await pair.advance(takeoverMs);
  await pair.sync();
  t.strictSame(await pair.entries(standby), ['a=v 0 0']);
});

/** Runs `action` once, just before the caller publishes a record that `matches`. */
function beforePublishing(matches: (record: MirrorRecord) => boolean, action: () => Promise<unknown>): Tamper {
  let isDone = false;
  return ({ mirror }) => {
    const command = mirror.command.bind(mirror);
    mirror.command = async (change, options, span) => {
      if (!isDone && change.record !== undefined && matches(change.record)) {
        isDone = true;
        await action();
      }
      return command(change, options, span);
    };
  };
}

t.test('a switchover that is cancelled while it stalls does not promote the standby', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const [old, other] = [await pair.connect(source), await pair.connect(standby)];
  const cancel = beforePublishing(
    ({ isHandedOver }) => isHandedOver,
    () => forcePromotion(pair.reversed.options()),
  );
  await assertRejects(t, switchOver(pair.options(cancel)), withReason('SWITCHOVER_CANCELLED'));
  t.strictSame([await writableShards(old), await writableShards(other)], [3, 0]);
});

t.test('once the standby may be promoted, a cancellation needs a confirmation', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const [old, other] = [await pair.connect(source), await pair.connect(standby)];
  const isPromotion = ({ role }: MirrorRecord): boolean => role === MirrorRole.PROMOTED;
  const cancel = () => assertRejects(t, forcePromotion(pair.reversed.options()), withReason('HANDED_OVER'));
  await switchOver(pair.options(beforePublishing(isPromotion, cancel)));
  t.strictSame([await writableShards(old), await writableShards(other)], [0, 3]);

  const back = pair.reversed;
  await assertRejects(t, switchOver(back.options(beforePublishing(isPromotion, crash))), /killed/);
  await forcePromotion(pair.options(), true);
  t.strictSame([await writableShards(old), await writableShards(other)], [0, 3]);
});

t.test('revisions increase across a failback, although its switchover was completed late', async (t) => {
  const own = await startSites(t);
  await own[1].cluster.advance(600_000);
  const pair = await Pair.create(t, own);
  await pair.sync();
  const isReversal = ({ role, peer }: MirrorRecord): boolean =>
    role === MirrorRole.STANDBY && peer?.clusterId === promotedClusterId;
  const promotedClusterId = await pair.with(own[1], async ({ clusterId }) => clusterId);
  await assertRejects(t, switchOver(pair.options(beforePublishing(isReversal, crash))), /killed/);
  await pair.advance(60_000);
  await switchOver(pair.options());
  const lostRevision = await (await pair.connect(own[1])).raw.set('a', 'lost');
  await forcePromotion(pair.reversed.options());
  t.ok((await (await pair.connect(own[0])).raw.set('a', 'new')) > lostRevision);
});

t.test('a mirror that was paused cannot write after a takeover or a promotion', async (t) => {
  const pair = await Pair.create(t, sites);
  await (await pair.connect(source)).raw.set('a', 'v');
  await pair.sync();
  const mutations = ['a', 'z'].map((key) => ({ kind: 'delete', key: Buffer.from(key) }) as const);
  const takeOver = (): Promise<void> =>
    pair.with(standby, async (client) => (await KeyspaceClaim.take(client, await inspect(client))).end());
  for (const supersede of [takeOver, () => forcePromotion(pair.options())]) {
    await pair.with(standby, async (client) => {
      const { id: claim, record } = await KeyspaceClaim.take(client, await inspect(client)).then(
        (taken) => (taken.end(), taken),
      );
      await supersede();
      const fenced = withReason('MIRROR_FENCED');
      await assertRejects(t, client.mirror.write({ mutations, after: 0, record }, {}), fenced);
      await assertRejects(t, client.mirror.write({ mutations: mutations.slice(0, 1), after: 0 }, {}), fenced);
      await assertRejects(t, client.mirror.deleteSpan(wholeKeyspace, {}), fenced);
      const copying = { ...record, claim, sequence: 1_000, role: MirrorRole.COPYING };
      await assertRejects(t, client.mirror.command({ claim, record: copying }, {}), fenced);
    });
    t.strictSame(await pair.entries(standby), ['a=v 0 0']);
  }
});

t.test('a lock outlasts a switchover, and a consumer of the standby starts with it', async (t) => {
  const pair = await Pair.create(t, sites);
  const old = await pair.connect(source);
  const lock = must(await old.lock('leader', { ttl: 30_000 }), 'the lock');
  await old.queue('jobs').enqueue('job');
  await pair.sync();
  const promoted = await pair.connect(standby);
  const events: unknown[] = [];
  const consumer = promoted.queue('jobs').consume(({ value, attempt }) => events.push([value, attempt]), {
    onError: (error) => void events.push(reasonOf(error)),
  });
  await eventually('the consumer reports the rejection', () => events[0] ?? null);
  await switchOver(pair.options());
  t.equal(await promoted.lock('leader', { wait: false }), null, 'its holder may still rely on it');
  await pair.advance(31_000);
  await eventually('the message is delivered', () => events[1] ?? null);
  await consumer.stop();
  t.strictSame(events, ['KEYSPACE_READ_ONLY', ['job', 1]]);
  t.ok(lock.signal.aborted);
  const next = must(await promoted.lock('leader', { wait: false }), 'the lock');
  t.ok(next.token > lock.token);
  await next.release();
});

furtherTest(
  t,
  "after a disaster, revisions continue above those of lost writes, although the source's clock is ahead",
  async (t) => {
    const own = await startSites(t);
    const [lost, survivor] = own;
    await lost.cluster.advance(600_000);
    const pair = await Pair.create(t, own);
    const { raw } = await pair.connect(lost);
    const beforeMs = lost.cluster.now();
    await raw.set('a', 'mirrored');
    await pair.advance(10);
    await pair.sync();
    await pair.advance(120_000);
    const afterMs = lost.cluster.now();
    const lostRevision = await raw.set('z', 'lost');
    await lost.cluster.stores[0]?.kill();
    await assertRejects(t, forcePromotion(pair.options(killAt(2))), /killed/);
    const { completeAtMs, isLossless } = await forcePromotion(pair.options());
    t.ok(!isLossless && completeAtMs > beforeMs && completeAtMs < afterMs);
    t.strictSame(await pair.entries(survivor), ['a=mirrored 0 0']);
    const promoted = await pair.connect(survivor);
    t.ok((await promoted.raw.set('y', 'new')) > lostRevision);
    await promoted.raw.write({ mutations: ['b', 'k'].map((key) => ({ type: 'set', key, value: 'v' })) });

    await assertRejects(t, pair.start().ended, withReason('PROMOTED'), 'also while the source is down');
    await lost.cluster.stores[0]?.start();
    await assertRejects(t, switchOver(pair.options()), withReason('FORKED'), 'both accept writes');
    const back = pair.reversed;
    await assertRejects(t, back.start().ended, withReason('NOT_EMPTY'), 'the old source has diverged');
    await resetStandby(back.options(), () => undefined);
    await assertRejects(t, switchOver(back.options()), withReason('COPY_INCOMPLETE'));
    const mirror = back.start();
    await logged(mirror, /following/);
    await switchOver(back.options());
    await mirror.ended;
    t.strictSame(await pair.entries(lost), ['a=mirrored 0 0', 'b=v 0 0', 'k=v 0 0', 'y=new 0 0']);
  },
);
