import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import { rounds } from '../../../support/rounds.js';
import { listSeeds } from '../../../support/seeds.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';

/* Writes that share only a counter commit together, whatever else they read. All times are virtual. */

const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
const { clock, cluster } = world;
cluster.net.setConditions(0, 0, 2);

await world.test(t, 'writes in one shard that check a key of no write take few rounds', async (t, kv) => {
  const save = (at: number): Promise<unknown> =>
    kv.atomic().check({ key: 'h-state', revision: null }).set(`h-row${at}`, 1).sum('h-total', 1).commit();
  await save(-1);
  const beganMs = clock.nowMs;
  await save(-2);
  const roundMs = clock.nowMs - beganMs;
  await times(100, save);
  t.ok(clock.nowMs - beganMs < 10 * roundMs, `${clock.nowMs - beganMs} ms, at ${roundMs} ms for one write`);
  t.equal(Number((await kv.get('h-total')).value), 102);
});

/**
 * One client adds to a counter in bursts. Its writes also check and change flags, so their outcomes depend on
 * their order, and must be those of a serial execution. Another client keeps locking keys that they only check.
 */
async function checkRandomRuns(other: Kv, seed: number): Promise<string[]> {
  const prng = new Prng(seed);
  await using kv = await connect({ ...world.options(undefined, `runs-${seed}`), timeoutMs: 60_000 });
  const total = `h-total${seed}`;
  const pick = (name: string): string => `h-${name}${seed}/${prng.int(0, 2)}`;
  const flags = new Set<string>();
  const expected: boolean[] = [];
  const writes: Promise<string | null>[] = [];
  const lockers: Promise<unknown>[] = [];
  for (let burst = 0; burst < 8; burst++) {
    lockers.push(other.atomic().set(`a-primary${seed}`, 1).delete(pick('locked')).delete(`z-slow${seed}`).commit());
    await world.pass(prng.int(0, 8));
    for (let left = prng.int(2, 12); left > 0; left--) {
      const write = kv.atomic().sum(total, 1);
      const checked = prng.chance(0.5) ? pick(prng.chance(0.6) ? 'locked' : 'flag') : null;
      if (checked !== null) write.check({ key: checked, revision: null });
      const isApplied = checked === null || !flags.has(checked);
      if (prng.chance(0.2)) {
        const [flag, isSet] = [pick('flag'), prng.chance(0.5)];
        if (isSet) write.set(flag, 1);
        else write.delete(flag);
        if (isApplied && isSet) flags.add(flag);
        else if (isApplied) flags.delete(flag);
      }
      expected.push(isApplied);
      writes.push(write.commit().then((result) => (result.ok ? result.revision : null)));
    }
    await world.pass(prng.int(0, 60));
  }
  const revisions = await Promise.all(writes);
  await Promise.all(lockers);
  const problems = expected.flatMap((ok, at) => (ok === (revisions[at] !== null) ? [] : [`outcome of write ${at}`]));
  const applied = revisions.filter((revision) => revision !== null);
  if (applied.some((revision, at) => at > 0 && revision <= must(applied[at - 1], 'a revision'))) problems.push('order');
  if (Number((await other.get(total)).value) !== applied.length) problems.push('total');
  return problems;
}

for (const seed of listSeeds(rounds(12))) {
  await world.test(t, `a locked check holds up the later writes of its run, seed ${seed}`, async (t, kv) => {
    t.strictSame(await checkRandomRuns(kv, seed), []);
  });
}
