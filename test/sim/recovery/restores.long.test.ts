import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { restoreMarkerPrefix } from '../../../src/model/backup_report.js';
import { listSeeds } from '../../support/seeds.js';
import { RestoreRig, type RunResult, toReason } from './restore_rig.js';

/* Kills a restore at each of its steps, rebuilds placement, and checks what an application then finds. */

const hidden = 'KEYSPACE_RESTORING';
const allowed: Readonly<Record<RunResult['reached'], readonly string[]>> = {
  nothing: ['KEYSPACE_NOT_FOUND'],
  reserved: [hidden],
  complete: ['complete'],
};

/** Follows the advice of the errors until the keyspace is restored, and drops it. */
async function checkRepeatedRestore(t: Test, rig: RestoreRig, name: string, { reached }: RunResult): Promise<void> {
  const drop = (): Promise<unknown> => rig.use(({ admin }) => admin.dropKeyspace(name));
  const outcome = await rig.restore(name).then(() => 'restored', toReason);
  // Without its marker, a complete keyspace is like any other, and an incomplete one must be dropped.
  const refusal = reached === 'complete' ? 'ALREADY_EXISTS' : hidden;
  t.ok(outcome === 'restored' || outcome === refusal, `${name}: the next run ends with ${outcome}`);
  if (outcome === hidden) {
    await drop();
    await rig.restore(name);
  }
  t.equal(await rig.open(name), 'complete', `${name} is restored in the end`);
  await drop();
}

for (const seed of listSeeds(1)) {
  t.test(`seed ${seed}: a killed restore and a rebuild of placement`, async (t) => {
    const rig = await RestoreRig.start(seed);
    const { cluster } = rig;
    const prng = new Prng(seed);
    const stages = new Set<string>();
    for (let killedAt = 1, wasKilled = true; wasKilled; killedAt++) {
      const name = `killed-at-${killedAt}`;
      const earlier = cluster.placement.copyStorage();
      const result = await rig.restore(name, { killedAt });
      wasKilled = result.wasKilled;
      stages.add(result.reached);
      const source = prng.chance(0.6) ? null : prng.chance(0.5) ? earlier : cluster.placement.copyStorage();
      await rig.rebuildPlacement(source);
      const found = await rig.open(name);
      t.ok(allowed[result.reached].includes(found), `${name} had reached ${result.reached}, and is ${found}`);
      await checkRepeatedRestore(t, rig, name, result);
    }
    t.strictSame([...stages], ['nothing', 'reserved', 'complete']);
    t.strictSame(cluster.failures, []);
  });
}

/** The steps at which a restore has only reserved its name, has taken its marker, and is writing entries. */
const [reservedStep, takenStep, writingStep] = [3, 5, 10];

t.test('the end survives although a store and the survivor have older records', async (t) => {
  const rig = await RestoreRig.start(1);
  const { cluster } = rig;
  await rig.restore('copy', { killedAt: writingStep });
  await cluster.clock.advance(2_000);
  const survivor = cluster.placement.copyStorage();
  cluster.net.cut(cluster.placement.name, cluster.machine(4).name);
  await rig.restore('copy');
  await rig.rebuildPlacement(survivor);
  t.equal(await rig.open('copy'), 'complete');
  t.equal(await rig.restore('copy').then(() => 'restored', toReason), 'ALREADY_EXISTS', 'no old marker continues');
});

t.test('the end is not acknowledged before the stores have it', async (t) => {
  const rig = await RestoreRig.start(1);
  const { cluster } = rig;
  await rig.restore('copy', { killedAt: writingStep });
  const outcome = await rig.use(async ({ meta }) => {
    const { value } = must(await meta.get(`${restoreMarkerPrefix}copy`), 'the marker');
    for (const { name } of cluster.stores) cluster.net.cut(cluster.placement.name, name);
    const complete = value.toString().replace('"isComplete":false', '"isComplete":true');
    return meta.set(`${restoreMarkerPrefix}copy`, complete).then(() => 'acknowledged', toReason);
  });
  t.equal(outcome, 'UNDETERMINED');
  await rig.rebuildPlacement(null);
  t.equal(await rig.open('copy'), hidden);
  t.equal(await rig.use(({ meta }) => meta.delete(`${restoreMarkerPrefix}copy`)), true);
  t.not(await rig.open('copy'), hidden, 'an administrator can end the phase without its marker');
});

t.test('only its restore creates a reserved name', async (t) => {
  const rig = await RestoreRig.start(1);
  const create = (name: string): Promise<string> =>
    rig.use(({ admin }) => admin.createKeyspace(name)).then(({ isRestoring }) => `created ${isRestoring}`, toReason);
  for (const killedAt of [reservedStep, takenStep]) {
    const name = `name-${killedAt}`;
    await rig.restore(name, { killedAt });
    t.equal(await create(name), hidden, name);
    t.equal(await rig.open(name), hidden);
  }
});
