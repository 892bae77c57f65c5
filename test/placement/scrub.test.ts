import t from 'tap';
import { must } from '../../src/base/assert.js';
import { silentLogger } from '../../src/base/logger.js';
import { notLeader } from '../../src/model/wire_errors.js';
import { ReplicaChecksum } from '../../src/gen/skerry/v1/placement.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import {
  inconsistenciesMax,
  scrubReplyMs,
  scrubRequestsMax,
  scrubShardsInFlightMax,
  scrubStartMs,
} from '../../placement/limits.js';
import { Schedules } from '../../placement/clock/schedules.js';
import { Scrubber } from '../../placement/scrub/scrubber.js';
import type { CheckedReplica, ScrubVerdict } from '../../placement/scrub/verdict.js';
import { differenceLine, compareChecksums } from '../../placement/scrub/verdict.js';
import { decodeCommand, encodeCommand } from '../../placement/state/command_codec.js';
import type { CommandOutcome, PlacementCommand } from '../../placement/state/commands.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { changedRows, restoreRow } from '../../placement/state/rows.js';
import { assertMatch } from '../support/assertions.js';
import type { FixedView, ShardSpec } from './support/fixed_view.js';
import { fixedView } from './support/fixed_view.js';

const index = 100;

/** The results of the replicas on stores 1, 2, 3, ...: a checksum, a failure message, or null for no report. */
function replicas(...sums: readonly (number | string | null)[]): CheckedReplica[] {
  return sums.map((sum, i) => {
    const replicaId = 101 + i;
    const report = { ...ReplicaChecksum.create(), shardId: 1, replicaId, index };
    const base = { replicaId, storeId: i + 1, reason: 'silent' };
    if (sum === null) return { ...base, report: null };
    return { ...base, report: typeof sum === 'string' ? { ...report, failure: sum } : { ...report, checksum: sum } };
  });
}

const short = (verdict: ScrubVerdict): string =>
  `${verdict.outcome}: ${verdict.replicas.map((r) => r.state).join(' ')}`;

t.test('only a majority can identify the replica that differs', async (t) => {
  const cases: readonly (readonly [readonly (number | string | null)[], string])[] = [
    [[7, 7, 7], 'consistent: agrees agrees agrees'],
    [[7, 8, 7], 'inconsistent: agrees odd agrees'],
    [[8, 7, 7], 'inconsistent: odd agrees agrees'],
    [[7, 8, 9], 'inconsistent: differs differs differs'],
    [[7, 8, null], 'inconsistent: differs differs unchecked'],
    [[7, 7, null], 'unchecked: agrees agrees unchecked'],
    [[7, 7, 'busy'], 'unchecked: agrees agrees unchecked'],
    [[7, null, null], 'unchecked: agrees unchecked unchecked'],
    [[null, null, null], 'unchecked: unchecked unchecked unchecked'],
    [[7, 7, 8, 8], 'inconsistent: differs differs differs differs'],
    [[7, 7, 7, 8, 9], 'inconsistent: agrees agrees agrees odd odd'],
    [[7, 7, 8, 9, null], 'inconsistent: differs differs differs differs unchecked'],
    [[7, 8], 'inconsistent: differs differs'],
    [[7], 'unchecked: agrees'],
    [[], 'unchecked: '],
  ];
  for (const [sums, expected] of cases) t.equal(short(compareChecksums(1, replicas(...sums))), expected, sums.join());
  const [a, b] = replicas(7, 7);
  const report = { ...must(b?.report, 'a report'), rows: 1 };
  const counted = compareChecksums(1, [must(a, 'a'), { ...must(b, 'b'), report }]);
  t.equal(counted.outcome, 'inconsistent', 'equal sums of other rows are not equal');
  assertMatch(t, compareChecksums(1, replicas(7, 'busy')).replicas, [{ reason: '' }, { reason: 'busy' }]);
  t.equal(
    differenceLine(compareChecksums(4, replicas(7, 8, 7))),
    'shard 4 differs from most replicas: 102 on store 2 (at log index 100)',
  );
  t.match(differenceLine(compareChecksums(4, replicas(7, 8))), /replicas that differ: 101 on store 1, 102 on store 2/);
});

