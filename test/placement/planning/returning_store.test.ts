import t from 'tap';
import { returnHoldMsMax, returnSettleMs } from '../../../placement/limits.js';
import { balanceLeaders } from '../../../placement/planning/schedulers/balance_leaders.js';
import { chooseSuccessor } from '../../../placement/planning/choose_target.js';
import { must } from '../../../src/base/assert.js';
import { fixedView, nowMs } from '../support/fixed_view.js';

/** Store 3 leads none of six shards. `run()` lets time pass, and returns the leaders that the store would get. */
function start(state: 'up' | 'lost') {
  const shards = [1, 2, 1, 2, 1, 2].map((leader) => ({ replicas: { 1: 'v', 2: 'v', 3: 'v' }, leader }));
  const { view, context } = fixedView({ stores: [{}, {}, { state }], shards });
  view.trackReturns();
  let timeMs = nowMs;
  return (durationMs: number, { lags }: { lags: boolean }): number => {
    must(view.findProgress(6, 603), 'a replica').pending = lags;
    for (const endMs = timeMs + durationMs; timeMs < endMs;) {
      view.setTime((timeMs += 500));
      for (const storeId of [1, 2, 3])
        view.storeHeartbeat(storeId, { ...must(view.report(storeId), 'a report'), wallMs: 0 });
      view.trackReturns();
    }
    const steps = [...balanceLeaders(context())].flatMap((plan) => plan.steps);
    return steps.filter((step) => step.kind === 'transferLeader' && step.storeId === 3).length;
  };
}

t.test('a store that returns gets leaders only after all of its replicas have caught up', async (t) => {
  const run = start('lost');
  t.equal(run(2 * returnSettleMs, { lags: true }), 0, 'although five of them are current');
  t.equal(run(returnSettleMs - 500, { lags: false }), 0);
  t.ok(run(500, { lags: false }) > 0);
});

t.test('one replica that never catches up does not keep the leaders away for ever', async (t) => {
  const run = start('lost');
  t.equal(run(returnHoldMsMax - 500, { lags: true }), 0);
  t.ok(run(500, { lags: true }) > 0);
});

t.test('a lagging replica does not hold back a store that was never away', async (t) => {
  t.ok(start('up')(500, { lags: true }) > 0);
});

t.test('a store that has just returned takes a leader that has to go', async (t) => {
  const { view, shards, loads } = fixedView({
    stores: [{}, { state: 'lost' }],
    shards: [{ replicas: { 1: 'v', 2: 'v' }, leader: 1 }],
  });
  view.trackReturns();
  view.storeHeartbeat(2, must(view.report(2), 'a report'));
  t.ok(view.returning.has(2));
  t.equal(chooseSuccessor(view, must(shards[0], 'a shard'), 1, loads())?.storeId, 2);
});
