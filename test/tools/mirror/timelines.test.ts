import t, { type Test } from 'tap';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { switchOver } from '../../../src/tools/mirror/promote.js';
import { resetStandby } from '../../../src/tools/mirror/standby.js';
import { classifyDataLoss, isLineageChecked, reportLineage } from '../../../src/tools/mirror/statements.js';
import { assertRejects } from '../../support/assertions.js';
import { holdStoresAtVersion } from '../../support/held_version.js';
import { type Tamper, withReason } from './support/mirror_rig.js';
import { ModelSite } from './support/model_sites.js';
import { furtherTest } from '../../support/rounds.js';

async function startRig(t: Test) {
  const clock = new VirtualClock();
  const [source, standby] = [await ModelSite.start(clock, 1), await ModelSite.start(clock, 2)];
  t.teardown(() => [source, standby].forEach((site) => site.stop()));
  const options = standby.options(source);
  const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
  const start = (ms: number, tamper?: Tamper): Promise<void> => {
    const stopping = new AbortController();
    standby.runtime.after(ms, () => stopping.abort());
    return runMirror({ ...standby.options(source, undefined, tamper), findSourceClusterId, signal: stopping.signal });
  };
  const mirror = (tamper?: Tamper): Promise<void> => clock.resolve(start(3_000, tamper));
  const restore = async (site: ModelSite): Promise<void> => {
    site.takeSnapshot();
    await clock.resolve(source.with((client) => client.set('lost', 'v')));
    await mirror();
    await clock.resolve(site.rollBack('monday'));
  };
  /** Returns what a switchover proves after a new copy. */
  const copyAgain = async (): Promise<string | null> => {
    await clock.resolve(resetStandby(options, () => undefined));
    await mirror();
    return classifyDataLoss(await clock.resolve(switchOver(options)));
  };
  await mirror();
  return { clock, source, standby, options, start, mirror, restore, copyAgain };
}

t.test('a restored source is a fork by its timeline alone, until a reset', async (t) => {
  const { clock, source, options, mirror, restore, copyAgain } = await startRig(t);
  await restore(source);
  /** With clocks that are behind, neither a time nor a revision shows the restore. */
  const hideTimes: Tamper = ({ mirror }) => {
    const inspect = mirror.inspect.bind(mirror);
    const hidden = { restoredAtMs: 0, recoveredUpTo: 0, availableAfter: 0 };
    mirror.inspect = async (...args) => ({ ...(await inspect(...args)), ...hidden });
  };
  const forked = { ...withReason('FORKED'), message: /a restore.*skerry mirror reset.*FORKED/ };
  await assertRejects(t, clock.resolve(switchOver(options)), forked);
  await assertRejects(t, mirror(hideTimes), forked);
  t.equal(await copyAgain(), 'none');
});

t.test('a restored standby is damaged until a reset', async (t) => {
  const { standby, mirror, restore, copyAgain } = await startRig(t);
  await restore(standby);
  await assertRejects(t, mirror(), withReason('STANDBY_DAMAGED'));
  t.equal(await copyAgain(), 'none');
});

t.test('a standby from below cluster version 9 adopts the timeline, and stays verified', async (t) => {
  const release = holdStoresAtVersion(t, 8);
  const { clock, standby, mirror } = await startRig(t);
  const read = async (): Promise<unknown[]> => {
    const { lineage } = (await clock.resolve(standby.state())).record ?? {};
    return [lineage?.timeline, lineage?.isPartial];
  };
  t.strictSame(await read(), [undefined, false]);
  release();
  await mirror();
  t.strictSame(await read(), [0, false]);
});

furtherTest(t, 'the lineage is shown as verified only while a mirror reaches the source', async (t) => {
  const { clock, source, standby, start } = await startRig(t);
  const shownAfter = async (ms: number, problem: string | null = null): Promise<string | null> => {
    await clock.advance(ms);
    const state = await clock.resolve(standby.state());
    return reportLineage(state.record, isLineageChecked(state, problem));
  };
  t.equal(await shownAfter(0), 'unchecked', 'no mirror runs');
  const running = start(90_000);
  t.equal(await shownAfter(20_000), 'verified');
  t.equal(await shownAfter(0, 'it has failed'), 'unchecked');
  for (const machine of source.machines.stores) machine.kill();
  t.equal(await shownAfter(12_000), 'unchecked', 'the source is down');
  for (const machine of source.machines.stores) machine.boot();
  t.equal(await shownAfter(40_000), 'verified');
  await clock.resolve(running);
});