interface Stage extends FixedView {
  readonly scrubber: Scrubber;
  readonly sent: { readonly storeId: number; readonly command: StoreCommand }[];
  readonly answer: (sum: (storeId: number) => number | null) => void;
  readonly passMs: (ms: number) => void;
}

function stage(
  shards: readonly ShardSpec[],
  fixed = fixedView({ stores: [{}, {}, {}], shards }),
  found: (shardId: number, verdict: ScrubVerdict | null) => void = () => undefined,
): Stage {
  const sent: Stage['sent'] = [];
  let nextId = 1_000_000;
  const scrubber = new Scrubber({
    view: fixed.view,
    logger: silentLogger,
    bytesPerSecond: 1_000_000,
    send: (storeId, command) => void sent.push({ storeId, command }),
    newCheckId: () => ++nextId,
    onFinished: () => undefined,
    found,
  });
  return {
    ...fixed,
    scrubber,
    sent,
    /** Responds to all commands sent so far with a checksum from each replica, and clears them. */
    answer: (sum) => {
      for (const { command } of sent.splice(0)) {
        if (command.command?.$case !== 'verifyShard') continue;
        const { shardId, checkId } = command.command.value;
        for (const { replicaId, storeId } of fixed.state.shards.get(shardId)?.replicas ?? []) {
          const checksum = sum(storeId);
          if (checksum === null) continue;
          scrubber.checksumReported(storeId, {
            ...ReplicaChecksum.create(),
            checkId,
            shardId,
            replicaId,
            index,
            checksum,
          });
        }
      }
    },
    passMs: (ms) => {
      fixed.view.setTime(fixed.view.nowMs + ms);
      for (const storeId of [1, 2, 3]) {
        fixed.view.storeHeartbeat(storeId, must(fixed.view.report(storeId), 'a report'));
      }
      scrubber.tick();
    },
  };
}

const three: ShardSpec = { replicas: { 1: 'v', 2: 'v', 3: 'v' } };

t.test('a round checks every shard, a few at a time, and manual requests have priority', async (t) => {
  const { scrubber, sent, answer } = stage(Array.from({ length: 7 }, () => three));
  scrubber.startRound();
  t.equal(sent.length, scrubShardsInFlightMax);
  scrubber.startRound();
  t.equal(sent.length, scrubShardsInFlightMax, 'a round at a time');
  const check = must(scrubber.request(6), 'a check');
  let waves = 0;
  while (sent.length > 0) {
    waves++;
    answer(() => 7);
    if (waves === 2) t.equal(check.verdict?.outcome, 'consistent');
  }
  t.strictSame(scrubber.counts, { consistent: 8, inconsistent: 0, unchecked: 0 });
  t.equal(scrubber.checksRunning, 0);
  scrubber.startRound();
  t.equal(sent.length, scrubShardsInFlightMax, 'and another one, once it is over');
});

t.test('a larger cluster checks more shards at a time, but no more on one store', async (t) => {
  const shards = Array.from({ length: 40 }, (_, at): ShardSpec => {
    const first = 1 + 3 * Math.floor(at / 10);
    return { replicas: { [first]: 'v', [first + 1]: 'v', [first + 2]: 'v' } };
  });
  const { scrubber, sent, answer, passMs } = stage(
    shards,
    fixedView({ stores: Array.from({ length: 12 }, () => ({})), shards }),
  );
  scrubber.startRound();
  t.strictSame(
    sent.map(({ storeId }) => storeId),
    [1, 1, 4, 4, 7, 7, 10, 10],
  );
  while (sent.length > 0) {
    answer(() => 7);
    passMs(250);
    t.ok(scrubber.checksRunning <= 4 * scrubShardsInFlightMax);
  }
  t.strictSame(scrubber.counts, { consistent: 40, inconsistent: 0, unchecked: 0 });
});

t.test('a round without shards, or whose shards disappear, does not block the next round', async (t) => {
  const { scrubber, sent, answer, state } = stage(Array.from({ length: 7 }, () => three));
  const shards = [...state.shards.all()];
  for (const shard of shards) state.shards.drop(shard);
  scrubber.startRound();
  for (const shard of shards) state.shards.put(shard);
  scrubber.startRound();
  t.equal(sent.length, scrubShardsInFlightMax);
  for (const shard of shards.slice(scrubShardsInFlightMax)) state.shards.drop(shard);
  answer(() => 7);
  t.equal(scrubber.checksRunning, 0);
  scrubber.startRound();
  t.equal(sent.length, scrubShardsInFlightMax);
});

