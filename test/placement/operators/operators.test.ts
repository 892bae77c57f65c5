import t from 'tap';
import { invalidArgument, failedPrecondition, epochNotMatch } from '../../../src/model/wire_errors.js';
import type { StoreCommand } from '../../../src/gen/skerry/v1/placement.js';
import {
  operatorHistoryMax,
  commandResendMs,
  stepCopyMsPerMib,
  stepTimeoutMsCopy,
  stepTimeoutMsShort,
  stepTimeoutMsTransfer,
} from '../../../placement/limits.js';
import { OperatorController } from '../../../placement/operators/controller.js';
import { IdPool } from '../../../placement/operators/id_pool.js';
import type { Operator, OperatorState } from '../../../placement/operators/operator.js';
import { computePlanEffect, mayTransition, transition } from '../../../placement/operators/operator.js';
import type { Step } from '../../../placement/operators/step.js';
import { evaluateStep } from '../../../placement/operators/step.js';
import { finish } from '../../../placement/paced_work.js';
import { assertMatch } from '../../support/assertions.js';
import type { Driven } from '../support/driven_controller.js';
import { drive } from '../support/driven_controller.js';
import type { FixedView, ReplicaSpec, ShardSpec } from '../support/fixed_view.js';
import { fixedView } from '../support/fixed_view.js';

const states: readonly OperatorState[] = ['created', 'running', 'success', 'canceled', 'timeout', 'replaced'];
const legal = new Set([
  ...['running', 'success', 'canceled', 'timeout', 'replaced'].map((to) => `created ${to}`),
  ...['success', 'canceled', 'timeout', 'replaced'].map((to) => `running ${to}`),
]);

t.test('only the transitions of the table are legal', async (t) => {
  for (const from of states) {
    for (const to of states) t.equal(mayTransition(from, to), legal.has(`${from} ${to}`), `${from} to ${to}`);
  }
  t.throws(() => transition({ state: 'success', operatorId: 1 } as Operator, 'running', '', 0), /success to running/);
});

interface StepCase {
  readonly name: string;
  readonly step: Step;
  readonly replicas: ReplicaSpec;
  readonly leader?: number;
  /** done, wait, broken, or the command that is sent. */
  readonly finds: string;
}

const add: Step = { kind: 'addLearner', storeId: 4, replicaId: 104 };
/** The replica id is assigned when the operator is admitted. */
const newLearner: Step = { ...add, replicaId: 0 };
const joint: Step = { kind: 'enterJoint', promote: [4], remove: [3] };
const remove: Step = { kind: 'removePeer', storeId: 3, replicaId: 103 };
const split: Step = { kind: 'splitShard', splitKey: Buffer.alloc(0), newShardId: 9, newReplicaIds: [7, 8], version: 1 };

