import t from 'tap';
import { must } from '../../src/base/assert.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { SingleCopy } from './support/single_copy.js';

const { VOTER, LEARNER } = ReplicaRole;
/** In simulated time. A timeout of Raft or of placement takes at least 1,000 ms. */
const briefPauseMs = 400;
const seed = 1;

async function startMove(copy: SingleCopy): Promise<() => boolean> {
  await copy.clock.resolve(copy.admin.moveReplica({ shardId: copy.shardId, fromStoreId: 1, toStoreId: 2 }));
  return () => copy.hasOnlyVoters(1) && copy.storesWith(VOTER).includes(2);
}

/** Starts two stores, of which the first has the only replica. */
async function startOnFirstStore(stores = 2): Promise<SingleCopy> {
  const copy = await SingleCopy.start({ stores, running: 1, voters: 1, seed });
  copy.machine(2).boot();
  await copy.clock.advance(1_500);
  return copy;
}

t.test('with stores that join one after another, the second one holds a learner until the third joins', async (t) => {
  const copy = await startOnFirstStore(3);
  await copy.requireVoters(3);
  await copy.clock.advance(3_000);
  t.strictSame([copy.storesWith(VOTER), copy.storesWith(LEARNER)], [[1], [2]]);
  const learner = copy.shard.replicas.at(-1);
  copy.machine(2).kill();
  await copy.clock.advance(5_000);
  copy.machine(2).boot();
  copy.machine(3).boot();
  await copy.until(() => copy.hasOnlyVoters(3), 'the shard has three voters');
  t.equal(copy.shard.replicas[1]?.replicaId, learner?.replicaId, 'the learner has outlasted a restart of its store');
  t.ok(copy.takeLongestPauseMs() < briefPauseMs);
  t.strictSame(await copy.finish(), []);
});

t.test('the learner of a rule becomes a voter if the shard has no other store for one', async (t) => {
  const copy = await startOnFirstStore(4);
  await copy.requireVoters(3, { learners: [{ count: 1 }] });
  await copy.until(() => copy.storesWith(LEARNER).length === 1, 'the shard has a learner');
  copy.machine(3).boot();
  await copy.until(() => copy.hasOnlyVoters(3), 'the shard has three voters');
  copy.machine(4).boot();
  await copy.until(() => copy.storesWith(LEARNER).includes(4), 'the rule has its learner again');
  t.ok(copy.takeLongestPauseMs() < briefPauseMs);
  t.strictSame(await copy.finish(), []);
});

t.test('a drain moves the only voter to the learner that waits for a third store', async (t) => {
  const copy = await startOnFirstStore();
  await copy.requireVoters(3);
  await copy.until(() => copy.storesWith(LEARNER).length === 1, 'the shard has a learner');
  await copy.clock.resolve(copy.admin.drainStore(1));
  await copy.until(() => copy.hasOnlyVoters(1), 'the voter has moved');
  t.strictSame(copy.storesWith(VOTER), [2]);
  t.ok(copy.takeLongestPauseMs() < briefPauseMs);
  t.strictSame(await copy.finish(), []);
});

t.test('a policy that asks for two voters gets them', async (t) => {
  const copy = await startOnFirstStore();
  await copy.requireVoters(2);
  await copy.until(() => copy.hasOnlyVoters(2), 'the shard has two voters');
  await copy.requireVoters(1);
  await copy.until(() => copy.hasOnlyVoters(1), 'the shard has one voter');
  t.strictSame(await copy.finish(), []);
});

t.test('an administrator can add a second voter, and is warned', async (t) => {
  const copy = await startOnFirstStore();
  const { warnings } = await copy.clock.resolve(
    copy.admin.addReplica({ shardId: copy.shardId, storeId: 2, learner: false, wait: true }),
  );
  t.strictSame(warnings?.values, ['the shard would need both of its stores until it has a third voter']);
  await copy.clock.advance(2_000);
  t.ok(copy.hasOnlyVoters(2));
  t.strictSame(await copy.finish(), []);
});

t.test('a second voter is not promoted alone once the policy asks for three, also by the next leader', async (t) => {
  const copy = await startOnFirstStore();
  copy.machine(2).slowSyncMs = 1_500;
  await copy.requireVoters(2);
  await copy.until(() => copy.storesWith(LEARNER).length === 1, 'the shard has a learner');
  await copy.requireVoters(3);
  const placement = must(copy.cluster.placements[0], 'placement');
  placement.kill();
  placement.boot();
  copy.machine(2).slowSyncMs = 0;
  await copy.clock.advance(15_000);
  t.strictSame([copy.storesWith(VOTER), copy.storesWith(LEARNER)], [[1], [2]]);
  t.strictSame(await copy.finish(), []);
});

for (const slow of ['slowReadMs', 'slowSyncMs'] as const) {
  t.test(`a move does not pause the writes while its target is behind (${slow})`, async (t) => {
    const copy = await startOnFirstStore();
    const hasMoved = await startMove(copy);
    await copy.until(() => copy.machine(2).store?.replicas.machine(copy.shardId)?.phase === 'normal', 'the copy');
    copy.machine(2)[slow] = 3_000;
    await copy.clock.advance(6_000);
    t.strictSame(copy.storesWith(VOTER), [1]);
    copy.machine(2)[slow] = 0;
    await copy.until(hasMoved, 'the replica has moved');
    await copy.clock.advance(2_000);
    t.ok(copy.takeLongestPauseMs() < briefPauseMs);
    t.strictSame(await copy.finish(), []);
  });
}

t.test('the new voter takes over although the transfer arrives before it has applied its promotion', async (t) => {
  const copy = await startOnFirstStore();
  copy.machine(2).slowReadMs = 60;
  await copy.until(await startMove(copy), 'the replica has moved');
  await copy.clock.advance(2_000);
  t.ok(copy.takeLongestPauseMs() < 2 * briefPauseMs);
  t.strictSame(await copy.finish(), []);
});
