import t from 'tap';
import { candidatesPerRoundMax, operatorsPerRoundMax, repairsPerStoreDefault } from '../../../placement/limits.js';
import { moveLimitsDefault } from '../../../placement/planning/planning_settings.js';
import { limitReached } from '../../../placement/planning/move_limits.js';
import type { OperatorPlan } from '../../../placement/operators/operator.js';
import { balanceLeaders } from '../../../placement/planning/schedulers/balance_leaders.js';
import { balanceReplicas } from '../../../placement/planning/schedulers/balance_replicas.js';
import { SchedulerCursors } from '../../../placement/planning/schedulers/cursors.js';
import { evictLeaders } from '../../../placement/planning/schedulers/evict_leaders.js';
import type { Scheduler } from '../../../placement/planning/schedulers/scheduler.js';
import { balanceTolerance, planRound } from '../../../placement/planning/schedulers/scheduler.js';
import type { ShardSpec } from '../support/fixed_view.js';
import { fixedView } from '../support/fixed_view.js';

t.test('limits bound the changes in flight per store and in the cluster', async (t) => {
  const shard: ShardSpec = { replicas: { 1: 'v', 2: 'v', 3: 'v' }, leader: 1 };
  const fixed = fixedView({ stores: [{}, {}, {}, {}], shards: Array.from({ length: 60 }, () => shard) });
  const planned = (scheduler: Scheduler['plan'], limits: Partial<typeof moveLimitsDefault>): number =>
    [...scheduler(fixed.context(limits))].length;
  t.equal(planned(balanceReplicas, { movesPerStore: 2 }), 2, 'one store receives two concurrently');
  t.equal(planned(balanceReplicas, { movesPerStore: 50, movesInCluster: 5 }), 5);
  t.equal(planned(balanceLeaders, { transfersPerStore: 3 }), 3, 'one store gives up three concurrently');
  t.equal(planned(balanceLeaders, { transfersPerStore: 50, transfersInCluster: 7 }), 7);
});

t.test(
  'removals count against the limits, so that lowering the replica count does not start thousands at once',
  async (t) => {
    const fixed = fixedView({ stores: [{}, {}], shards: [{ replicas: { 1: 'v', 2: 'v' }, leader: 1 }] });
    const loads = fixed.loads();
    const steps = [{ kind: 'removePeer', storeId: 2, replicaId: 12 }] as const;
    const plan: OperatorPlan = { shardId: 1, kind: 'remove-extra-replica', source: 'checker', steps, reason: '' };
    const outgoing = (count: number): void => {
      for (const load of loads.values()) if (load.store.storeId === 2) load.outgoing = count;
    };
    const max = repairsPerStoreDefault;
    outgoing(max - 1);
    t.equal(limitReached(plan, loads, moveLimitsDefault), null);
    outgoing(max);
    t.strictSame(limitReached(plan, loads, moveLimitsDefault), {
      kind: 'limit',
      limit: 'repairsPerStore',
      storeId: 2,
      max,
    });
    t.equal(limitReached({ ...plan, source: 'admin' }, loads, moveLimitsDefault), null, 'people are not held back');
  },
);

t.test('a scheduler round is bounded, and each plan sees the shards planned before it', async (t) => {
  const fixed = fixedView({ stores: [{}, {}], shards: [{ replicas: { 1: 'v', 2: 'v' }, leader: 1 }] });
  const seen: number[] = [];
  const plans = [
    ...planRound(fixed.context(), (taken) => {
      seen.push(taken.size);
      return { shardId: 1 + taken.size, kind: 'x', source: 'scheduler', steps: [], reason: '' };
    }),
  ];
  t.equal(plans.length, operatorsPerRoundMax);
  t.strictSame(seen, [...plans.keys()]);
});

t.test('the tolerance is one shard or one percent', async (t) => {
  t.strictSame([0, 10, 150, 1_000].map(balanceTolerance), [1, 1, 1, 10]);
});

t.test('a round continues where the last one stopped, and visits each shard once', async (t) => {
  const cursors = new SchedulerCursors();
  const set = new Set([1, 2, 3]);
  const first = cursors.iterate('x', set);
  t.equal(first.next().value, 1);
  t.strictSame([...cursors.iterate('x', set)], [2, 3, 1]);
  set.delete(2);
  t.strictSame([...cursors.iterate('x', set)], [3, 1], 'removed shards are not visited');
});

t.test('a round stays within its budget, and the next round visits the rest', async (t) => {
  const cursors = new SchedulerCursors();
  const set = new Set(Array.from({ length: candidatesPerRoundMax + 10 }, (_, i) => i));
  t.equal([...cursors.iterate('x', set)].length, candidatesPerRoundMax);
  t.equal(cursors.isExhausted, true);
  t.strictSame([...cursors.iterate('x', set)], []);
  cursors.refill();
  t.equal(cursors.iterate('x', set).next().value, candidatesPerRoundMax);
});

t.test('a successor at its limit does not delay the transfers of a drain to other stores', async (t) => {
  const shards = [2, 2, 2, 3].map((successor): ShardSpec => ({ replicas: { 1: 'v', [successor]: 'v' }, leader: 1 }));
  const fixed = fixedView({ stores: [{ state: 'maintenance' }, {}, {}], shards });
  t.strictSame(
    evictLeaders(fixed.context({ transfersPerStore: 1 })).flatMap(({ steps }) => steps),
    [2, 3].map((storeId) => ({ kind: 'transferLeader', storeId })),
  );
});

t.test('the cursors of a keyspace last as long as the keyspace', async (t) => {
  const { keyspaces } = fixedView({ stores: [{}], shards: [] }).state;
  const cursors = new SchedulerCursors();
  const shardIds = new Set([1, 2, 3]);
  const takeFirst = (keyspaceId: number): number | undefined => {
    t.equal([...cursors.nextKeyspaces(keyspaces, 8)].length, 1);
    const [first] = cursors.iterate('scatter', shardIds, keyspaceId);
    return first;
  };
  t.strictSame([takeFirst(1), takeFirst(1)], [1, 2]);
  t.strictSame([takeFirst(2), takeFirst(2)], [1, 1], 'there is no keyspace 2');
});
