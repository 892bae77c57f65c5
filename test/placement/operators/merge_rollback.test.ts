import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { failedPrecondition } from '../../../src/model/wire_errors.js';
import { mergeTimeoutMs, commandResendMs, stepTimeoutMsShort, rollbackTimeoutMs } from '../../../placement/limits.js';
import type { Operator, OperatorPlan } from '../../../placement/operators/operator.js';
import { outlivesLeader } from '../../../placement/operators/operator_journal.js';
import { fromRecord, toRecord } from '../../../placement/operators/operator_record.js';
import { decodeCommand, encodeCommand } from '../../../placement/state/command_codec.js';
import { explainShard } from '../../../placement/planning/explain.js';
import { finish } from '../../../placement/paced_work.js';
import { assertMatch } from '../../support/assertions.js';
import type { Driven } from '../support/driven_controller.js';
import { driveNeighbours } from '../support/driven_controller.js';

const shardId = 1;
const clocks = { nowMs: 5_000, wallMs: 1_700_000_000_000 };
const plan: OperatorPlan = {
  shardId,
  kind: 'merge-shards',
  source: 'admin',
  steps: [{ kind: 'mergeShards', targetShardId: 2, version: 1 }],
  reason: 'asked for',
};

interface Merging extends Driven {
  readonly operator: Operator;
  /** Updates the descriptor as if the shard's leader had reported it. */
  readonly report: (version: number, waits: boolean) => void;
  readonly pass: (ms: number) => void;
}

/** Returns an operator whose merge command has been sent. */
function merging(): Merging {
  const world = driveNeighbours();
  const admission = world.controller.admit(plan);
  if (!admission.ok) throw new Error(admission.reason);
  const record = must(world.view.state.shards.get(shardId), 'a shard');
  const report = (version: number, waits: boolean): void => {
    const into = waits ? { shardId: 2, epoch: undefined, index: 7, term: 1 } : undefined;
    world.view.state.shards.put({ ...record, epoch: { confVer: 1, version }, merge: { into, merged: [] } });
    world.controller.shardChanged(shardId);
  };
  const pass = (ms: number): void => {
    world.view.setTime(world.view.nowMs + ms);
    for (const id of [1, 2, 3, 4]) world.view.storeHeartbeat(id, must(world.view.report(id), 'a report'));
    finish(world.controller.tick());
  };
  return { ...world, operator: admission.operator, report, pass };
}

t.test('a merge that the stores cannot have started is canceled immediately', (t) => {
  const { controller, sentKinds } = driveNeighbours();
  const admission = controller.admit(plan, 'record');
  if (!admission.ok) throw new Error(admission.reason);
  t.strictSame(controller.cancel(admission.operator.operatorId, 'enough'), admission.operator);
  assertMatch(t, admission.operator, { state: 'canceled', reason: 'enough' });
  t.strictSame(sentKinds, []);
  t.end();
});

t.test('a merge that may have started is canceled once it is rolled back, and locks both shards until then', (t) => {
  const { controller, operators, operator, sentKinds, report, pass } = merging();
  t.strictSame(sentKinds, ['mergeShard']);
  t.equal(controller.cancel(operator.operatorId, 'enough'), operator);
  assertMatch(t, operator, { state: 'running', reason: 'rolling back: enough' });
  t.strictSame(sentKinds, ['mergeShard', 'cancelMerge'], 'although no report shows that it has started');
  report(2, true);
  controller.commandResult(operator.commandId, failedPrecondition('OF_ANY_KIND'));
  pass(commandResendMs);
  t.strictSame(
    sentKinds,
    ['mergeShard', 'cancelMerge', 'cancelMerge'],
    'the command is resent until the store has executed it',
  );
  t.equal(operators.onShard(2), operator);
  t.equal(controller.cancel(operator.operatorId, 'really'), operator, 'canceled twice is canceled once');
  report(3, false);
  assertMatch(t, operator, { state: 'canceled', reason: 'really; rolled back' });
  t.equal(operators.onShard(2), undefined);
  t.end();
});

t.test('a merge that completes before its rollback is reported as a success', (t) => {
  const { controller, operator, view } = merging();
  controller.cancel(operator.operatorId, 'enough');
  const target = must(view.state.shards.get(2), 'the target');
  const merged = [{ shardId, version: 2 }];
  const epoch = { confVer: 1, version: 2 };
  view.state.apply({
    kind: 'updateShards',
    shards: [{ ...target, startKey: Buffer.alloc(0), epoch, merge: { into: undefined, merged } }],
  });
  t.equal(view.state.shards.get(shardId), undefined);
  controller.shardChanged(shardId);
  assertMatch(t, operator, { state: 'success', reason: 'enough; too late to roll back: the merge had completed' });
  t.end();
});

t.test('a merge that times out is rolled back automatically, and the rollback has a timeout too', (t) => {
  t.equal(mergeTimeoutMs + rollbackTimeoutMs, stepTimeoutMsShort);
  const back = merging();
  back.report(2, true);
  back.pass(mergeTimeoutMs);
  t.strictSame(back.sentKinds, ['mergeShard']);
  back.pass(1);
  t.strictSame(back.sentKinds, ['mergeShard', 'cancelMerge']);
  t.equal(back.operator.state, 'running');
  back.report(3, false);
  const late = `merge into shard 2 made no progress for ${mergeTimeoutMs} ms: the stores are merging it`;
  assertMatch(t, back.operator, { state: 'timeout', reason: `${late}; rolled back` });

  const stuck = merging();
  stuck.report(2, true);
  stuck.pass(mergeTimeoutMs + 1);
  stuck.pass(rollbackTimeoutMs);
  t.equal(stuck.operator.state, 'running');
  stuck.pass(1);
  t.equal(stuck.operator.state, 'timeout');
  t.match(
    stuck.operator.reason,
    /not rolled back within \d+ ms: the stores will complete or roll back the merge when the target/,
  );
  t.end();
});

t.test('the next leader continues the rollback of a merge', (t) => {
  const { controller, operator } = merging();
  t.equal(outlivesLeader({ ...operator, plan: { ...operator.plan, source: 'checker' } }), false);
  controller.cancel(operator.operatorId, 'enough');
  t.equal(outlivesLeader({ ...operator, plan: { ...operator.plan, source: 'checker' } }), true);
  const decoded = decodeCommand(encodeCommand({ kind: 'recordOperators', operators: [toRecord(operator, clocks)] }));
  const record = decoded.kind === 'recordOperators' ? decoded.operators[0] : undefined;
  const next = driveNeighbours();
  const resumed = must(fromRecord(must(record, 'a record'), clocks), 'an operator');
  t.strictSame(resumed.rollback, { to: 'canceled', why: 'enough' });
  next.controller.resume(resumed);
  finish(next.controller.tick());
  t.strictSame(next.sentKinds, ['cancelMerge'], 'and does not begin it once more');
  t.end();
});

t.test('shard why reports that a canceled merge is being rolled back', (t) => {
  const { controller, operator, state, context: fixed } = merging();
  controller.cancel(operator.operatorId, 'enough');
  const context = { planning: fixed(), balance: null, blocked: new Map() };
  const [first] = explainShard(context, must(state.shards.get(shardId), 'a shard'));
  t.equal(first?.proposal, 'merge-shards: roll back: merge into shard 2; enough');
  t.end();
});
