import t from 'tap';
import type { ProposalOutcome } from '../../../src/consensus/host/host.js';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { ConfChangeTransition, ConfChangeType } from '../../../src/raft/confchange/conf_change.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';
import { toyContext } from './toy_state_machine.js';

/** Host 1 leads group 1. No disk counts as stalled, so it keeps leading. */
async function startCluster(options: MultiRaftOptionsInput = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ options: { diskStallMs: 60_000, ...options } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  return cluster;
}

/** Proposes one entry per value on host 1. The returned list grows as the outcomes arrive. */
async function proposeEach(cluster: Cluster, values: readonly string[]): Promise<readonly ProposalOutcome[]> {
  const outcomes: ProposalOutcome[] = [];
  for (const value of values) {
    void cluster.set(cluster.group(1, 1), 'a', value).then((outcome) => outcomes.push(outcome));
    await cluster.clock.advance(50);
  }
  return outcomes;
}

t.test('a leader with a hung disk serves writes and reads, and a follower with one waits', async (t) => {
  const cluster = await startCluster();
  let release = cluster.holdSyncs(1);
  assertMatch(t, await proposeEach(cluster, ['1', '2']), [{ status: 'applied' }, { status: 'applied' }]);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), '2');
  release();
  await cluster.waitForCaughtUp(1);

  release = cluster.holdSyncs(2);
  const { applied } = cluster.group(2, 1).status();
  t.equal((await proposeEach(cluster, ['3', '4'])).length, 2);
  await cluster.clock.advance(500);
  assertMatch(t, cluster.group(2, 1).status(), { applied, commit: applied + 2 });
  release();
  await cluster.close();
});

for (const limits of [{ applyAheadEntries: 3 }, { applyAheadBytes: 3_500 }]) {
  t.test(`a leader waits for its sync above ${JSON.stringify(limits)}, and then runs ahead again`, async (t) => {
    const cluster = await startCluster({ limits });
    const values = ['1', '2', '3', '4', '5'].map((digit) => digit.repeat(1_000));
    for (let round = 0; round < 2; round++) {
      const release = cluster.holdSyncs(1);
      const outcomes = await proposeEach(cluster, values);
      t.equal(outcomes.length, 3);
      release();
      await cluster.clock.until(() => outcomes.length === values.length, 'the other writes are applied');
      t.ok(outcomes.every(({ status }) => status === 'applied'));
    }
    await cluster.close();
  });
}

t.test('a membership change waits for the local sync, and so do the entries after it', async (t) => {
  const cluster = await startCluster();
  const release = cluster.holdSyncs(1);
  const group = cluster.group(1, 1);
  const { applied } = group.status();
  const changes = [{ type: ConfChangeType.AddLearnerNode, replicaId: 14 }] as const;
  group.proposeConfChange(
    { transition: ConfChangeTransition.Auto, changes, context: toyContext({ 14: 4 }) },
    () => undefined,
  );
  await cluster.clock.advance(50);
  const outcomes = await proposeEach(cluster, ['1']);
  assertMatch(t, group.status(), { applied, commit: applied + 2 });
  release();
  await cluster.clock.until(() => outcomes.length > 0, 'the write is applied');
  t.strictSame(group.status().confState.learners, [14]);
  await cluster.close();
});

t.test('an entry that its state machine does not allow waits for the local sync', async (t) => {
  const cluster = await startCluster();
  cluster.machine(1, 1).mayApplyUnsynced = () => false;
  const release = cluster.holdSyncs(1);
  const outcomes = await proposeEach(cluster, ['1']);
  t.equal(outcomes.length, 0);
  release();
  await cluster.clock.until(() => outcomes.length > 0, 'the write is applied');
  await cluster.close();
});

t.test('compaction keeps the entries that are applied but not synced', async (t) => {
  const compaction = { checkMs: 100, entriesMin: 1, tailEntries: 0, idleTailEntries: 0 };
  const cluster = await startCluster({ compaction });
  await cluster.clock.advance(500);
  const { lastIndex } = cluster.group(1, 1).status();
  const release = cluster.holdSyncs(1);
  await proposeEach(cluster, ['1', '2', '3']);
  await cluster.clock.advance(500);
  assertMatch(t, cluster.group(1, 1).status(), { applied: lastIndex + 3, firstIndex: lastIndex + 1 });
  release();
  await cluster.clock.until(() => cluster.group(1, 1).status().firstIndex > lastIndex + 3, 'they are compacted');
  await cluster.close();
});

t.test('after a power cut, a log that is behind its engine restarts there and keeps its vote', async (t) => {
  const cluster = await startCluster();
  cluster.holdSyncs(1);
  await proposeEach(cluster, ['1', '2', '3']);
  const { applied, term } = cluster.group(1, 1).status();
  const { engine, disk } = cluster.host(1);
  await cluster.clock.resolve(engine.sync());
  await cluster.crashHost(1);
  disk.intercept = null;
  const { log, fatals } = await cluster.startHost(1);
  assertMatch(t, cluster.group(1, 1).status(), { applied, firstIndex: applied + 1, lastIndex: applied });
  t.strictSame(log.group(1)?.hardState, { term, vote: 11, commit: applied });
  await cluster.waitForLeader(1);
  await cluster.clock.resolve(cluster.cas(cluster.leaderGroup(1), 'a', '3', '4'));
  await cluster.waitForCaughtUp(1);
  t.equal(await cluster.machine(1, 1).get('a'), '4');
  t.strictSame(fatals, []);
  await cluster.close();
});
