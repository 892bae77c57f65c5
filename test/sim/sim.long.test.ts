import t from 'tap';
import './ageing/instruments.js';

const { simulate } = await import('./simulation.js');

t.test('short runs pass, and a trace depends only on its seed', async (t) => {
  const first = await simulate(5, { steps: 40 });
  const other = await simulate(4, { steps: 40 });
  const again = await simulate(5, { steps: 40 });
  for (const { seed, failure, counts } of [first, other]) {
    t.equal(failure, null, `seed ${seed} passes`);
    t.ok(counts.answered > 10 && counts.faults > 0 && counts.compared > 0, `seed ${seed} did real work`);
  }
  t.equal(again.hash, first.hash);
  t.strictSame(again.counts, first.counts);
  t.not(other.hash, first.hash);
});
