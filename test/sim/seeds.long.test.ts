import t from 'tap';
import './ageing/instruments.js';
import type { Run } from './simulation.js';

const { simulate } = await import('./simulation.js');

const focusedRuns: readonly Run[] = [
  { seed: 3, focus: 'disks', steps: 120 },
  { seed: 9, focus: 'disks', steps: 120 },
  { seed: 1, focus: 'shards', steps: 120 },
  { seed: 3, focus: 'shards', steps: 120 },
  { seed: 1, focus: 'stores', steps: 120 },
  { seed: 1, focus: 'transactions', steps: 120 },
  { seed: 1, focus: 'copies', steps: 120 },
  { seed: 1, focus: 'staleness', steps: 120 },
];

t.test('seeds 1 to 8 lose and duplicate no write, read nothing stale, and converge after their faults', async (t) => {
  for (let seed = 1; seed <= 8; seed++) {
    const { failure, counts } = await simulate(seed, { steps: 80 });
    t.equal(failure, null, `seed ${seed} passes`);
    t.ok(counts.answered > 10 && counts.faults > 0 && counts.compared > 0, `seed ${seed} did real work`);
  }
});

t.test('two seeds of each life cycle profile pass, and they commit and roll back merges', async (t) => {
  const total = { merged: 0, rolledBack: 0, served: 0 };
  for (let seed = 1; seed <= 12; seed++) {
    const { failure, counts } = await simulate(seed, { focus: 'lifecycle' });
    t.equal(failure, null, `npm run sim -- --focus lifecycle --seed ${seed}`);
    for (const name of ['merged', 'rolledBack', 'served'] as const) total[name] += counts[name];
  }
  t.ok(total.merged >= 10 && total.rolledBack > 0 && total.served >= 40, 'the seeds did real work', total);
});

t.test('seeds with a focus pass', async (t) => {
  for (const one of focusedRuns) t.equal((await simulate(one.seed, one)).failure, null, JSON.stringify(one));
});
