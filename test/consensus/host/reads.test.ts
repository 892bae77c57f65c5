import t from 'tap';
import { noCounts, type ReadFailure } from '../../../src/consensus/host/host.js';
import { completeOptions } from '../../../src/consensus/host/options.js';
import { Reads } from '../../../src/consensus/host/replica/reads.js';
import { readFailedIndex } from '../../../src/raft/ready.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';

t.test('a read sees every write acknowledged before it, on the leader and on followers', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  for (let i = 0; i < 5; i++) {
    await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', `${i}`));
    const values = await cluster.clock.resolve(Promise.all([1, 2, 3].map((host) => cluster.read(host, 1, 'a'))));
    t.strictSame(values, [`${i}`, `${i}`, `${i}`]);
  }
  await cluster.close();
});

t.test('all reads of a turn share one round', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const { multiRaft, transport } = cluster.host(1);
  const before = multiRaft.stats();
  const frames = transport.stats()[0]?.framesSent ?? 0;
  await cluster.clock.resolve(Promise.all(Array.from({ length: 50 }, () => cluster.read(1, 1, 'a'))), 20);
  t.equal(multiRaft.stats().reads - before.reads, 50);
  t.equal(multiRaft.stats().readRounds - before.readRounds, 1);
  t.ok((transport.stats()[0]?.framesSent ?? 0) - frames <= 2, 'at most one frame and a regular heartbeat');
  await cluster.close();
});

t.test('a partitioned leader serves no read, and reads after healing see the new writes', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'old'));
  cluster.network.partition(1, 2);
  cluster.network.partition(1, 3);
  const stale = cluster.read(1, 1, 'a');
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader');
  await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'new'));
  const late = cluster.read(1, 1, 'a');
  for (const read of [stale, late]) assertMatch(t, await cluster.clock.resolve(read), { reason: 'notLeader' });
  cluster.network.healAll();
  await cluster.clock.advance(3_000);
  for (const host of [1, 2, 3]) t.equal(await cluster.clock.resolve(cluster.read(host, 1, 'a')), 'new');
  await cluster.close();
});

t.test(
  'a read on a new leader waits for an entry of its own term and then sees all that was acknowledged',
  async (t) => {
    const cluster = await Cluster.start();
    await cluster.addGroup(1, [1, 2, 3], 1);
    await cluster.waitForLeader(1);
    for (let round = 0; round < 4; round++) {
      const leader = cluster.leaderHost(1);
      await cluster.clock.resolve(cluster.set(cluster.group(leader, 1), 'a', `${round}`));
      const target = (leader % 3) + 1;
      cluster.group(leader, 1).transferLeader(10 + target);
      await cluster.clock.until(() => cluster.group(target, 1).isLeader(), 'the target leads');
      t.equal(await cluster.clock.resolve(cluster.read(target, 1, 'a')), `${round}`);
    }
    await cluster.close();
  },
);

t.test('a read that cannot be confirmed times out', async (t) => {
  const cluster = await Cluster.start({ options: { readTimeoutTicks: 5 } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  cluster.network.partition(1, 2);
  cluster.network.partition(1, 3);
  assertMatch(t, await cluster.clock.resolve(cluster.read(1, 1, 'a'), 1_000), { reason: 'timeout' });
  await cluster.close();
});

t.test(
  'beyond the limit of term checks, Raft rounds in flight are limited, and waiting reads share the next round',
  async (t) => {
    const cluster = await Cluster.start({ options: { limits: { groupReadRounds: 1, hostTermChecks: 0 } } });
    await cluster.addGroup(1, [1, 2, 3], 1);
    await cluster.waitForLeader(1);
    await cluster.waitForCaughtUp(1);
    const before = cluster.host(1).multiRaft.stats().readRounds;
    const reads: Promise<unknown>[] = [];
    for (let i = 0; i < 10; i++) {
      reads.push(cluster.read(1, 1, 'a'));
      await cluster.clock.settle();
    }
    t.equal(cluster.host(1).multiRaft.stats().readRounds - before, 1);
    t.strictSame(
      await cluster.clock.resolve(Promise.all(reads)),
      Array.from({ length: 10 }, () => null),
    );
    t.equal(cluster.host(1).multiRaft.stats().readRounds - before, 2);
    await cluster.close();
  },
);

t.test('the Reads queue', async (t) => {
  const settled: string[] = [];
  const wait = (name: string) => (failure: ReadFailure | null) => settled.push(`${name} ${failure?.reason ?? 'ok'}`);
  const take = (): string[] => settled.splice(0);
  /** The test supplies the core's results. Rounds get the contexts 1, 2 and so on. */
  const make = () => {
    const peer = { appliedIndex: 0, core: { leaderId: 0, lastIndex: Infinity, readIndex: () => false } };
    const host = { tick: 0, options: completeOptions({ readTimeoutTicks: 10 }), counters: { ...noCounts } };
    let context = 0;
    return { peer, host, reads: new Reads(peer, host, () => ++context) };
  };

  t.test('reads wait until their index is applied', async (t) => {
    const { peer, reads } = make();
    reads.add(wait('a'));
    reads.startRound();
    reads.add(wait('b'));
    peer.appliedIndex = 19;
    reads.onReadState({ context: 1, index: 20 });
    t.strictSame(take(), []);
    reads.appliedTo(19);
    t.strictSame(take(), []);
    reads.appliedTo(20);
    t.strictSame(take(), ['a ok']);
    t.notOk(reads.isEmpty, 'b came after the round started');
    reads.onReadState({ context: 1, index: 20 });
    t.strictSame(take(), [], 'a round completes once');
  });

  t.test('a leader change fails the rounds in flight and keeps the other reads', async (t) => {
    const { reads } = make();
    reads.add(wait('indexed'));
    reads.startRound();
    reads.onReadState({ context: 1, index: 5 });
    reads.add(wait('asked'));
    reads.startRound();
    reads.add(wait('gathering'));
    reads.leadershipLost();
    t.strictSame(take(), ['asked notLeader']);
    reads.appliedTo(5);
    t.strictSame(take(), ['indexed ok']);
    reads.stop();
    t.strictSame(take(), ['gathering stopped']);
    t.ok(reads.isEmpty);
  });

  t.test('reads fail immediately when the core fails their round', async (t) => {
    const { reads } = make();
    reads.add(wait('a'));
    reads.startRound();
    reads.onReadState({ context: 1, index: readFailedIndex });
    t.strictSame(take(), ['a notLeader']);
    t.ok(reads.isEmpty);
  });

  t.test('a late result for a timed-out round does not complete a later one', async (t) => {
    const { host, reads } = make();
    reads.add(wait('early'));
    reads.startRound();
    host.tick = 10;
    reads.tick();
    t.strictSame(take(), ['early timeout']);
    reads.add(wait('late'));
    reads.startRound();
    reads.onReadState({ context: 1, index: 0 });
    t.strictSame(take(), [], 'its read point may be older than the read');
    reads.onReadState({ context: 2, index: 0 });
    t.strictSame(take(), ['late ok']);
  });

  t.test('both unconfirmed reads and reads waiting for their index time out', async (t) => {
    const { host, reads } = make();
    reads.add(wait('indexed'));
    reads.startRound();
    reads.onReadState({ context: 1, index: 5 });
    host.tick = 2;
    reads.add(wait('asked'));
    reads.startRound();
    const at = (tick: number): string[] => {
      host.tick = tick;
      reads.tick();
      return take();
    };
    t.strictSame(at(9), []);
    t.strictSame(at(10), ['indexed timeout']);
    t.strictSame(at(12), ['asked timeout']);
    t.ok(reads.isEmpty);
  });
});
