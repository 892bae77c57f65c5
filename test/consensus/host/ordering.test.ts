import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { assert } from '../../../src/base/assert.js';
import type { ProposalOutcome } from '../../../src/consensus/host/host.js';
import { Peer } from '../../../src/consensus/host/replica/peer.js';
import { MsgType, newMessage } from '../../../src/raft/message.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { Cluster } from './cluster.js';

async function quietCluster(): Promise<Cluster> {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  return cluster;
}

t.test('an entry commits when a majority has synced it, without waiting for a slow minority', async (t) => {
  for (const [slow, commits] of [
    [[2, 3], false],
    [[1, 2], false],
    [[1], true],
    [[3], true],
  ] as const) {
    const cluster = await quietCluster();
    const releases = slow.map((hostId) => cluster.holdSyncs(hostId));
    const outcomes: ProposalOutcome[] = [];
    cluster
      .group(1, 1)
      .propose({ kind: 'write', bytes: Buffer.from('{"op":"set","key":"a","value":"1"}') }, (o) => outcomes.push(o));
    await cluster.clock.advance(300);
    t.equal(outcomes.length, commits ? 1 : 0, `slow: ${slow.join(' ')}`);
    for (const release of releases) release();
    await cluster.clock.until(() => outcomes.length > 0, 'it is applied');
    assertMatch(t, outcomes, [{ status: 'applied' }]);
    await cluster.close();
  }
});

t.test('the log write starts before the turn’s frames are sent', async (t) => {
  const cluster = await quietCluster();
  const { disk, transport } = cluster.host(1);
  const events: string[] = [];
  disk.intercept = (operation, path) => {
    if (operation === 'write' && path.startsWith('/log/')) events.push('write');
  };
  const flush = transport.flush.bind(transport);
  transport.flush = () => {
    events.push('frames');
    flush();
  };
  await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'a', '1'));
  t.strictSame(events.slice(0, 2), ['write', 'frames']);
  t.equal(events.filter((event) => event === 'write').length, 1, 'one write for all of it');
  await cluster.close();
});

t.test('a vote is sent only after it is synced', async (t) => {
  const cluster = await quietCluster();
  await cluster.crashHost(1);
  const releases = [2, 3].map((hostId) => cluster.holdSyncs(hostId));
  await cluster.clock.advance(1_500);
  t.equal(cluster.leaderHost(1), 0, 'no votes, no leader');
  for (const release of releases) release();
  await cluster.waitForLeader(1);
  await cluster.close();
});

t.test('a change of only the commit index needs no log write', async (t) => {
  const cluster = await quietCluster();
  for (const host of cluster.hosts.values()) host.writes.length = 0;
  await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'a', '1'));
  await cluster.waitForCaughtUp(1);
  await cluster.clock.advance(1_000);
  for (const host of cluster.hosts.values()) {
    t.equal(host.writes.length, 1, `host ${host.hostId} wrote the entry and nothing else`);
  }
  await cluster.close();
});

t.test('log corruption stops only the affected group', async (t) => {
  const cluster = await Cluster.start({ hosts: 1, logCacheBytes: 4 * 1024 });
  for (const groupId of [1, 2]) {
    await cluster.addGroup(groupId, [1], 1);
    await cluster.waitForLeader(groupId);
  }
  const lost: number[] = [];
  const host = cluster.host(1);
  host.callbacks = { dataLost: (groupId) => lost.push(groupId) };
  await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'a', 'needle'));
  const log = must(host.log.group(1), 'the log of the group');
  const at = log.lastIndex();
  // These entries evict the first one from the log's cache.
  for (let i = 0; i < 100; i++) await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'a', 'x'.repeat(500)));
  const files = host.disk.paths().filter((path) => path.endsWith('.log'));
  const file = must(
    files.map((path) => host.disk.contents(path)).find((bytes) => bytes.includes('needle')),
    'a segment',
  );
  file[file.indexOf('needle')] = 0;
  // Read the entry from disk, as garbage collection would.
  await cluster.clock.resolve(assertRejects(t, log.load(at, at + 1, 1_000), { code: 'entryDamaged' }));
  t.strictSame(lost, [1]);
  t.notOk(host.multiRaft.group(1));
  t.strictSame(host.fatals, []);
  assertMatch(t, await cluster.clock.resolve(cluster.set(cluster.group(1, 2), 'a', '1')), { status: 'applied' });
  t.strictSame(host.fatals, []);
  await cluster.close();
});

t.test('entries evicted from memory are read from disk for a follower that was down', async (t) => {
  const cluster = await Cluster.start({ logCacheBytes: 4 * 1024, options: { appendBytesMax: 4 * 1024 } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.crashHost(3);
  const value = 'x'.repeat(500);
  for (let i = 0; i < 100; i++) await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), `k${i}`, value));
  await cluster.startHost(3);
  await cluster.waitForCaughtUp(1);
  t.equal(cluster.machine(3, 1).installs, 0);
  t.equal(await cluster.machine(3, 1).get('k0'), value);
  t.equal(await cluster.machine(3, 1).get('k99'), value);
  for (const host of cluster.hosts.values()) t.strictSame(host.fatals, []);
  await cluster.close();
});

t.test('a vote is persisted even if its term is already on disk', async (t) => {
  const cluster = await quietCluster();
  for (const hostId of [1, 3]) await cluster.crashHost(hostId);
  await cluster.clock.advance(10_000);
  const voter = cluster.group(2, 1);
  assert(voter instanceof Peer, 'groups are peers');
  const term = voter.term() + 1;
  const ask = { ...newMessage(MsgType.MsgVote, 13, 12), term };
  const stored = () => cluster.host(2).log.group(1)?.hardState;
  voter.deliver(3, ask);
  await cluster.clock.advance(50);
  assertMatch(t, stored(), { term, vote: 0 }, 'the log of the candidate is too short');
  voter.deliver(3, { ...ask, index: 1_000, logTerm: term });
  await cluster.clock.advance(50);
  assertMatch(t, stored(), { term, vote: 13 });
  await cluster.close();
});
