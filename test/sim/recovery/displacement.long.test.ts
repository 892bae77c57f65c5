import t, { type Test } from 'tap';
import { assert, must } from '../../../src/base/assert.js';
import { Peer } from '../../../src/consensus/host/replica/peer.js';
import { tombstoneRetentionMs } from '../../../store/limits.js';
import { createSource, pick } from '../draws.js';
import { RecoveryCluster } from './recovery_cluster.js';

/* Store 3 misses a split, and the parent then loses its majority (rule 6 of src/model/shard_lifecycle.ts). */

const keys = ['a', 'p', 'z'];
/** Longer than a replica must be without a leader before it is displaced. */
const settleMs = 30_000;

/** Starts one shard that store 1 leads. Each key has itself as the value. */
async function start() {
  const cluster = await RecoveryCluster.start(1, 4, []);
  const { operator } = cluster;
  const parent = must(cluster.listShards()[0], 'a shard').shardId;
  const groupOn = (storeId: number) => must(cluster.machine(storeId).store?.replicas.group(parent), 'a peer');
  if (!groupOn(1).isLeader()) await cluster.run(operator.transferLeader({ shardId: parent, storeId: 1, wait: true }));
  const kv = await cluster.newClient();
  for (const key of keys) await cluster.run(kv.set(key, key));
  await cluster.clock.advance(2_000);
  const lastId = (): number => must(cluster.listShards().at(-1), 'a shard').shardId;
  const split = (shardId: number, splitKey: string) => operator.splitShard({ shardId, splitKey, wait: true });
  const leaveStore2 = (shardId: number) =>
    cluster.run(operator.moveReplica({ shardId, fromStoreId: 2, toStoreId: 4, wait: true }));
  return { cluster, kv, parent, groupOn, lastId, split, leaveStore2 };
}