t.test('rejects requests above the queue limit', async (t) => {
  const { scrubber, answer } = stage([three, three]);
  const checks = Array.from({ length: scrubRequestsMax + scrubShardsInFlightMax }, () => scrubber.request(1));
  t.notOk(checks.includes(null));
  t.equal(scrubber.request(2), null);
  answer(() => 7);
  t.not(scrubber.request(2), null, 'the log has space again');
});

t.test(
  'retries with a new id after a leader rejects the check, and ignores a late report for the old id',
  async (t) => {
    const { scrubber, sent, answer, passMs } = stage([three]);
    const check = must(scrubber.request(1), 'a check');
    const first = must(sent.shift(), 'a command').command;
    scrubber.commandResult(first.commandId, notLeader(1, { replicaId: 0, storeId: 0 }, 7));
    passMs(250);
    t.equal(sent.length, 1);
    const late = { ...ReplicaChecksum.create(), checkId: first.commandId, shardId: 1, index, checksum: 666 };
    scrubber.checksumReported(2, { ...late, replicaId: 102 });
    answer(() => 7);
    t.equal(check.verdict?.outcome, 'consistent');
  },
);

t.test('a leader that keeps rejecting the check leaves the shard unchecked, with the reason', async (t) => {
  const { scrubber, sent, passMs } = stage([three]);
  const check = must(scrubber.request(1), 'a check');
  for (let passed = 0; passed <= scrubStartMs && check.verdict === null; passed += 250) {
    for (const { command } of sent.splice(0)) {
      scrubber.commandResult(command.commandId, notLeader(1, { replicaId: 0, storeId: 0 }, 7));
    }
    passMs(250);
  }
  assertMatch(t, check.verdict, { outcome: 'unchecked', replicas: Array(3).fill({ reason: /its leader rejected/ }) });
});

t.test('a replica that does not report in time is unchecked, and a removed replica is not waited for', async (t) => {
  const { scrubber, answer, passMs, state } = stage([three, three]);
  const silent = must(scrubber.request(1), 'a check');
  const moved = must(scrubber.request(2), 'a check');
  answer((storeId) => (storeId === 3 ? null : 7));
  passMs(scrubReplyMs - 250);
  t.equal(silent.verdict, null, 'it has the time');
  const shard = must(state.shards.get(2), 'the shard');
  state.shards.put({ ...shard, replicas: shard.replicas.filter((r) => r.storeId !== 3) });
  passMs(500);
  assertMatch(t, silent.verdict, {
    outcome: 'unchecked',
    replicas: [{ state: 'agrees' }, { state: 'agrees' }, { reason: /did not arrive in time/ }],
  });
  assertMatch(t, moved.verdict, { outcome: 'consistent' });
  t.equal(moved.verdict?.replicas.length, 2);
});

t.test('ignores a report for a replica of another store', async (t) => {
  const { scrubber, sent, passMs } = stage([three]);
  const check = must(scrubber.request(1), 'a check');
  const { commandId } = must(sent[0], 'a command').command;
  for (const replicaId of [101, 102, 103]) {
    const report = { ...ReplicaChecksum.create(), checkId: commandId, shardId: 1, replicaId, index, checksum: 7 };
    scrubber.checksumReported(1, report);
  }
  passMs(scrubReplyMs + 250);
  assertMatch(t, check.verdict, {
    outcome: 'unchecked',
    replicas: [{ state: 'agrees' }, { state: 'unchecked' }, { state: 'unchecked' }],
  });
});

t.test('an inconsistency is kept until the shard is found consistent or is deleted', async (t) => {
  const { scrubber, answer, passMs } = stage([three]);
  const check = (sum: (storeId: number) => number | null): void => {
    scrubber.request(1);
    answer(sum);
    passMs(scrubReplyMs + 250);
  };
  check((storeId) => (storeId === 2 ? 8 : 7));
  t.equal(scrubber.inconsistent.size, 1);
  check((storeId) => (storeId === 2 ? null : 7));
  t.equal(scrubber.inconsistent.size, 1, 'unchecked is not fine');
  check(() => 7);
  t.equal(scrubber.inconsistent.size, 0);
  check((storeId) => storeId);
  t.equal(scrubber.inconsistent.size, 1);
  scrubber.shardRemoved(1);
  t.equal(scrubber.inconsistent.size, 0);
});

