import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { serverIsBusy } from '../../../src/model/wire_errors.js';
import {
  journalBacklogMax,
  operatorHistoryMax,
  recordedOperatorsMax,
  recordsPerCommandMax,
} from '../../../placement/limits.js';
import { newOperator, type Operator, type OperatorSource } from '../../../placement/operators/operator.js';
import { OperatorJournal } from '../../../placement/operators/operator_journal.js';
import { fromRecord, toRecord } from '../../../placement/operators/operator_record.js';
import { OperatorTable } from '../../../placement/operators/operator_table.js';
import type { Step } from '../../../placement/operators/step.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../../placement/state/command_codec.js';
import type { CommandOutcome, PlacementCommand } from '../../../placement/state/commands.js';
import type { OperatorRecord } from '../../../placement/state/operator_records.js';
import { operatorRecordFormat } from '../../../placement/state/operator_records.js';
import { changedRows, restoreRow } from '../../../placement/state/rows.js';
import { TypedFailure } from '../../../placement/typed_failure.js';
import { finish } from '../../../placement/paced_work.js';
import { driveNeighbours } from '../support/driven_controller.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

const shardId = 1;
const move: readonly Step[] = [
  { kind: 'addLearner', storeId: 4, replicaId: 144 },
  { kind: 'transferLeader', storeId: 2 },
  { kind: 'enterJoint', promote: [4], remove: [1] },
  { kind: 'leaveJoint' },
];

function operatorOf(operatorId: number, part: Partial<Operator> = {}, steps: readonly Step[] = move): Operator {
  const plan = { shardId, kind: 'move-replica', source: 'admin', steps, reason: 'asked for' } as const;
  return { ...newOperator(operatorId, plan, 1_000), state: 'running', ...part };
}

const clocks = { nowMs: 5_000, wallMs: 1_700_000_000_000 };

function recordOf(operatorId: number, part: Partial<OperatorRecord> = {}): OperatorRecord {
  return { ...toRecord(operatorOf(operatorId), clocks), ...part };
}

/** A state with one shard, in a keyspace with two voters per shard. */
function stateWithShard(): ClusterState {
  const state = new ClusterState(placementMigration);
  const partitioning = Partitioning.RANGE;
  const none = Buffer.alloc(0);
  apply(state, { kind: 'createKeyspace', name: 'ks', partitioning, replicaCount: 2, initialShards: 1 });
  apply(state, { kind: 'addShards', keyspaceId: 1, shards: [{ startKey: none, endKey: none, storeIds: [1, 2] }] });
  return state;
}

/** Applies a command after an encoding round trip, as the log does. */
function apply(state: ClusterState, command: PlacementCommand): CommandOutcome {
  return state.apply(decodeCommand(encodeCommand(command)));
}

function reloaded(state: ClusterState): ClusterState {
  const copy = new ClusterState(placementMigration);
  for (const { key, value } of changedRows(state, state.takeChanges())) {
    if (value !== null) restoreRow(copy, key, value);
  }
  return copy;
}

function start(state: ClusterState, record: OperatorRecord, voters: number | null): CommandOutcome {
  const target = voters === null ? null : { voters, learnerStoreIds: [] };
  return apply(state, { kind: 'startOperator', operator: record, target });
}

function end(state: ClusterState, operatorId: number, outcome: 'success' | 'timeout'): CommandOutcome {
  const record = recordOf(operatorId, { state: outcome, endedAtWallMs: clocks.wallMs });
  return apply(state, { kind: 'recordOperators', operators: [record] });
}

t.test('a failed operator restores the previous target, and a successful one keeps the new target', (t) => {
  for (const [outcome, voters] of [
    ['timeout', undefined],
    ['success', 3],
  ] as const) {
    const state = stateWithShard();
    t.strictSame(start(state, recordOf(100), 3), { ok: true, value: 100 });
    t.equal(state.targets.get(shardId)?.voters, 3);
    // A progress record does not contain the previous target, and must not erase it.
    apply(state, { kind: 'recordOperators', operators: [recordOf(100, { currentStep: 2 })] });
    t.equal(state.operators.get(100)?.currentStep, 2);
    t.strictSame(end(state, 100, outcome), { ok: true, value: 1 });
    t.equal(state.targets.get(shardId)?.voters, voters, outcome);
    t.strictSame([state.operators.running().length, state.operators.ended().length], [0, 1]);
    t.strictSame(end(state, 100, 'timeout'), { ok: true, value: 0 }, 'it ends once');
    t.strictSame(apply(state, { kind: 'recordOperators', operators: [recordOf(100)] }), { ok: true, value: 0 });
    t.equal(state.operators.isRunning(100), false, 'and does not begin again');
  }
  t.end();
});