const stepCases: readonly StepCase[] = [
  { name: 'add: absent', step: add, replicas: { 1: 'v' }, finds: 'changeReplicas 4:2' },
  { name: 'add: catching up', step: add, replicas: { 1: 'v', 4: 'l!' }, finds: 'wait' },
  {
    name: 'add: the store went down while the learner was catching up',
    step: { ...add, storeId: 6, replicaId: 106 },
    replicas: { 1: 'v', 6: 'l!' },
    finds: 'broken',
  },
  {
    name: 'add: the store may have been restarted while the learner was catching up',
    step: { ...add, storeId: 7, replicaId: 107 },
    replicas: { 1: 'v', 7: 'l!' },
    finds: 'wait',
  },
  { name: 'add: the store is away', step: { ...add, storeId: 7 }, replicas: { 1: 'v' }, finds: 'wait' },
  { name: 'add: the store is not connected', step: { ...add, storeId: 5 }, replicas: { 1: 'v' }, finds: 'broken' },
  { name: 'add: caught up', step: add, replicas: { 1: 'v', 4: 'l' }, finds: 'done' },
  {
    name: 'add: another replica is there',
    step: { ...add, replicaId: 5 },
    replicas: { 1: 'v', 4: 'l' },
    finds: 'broken',
  },
  {
    name: 'add: a later replica has come since',
    step: { ...add, replicaId: 100 },
    replicas: { 1: 'v' },
    finds: 'broken',
  },
  { name: 'add: joint', step: add, replicas: { 1: 'v', 2: 'o', 3: 'i' }, finds: 'broken' },
  {
    name: 'promote: learner',
    step: { kind: 'promoteLearner', storeId: 4 },
    replicas: { 1: 'v', 4: 'l' },
    finds: 'changeReplicas 4:1',
  },
  {
    name: 'promote: the store is away',
    step: { kind: 'promoteLearner', storeId: 7 },
    replicas: { 1: 'v', 7: 'l' },
    finds: 'wait',
  },
  { name: 'promote: voter', step: { kind: 'promoteLearner', storeId: 4 }, replicas: { 1: 'v', 4: 'v' }, finds: 'done' },
  { name: 'promote: absent', step: { kind: 'promoteLearner', storeId: 4 }, replicas: { 1: 'v' }, finds: 'broken' },
  {
    name: 'enter joint: ready',
    step: joint,
    replicas: { 1: 'v', 3: 'v', 4: 'l' },
    finds: 'changeReplicas joint 4:1 3:0',
  },
  {
    name: 'enter joint: the leader is to go',
    step: joint,
    replicas: { 1: 'v', 3: 'v', 4: 'l' },
    leader: 3,
    finds: 'transferLeader 101',
  },
  {
    name: 'enter joint: the only voter is to go',
    step: joint,
    replicas: { 3: 'v', 4: 'l' },
    leader: 3,
    finds: 'changeReplicas joint 4:1 3:0',
  },
  {
    name: 'enter joint: the store of the new voter is away',
    step: { ...joint, promote: [7] },
    replicas: { 1: 'v', 3: 'v', 7: 'l' },
    finds: 'wait',
  },
  { name: 'enter joint: entered', step: joint, replicas: { 1: 'v', 3: 'o', 4: 'i' }, finds: 'done' },
  { name: 'enter joint: left already', step: joint, replicas: { 1: 'v', 4: 'v' }, finds: 'done' },
  { name: 'enter joint: another one', step: joint, replicas: { 1: 'o', 2: 'i', 3: 'v', 4: 'l' }, finds: 'broken' },
  { name: 'enter joint: no learner', step: joint, replicas: { 1: 'v', 3: 'v' }, finds: 'broken' },
  {
    name: 'leave joint: joint',
    step: { kind: 'leaveJoint' },
    replicas: { 1: 'v', 3: 'o', 4: 'i' },
    finds: 'changeReplicas joint',
  },
  { name: 'leave joint: left', step: { kind: 'leaveJoint' }, replicas: { 1: 'v', 4: 'v' }, finds: 'done' },
  { name: 'remove: present', step: remove, replicas: { 1: 'v', 3: 'v' }, finds: 'changeReplicas 3:0' },
  { name: 'remove: leads', step: remove, replicas: { 1: 'v', 3: 'v' }, leader: 3, finds: 'transferLeader 101' },
  { name: 'remove: gone', step: remove, replicas: { 1: 'v' }, finds: 'done' },
  {
    name: 'remove: a newer replica took its place',
    step: { ...remove, replicaId: 5 },
    replicas: { 1: 'v', 3: 'v' },
    finds: 'done',
  },
  {
    name: 'transfer: another leads',
    step: { kind: 'transferLeader', storeId: 2 },
    replicas: { 1: 'v', 2: 'v' },
    finds: 'transferLeader 102',
  },
  {
    name: 'transfer: leads',
    step: { kind: 'transferLeader', storeId: 1 },
    replicas: { 1: 'v', 2: 'v' },
    finds: 'done',
  },
  {
    name: 'transfer: a learner',
    step: { kind: 'transferLeader', storeId: 2 },
    replicas: { 1: 'v', 2: 'l' },
    finds: 'broken',
  },
  {
    name: 'transfer: a store that is silent',
    step: { kind: 'transferLeader', storeId: 5 },
    replicas: { 1: 'v', 5: 'v' },
    finds: 'broken',
  },
  {
    name: 'transfer: a store whose session just ended',
    step: { kind: 'transferLeader', storeId: 7 },
    replicas: { 1: 'v', 7: 'v' },
    finds: 'wait',
  },
  { name: 'split: not yet', step: split, replicas: { 1: 'v', 2: 'v' }, finds: 'splitShard' },
  { name: 'split: done', step: { ...split, version: 0 }, replicas: { 1: 'v', 2: 'v' }, finds: 'done' },
  { name: 'split: the replicas changed', step: split, replicas: { 1: 'v', 2: 'v', 3: 'v' }, finds: 'broken' },
];

function describe(command: StoreCommand['command']): string {
  if (command?.$case === 'changeReplicas') {
    const changes = command.value.changes.map((c) => `${c.storeId}:${c.role}`);
    return [command.$case, ...(command.value.joint ? ['joint'] : []), ...changes].join(' ');
  }
  if (command?.$case === 'transferLeader') return `${command.$case} ${command.value.toReplicaId}`;
  return command?.$case ?? 'none';
}

function viewOf(shard: ShardSpec): FixedView {
  return fixedView({
    stores: [{}, {}, {}, {}, { state: 'silent' }, { state: 'down' }, { state: 'lost' }],
    shards: [shard],
  });
}