/** Leaves the parent with only store 3, and the shards right of the split keys with stores 2 and 3. */
async function loseParent(...splitKeys: string[]) {
  const started = await start();
  const { cluster, kv, parent, lastId, split, leaveStore2 } = started;
  cluster.machine(3).kill();
  for (const splitKey of splitKeys) await cluster.run(split(lastId(), splitKey));
  for (const key of keys) await cluster.run(kv.set(key, key));
  await leaveStore2(parent);
  await cluster.clock.advance(10_000);
  for (const storeId of [1, 4]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  return started;
}

/** Lets a replica log every entry without learning that it is committed. */
function hideCommits(cluster: RecoveryCluster, storeId: number, shardId: number): void {
  const peer = cluster.machine(storeId).store?.replicas.group(shardId);
  assert(peer instanceof Peer, 'a running replica');
  const step = peer.core.step.bind(peer.core);
  peer.core.step = (message) => step({ ...message, commit: 0 });
}

async function checkParentReturns(t: Test, cluster: RecoveryCluster, parent: number, storeId: number): Promise<void> {
  await cluster.boot(cluster.machine(storeId));
  await cluster.clock.advance(settleMs);
  t.equal(cluster.replica(3, parent)?.phase, 'normal');
  t.strictSame(await cluster.read(...keys), keys);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
}

t.test('a half and a half of that half serve without the parent', async (t) => {
  const { cluster, parent } = await loseParent('m', 't');
  await cluster.clock.advance(settleMs);
  t.strictSame(await cluster.read('p', 'z'), ['p', 'z']);
  t.equal(cluster.replica(3, parent)?.phase, 'displaced');
  await checkParentReturns(t, cluster, parent, 4);
});

t.test('a power cut at any step loses nothing', async (t) => {
  const { cluster, parent, lastId } = await loseParent('m');
  const { clock } = cluster;
  const phaseOf = (shardId: number) => cluster.replica(3, shardId)?.phase;
  /** Cuts the power later and later after a step has begun, until a restart finds it complete. */
  const interrupt = async (hasBegun: () => boolean, isComplete: () => boolean, pollMs = 1): Promise<void> => {
    for (let delayMs = 0; !isComplete(); delayMs += 1) {
      // A step can be shorter than the interval of until().
      const endMs = clock.nowMs + settleMs;
      while (!hasBegun() && clock.nowMs < endMs) await clock.advance(pollMs);
      assert(hasBegun(), 'the step begins');
      await clock.advance(delayMs);
      cluster.machine(3).powerCut();
      await cluster.boot(cluster.machine(3));
    }
  };
  await interrupt(
    () => phaseOf(parent) !== 'normal',
    () => phaseOf(parent) === 'displaced',
  );
  await interrupt(
    () => phaseOf(lastId()) === 'installing',
    () => phaseOf(lastId()) === 'normal',
    0.1,
  );
  t.strictSame(await cluster.read('z'), ['z']);
  await cluster.boot(cluster.machine(4));
  await interrupt(
    () => phaseOf(parent) !== 'displaced',
    () => phaseOf(parent) === 'normal',
  );
  await checkParentReturns(t, cluster, parent, 1);
});

t.test('a displaced replica that has the split in its log can lead, and keeps that log', async (t) => {
  const { cluster, parent, groupOn, lastId, split, leaveStore2 } = await start();
  const splitIndex = groupOn(1).status().lastIndex + 1;
  const done = split(parent, 'm');
  const matchOf3 = (): number | undefined =>
    groupOn(1)
      .status()
      .progress.find(({ replicaId }) => replicaId === groupOn(3).replicaId)?.match;
  cluster.machine(2).pause();
  while (matchOf3() !== splitIndex) await cluster.clock.advance(0.05);
  cluster.machine(3).kill();
  cluster.machine(2).resume();
  await cluster.run(done);
  await leaveStore2(lastId());
  for (const storeId of [1, 2]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.advance(settleMs);
  t.strictSame(await cluster.read('z'), ['z']);
  const { firstIndex, lastIndex } = groupOn(3).status();
  t.strictSame([cluster.replica(3, parent)?.phase, lastIndex], ['displaced', splitIndex]);

  await cluster.boot(cluster.machine(2));
  while (groupOn(3).leaderId() === 0) {
    groupOn(3).campaign();
    await cluster.clock.advance(50);
  }
  t.ok(groupOn(3).isLeader());
  await cluster.clock.until(() => cluster.replica(3, parent)?.phase === 'normal', 'the replica has rows again');
  t.strictSame([groupOn(2).isLeader(), groupOn(3).status().firstIndex], [true, firstIndex]);
  t.strictSame(await cluster.read(...keys), keys);
  await checkParentReturns(t, cluster, parent, 1);
});

t.test('a recovery restarts the parent from the rows of its displaced replica', async (t) => {
  const { cluster, kv, parent } = await loseParent('m');
  await cluster.clock.advance(settleMs);
  await cluster.run(kv.set('z', 'later'));
  t.equal(cluster.replica(3, parent)?.phase, 'displaced');
  const { unrecoverable } = await cluster.recover([1, 4]);
  await cluster.clock.advance(settleMs);
  t.strictSame(await cluster.read(...keys), ['a', 'p', 'later']);
  t.equal(cluster.replica(3, parent), undefined);
  t.strictSame([...unrecoverable, ...cluster.listOverlaps(), ...cluster.failures], []);
});

t.test('a recovery keeps the writes that a displaced replica had logged but not applied', async (t) => {
  const { cluster, kv, parent, lastId, split, leaveStore2 } = await start();
  hideCommits(cluster, 3, parent);
  await cluster.run(kv.set('a', 'before the split'));
  await cluster.run(kv.delete('p'));
  await cluster.run(kv.increment('count'));
  const mixed = ['d', 'e', 'f', 'g', 'h'];
  const prng = createSource(1, 'workload');
  const writeAtRandom = async (): Promise<void> => {
    for (let step = 0; step < 40; step++) {
      const [key, other] = [pick(prng, mixed), pick(prng, mixed)];
      const writes: (() => Promise<unknown>)[] = [
        () => kv.set(key, step),
        () => kv.set(key, step, { expireIn: 3_600_000 }),
        () => kv.delete(key),
        // After the split, it locks keys in both halves.
        () =>
          kv.transaction(async (tx) => {
            const { value } = await tx.get(other);
            for (const target of [key, 'y']) tx.set(target, [step, value]);
          }),
      ];
      await cluster.run(pick(prng, writes)());
    }
  };
  await writeAtRandom();
  await cluster.run(split(parent, 't'));
  await writeAtRandom();
  const mixedValues = await cluster.read(...mixed);
  await cluster.run(kv.increment('count'));
  await cluster.run(kv.set('b', 'after the split'));
  await cluster.clock.advance(100);
  cluster.machine(3).kill();
  await leaveStore2(parent);
  await cluster.run(kv.set('z', 'later'));
  await cluster.clock.until(() => cluster.replica(2, parent) === undefined, 'store 2 has left the parent');
  await cluster.clock.until(() => cluster.machine(2).store?.replicas.remnants.list().length === 0, 'no other copy');
  for (const storeId of [1, 4]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.advance(settleMs);
  t.strictSame([cluster.replica(3, parent)?.phase, cluster.replica(3, lastId())?.phase], ['displaced', 'normal']);
  const { findings } = await cluster.run(cluster.operator.clusterStatus());
  t.ok(findings.some((finding) => finding.includes('store 3 has 1 displaced replica')));

  cluster.machine(3).powerCut();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.advance(3_000);
  await cluster.recover([1, 4]);
  await cluster.clock.advance(settleMs);
  const expected = ['before the split', 'after the split', 2n, null, 'later'];
  t.strictSame(await cluster.read('a', 'b', 'count', 'p', 'z'), expected);
  t.strictSame(await cluster.read(...mixed), mixedValues);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
});

/** Only store 1 applies a split. Store 3 logs it and stops, and store 2 waits for the parent's first snapshot. */
async function splitBesideEmptyReplica() {
  const started = await start();
  const { cluster, parent: first, lastId, split, leaveStore2 } = started;
  // Store 2 is down while the parent is itself split off.
  cluster.machine(2).kill();
  await cluster.run(split(first, 'm'));
  const parent = lastId();
  await leaveStore2(first);
  await cluster.run(cluster.operator.transferLeader({ shardId: parent, storeId: 1, wait: true }));
  await cluster.clock.advance(2_000);
  hideCommits(cluster, 3, parent);
  await cluster.run(split(parent, 't'));
  cluster.machine(3).kill();
  await cluster.boot(cluster.machine(2));
  const { replicas } = must(cluster.machine(2).store, 'a running store');
  const acceptSnapshot = replicas.acceptSnapshot.bind(replicas);
  replicas.acceptSnapshot = (shardId, head) => shardId !== parent && acceptSnapshot(shardId, head);
  return { ...started, parent, replicas };
}

for (const order of [
  [2, 3],
  [3, 2],
]) {
  t.test(`both halves outlive the only store that applied the split (stores ${order.join(', ')})`, async (t) => {
    const { cluster, kv } = await splitBesideEmptyReplica();
    await cluster.clock.advance(settleMs);
    for (const storeId of [1, 2]) cluster.machine(storeId).kill();
    for (const storeId of order) {
      await cluster.boot(cluster.machine(storeId));
      await cluster.clock.advance(settleMs);
    }
    t.strictSame(await cluster.read(...keys), keys);
    for (const key of keys) await cluster.run(kv.set(key, 'later'));
    t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
  });
}

for (const hasWatermark of [false, true]) {
  const title = `an unreported half starts on a store that its parent has left${hasWatermark ? ', below its watermark' : ''}`;
  t.test(title, async (t) => {
    const { cluster, parent, split } = await start();
    const { operator, clock } = cluster;
    const replicasOn = (storeId: number) => must(cluster.machine(storeId).store, 'a running store').replicas;
    if (hasWatermark) {
      // The ids that placement has allocated in advance are below those of a new keyspace.
      await cluster.run(operator.createKeyspace('dropped', { replicas: 4, splitKeys: [], wait: true }));
      await cluster.run(operator.dropKeyspace('dropped'));
      await clock.advance(tombstoneRetentionMs + settleMs);
      await cluster.run(replicasOn(3).engine.sync());
    }
    cluster.machine(3).kill();
    // Store 2 applies the split, and stops before it has started the new half.
    replicasOn(2).splitDone = () => undefined;
    await t.rejects(cluster.run(split(parent, 'm')), /the shard was split, but the new shard \d+ has not reported/);
    await cluster.run(operator.moveReplica({ shardId: parent, fromStoreId: 3, toStoreId: 4, wait: true }));
    cluster.machine(2).kill();
    t.equal(cluster.listShards().length, 1, 'placement does not know the new half');
    await cluster.boot(cluster.machine(3));
    await clock.advance(settleMs);
    t.strictSame(await cluster.read(...keys), keys);
    t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
  });
}

t.test('a recovery ends the wait of a parent whose majority needs an empty replica', async (t) => {
  const { cluster, parent, lastId, replicas } = await splitBesideEmptyReplica();
  const { operator } = cluster;
  // A store of 0.6.0 accepts the half before its parent, and keeps it through the upgrade.
  replicas.newHalves.admits = () => true;
  await cluster.run(operator.moveReplica({ shardId: lastId(), fromStoreId: 1, toStoreId: 4, wait: true }));
  await cluster.run(operator.transferLeader({ shardId: lastId(), storeId: 4, wait: true }));
  for (const storeId of [1, 2]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.until(() => cluster.replica(3, parent)?.phase === 'displaced', 'the parent is displaced');

  await cluster.boot(cluster.machine(2));
  const isLeader = (): boolean => cluster.machine(3).store?.replicas.group(parent)?.isLeader() === true;
  await cluster.clock.until(isLeader, 'the empty replica has elected the displaced one');
  await cluster.recover([1]);
  await cluster.clock.advance(settleMs);
  t.strictSame(await cluster.read(...keys), keys);
  t.equal(cluster.replica(3, parent), undefined, 'a leader without rows is removed too');
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
});

t.test('the source of a merge stays for its target, which catches up from the log', async (t) => {
  const { cluster, kv, parent, lastId, split, leaveStore2 } = await start();
  await cluster.run(split(parent, 'm'));
  await cluster.clock.advance(2_000);
  const sourceId = lastId();
  const source = must(cluster.machine(1).store?.replicas.group(sourceId), 'the leader of the source');
  const prepareIndex = source.status().lastIndex + 1;
  const merged = cluster.operator.mergeShards({ shardId: sourceId, targetShardId: parent, wait: true });
  while (source.status().progress.some(({ match }) => match < prepareIndex)) await cluster.clock.advance(0.1);
  cluster.machine(3).kill();
  await cluster.run(merged);
  await cluster.run(split(parent, 't'));
  await cluster.run(kv.set('z', 'z'));
  await leaveStore2(parent);
  for (const storeId of [1, 4]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.advance(settleMs);
  t.strictSame([cluster.replica(3, sourceId)?.phase, cluster.replica(3, sourceId)?.isMerging], ['normal', false]);
  await checkParentReturns(t, cluster, parent, 4);
});
