import { EventEmitter, once } from 'node:events';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { firstShard } from '../../../src/client/core/history/mirror_access.js';
import { MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { KeyspaceClaim } from '../../../src/tools/mirror/claim.js';
import { lineageCheckBytes } from '../../../src/tools/mirror/limits.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { forcePromotion, rehearseSwitchover, switchOver } from '../../../src/tools/mirror/promote.js';
import { inspect, resetStandby } from '../../../src/tools/mirror/standby.js';
import { classifyDataLoss, classifyLineage } from '../../../src/tools/mirror/statements.js';
import { assertRejects } from '../../support/assertions.js';
import { type Tamper, withReason } from './support/mirror_rig.js';
import { ModelSite } from './support/model_sites.js';

const forked = withReason('FORKED');
const damaged = withReason('STANDBY_DAMAGED');
const laterChanges = 8;

/** One site has two stores with one shard each. Its keys below `m` can be rolled back. */
async function startRig(t: Test, restored: 'source' | 'standby' = 'source') {
  const clock = new VirtualClock();
  const [site, other] = [await ModelSite.start(clock, 1, 2), await ModelSite.start(clock, 2)];
  const [source, standby] = restored === 'source' ? [site, other] : [other, site];
  t.teardown(() => [source, standby].forEach((one) => one.stop()));
  const [first, second] = await clock.resolve(site.with((client) => client.listShards()));
  t.not(first?.leaderStoreId, second?.leaderStoreId, 'each store has one shard');
  const store = must(site.machines.stores[must(first, 'a shard').leaderStoreId - 1], 'a store');
  const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
  const mirrorFor = (ms: number, tamper?: Tamper, recopy = false): Promise<void> => {
    const stopping = new AbortController();
    standby.runtime.after(ms, () => stopping.abort());
    const options = standby.options(source, undefined, tamper);
    return runMirror({ ...options, recopy, findSourceClusterId, signal: stopping.signal });
  };
  const write = async (key: string, value: Buffer | string = 'v'): Promise<void> => {
    await clock.resolve(source.with((client) => client.set(key, value)));
    await clock.advance(200);
  };
  const writeLaterChanges = async (): Promise<void> => {
    for (let at = 0; at < laterChanges; at++) await write(`z${at}`, Buffer.alloc(lineageCheckBytes));
  };
  const restart = async (machine: Machine, whileDown = (): void => undefined): Promise<void> => {
    machine.kill();
    whileDown();
    await clock.advance(15_000);
    machine.boot();
    await clock.resolve(machine.booted());
  };
  /** Returns the rollback to the current state. */
  const takeSnapshot = (): (() => Promise<void>) => {
    const snapshot = store.copyStorage();
    return async () => {
      await restart(store, () => {
        store.restoreStorage(snapshot);
        store.acceptRestore = 'monday';
      });
      const isPresent = (at: ModelSite): Promise<boolean> => clock.resolve(at.with((one) => one.exists('a-lost')));
      t.strictSame([await isPresent(site), await isPresent(other)], [false, true]);
    };
  };
  /** Mirrors a write and many later changes of the other shard, and returns the rollback that loses it. */
  const mirrorWrites = async (): Promise<() => Promise<void>> => {
    const mirror = mirrorFor(5_000);
    await clock.advance(1_000);
    const rollBack = takeSnapshot();
    await write('a-lost');
    await writeLaterChanges();
    await clock.resolve(mirror);
    return rollBack;
  };
  const lineage = async (): Promise<string | null> => classifyLineage((await clock.resolve(standby.state())).record);
  const steps = { mirrorFor, write, writeLaterChanges, restart, takeSnapshot, mirrorWrites, lineage };
  return { clock, source, standby, store, options: standby.options(source), ...steps };
}

for (const command of ['mirror', 'switchover', 'dry run'] as const) {
  t.test(`a ${command} finds the rollback of one shard after a write and a restart`, async (t) => {
    const { clock, options, store, mirrorFor, mirrorWrites, write, restart } = await startRig(t);
    const rollBack = await mirrorWrites();
    await rollBack();
    await write('a-new');
    await restart(store);
    const commands = {
      mirror: () => mirrorFor(10_000),
      switchover: () => switchOver(options),
      'dry run': () => rehearseSwitchover(options),
    };
    await assertRejects(t, clock.resolve<unknown>(commands[command]()), forked);
    if (command === 'dry run') await assertRejects(t, clock.resolve(switchOver(options)), forked);
  });
}

t.test('a rollback is found after the shards have moved to a store that was not restored', async (t) => {
  const { clock, source, store, mirrorFor, mirrorWrites, write } = await startRig(t);
  const rollBack = await mirrorWrites();
  await rollBack();
  await write('a-new');
  const storeId = source.machines.stores.indexOf(store) + 1;
  await clock.resolve(source.cluster.admin.drainStore(storeId));
  const listShards = () => clock.resolve(source.with((client) => client.listShards()));
  for (let round = 0; round < 600 && (await listShards())[0]?.leaderStoreId === storeId; round++)
    await clock.advance(1_000);
  t.not((await listShards())[0]?.leaderStoreId, storeId);
  await assertRejects(t, clock.resolve(mirrorFor(10_000)), forked);
});

t.test('a restore that loses a write from before the copy needs a reset', async (t) => {
  const { clock, options, mirrorFor, takeSnapshot, write, writeLaterChanges } = await startRig(t);
  const rollBack = takeSnapshot();
  await write('a-lost');
  await writeLaterChanges();
  await clock.resolve(mirrorFor(3_000));
  await rollBack();
  await assertRejects(t, clock.resolve(mirrorFor(3_000)), forked);
  await clock.resolve(resetStandby(options, () => undefined));
  await clock.resolve(mirrorFor(3_000));
  t.equal(classifyDataLoss(await clock.resolve(switchOver(options))), 'none');
});

t.test('a failback finds the rollback of one shard of the promoted keyspace', async (t) => {
  const { clock, source, standby, options, mirrorFor, mirrorWrites, write } = await startRig(t);
  await clock.resolve(mirrorFor(2_000));
  await clock.resolve(switchOver(options));
  await clock.resolve(switchOver(source.options(standby)));
  const rollBack = await mirrorWrites();
  await rollBack();
  await write('a-new');
  await assertRejects(t, clock.resolve(switchOver(options)), forked);
});

t.test('a repeated switchover does not make a standby of a source whose shard went back', async (t) => {
  const { clock, source, standby, options, mirrorWrites } = await startRig(t);
  const rollBack = await mirrorWrites();
  const killBeforeReversal: Tamper = ({ mirror }) => {
    const command = mirror.command.bind(mirror);
    mirror.command = (change, ...rest) =>
      change.record?.role === MirrorRole.STANDBY ? Promise.reject(new Error('killed')) : command(change, ...rest);
  };
  await assertRejects(t, clock.resolve(switchOver(standby.options(source, undefined, killBeforeReversal))), /killed/);
  await rollBack();
  await assertRejects(t, clock.resolve(switchOver(options)), forked);
});

t.test('a restored source is not copied again by itself once the cursor has expired', async (t) => {
  const { clock, source, mirrorFor, mirrorWrites, write, lineage } = await startRig(t);
  const rollBack = await mirrorWrites();
  await rollBack();
  await clock.resolve(source.with((client) => client.history.setRetention(1_000)));
  await write('z-new');
  await clock.advance(10_000);
  await assertRejects(t, clock.resolve(mirrorFor(10_000, undefined, true)), forked);
  t.equal(await lineage(), 'forked');
});

t.test('restarts of the source are no fork, and only the end of its log is read', async (t) => {
  const { clock, source, mirrorFor, mirrorWrites, writeLaterChanges, restart, lineage } = await startRig(t);
  await mirrorWrites();
  const mirror = mirrorFor(60_000);
  for (let round = 0; round < 3; round++) await writeLaterChanges();
  await clock.resolve(mirror, 600_000);
  for (const store of source.machines.stores) await restart(store);
  await clock.resolve(mirrorFor(5_000));
  t.equal(await lineage(), 'verified');
  const sent = source.machines.running().reduce((sum, { store }) => sum + store.kv.history.changesSent, 0);
  t.ok(sent > 0 && sent < laterChanges, `${sent} changes`);
});

t.test('a standby whose shard went back is damaged until it is copied again', async (t) => {
  const { clock, standby, store, options, mirrorFor, mirrorWrites, restart } = await startRig(t, 'standby');
  const rollBack = await mirrorWrites();
  await rollBack();
  t.equal((await clock.resolve(standby.state())).hasRecoveredShard, true, 'the status says so');
  await assertRejects(t, clock.resolve(mirrorFor(10_000)), damaged);
  await assertRejects(t, clock.resolve(rehearseSwitchover(options)), damaged);
  await assertRejects(t, clock.resolve(switchOver(options)), damaged);
  await clock.resolve(mirrorFor(10_000, undefined, true));
  await restart(store);
  t.equal(classifyDataLoss(await clock.resolve(switchOver(options))), 'none');
  t.equal(await clock.resolve(standby.with((client) => client.exists('a-lost'))), true);
});

t.test('a mirror that outlives the restore of its standby does not hide it', async (t) => {
  const { clock, options, mirrorFor, takeSnapshot, write } = await startRig(t, 'standby');
  const ended = assertRejects(t, mirrorFor(120_000), damaged);
  await clock.advance(3_000);
  const rollBack = takeSnapshot();
  await write('a-lost');
  await clock.advance(1_000);
  await rollBack();
  for (const key of ['a-new', 'z-new']) await write(key);
  await clock.resolve(ended, 600_000);
  t.equal((await clock.resolve(forcePromotion(options))).isDamaged, true, 'a forced promotion says so');
});

/** Like the commands of release 0.3.0, rewrites the newest record without regard to a restore. */
function republish(site: ModelSite): Promise<void> {
  return site.with(async (client) => {
    const claim = await KeyspaceClaim.take(client, await inspect(client));
    await claim.publish({ isDamaged: false }).finally(() => claim.end());
  });
}

for (const next of ['nothing', 'a repeated switchover', 'a command of 0.3.0'] as const) {
  t.test(`a shard that went back to before its keyspace became a standby is damaged after ${next}`, async (t) => {
    const { clock, source, standby, options, mirrorFor, takeSnapshot, write } = await startRig(t, 'standby');
    await clock.resolve(mirrorFor(2_000));
    await clock.resolve(switchOver(options));
    const rollBack = takeSnapshot();
    await clock.resolve(switchOver(source.options(standby)));
    await write('a-lost');
    await clock.resolve(mirrorFor(3_000));
    await rollBack();
    if (next === 'a command of 0.3.0') await assertRejects(t, clock.resolve(republish(standby)), damaged);
    if (next === 'a repeated switchover') {
      const logs: string[] = [];
      await clock.resolve(switchOver({ ...source.options(standby), log: (text) => void logs.push(text) }));
      t.match(logs.join(), /may have lost entries/);
      t.equal((await clock.resolve(standby.state())).isUniform, true, 'no shard accepts writes');
    }
    await assertRejects(t, clock.resolve(switchOver(options)), damaged);
    await clock.resolve(resetStandby(options, () => undefined));
    await clock.resolve(mirrorFor(10_000));
    t.equal(classifyDataLoss(await clock.resolve(switchOver(options))), 'none');
    t.equal(await clock.resolve(standby.with((client) => client.exists('a-lost'))), true);
  });
}

t.test('a restored shard reports its damage in the field that release 0.3.0 reads', async (t) => {
  const { clock, standby, mirrorWrites } = await startRig(t, 'standby');
  const rollBack = await mirrorWrites();
  await rollBack();
  await assertRejects(t, clock.resolve(republish(standby)), damaged);
  const state = await clock.resolve(standby.with((client) => client.mirror.inspect({}, firstShard)));
  t.equal(state.record?.isDamaged, true);
});

for (const promote of [switchOver, forcePromotion]) {
  t.test(`${promote.name} reports a shard that went back to before the promotion`, async (t) => {
    const { clock, options, mirrorWrites } = await startRig(t, 'standby');
    const rollBack = await mirrorWrites();
    await clock.resolve(switchOver(options));
    await rollBack();
    for (const attempt of ['first', 'second']) {
      const promotion = await clock.resolve(promote(options));
      t.strictSame([promotion.isDamaged, classifyDataLoss(promotion)], [true, 'unknown'], attempt);
    }
  });
}

t.test('a switchover notices a restore of the standby after its last write', async (t) => {
  const { clock, source, standby, mirrorWrites } = await startRig(t, 'standby');
  const rollBack = await mirrorWrites();
  const events = new EventEmitter();
  const pauseAtEnd: Tamper = ({ history }) => {
    const closeRevision = history.closeRevision.bind(history);
    history.closeRevision = async (...args) => {
      events.emit('reached');
      await once(events, 'restored');
      return closeRevision(...args);
    };
  };
  const ended = assertRejects(t, switchOver(standby.options(source, pauseAtEnd)), damaged);
  await clock.resolve(once(events, 'reached'));
  await rollBack();
  events.emit('restored');
  await clock.resolve(ended);
  t.equal((await clock.resolve(standby.state())).record?.role, MirrorRole.STANDBY);
});

for (const site of ['source', 'standby'] as const) {
  t.test(`an empty store of the ${site} that still has the setting of a restore is no restore`, async (t) => {
    const rig = await startRig(t, site);
    const { clock, store, options, mirrorWrites, restart } = rig;
    await mirrorWrites();
    const { machines, cluster } = rig[site];
    await clock.resolve(cluster.admin.drainStore(machines.stores.indexOf(store) + 1));
    await clock.advance(120_000);
    await restart(store, () => {
      store.loseDisk();
      store.acceptRestore = 'monday';
    });
    t.equal(store.ancestry?.lastRestoreAtMs, 0);
    t.equal(classifyDataLoss(await clock.resolve(switchOver(options))), 'none');
  });
}