for (const { name, step, replicas, leader, finds } of stepCases) {
  t.test(`step ${name}: ${finds}`, async (t) => {
    const { view, shards } = viewOf({ replicas, ...(leader === undefined ? {} : { leader }) });
    const shard = shards[0];
    if (shard === undefined) throw new Error('no shard');
    const at = evaluateStep(step, shard, view);
    t.equal(at.state === 'send' ? describe(at.command) : at.state, finds);
  });
}

function driven(shard: ShardSpec): Driven {
  return drive(viewOf(shard));
}

function admit({ controller }: Driven, steps: readonly Step[]): Operator {
  const admission = controller.admit({ shardId: 1, kind: 'test', source: 'admin', steps, reason: 'because' });
  if (!admission.ok) throw new Error(admission.reason);
  return admission.operator;
}

t.test('an operator whose steps are already complete succeeds immediately', async (t) => {
  const cluster = driven({ replicas: { 1: 'v', 2: 'v' } });
  const operator = admit(cluster, [{ kind: 'transferLeader', storeId: 1 }]);
  t.equal(operator.state, 'success');
  t.strictSame(cluster.sent, []);
  t.strictSame(cluster.operators.history(), [operator]);
});

t.test('a shard has one operator at a time', async (t) => {
  const cluster = driven({ replicas: { 1: 'v' } });
  const operator = admit(cluster, [newLearner]);
  const second = cluster.controller.admit({ ...operator.plan });
  t.strictSame(second, { ok: false, reason: 'OPERATOR_RUNNING' });
});

t.test('a new replica gets a fresh id, and the command goes to the leader with the epoch', async (t) => {
  const cluster = driven({ replicas: { 1: 'v', 2: 'v' }, leader: 2 });
  const operator = admit(cluster, [{ ...add, replicaId: 0 }]);
  t.equal(operator.state, 'running');
  t.equal(cluster.sent[0]?.storeId, 2);
  const command = cluster.sent[0]?.command.command;
  assertMatch(t, command, { $case: 'changeReplicas', value: { epoch: { confVer: 1, version: 1 } } });
  const replicaId = command?.$case === 'changeReplicas' ? command.value.changes[0]?.replicaId : 0;
  t.not(replicaId, operator.operatorId, 'ids are not shared');
  t.ok((replicaId ?? 0) >= 1_000);
});

t.test('skips pooled ids that are older than the shard, so that a later replica has a higher id', async (t) => {
  const fixed = viewOf({ replicas: { 1: 'v', 2: 'v', 3: 'v' } });
  const ids = new IdPool((count) => ids.add(400, count));
  ids.add(50, 52);
  const { controller } = drive(fixed, ids);
  const plan = { shardId: 1, kind: 'test', source: 'admin', steps: [{ ...add, replicaId: 0 }], reason: '' } as const;
  t.strictSame(controller.admit(plan), { ok: false, reason: 'NO_IDS' }, 'up to 101, and the shard has 103');
  assertMatch(t, controller.admit(plan), {
    ok: true,
    operator: { plan: { steps: [{ kind: 'addLearner', replicaId: 401 }] } },
  });
});

t.test('a learner that has been removed is not added again under its old id', async (t) => {
  const cluster = driven({ replicas: { 1: 'v' } });
  const operator = admit(cluster, [add]);
  t.equal(operator.state, 'replaced');
  t.strictSame(cluster.sent, []);
});

t.test('resends a command only after the resend interval has passed without progress', async (t) => {
  const cluster = driven({ replicas: { 1: 'v' } });
  admit(cluster, [newLearner]);
  cluster.controller.shardChanged(1);
  t.equal(cluster.sent.length, 1);
  cluster.view.setTime(cluster.view.nowMs + commandResendMs);
  // Commands are sent only to stores with a recent heartbeat.
  for (const id of [1, 4]) cluster.view.storeHeartbeat(id, must(cluster.view.report(id)));
  finish(cluster.controller.tick());
  t.equal(cluster.sent.length, 2);
});

function must<T>(value: T | undefined): T {
  if (value === undefined) throw new Error('missing');
  return value;
}

t.test('a step that times out ends the operator, and a copy step has a longer timeout', async (t) => {
  const limits: [Step, number][] = [
    [newLearner, stepTimeoutMsCopy],
    [{ kind: 'promoteLearner', storeId: 2 }, stepTimeoutMsShort],
    [{ kind: 'transferLeader', storeId: 3 }, stepTimeoutMsTransfer],
  ];
  for (const [step, timeoutMs] of limits) {
    const cluster = driven({ replicas: { 1: 'v', 2: 'l', 3: 'v' } });
    const operator = admit(cluster, [step]);
    const heard = (ms: number): void => {
      cluster.view.setTime(operator.stepStartedAtMs + ms);
      for (const id of [1, 2, 3, 4]) cluster.view.storeHeartbeat(id, must(cluster.view.report(id)));
      finish(cluster.controller.tick());
    };
    heard(timeoutMs);
    t.equal(operator.state, 'running', step.kind);
    heard(timeoutMs + 1);
    t.equal(operator.state, 'timeout', step.kind);
  }
});

