import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { repairsPerStoreDefault } from '../../../placement/limits.js';
import { layoutSteps } from '../../../placement/operators/plans.js';
import { describePlannedSteps } from '../../../placement/operators/step.js';
import { operatorToWire } from '../../../placement/calls/convert.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { finish } from '../../../placement/paced_work.js';
import { planPolicy } from '../../../placement/planning/rules/policy_plan.js';
import type { ExplainContext } from '../../../placement/planning/explain.js';
import { explainShard, explainStore } from '../../../placement/planning/explain.js';
import { describeBlockingReason } from '../../../placement/planning/blocking_reason.js';
import { drive } from '../support/driven_controller.js';
import type { FixedView, StoreSpec, ViewSpec } from '../support/fixed_view.js';
import { fixedView } from '../support/fixed_view.js';
import { ResolvedPolicy } from '../../../placement/planning/rules/resolved_policy.js';

const three = { 1: 'v', 2: 'v', 3: 'v' };

function contextIn({ context }: FixedView): ExplainContext {
  return { planning: context(), balance: null, blocked: new Map() };
}

function contextOf(
  spec: ViewSpec,
  changed: Partial<ExplainContext> = {},
): ExplainContext & { held: (by: string) => string } {
  const context = { ...contextIn(fixedView(spec)), ...changed };
  const shard = must(context.planning.view.state.shards.get(1), 'a shard');
  const held = (by: string): string =>
    explainShard(context, shard).find((d) => d.by === by)?.blocker?.kind ?? 'nothing';
  return { ...context, held };
}

t.test('each checker and scheduler reports its blocking reason for a shard', async (t) => {
  const even = { stores: [{}, {}, {}], shards: [{ replicas: three }] };
  t.equal(contextOf(even).held('replicas'), 'nothing');
  t.equal(contextOf(even).held('balance-replicas'), 'noCandidate', 'every store holds a replica');
  t.equal(contextOf(even).held('balance-leaders'), 'tolerance');
  t.equal(contextOf(even, { balance: { kind: 'windowClosed' } }).held('balance-replicas'), 'windowClosed');
  const spare = { stores: [{}, {}, {}, {}], shards: [{ replicas: three }] };
  t.equal(contextOf(spare).held('balance-replicas'), 'tolerance');
  const lone = { stores: [{}, {}], shards: [{ replicas: { 1: 'v', 2: 'v' } }] };
  t.equal(contextOf(lone).held('replicas'), 'noCandidate');
  const lagging = { stores: [{}, {}, {}, {}], shards: [{ replicas: { 1: 'v', 2: 'v', 3: 'v!' } }] };
  t.equal(contextOf(lagging).held('balance-replicas'), 'unhealthy');
  const leaderless = { stores: [{}, {}, {}], shards: [{ replicas: three, leader: 0 }] };
  t.equal(contextOf(leaderless).held('leader'), 'noLeader');
});

t.test('a leaderless shard blames its majority only if it has lost it', async (t) => {
  const explain = (stores: readonly StoreSpec[], replicas: Record<number, string>): unknown => {
    const fixed = fixedView({ stores, shards: [{ replicas, leader: 0 }] });
    return explainShard(contextIn(fixed), must(fixed.shards[0], 'a shard')).at(-1)?.blocker;
  };
  const down = { state: 'down' } as const;
  t.strictSame(explain([down, {}, {}, down], { ...three, 4: 'l' }), { kind: 'noLeader' });
  const lost = { kind: 'noLeader', missingStoreIds: [1, 2] };
  t.strictSame(explain([down, {}, {}, down], { ...three, 2: 'vx', 4: 'l' }), lost);
  t.strictSame(explain([down, down, {}, {}], { ...three, 2: 'o', 4: 'i' }), lost);
});

t.test('explains the current step of an operator and what it waits for', async (t) => {
  const fixed = fixedView({ stores: [{}, {}, {}, {}], shards: [{ replicas: { ...three, 4: 'l!' } }] });
  const steps = [{ kind: 'addLearner', storeId: 4, replicaId: 104 }] as const;
  drive(fixed).controller.admit({ shardId: 1, kind: 'move-replica', source: 'admin', steps, reason: 'asked for' });
  const [first, ...others] = explainShard(contextIn(fixed), must(fixed.state.shards.get(1), 'a shard'));
  const unblocked = others.filter(({ proposal, blocker }) => proposal !== '' && blocker === null);
  t.strictSame(unblocked, [], "no checker runs meanwhile, so none would remove the operator's learner");
  t.equal(
    first?.proposal,
    "move-replica: wait for learner on store 4: the learner has not received the shard's data yet; asked for",
  );
});

