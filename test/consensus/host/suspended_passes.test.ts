import t from 'tap';
import type { Group, ProposalOutcome, Readiness } from '../../../src/consensus/host/host.js';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { Cluster } from './cluster.js';
import { toyCommand } from './toy_state_machine.js';

/** Host 1 leads three groups, and its engine completes reads only when the test calls `heldReads`. */
async function startCluster(options: MultiRaftOptionsInput = {}) {
  const cluster = await Cluster.start({ options, cached: true });
  for (const groupId of [1, 2, 3]) {
    await cluster.addGroup(groupId, [1, 2, 3], 1);
    await cluster.waitForLeader(groupId);
  }
  const { engine } = cluster.host(1);
  const getMany = engine.getMany.bind(engine);
  const heldReads: (() => void)[] = [];
  engine.getMany = (keys, bytesMax) => {
    const values = getMany(keys, bytesMax);
    return Promise.allSettled([values, new Promise<void>((resolve) => heldReads.push(resolve))]).then(() => values);
  };
  const applied: string[] = [];
  const propose = async (name: string, proposal: Promise<ProposalOutcome>): Promise<void> => {
    void proposal.then(({ status }) => applied.push(status === 'applied' ? name : `${name} ${status}`));
    await cluster.clock.advance(20);
  };
  const release = async (at: number): Promise<void> => {
    heldReads.splice(at, 1)[0]?.();
    await cluster.clock.advance(20);
  };
  return { cluster, heldReads, applied, propose, release, group: (groupId: number) => cluster.group(1, groupId) };
}

t.test('an uncached read suspends only its own group, whose entries stay in order', async (t) => {
  const { cluster, applied, propose, release, group } = await startCluster();
  await propose('cold 1', cluster.cas(group(1), 'a', null, 'first'));
  await propose('put 1', cluster.set(group(1), 'a', 'second'));
  await propose('cold 2', cluster.cas(group(2), 'a', null, 'first'));
  await propose('put 3', cluster.set(group(3), 'a', 'first'));
  await propose('cached 3', cluster.cas(group(3), 'a', 'first', 'second'));
  t.strictSame(applied.splice(0), ['put 3', 'cached 3']);
  await release(1);
  t.strictSame(applied.splice(0), ['cold 2']);
  await release(0);
  t.strictSame(applied, ['cold 1', 'put 1']);
  const values = [1, 2, 3].map((groupId) => cluster.read(1, groupId, 'a'));
  t.strictSame(await cluster.clock.resolve(Promise.all(values)), ['second', 'first', 'second']);
  await cluster.close();
});

t.test('at the limit of suspended passes, only groups that need uncached values wait', async (t) => {
  const limits = { suspendedPasses: 1 };
  const { cluster, heldReads, applied, propose, release, group } = await startCluster({ limits });
  await propose('cold 1', cluster.cas(group(1), 'a', null, 'first'));
  await propose('cold 2', cluster.cas(group(2), 'a', null, 'first'));
  await propose('cold 2 again', cluster.cas(group(2), 'b', null, 'first'));
  await propose('put 3', cluster.set(group(3), 'a', 'first'));
  t.strictSame(applied.splice(0), ['put 3']);
  t.equal(heldReads.length, 2, 'one pass reads, and one proposal is read ahead');
  await release(0);
  t.strictSame(applied.splice(0), ['cold 1']);
  for (const at of [0, 0]) await release(at);
  t.strictSame(applied, ['cold 2', 'cold 2 again']);
  await cluster.close();
});

t.test('passes whose values exceed their share read one at a time, while other groups go on', async (t) => {
  const limits = { applyReadBytes: 64_000 };
  const { cluster, heldReads, applied, propose, release, group } = await startCluster({ limits });
  // The value is too large for the cache.
  const large = 'x'.repeat(20_000);
  for (const id of [1, 2]) await propose('put', cluster.set(group(id), 'a', large));
  const swaps = [1, 2].map((id) => propose(`cold ${id}`, cluster.cas(group(id), 'a', large, 'small')));
  await Promise.all(swaps);
  await release(0);
  await propose('later 1', cluster.set(group(1), 'b', 'first'));
  await propose('put 3', cluster.set(group(3), 'a', large));
  await propose('cold 3', cluster.cas(group(3), 'a', large, 'small'));
  // Neither the read ahead of group 3 nor its own read fits into a share.
  for (const at of [1, 1]) await release(at);
  t.strictSame([applied.splice(0), heldReads.length], [['put', 'put', 'put 3'], 1]);
  await release(0);
  t.strictSame([applied.splice(0), heldReads.length], [['cold 1', 'cold 2', 'later 1'], 1]);
  await release(0);
  t.strictSame(applied, ['cold 3']);
  const values = [1, 2, 3].map((groupId) => cluster.read(1, groupId, 'a'));
  t.strictSame(await cluster.clock.resolve(Promise.all(values)), ['small', 'small', 'small']);
  await cluster.close();
});

/** Proposes an admin command that reads an uncached value. */
function proposeAdmin(group: Group): Promise<ProposalOutcome> {
  const bytes = toyCommand({ op: 'cas', key: 'a', expected: null, value: 'admin' });
  return new Promise((resolve) => group.propose({ kind: 'admin', bytes }, resolve));
}

t.test('an admin command waits for its values alone, and still gets its own batch', async (t) => {
  const { cluster, applied, propose, release, group } = await startCluster();
  await propose('admin 1', proposeAdmin(group(1)));
  await propose('put 2', cluster.set(group(2), 'a', 'first'));
  t.strictSame(applied.splice(0), ['put 2']);
  const before = cluster.host(1).multiRaft.stats().applyBatches;
  await release(0);
  t.strictSame(applied, ['admin 1']);
  t.equal(cluster.host(1).multiRaft.stats().applyBatches - before, 2);
  await cluster.close();
});