t.test('a schedule is due once in each matching minute, and an empty schedule never', async (t) => {
  const schedule = new Schedules([], '30 3 * * *');
  const at = (hour: number, minute: number, second = 0): boolean =>
    schedule.isScrubDue(new Date(2024, 4, 6, hour, minute, second).getTime());
  t.strictSame([at(3, 29), at(3, 30), at(3, 30, 1), at(3, 30, 59), at(3, 31)], [false, true, false, false, false]);
  t.ok(schedule.isScrubDue(new Date(2024, 4, 7, 3, 30).getTime()), 'and the next day');
  const never = new Schedules([], '');
  t.notOk([0, 1, 2].some((hour) => never.isScrubDue(hour * 3_600_000)));
});

t.test('inconsistencies are persisted in the state until the shard is consistent again or deleted', async (t) => {
  const { state } = fixedView({ stores: [{}, {}, {}], shards: [three, three] });
  const record = (shardId: number, ...sums: number[]): CommandOutcome => {
    const verdict = sums.length === 0 ? null : compareChecksums(shardId, replicas(...sums));
    const command: PlacementCommand = { kind: 'recordFindings', findings: [{ shardId, verdict }] };
    return state.apply(decodeCommand(encodeCommand(command)));
  };
  t.strictSame(record(1, 7, 8, 7), { ok: true, value: 1 });
  t.strictSame(record(2, 7, 7, 8), { ok: true, value: 1 });
  t.strictSame(record(99, 7, 8, 7), { ok: true, value: 0 }, 'a deleted shard');
  const copy = new ClusterState();
  const rows = changedRows(state, state.takeChanges());
  for (const { key, value } of rows) if (value !== null) restoreRow(copy, key, value);
  t.strictSame(
    [...copy.scrubResults.all()],
    [compareChecksums(1, replicas(7, 8, 7)), compareChecksums(2, replicas(7, 7, 8))],
  );
  t.strictSame(record(1), { ok: true, value: 1 });
  t.strictSame(record(1), { ok: true, value: 0 });
  t.strictSame(
    [...state.scrubResults.all()].map((v) => v.shardId),
    [2],
  );
  const gone = changedRows(state, state.takeChanges());
  t.strictSame(gone.filter((row) => row.value === null).length, 1, 'its row is deleted');
});

t.test('a new leader starts with the recorded inconsistencies', async (t) => {
  const fixed = fixedView({ stores: [{}, {}, {}], shards: [three] });
  const verdict = compareChecksums(1, replicas(7, 8, 7));
  fixed.state.apply({ kind: 'recordFindings', findings: [{ shardId: 1, verdict }] });
  const found: (ScrubVerdict | null)[] = [];
  const { scrubber, answer, passMs } = stage([three], fixed, (_shardId, now) => found.push(now));
  t.strictSame([...scrubber.inconsistent.values()], [verdict]);
  scrubber.request(1);
  answer(() => 7);
  passMs(scrubReplyMs + 250);
  t.strictSame([scrubber.inconsistent.size, found], [0, [null]]);
});

t.test('the state records no further inconsistencies above the limit', async (t) => {
  const { state } = fixedView({ stores: [{}], shards: Array.from({ length: inconsistenciesMax + 1 }, () => three) });
  const found = (...shardIds: number[]): CommandOutcome =>
    state.apply({
      kind: 'recordFindings',
      findings: shardIds.map((shardId) => ({ shardId, verdict: compareChecksums(shardId, []) })),
    });
  t.strictSame(found(...[...state.shards.all()].map(({ shardId }) => shardId)), {
    ok: true,
    value: inconsistenciesMax,
  });
  t.strictSame(found(1), { ok: true, value: 1 }, 'an existing record may be updated');
  t.equal(state.scrubResults.size, inconsistenciesMax);
});