t.test('the steps of an operator add only the learners that the shard lacks', async (t) => {
  for (const existing of [[], [2], [3], [2, 3]]) {
    const learners = Object.fromEntries(existing.map((storeId) => [storeId, 'l!']));
    const fixed = fixedView({ stores: [{}, {}, {}], shards: [{ replicas: { 1: 'v', ...learners }, leader: 1 }] });
    const voters = [1, 2, 3].map((storeId) => ({ storeId }));
    const shard = must(fixed.shards[0], 'a shard');
    const steps = layoutSteps(fixed.view, shard, { voters, learners: [] }, fixed.context().loads);
    const expected = [2, 3].map((id) => `${existing.includes(id) ? 'wait for' : 'add'} learner on store ${id}`);
    t.strictSame(describePlannedSteps(steps).slice(0, 2), expected);
    drive(fixed).controller.admit({ shardId: 1, kind: 'add-replica', source: 'admin', steps, reason: '' });
    const operator = must(fixed.operators.onShard(1), 'the operator');
    t.strictSame(operatorToWire(operator, fixed.view).steps.slice(0, 2), expected, 'after new replicas have got ids');
  }
});

t.test('reports that a limit blocks a repair', async (t) => {
  const context = contextOf({ stores: [{}, {}, {}], shards: [{ replicas: { 1: 'v', 2: 'v' } }] });
  const load = must(context.planning.loads.get(3), 'store 3');
  load.incoming = repairsPerStoreDefault;
  t.equal(context.held('replicas'), 'limit');
});

t.test('explains the drain of a store and its blocked shards', async (t) => {
  const spec: ViewSpec = { stores: [{ state: 'draining' }, {}, {}], shards: [{ replicas: three, leader: 1 }] };
  const blocker = { kind: 'noCandidate', rejected: [] } as const;
  const desired = { kind: 'drain-replica', reason: 'store 1 is being drained' };
  const shardIds = spec.shards.map((_, at) => at + 1);
  const context = contextOf(spec, { blocked: new Map(shardIds.map((id) => [id, { desired, blocker }])) });
  const store = must(context.planning.view.state.stores.get(1), 'the store');
  const found = finish(explainStore(context, store)).map(
    (d) => `${d.by}: ${d.proposal}: ${d.blocker?.kind ?? 'nothing'}`,
  );
  t.strictSame(found, [
    'evict-leaders: 1 leader left to transfer; store 1 is being drained: nothing',
    'replicas: 1 replica left to move: noCandidate',
    'checkers: 1 shard is blocked, including shard 1: store 1 is being drained: noCandidate',
  ]);
});

function describeStore({ planning, ...rest }: ExplainContext, storeId: number, by: string): string[] {
  const { view } = planning;
  return finish(explainStore({ planning, ...rest }, view.state.stores.find(storeId)))
    .filter((decision) => decision.by === by)
    .map(({ blocker }) => (blocker === null ? 'nothing' : describeBlockingReason(blocker, view.nowMs)));
}

t.test('names the state of a store that keeps it from getting replicas or leaders', async (t) => {
  const shards = Array.from({ length: 8 }, () => ({ replicas: three, leader: 1 }));
  const ofReplicas = (store: StoreSpec): string[] =>
    describeStore(contextOf({ stores: [{}, {}, {}, store], shards }), 4, 'balance-replicas');
  t.strictSame(ofReplicas({}), ['nothing']);
  t.strictSame(ofReplicas({ diskFull: true }), ['store 4 has a full disk']);
  t.strictSame(ofReplicas({ state: 'silent' }), ['store 4 cannot be reached']);
  const ofLeaders = (store: StoreSpec): string[] =>
    describeStore(contextOf({ stores: [{}, {}, store], shards }), 3, 'balance-leaders');
  t.strictSame(ofLeaders({}), ['nothing']);
  t.strictSame(ofLeaders({ slow: true }), ['store 3 is marked as slow']);
  t.strictSame(ofLeaders({ diskStalled: true }), ['store 3 has a disk that does not sync']);
  t.strictSame(ofLeaders({ clockAheadMs: 600_000 }), ['store 3 has a wrong clock']);
});