t.test('an entry that is no longer ready when its values arrive waits until it is', async (t) => {
  const { cluster, applied, propose, release, group } = await startCluster();
  let readiness: Readiness = 'ownPass';
  group(1).stateMachine.readiness = () => readiness;
  await propose('admin 1', proposeAdmin(group(1)));
  readiness = 'later';
  await release(0);
  t.strictSame(applied, []);
  readiness = 'ownPass';
  cluster.host(1).multiRaft.retryBlocked();
  await cluster.clock.until(() => applied.length > 0, 'the command is applied');
  t.strictSame(applied, ['admin 1']);
  await cluster.close();
});

t.test('after an uncached read, proposals are read ahead, also behind a suspended pass', async (t) => {
  const { cluster, heldReads, applied, propose, release, group } = await startCluster();
  await propose('cold a', cluster.cas(group(1), 'a', null, 'first'));
  await propose('cold b', cluster.cas(group(1), 'b', null, 'first'));
  await propose('cold c', cluster.cas(group(1), 'c', null, 'first'));
  t.equal(heldReads.length, 3, 'the reads of one group overlap');
  for (const at of [2, 1, 0]) await release(at);
  t.strictSame([applied, heldReads.length], [['cold a', 'cold b', 'cold c'], 0]);
  await cluster.close();
});

t.test('an entry does not wait for the values of a later one', async (t) => {
  const { cluster, heldReads, applied, propose, release, group } = await startCluster();
  await propose('cold a', cluster.cas(group(1), 'a', null, 'first'));
  await propose('cold b', cluster.cas(group(1), 'b', null, 'first'));
  // The entry is proposed, but not yet committed, when the pass of `b` begins.
  const later = propose('cold c', cluster.cas(group(1), 'c', null, 'first'));
  heldReads.shift()?.();
  await later;
  await release(0);
  t.strictSame(applied, ['cold a', 'cold b']);
  await release(0);
  await cluster.close();
});

t.test('a write that overtakes a read does not pause reading ahead', async (t) => {
  const { cluster, heldReads, propose, release, group } = await startCluster();
  await propose('cold a', cluster.cas(group(1), 'a', null, 'first'));
  await propose('put b', cluster.set(group(1), 'b', 'x'.repeat(20_000)));
  await propose('cold b', cluster.cas(group(1), 'b', null, 'first'));
  for (const at of [0, 0, 0]) await release(at);
  await propose('cold c', cluster.cas(group(1), 'c', null, 'first'));
  await propose('cold d', cluster.cas(group(1), 'd', null, 'first'));
  t.equal(heldReads.length, 2);
  for (const at of [0, 0]) await release(at);
  await cluster.close();
});

t.test('a value that was read ahead does not hide an earlier write', async (t) => {
  const { cluster, propose, release, group } = await startCluster();
  await propose('cold a', cluster.cas(group(1), 'a', null, 'first'));
  await propose('put b', cluster.set(group(1), 'b', 'first'));
  await propose('cold b', cluster.cas(group(1), 'b', 'first', 'second'));
  for (const at of [0, 0]) await release(at);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'b')), 'second');
  await cluster.close();
});

t.test('the hardest race, step by step: a value that is read ahead arrives after a write of its key', async (t) => {
  const { cluster, heldReads, applied, propose, release, group } = await startCluster();

  // 1. Entry 1 needs `a`, which is not cached. The group is `reading`, and the host begins to read ahead.
  await propose('1', cluster.cas(group(1), 'a', null, 'one'));
  // 2. Entry 2 will write `b`. It is committed, but stays in the group's backlog.
  await propose('2', cluster.set(group(1), 'b', 'two'));
  // 3. Entry 3 checks `b`, so `b` is read ahead. The engine finds no value, because entry 2 is not applied.
  await propose('3', cluster.cas(group(1), 'b', 'two', 'three'));
  t.strictSame([applied, heldReads.length], [[], 2]);

  // 4. `a` arrives, and entry 1 is applied. Entries 2 and 3 form the next pass, which waits for `b`.
  await release(0);
  t.strictSame([applied.splice(0), heldReads.length], [['1'], 1]);
  // 5. Entry 4 also checks `b`. Its read ahead finds no value either, and will be the last to arrive.
  await propose('4', cluster.cas(group(1), 'b', 'three', 'four'));
  t.equal(heldReads.length, 2);

  // 6. The first `b` arrives. Its absence is correct for the state before entry 2. The pass's overlay shows
  //    the write of entry 2 to entry 3, and the cache shows the write of entry 3 to entry 4.
  await release(0);
  t.strictSame(applied.splice(0), ['2', '3', '4']);

  // 7. The second `b` arrives, and is now stale. The cache rejects it, because `b` has been written since
  //    that read began. Otherwise entry 5 would see no value here, but `four` on the other replicas.
  await release(0);
  await propose('5', cluster.cas(group(1), 'b', 'four', 'five'));
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'b')), 'five');
  await cluster.close();
});

t.test('values that the cache does not keep are not read ahead again', async (t) => {
  const { cluster, heldReads, applied, propose, release, group } = await startCluster();
  const large = 'x'.repeat(20_000);
  await propose('put', cluster.set(group(1), 'large', large));
  const countReads = async (key: string): Promise<number> => {
    await propose(key, cluster.cas(group(1), key, 'other', 'new'));
    let count = 0;
    for (; heldReads.length > 0; count++) await release(0);
    return count;
  };
  t.strictSame([await countReads('a'), await countReads('large'), await countReads('large')], [1, 2, 1]);
  t.equal(applied.length, 4);
  await cluster.close();
});
