import t from 'tap';
import type { ProposalOutcome } from '../../../src/consensus/host/host.js';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { Cluster } from './cluster.js';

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

t.test('above the limit of suspended passes, all groups wait for the next uncached read', async (t) => {
  const { cluster, applied, propose, release, group } = await startCluster({ limits: { suspendedPasses: 1 } });
  await propose('cold 1', cluster.cas(group(1), 'a', null, 'first'));
  await propose('cold 2', cluster.cas(group(2), 'a', null, 'first'));
  await propose('put 3', cluster.set(group(3), 'a', 'first'));
  await release(0);
  t.strictSame(applied, []);
  // This read only fills the cache for group 2, whose pass has already begun to read.
  await release(0);
  t.strictSame(applied, []);
  await release(0);
  t.strictSame(applied, ['cold 2', 'cold 1', 'put 3']);
  await cluster.close();
});

t.test('values above the share of a suspended pass are read while all groups wait', async (t) => {
  const { cluster, applied, propose, release, group } = await startCluster({ limits: { applyReadBytes: 64_000 } });
  // The value is too large for the cache.
  const large = 'x'.repeat(20_000);
  await propose('put 1', cluster.set(group(1), 'a', large));
  await propose('cold 1', cluster.cas(group(1), 'a', large, 'small'));
  await propose('later 1', cluster.set(group(1), 'b', 'first'));
  await release(0);
  await propose('put 2', cluster.set(group(2), 'a', 'first'));
  t.strictSame(applied.splice(0), ['put 1']);
  await release(0);
  t.strictSame(applied, ['cold 1', 'later 1', 'put 2']);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'small');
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