t.test('names the limits and the repairs that balancing waits for', async (t) => {
  const fixed = fixedView({
    stores: [{}, {}, {}, {}],
    shards: Array.from({ length: 12 }, () => ({ replicas: three })),
  });
  const { controller } = drive(fixed);
  const add = (shardId: number, source: 'admin' | 'checker'): unknown =>
    controller.admit({
      shardId,
      kind: 'add',
      source,
      steps: [{ kind: 'addLearner', storeId: 4, replicaId: 0 }],
      reason: '',
    });
  const explain = (limits: Parameters<FixedView['context']>[0]): string | undefined =>
    describeStore({ ...contextIn(fixed), planning: fixed.context(limits) }, 4, 'balance-replicas')[0];
  add(1, 'admin');
  t.equal(explain({ movesPerStore: 1 }), 'limits.moves_per_store (1) is reached at store 4');
  t.equal(explain({ movesInCluster: 1 }), 'limits.moves_in_cluster (1) is reached');
  add(2, 'checker');
  t.match(explain({}), /^repairs, drains and/);
});

t.test('says why leaders stay on a store in maintenance, and replicas on a full disk', async (t) => {
  const shards = [{ replicas: { 1: 'v', 2: 'v!', 3: 'v!' }, leader: 1 }];
  const maintained = contextOf({ stores: [{ state: 'maintenance' }, {}, {}], shards });
  t.match(describeStore(maintained, 1, 'evict-leaders')[0], /^no other voter is caught up/);
  const ofShard = (context: ExplainContext, by: string): string | undefined =>
    explainShard(context, context.planning.view.state.shards.find(1)).find((d) => d.by === by)?.blocker?.kind;
  t.equal(ofShard(maintained, 'evict-leaders'), 'noSuccessor');
  const full = { capacity: 1_000, used: 990 };
  const crowded = contextOf({ stores: [full, {}, {}, full], shards: [{ replicas: three }] });
  t.match(describeStore(crowded, 1, 'relieve-disks')[0], /store 4 has a disk that is nearly full$/);
  t.equal(ofShard(crowded, 'relieve-disks'), 'noCandidate');
});

t.test('says what would relieve a busy store, or why nothing does', async (t) => {
  const ask = (shards: ViewSpec['shards'], sizes = {}): string[] => {
    const view = fixedView({ stores: [{}, {}, {}, {}], shards });
    const fixed = { ...view, context: () => view.context(sizes) };
    const shard = fixed.state.shards.find(1);
    const decisions = [
      ...finish(explainStore(contextIn(fixed), fixed.state.stores.find(1))),
      ...explainShard(contextIn(fixed), shard),
    ];
    return decisions
      .filter(({ by }) => by === 'hot-shards')
      .map((d) => `${d.proposal.split(' ')[0]} ${d.blocker?.kind}`);
  };
  const twice = (text: string): string[] => [text, text];
  const busy = { replicas: three, leader: 1, reads: 50_000 };
  const single = { ...busy, replicas: { 1: 'v' } };
  t.strictSame(ask([{ replicas: three }]), [], 'an idle store does not concern the scheduler');
  t.strictSame(ask([busy, busy]), twice('move-hot-leader undefined'));
  t.strictSame(ask([single, single]), twice('move-hot-replica briefOverload'));
  t.strictSame(ask([busy]), twice('split-hot-shard briefOverload'));
  t.strictSame(ask([busy], { splitWork: 0 }), twice('relieve noRelief'), 'its move would only shift the overload');
});

t.test('a dry run counts the changes that a policy would cause, and changes nothing', async (t) => {
  const { planning } = contextOf({ stores: [{}, {}, {}, {}, {}], shards: [{ replicas: three }, { replicas: three }] });
  const changes = finish(
    planPolicy(planning, planning.view.state.keyspaces.find(1), new ResolvedPolicy(plainRules(5))),
  );
  t.strictSame(changes, ['2 shards: add-replica', 'store 4 gets 2 replicas', 'store 5 gets 2 replicas']);
  const shard = must(planning.view.state.shards.get(1), 'a shard');
  t.equal(planning.view.effectiveRules(shard).voters, 3, 'the rules are as before');
});
