import { readdirSync, readFileSync } from 'node:fs';
import t from 'tap';
import { commandResendMs, stepTimeoutMsCopy } from '../../../placement/limits.js';
import { reasons } from '../../../placement/operators/objections.js';
import type { Operator, OperatorSource } from '../../../placement/operators/operator.js';
import { fromRecord, toRecord } from '../../../placement/operators/operator_record.js';
import { moveSteps } from '../../../placement/operators/plans.js';
import { findStopConflict } from '../../../placement/operators/quorum_check.js';
import { finish } from '../../../placement/paced_work.js';
import { checkShard } from '../../../placement/planning/checkers/check_shard.js';
import { type PlacementRules, plainRules } from '../../../placement/planning/rules/placement_rules.js';
import type { StoredStoreState } from '../../../placement/state/state_records.js';
import { must } from '../../../src/base/assert.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { ShardReport, SnapshotProgress } from '../../../src/gen/skerry/v1/placement.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { drive, type Driven } from '../support/driven_controller.js';
import { fixedView, type StoreSpec } from '../support/fixed_view.js';

const ssd: StoreSpec = { labels: { disk: 'ssd' } };
const onSsd = parsePolicy('{ voters: 3, on: { disk: ssd } }');
const { LEARNER, VOTER, INCOMING_VOTER, OUTGOING_VOTER, UNSPECIFIED } = ReplicaRole;

/** Shard 1 on stores 1 to 3, led by store 1. The test plays the stores, one command at a time. */
class Stage {
  readonly driven: Driven;
  readonly #silent = new Set<number>();
  readonly #behind = new Map<number, number>();
  #leaderStoreId = 1;
  #term = 6;
  #executed = 0;

  constructor(stores: readonly StoreSpec[], rules = plainRules(3)) {
    this.driven = drive(fixedView({ stores, rules, shards: [{ replicas: { 1: 'v', 2: 'v', 3: 'v' } }] }));
    stores.forEach((store, at) => store.state === 'down' && this.#silent.add(at + 1));
  }

  get shard() {
    return this.driven.state.shards.find(1);
  }

  get layout(): string {
    const marks = { [LEARNER]: 'l', [INCOMING_VOTER]: 'i', [OUTGOING_VOTER]: 'o' } as Record<number, string>;
    return this.shard.replicas.map(({ storeId, role }) => `${storeId}${marks[role] ?? ''}`).join(' ');
  }

  get leaderStoreId(): number {
    return this.#leaderStoreId;
  }

  /** Starts the operator that the checkers ask for. */
  check(): Operator {
    const result = checkShard(this.driven.context(), this.shard);
    if (result.kind !== 'plan') throw new Error(`the checkers have no plan: ${result.kind}`);
    return this.#admit(result.plan);
  }

  move(kind: string, source: OperatorSource, from = 3, to = 4): Operator {
    const steps = moveSteps(this.driven.view, this.shard, from, to, this.driven.loads());
    return this.#admit({ shardId: 1, kind, source, steps, reason: 'because' });
  }

  #admit(plan: Operator['plan']): Operator {
    const admission = this.driven.controller.admit(plan);
    if (!admission.ok) throw new Error(admission.reason);
    return admission.operator;
  }

  setStore(storeId: number, state: StoredStoreState): void {
    const { stores } = this.driven.state;
    stores.put({ ...stores.find(storeId), state });
  }

  setRules(rules: PlacementRules): void {
    const { keyspaces } = this.driven.state;
    keyspaces.put({ ...keyspaces.find(1), rules, replicaCount: rules.voters });
  }

  setRunning(storeId: number, isRunning: boolean): void {
    if (isRunning) this.#silent.delete(storeId);
    else this.#silent.add(storeId);
  }

  /** Sets how much of its snapshot the learner on a store has. Null means that it has caught up. */
  setCopied(storeId: number, bytes: number | null): void {
    if (bytes === null) this.#behind.delete(storeId);
    else this.#behind.set(storeId, bytes);
  }