t.test('the timeout of a copy grows with the size that the shard had when the step began', async (t) => {
  const mib = 1024 * 1024;
  const limits: [Step, number][] = [
    [newLearner, stepTimeoutMsCopy + 4_096 * stepCopyMsPerMib],
    [{ kind: 'transferLeader', storeId: 3 }, stepTimeoutMsTransfer],
  ];
  for (const [step, timeoutMs] of limits) {
    const cluster = driven({ replicas: { 1: 'v', 2: 'v', 3: 'v' }, bytes: 4_096 * mib });
    const { view, controller } = cluster;
    const operator = admit(cluster, [step]);
    Object.assign(must(view.status(operator.plan.shardId)), { approximateBytes: 8_192 * mib });
    const stateAfter = (ms: number): string => {
      view.setTime(operator.stepStartedAtMs + ms);
      for (const id of [1, 2, 3, 4]) view.storeHeartbeat(id, must(view.report(id)));
      finish(controller.tick());
      return operator.state;
    };
    t.strictSame([stateAfter(timeoutMs), stateAfter(timeoutMs + 1)], ['running', 'timeout'], step.kind);
  }
});

t.test('a permanent error ends the operator, and a temporary one does not', async (t) => {
  const cases: { error: Parameters<OperatorController['commandResult']>[1]; step: Step; ends: boolean }[] = [
    { error: invalidArgument('split_key', 'SPLIT_KEY'), step: split, ends: true },
    { error: failedPrecondition('TOO_FEW_KEYS'), step: split, ends: true },
    { error: failedPrecondition('PROPOSAL_BUSY'), step: split, ends: false },
    { error: failedPrecondition('CHANGE_NOT_ACCEPTABLE'), step: { kind: 'promoteLearner', storeId: 2 }, ends: false },
    { error: epochNotMatch([]), step: split, ends: false },
    { error: undefined, step: split, ends: false },
  ];
  for (const { error, step, ends } of cases) {
    const cluster = driven({ replicas: { 1: 'v', 2: 'l' } });
    const operator = admit(cluster, [step]);
    cluster.controller.commandResult(operator.commandId, error);
    t.equal(operator.state, ends ? 'canceled' : 'running', error?.message ?? 'no error');
  }
});

t.test('a canceled operator leaves its shard free', async (t) => {
  const cluster = driven({ replicas: { 1: 'v' } });
  const operator = admit(cluster, [newLearner]);
  t.strictSame(cluster.controller.cancel(operator.operatorId, 'enough'), operator);
  t.equal(operator.state, 'canceled');
  t.equal(operator.reason, 'enough');
  t.equal(cluster.controller.cancel(operator.operatorId, 'again'), null);
  t.equal(cluster.operators.onShard(1), undefined);
});

t.test('history keeps the last finished operators', async (t) => {
  const cluster = driven({ replicas: { 1: 'v' } });
  let last = 0;
  for (let i = 0; i < operatorHistoryMax + 5; i++) {
    last = admit(cluster, [{ kind: 'leaveJoint' }]).operatorId;
  }
  t.equal(cluster.operators.history().length, operatorHistoryMax);
  t.equal(cluster.operators.history().at(-1)?.operatorId, last);
});

t.test('no operator starts without ids, and ids are requested only once', async (t) => {
  const cluster = viewOf({ replicas: { 1: 'v' } });
  let asked = 0;
  const ids = new IdPool(() => {
    asked++;
  });
  const controller = new OperatorController({
    view: cluster.view,
    table: cluster.operators,
    ids,
    send: () => undefined,
    finished: () => undefined,
  });
  const plan = { shardId: 1, kind: 'test', source: 'admin', steps: [add], reason: '' } as const;
  t.strictSame(controller.admit(plan), { ok: false, reason: 'NO_IDS' });
  t.strictSame(controller.admit(plan), { ok: false, reason: 'NO_IDS' });
  t.equal(asked, 1);
  ids.add(1_000, 100);
  t.equal(controller.admit(plan).ok, true);
});

t.test('the effect of a plan lists the added and removed replicas and the new leader', async (t) => {
  t.strictSame(
    computePlanEffect({ steps: [add, { kind: 'transferLeader', storeId: 2 }, joint, { kind: 'leaveJoint' }] }),
    {
      adds: [4],
      removes: [3],
      leaderTo: 2,
    },
  );
  t.strictSame(computePlanEffect({ steps: [remove] }), { adds: [], removes: [3], leaderTo: 0 });
});