t.test('a member that loads its rows knows the same operators', (t) => {
  const state = stateWithShard();
  start(state, recordOf(100), 3);
  start(state, recordOf(101), null);
  end(state, 101, 'success');
  const copy = reloaded(state);
  t.strictSame(copy.operators.running(), state.operators.running());
  t.strictSame(copy.operators.ended(), state.operators.ended());
  t.strictSame(copy.operators.get(100)?.targetBefore, { voters: 0, learnerStoreIds: [] });
  t.end();
});

t.test('above the limit, rejects new operators until one finishes', (t) => {
  const state = stateWithShard();
  for (let id = 1; id <= recordedOperatorsMax; id++) start(state, recordOf(id), null);
  t.equal(state.operators.running().length, recordedOperatorsMax);
  const refused = start(state, recordOf(5_000), 3);
  t.strictSame(refused, { ok: false, error: serverIsBusy('placement.operators', 10_000) });
  t.equal(state.targets.get(shardId), undefined, 'nothing is done by halves');
  end(state, 7, 'success');
  t.equal(start(state, recordOf(5_000), 3).ok, true);
  t.end();
});

t.test('every member keeps the same newest operators in its history, regardless of when it loaded its rows', (t) => {
  const state = stateWithShard();
  // The operators finish in the opposite order from that in which their rows are loaded.
  for (let id = operatorHistoryMax; id > 0; id--) end(state, id, 'success');
  const late = reloaded(state);
  for (const member of [state, late]) {
    end(member, 1_000, 'success');
    t.equal(member.operators.ended().length, operatorHistoryMax);
    t.equal(member.operators.get(1), undefined);
  }
  t.strictSame(late.operators.ended(), state.operators.ended());
  t.equal(reloaded(late).operators.get(1), undefined);
  const rows = changedRows(state, state.takeChanges());
  t.equal(rows.filter((row) => row.value === null).length, 1, 'its row is deleted');
  t.end();
});

t.test('an operator survives a round trip through its record, with times converted to the local clock', (t) => {
  const split: Step = {
    kind: 'splitShard',
    splitKey: Buffer.from([1, 255]),
    newShardId: 9,
    newReplicaIds: [10],
    version: 4,
  };
  const rest: Step[] = [
    { kind: 'promoteLearner', storeId: 4 },
    { kind: 'removePeer', storeId: 1, replicaId: 11 },
    { kind: 'mergeShards', targetShardId: 2, version: 4 },
  ];
  const operator = operatorOf(5, { currentStep: 4, createdAtMs: 2_000 }, [...move, split, ...rest]);
  const through = JSON.parse(JSON.stringify(toRecord(operator, clocks))) as OperatorRecord;
  const later = { nowMs: 100, wallMs: clocks.wallMs + 1_500 };
  const back = must(fromRecord(through, later), 'an operator');
  t.strictSame(back.plan.steps, operator.plan.steps);
  t.strictSame(
    { ...back, plan: 0 },
    { ...operator, plan: 0, createdAtMs: -4_400, stepStartedAtMs: 100, advancedAtMs: 100, mayHaveSent: true },
  );
  t.equal(later.nowMs - back.createdAtMs, 4_500, 'it is as old as it is');
  const ahead = must(fromRecord(through, { nowMs: 100, wallMs: 5 }), 'an operator');
  t.equal(ahead.createdAtMs, 100, 'no time is in the future, even with clock skew');
  t.end();
});

t.test('an operator that a later version recorded is not restored', (t) => {
  t.equal(fromRecord(recordOf(1, { format: operatorRecordFormat + 1 }), clocks), null);
  t.equal(fromRecord(recordOf(1, { steps: [{ kind: 'sing' }] }), clocks), null);
  t.end();
});

interface Journaled {
  readonly journal: OperatorJournal;
  readonly commands: OperatorRecord[][];
  answer: (error?: Error) => Promise<void>;
}

/** A journal whose proposals stay pending until the test completes them. */
function journaled(): Journaled {
  const commands: OperatorRecord[][] = [];
  let pending: { resolve: (outcome: CommandOutcome) => void; reject: (error: Error) => void } | null = null;
  const propose = (command: PlacementCommand): Promise<CommandOutcome> => {
    if (command.kind === 'recordOperators') commands.push([...command.operators]);
    return new Promise((resolve, reject) => (pending = { resolve, reject }));
  };
  const failed = (error: unknown): void => {
    if (!(error instanceof TypedFailure)) throw error;
  };
  const journal = new OperatorJournal({ propose, failed }, () => clocks);
  const answer = async (error?: Error): Promise<void> => {
    const { resolve, reject } = must(pending, 'a command on its way');
    if (error === undefined) resolve({ ok: true, value: 0 });
    else reject(error);
    await new Promise((done) => setImmediate(done));
  };
  return { journal, commands, answer };
}

function by(
  source: OperatorSource,
  operatorId: number,
  steps: readonly Step[],
  part: Partial<Operator> = {},
): Operator {
  const plan = { shardId: operatorId, kind: 'x', source, steps, reason: '' };
  return operatorOf(operatorId, { plan, ...part });
}

