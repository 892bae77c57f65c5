import t from 'tap';
import { evaluateStep } from '../../../placement/operators/step.js';
import { must } from '../../../src/base/assert.js';
import { fixedView, type ReplicaSpec, type StoreSpec } from '../support/fixed_view.js';

const healthy: ReplicaSpec = { 1: 'v', 2: 'v', 3: 'v' };

/** Whether the command that adds a learner on store 4 lets its copy yield. */
function yields(replicas: ReplicaSpec, third: StoreSpec = {}): boolean {
  const { view, state } = fixedView({ stores: [{}, {}, third, {}], shards: [{ replicas }], replicaCount: 3 });
  const step = { kind: 'addLearner', storeId: 4, replicaId: 1_000 } as const;
  const at = evaluateStep(step, must(state.shards.get(1), 'a shard'), view);
  if (at.state !== 'send' || at.command.$case !== 'changeReplicas') throw new Error(`the step is in ${at.state}`);
  return at.command.value.yields === true;
}

t.test('balancing and draining yield to callers, and repairs do not', async (t) => {
  t.ok(yields(healthy));
  t.ok(yields(healthy, { state: 'draining' }));
  t.notOk(yields({ 1: 'v', 2: 'v' }), 'a missing voter');
  t.notOk(yields({ ...healthy, 3: 'l' }), 'a learner is no voter');
  t.notOk(yields(healthy, { state: 'down' }));
  t.notOk(yields(healthy, { state: 'silent' }));
  t.notOk(yields({ ...healthy, 3: 'v!' }), 'a voter that is far behind');
  t.notOk(yields({ ...healthy, 3: 'vx' }), 'a voter that lost data');
  t.notOk(yields(healthy, { capacity: 1e9, used: 0.99e9 }), 'a disk that is nearly full');
});
