import t from 'tap';
import { isSeedChosen, listSeeds } from '../support/seeds.js';
import { SimulatedGroup } from './support/simulated_group.js';
import type { SimReport } from './support/simulated_group.js';
import { rounds } from '../support/rounds.js';

/* Randomized runs. SEED and SEED_COUNT override the default seeds. A failure reports its seed. */

const seeds = listSeeds(isSeedChosen ? 200 : rounds(60));

function run(seed: number): SimReport {
  const group = new SimulatedGroup({
    seed,
    peers: seed % 4 === 0 ? 5 : 3,
    spares: seed % 2 === 1 ? 2 : 0,
    steps: 3000,
  });
  return group.run();
}

void t.test('a group stays safe under message loss, reordering, duplication and restarts, and recovers', (t) => {
  const sum = {
    committed: 0,
    elections: 0,
    restarts: 0,
    snapshots: 0,
    changes: 0,
    readsServed: 0,
    readsFailed: 0,
    fastPathCount: 0,
  };
  for (const seed of seeds) {
    try {
      const report = run(seed);
      for (const key of Object.keys(sum) as (keyof typeof sum)[]) sum[key] += report[key];
    } catch (e) {
      t.fail(`seed ${String(seed)}: ${e instanceof Error ? (e.stack ?? e.message) : String(e)}`);
    }
  }
  t.comment(JSON.stringify(sum));
  for (const [what, count] of Object.entries(sum)) t.ok(count > 0, `the runs had ${what}`);
  t.end();
});

void t.test('the same seed gives the same run', (t) => {
  t.strictSame(run(7), run(7));
  t.not(run(7).hash, run(9).hash);
  t.end();
});
