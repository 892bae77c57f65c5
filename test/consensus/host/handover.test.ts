import t from 'tap';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';

/** Less than an election timeout, which is how long a failed transfer would block writes. */
const soonMs = 500;

async function ledByFirst(): Promise<Cluster> {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.clock.advance(1_000);
  return cluster;
}

t.test('leadership is not transferred to a failed host, and writes continue', async (t) => {
  const cluster = await ledByFirst();
  await cluster.crashHost(3);
  const leader = cluster.group(1, 1);
  t.equal(leader.transferLeader(13), false);
  let status = '';
  leader.propose(
    { kind: 'write', bytes: Buffer.from('{"op":"set","key":"a","value":"1"}') },
    (outcome) => (status = outcome.status),
  );
  await cluster.clock.until(() => status !== '', 'the write is decided', soonMs);
  t.equal(status, 'applied');
  assertMatch(
    t,
    leader.status().progress.find((p) => p.replicaId === 13),
    { recentActive: false },
  );
  t.equal(leader.transferLeader(12), true);
  await cluster.clock.until(() => cluster.leaderHost(1) === 2, 'the other one takes it');
  await cluster.close();
});

t.test('a transfer is aborted when the target’s host fails, and writes resume', async (t) => {
  const cluster = await ledByFirst();
  const leader = cluster.group(1, 1);
  // Drop the messages, so that the target's host fails before it learns of the transfer.
  cluster.host(1).transport.sendMessage = () => true;
  t.equal(leader.transferLeader(13), true);
  await cluster.clock.advance(100);
  assertMatch(t, await cluster.clock.resolve(cluster.set(leader, 'a', '1')), {
    status: 'dropped',
    reason: 'transferring',
  });
  Reflect.deleteProperty(cluster.host(1).transport, 'sendMessage');
  await cluster.crashHost(3);
  let status = '';
  void cluster.set(leader, 'a', '2').then((outcome) => (status = outcome.status));
  await cluster.clock.until(() => status !== '', 'the write is decided', soonMs);
  t.equal(status, 'applied');
  t.equal(cluster.leaderHost(1), 1);
  await cluster.close();
});