t.test('records the progress of admin and data-copying operators, and only the end of the others', async (t) => {
  const { journal, commands, answer } = journaled();
  const transfer: Step[] = [{ kind: 'transferLeader', storeId: 2 }];
  journal.append(by('admin', 1, transfer));
  journal.append(by('scheduler', 2, transfer));
  journal.append(by('checker', 3, move));
  journal.append(by('scheduler', 4, transfer, { state: 'success', finishedAtMs: 4_000 }));
  journal.flush();
  t.strictSame(
    commands.map((records) => records.map((r) => r.operatorId)),
    [[1, 3, 4]],
  );
  t.strictSame(commands[0]?.[2]?.endedAtWallMs, clocks.wallMs - 1_000);
  await answer();
  t.equal(journal.size, 0);
});

t.test(
  'records that arrive while a command is being committed go with the next one, and a lost command is sent again',
  async (t) => {
    const { journal, commands, answer } = journaled();
    const operator = by('admin', 1, move);
    journal.append(operator);
    journal.flush();
    operator.currentStep = 1;
    journal.append(operator);
    for (let id = 2; id <= recordsPerCommandMax + 1; id++) journal.append(by('admin', id, move));
    journal.flush();
    t.equal(commands.length, 1, 'one at a time');
    await answer();
    t.equal(commands[1]?.length, recordsPerCommandMax);
    t.equal(commands[1]?.[0]?.currentStep, 1);
    await answer(new TypedFailure(serverIsBusy('raft', 100)));
    t.equal(journal.size, recordsPerCommandMax + 1, 'nothing is lost');
    journal.flush();
    await answer();
    await answer();
    t.equal(journal.size, 0);
  },
);

t.test('with a full backlog the journal drops the records that only the history needs', (t) => {
  const { journal, commands } = journaled();
  journal.append(by('admin', 1, move));
  const ended = { state: 'success', finishedAtMs: 4_000 } as const;
  for (let id = 2; id <= journalBacklogMax + 5; id++) journal.append(by('scheduler', id, [], ended));
  t.equal(journal.size, journalBacklogMax);
  journal.flush();
  t.strictSame(
    commands[0]?.slice(0, 2).map((r) => r.operatorId),
    [1, 7],
  );
  journal.close();
  t.equal(journal.size, 0);
  t.end();
});

t.test('an operator that waits to be recorded reserves its shard and sends nothing', (t) => {
  const { controller, sentKinds, operators } = driveNeighbours();
  const steps = move.map((step) => (step.kind === 'addLearner' ? { ...step, replicaId: 0 } : step));
  const admission = controller.admit(operatorOf(1, {}, steps).plan, 'record');
  if (!admission.ok) throw new Error(admission.reason);
  controller.shardChanged(shardId);
  finish(controller.tick());
  t.strictSame(sentKinds, []);
  t.equal(operators.onShard(shardId), admission.operator);
  t.equal(controller.admit(operatorOf(2).plan).ok, false);
  controller.release(admission.operator);
  t.strictSame(sentKinds, ['changeReplicas']);
  t.end();
});

t.test('an operator of an earlier leader continues at its step, unless another operator has its shard', (t) => {
  const { controller, sentKinds, operators } = driveNeighbours();
  const steps: Step[] = [{ kind: 'leaveJoint' }, { kind: 'transferLeader', storeId: 2 }];
  const taken = operatorOf(9, { currentStep: 1 }, steps);
  t.equal(controller.resume(taken), true);
  t.equal(controller.resume(operatorOf(8)), false);
  controller.shardChanged(shardId);
  t.strictSame(sentKinds, [], 'not before the reports of the stores are checked');
  finish(controller.tick());
  t.strictSame(sentKinds, ['transferLeader']);
  t.equal(operators.byOperatorId(9), taken);
  t.end();
});

t.test('the next leader assumes that an earlier one may have sent the merge', (t) => {
  const steps: Step[] = [{ kind: 'mergeShards', targetShardId: 2, version: 1 }];
  t.equal(fromRecord(recordOf(1, { steps }), clocks)?.mayHaveSent, true);
  const { controller } = driveNeighbours();
  const other = must(fromRecord(recordOf(1), clocks), 'an operator');
  controller.resume(other);
  t.equal(controller.cancel(1, 'enough')?.state, 'canceled', 'an operator of another kind has no merge to roll back');
  t.end();
});

t.test('the cooldown of a shard that an earlier leader moved continues', (t) => {
  const table = new OperatorTable();
  table.remember(by('scheduler', 5, move, { state: 'success', finishedAtMs: 4_000 }), 4_000);
  t.strictSame(table.moveBlocker(5, 5_000)?.kind, 'resting');
  t.equal(table.history().length, 1);
  t.end();
});