  /** Lets time pass, in which the stores report but execute nothing. */
  tick(ms = 1): void {
    const { view, controller, state } = this.driven;
    view.setTime(view.nowMs + ms);
    for (const { storeId } of state.stores.all())
      if (!this.#silent.has(storeId)) view.storeHeartbeat(storeId, must(view.report(storeId), 'a report'));
    const progress = this.shard.replicas.map(({ replicaId, storeId }) => {
      const bytes = this.#behind.get(storeId);
      const snapshot = bytes === undefined ? undefined : SnapshotProgress.create({ bytes });
      return { replicaId, down: this.#silent.has(storeId), pending: bytes !== undefined, matchIndex: 0, snapshot };
    });
    const report = { shard: this.shard, leaderReplicaId: 100 + this.#leaderStoreId, term: this.#term, progress };
    view.shardReport(this.#leaderStoreId, { ...ShardReport.create(), ...report });
    finish(controller.tick());
  }

  /** Executes the oldest command that is left, as a store would. Returns false if there is none. */
  execute(): boolean {
    const command = this.driven.sent[this.#executed]?.command.command;
    if (command === undefined) return false;
    this.#executed++;
    const { shard } = this;
    if (command.$case === 'transferLeader') {
      this.#leaderStoreId = command.value.toReplicaId - 100;
      this.#term++;
    } else if (command.$case === 'changeReplicas' && command.value.epoch?.confVer === shard.epoch.confVer) {
      const { changes, joint } = command.value;
      let replicas = shard.replicas.filter(({ role }) => role !== OUTGOING_VOTER);
      replicas = replicas.map((replica) => (replica.role === INCOMING_VOTER ? { ...replica, role: VOTER } : replica));
      for (const change of changes) {
        const role = joint ? (change.role === VOTER ? INCOMING_VOTER : OUTGOING_VOTER) : change.role;
        replicas = replicas.filter(({ storeId }) => storeId !== change.storeId);
        if (role !== UNSPECIFIED) replicas.push({ ...change, role });
        if (role === LEARNER) this.#behind.set(change.storeId, 0);
      }
      replicas.sort((a, b) => a.storeId - b.storeId);
      this.driven.state.shards.put({ ...shard, replicas, epoch: { ...shard.epoch, confVer: shard.epoch.confVer + 1 } });
    }
    this.tick();
    return true;
  }

  /** Executes all commands, and lets every copy finish. */
  complete(): void {
    do {
      this.#behind.clear();
      this.tick();
    } while (this.execute());
  }
}

interface ReasonCase {
  readonly kind: string;
  readonly stores: readonly StoreSpec[];
  readonly rules?: PlacementRules;
  /** The source of a move from store 3 to store 4. Without one, the checkers plan the operator. */
  readonly source?: OperatorSource;
  readonly change: (stage: Stage) => void;
  readonly says: RegExp;
}

const four = [{}, {}, {}, {}];
const drainTarget = { change: (stage: Stage) => stage.setStore(4, 'draining'), says: /^store 4 is being drained/ };
const forbidTarget = { change: (stage: Stage) => stage.setRules(onSsd), says: /not allow a voter on store 4/ };
const dropRules = (stage: Stage): void => stage.setRules(plainRules(3));

const reasonCases: readonly ReasonCase[] = [
  {
    kind: 'drain-replica',
    stores: [{}, {}, { state: 'draining' }, {}],
    change: (stage) => stage.setStore(3, 'up'),
    says: /^the drain has ended/,
  },
  { kind: 'drain-replica', stores: [{}, {}, { state: 'draining' }, {}], ...drainTarget },
  { kind: 'drain-replica', stores: [ssd, ssd, { state: 'draining' }, {}], ...forbidTarget },
  {
    kind: 'replace-down-replica',
    stores: [{}, {}, { state: 'down' }, {}],
    change: (stage) => stage.setRunning(3, true),
    says: /^the store has returned/,
  },
  { kind: 'add-replica', stores: four, rules: plainRules(4), change: dropRules, says: /no longer lacks a voter/ },
  { kind: 'move-misplaced-replica', stores: [ssd, ssd, {}, ssd], rules: onSsd, change: dropRules, says: /no longer/ },
  { kind: 'balance-replica', source: 'scheduler', stores: four, ...drainTarget },
  { kind: 'balance-replica', source: 'scheduler', stores: [ssd, ssd, ssd, {}], ...forbidTarget, says: /less well/ },
  { kind: 'move-replica', source: 'admin', stores: four, ...drainTarget },
  { kind: 'move-replica', source: 'admin', stores: [ssd, ssd, ssd, {}], ...forbidTarget },
];

for (const { kind, stores, rules, source, change, says } of reasonCases) {
  t.test(`${kind} ends during its copy, and removes its learner: ${says.source}`, async (t) => {
    for (const isChanged of [false, true]) {
      const stage = new Stage(stores, rules);
      const operator = source === undefined ? stage.check() : stage.move(kind, source);
      stage.execute();
      t.strictSame([operator.plan.kind, operator.waivers, stage.layout], [kind, [], '1 2 3 4l']);
      if (isChanged) change(stage);
      stage.complete();
      t.equal(operator.state, isChanged ? 'canceled' : 'success');
      if (!isChanged) continue;
      t.ok(says.test(operator.reason), operator.reason);
      t.equal(stage.layout, '1 2 3');
    }
  });
}

t.test('every kind of operator that placement plans has a reason', async (t) => {
  const directory = new URL('../../../../placement/planning/', import.meta.url);
  const sources = ['checkers/', 'schedulers/'].flatMap((name) =>
    readdirSync(new URL(name, directory)).map((file) => readFileSync(new URL(name + file, directory), 'utf8')),
  );
  const named = new Set([...sources.join().matchAll(/'([a-z]+(?:-[a-z]+)+)'/g)].map(([, name]) => name));
  const blockedOnly = ['elect-leader', 'replace-contradicted-replica'];
  const checkerNames = ['learner-drain', 'learner-rules', 'leader-place', 'balance-replicas', 'balance-leaders'];
  const schedulerNames = ['evict-leaders', 'hot-shards', 'relieve-disks', 'scatter-keyspaces'];
  const kinds = [...named].filter((name = '') => ![...blockedOnly, ...checkerNames, ...schedulerNames].includes(name));
  t.strictSame(kinds.sort(), Object.keys(reasons).sort());
});

t.test('a canceled move says truthfully whether the replica moves, at every step', async (t) => {
  const outcomes: string[] = [];
  for (let commands = 0; commands < 3; commands++) {
    for (const isSentCommandLost of [false, true]) {
      const stage = new Stage(four);
      const operator = stage.move('move-replica', 'admin');
      for (let n = 0; n < commands; n++) {
        stage.execute();
        stage.setCopied(4, null);
        stage.tick();
      }
      if (isSentCommandLost) Object.assign(must(stage.driven.sent.at(-1), 'a command').command, { command: {} });
      stage.driven.controller.cancel(operator.operatorId, 'enough');
      stage.complete();
      outcomes.push(`${stage.layout}: ${operator.state}, ${operator.reason}`);
    }
  }
  const moved = '1 2 4: success, enough; too late to roll back: the replicas have changed as planned';
  const stayed = '1 2 3: canceled, enough';
  // A learner that arrives after the end is left to the learner checker.
  t.strictSame(outcomes, ['1 2 3 4l: canceled, enough', stayed, moved, stayed, moved, moved]);
});

t.test('the next leader knows which rules an operator may break', async (t) => {
  const stores = [ssd, ssd, ssd, {}];
  for (const isForced of [true, false]) {
    const first = new Stage(stores, isForced ? onSsd : plainRules(3));
    const clocks = { nowMs: 0, wallMs: 0 };
    const resumed = must(fromRecord(toRecord(first.move('move-replica', 'admin'), clocks), clocks), 'an operator');
    const next = new Stage(stores, onSsd);
    next.driven.controller.resume(resumed);
    next.complete();
    t.strictSame([resumed.state, next.layout], isForced ? ['success', '1 2 4'] : ['canceled', '1 2 3']);
  }
});

t.test('a move keeps its copy if its source has to leave for another reason', async (t) => {
  const stage = new Stage([ssd, ssd, {}, ssd], onSsd);
  const operator = stage.check();
  stage.execute();
  dropRules(stage);
  stage.setStore(3, 'draining');
  stage.complete();
  t.strictSame([operator.state, stage.layout], ['success', '1 2 4']);
});

t.test('a copy times out only when it stands still, or keeps starting again', async (t) => {
  const run = (bytes: readonly number[]): string => {
    const stage = new Stage(four);
    const operator = stage.move('balance-replica', 'scheduler');
    stage.execute();
    for (const copied of bytes) {
      stage.setCopied(4, copied);
      stage.tick(stepTimeoutMsCopy * 0.6);
    }
    return operator.state;
  };
  t.equal(run([1, 2, 3, 4, 5, 6]), 'running');
  t.equal(run([1, 2, 2, 2]), 'timeout');
  t.equal(run([9, 1, 2, 3, 4]), 'running', 'one restart');
  t.equal(run([9, 1, 2, 1, 2, 1, 2, 1, 2, 1]), 'timeout', 'many restarts');
});

t.test('a copy that has not begun waits behind an earlier copy of its stores, but not a later one', async (t) => {
  for (const advancingShardId of [1, 2]) {
    const spec = { replicas: { 1: 'v', 2: 'l!' } };
    const { view, controller, shards } = drive(fixedView({ stores: [{}, {}], shards: [spec, spec] }));
    const states = shards.map(({ shardId }) => {
      const steps = [{ kind: 'addLearner', storeId: 2, replicaId: 100 * shardId + 2 } as const];
      const admission = controller.admit({ shardId, kind: 'add-learner', source: 'admin', steps, reason: '' });
      return () => admission.ok && admission.operator.state;
    });
    const progress = must(view.findProgress(advancingShardId, 100 * advancingShardId + 2), 'a learner');
    for (let bytes = 1; bytes < 6; bytes++) {
      view.setTime(view.nowMs + stepTimeoutMsCopy * 0.4);
      for (const storeId of [1, 2]) view.storeHeartbeat(storeId, must(view.report(storeId), 'a report'));
      progress.snapshot = SnapshotProgress.create({ bytes });
      finish(controller.tick());
    }
    t.strictSame(
      states.map((read) => read()),
      [advancingShardId === 1 ? 'created' : 'timeout', 'created'],
    );
  }
});

t.test('a manual promotion must not give a draining store a voter', async (t) => {
  const { view, state } = fixedView({
    stores: [{}, {}, {}, { state: 'draining' }],
    shards: [{ replicas: { 1: 'v', 2: 'v', 3: 'v', 4: 'l' } }],
  });
  t.strictSame(findStopConflict(view, state.shards.find(1), { promote: [4], remove: [] })?.storeIds, [4]);
});

t.test('only a manual move waits for a target that is not connected', async (t) => {
  for (const source of ['admin', 'scheduler'] as const) {
    const stage = new Stage(four);
    const operator = stage.move(source === 'admin' ? 'move-replica' : 'balance-replica', source);
    stage.execute();
    stage.setRunning(4, false);
    stage.tick(5_000);
    t.equal(operator.state, source === 'admin' ? 'running' : 'replaced');
    stage.tick(10_000);
    t.equal(operator.state, 'replaced', 'the target is down');
  }
});

t.test('a leader leaves a store that is about to stop without waiting for a copy', async (t) => {
  for (const state of ['draining', 'maintenance'] as const) {
    const stage = new Stage(four);
    const operator = stage.move('balance-replica', 'scheduler');
    stage.execute();
    stage.setStore(1, state);
    stage.tick(commandResendMs);
    stage.execute();
    t.strictSame([stage.leaderStoreId !== 1, stage.layout, operator.state], [true, '1 2 3 4l', 'running'], state);
  }
});

t.test('both halves of a split keep a manual decision, from the start of the split', async (t) => {
  const stage = new Stage(four);
  stage.move('move-replica', 'admin');
  stage.complete();
  const { controller, operators, view } = stage.driven;
  const decision = operators.manualBlocker(1, view.nowMs);
  const split = { splitKey: Buffer.from('m'), newShardId: 9, newReplicaIds: [10, 11, 12], version: 1 };
  const steps = [{ kind: 'splitShard', ...split } as const];
  controller.admit({ shardId: 1, kind: 'split-shard', source: 'checker', steps, reason: '' });
  t.equal(decision?.kind, 'resting');
  t.strictSame(operators.manualBlocker(9, view.nowMs), decision);
});
