import { must } from '../../../src/base/assert.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import { staleReplicaMs } from '../../../store/limits.js';
import type { SimCluster } from '../cluster.js';
import { SafetyError } from '../verdict.js';
import {
  expectRecovery,
  findFollowers,
  findLeader,
  moveLeader,
  pauseBalancing,
  repeatUntilReached,
  type Stage,
  waitTimeoutMs,
} from './stage.js';

/** Much longer than a commit, so that the duplicate of an append can arrive after it. */
const duplicateDelayMs = 50;
const duplicatedWrites = 20;
/** Longer than a lease, during which a replica ignores requests for its vote. */
const leaderlessMs = 5_000;

/** The network delivers appends again after their entries were committed. Each write must count once. */
export async function appendsAreDuplicated(stage: Stage): Promise<void> {
  const { cluster, kv } = stage;
  const { clock, net } = cluster;
  net.storeRaft.setDefaultPolicy({
    delayMinMs: 0,
    delayMaxMs: duplicateDelayMs,
    dropRate: 0,
    duplicateRate: 1,
    reorderRate: 0.5,
  });
  let count = 0n;
  await repeatUntilReached(stage, 'append-below-commit-index', async () => {
    for (let write = 0; write < duplicatedWrites; write++) {
      if ((await clock.resolve(kv.increment('count'))) !== ++count) throw new SafetyError('an increment was repeated');
    }
  });
  net.resetConditions();
}

/** A replica that has missed a write campaigns while the shard has no leader. It must lose (Raft §5.4.1). */
export async function laggardCampaigns(stage: Stage): Promise<void> {
  const { cluster, kv, shard, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  const [laggard, other] = findFollowers(stage);
  await repeatUntilReached(stage, 'election-lost', async (attempt) => {
    await expectRecovery(cluster, () => cluster.convergenceProblem());
    laggard.kill();
    await clock.resolve(kv.set('first', attempt + 1));
    // Every new leader must begin with an append that the laggard cannot match.
    for (const machine of [leader, other]) machine.kill();
    separate(cluster, leader, [other, laggard]);
    separate(cluster, other, [laggard]);
    for (const machine of [leader, other, laggard]) machine.boot();
    await clock.advance(leaderlessMs);
    net.healAll();
    const laggardGroup = must(laggard.store?.multi.group(shard.shardId), 'the replica that lags');
    await clock.until(() => {
      laggardGroup.campaign();
      return findLeader(cluster, shard.shardId) !== undefined;
    }, 'a leader is elected');
    if ((await clock.resolve(kv.get('first'))).value !== attempt + 1) throw new SafetyError('a write was lost');
  });
}

/**
 * A leader with a pending write loses contact with all servers. It must step down, and must keep its replica
 * although no placement member confirms it.
 */
export async function leaderIsCutOff(stage: Stage): Promise<void> {
  const { cluster, kv, shard, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  await clock.resolve(kv.set('first', 1));
  const others = cluster.machines.filter((machine) => machine !== leader);
  separate(cluster, leader, others);
  await clock.resolve(kv.set('first', 2));
  const group = must(leader.store?.multi.group(shard.shardId), 'the replica of the old leader');
  await expectRecovery(cluster, () => (group.isLeader() ? `${leader.name} leads without a quorum` : null));
  await clock.advance(staleReplicaMs + waitTimeoutMs);
  if (leader.store?.multi.group(shard.shardId) !== group) throw new SafetyError('a member lost its replica');
  net.healAll();
  await expectRecovery(cluster, () => cluster.convergenceProblem());
}

/** The target of a leadership transfer hangs. The leader must abort the transfer and accept writes again. */
export async function transferIsLost(stage: Stage): Promise<void> {
  const { cluster, kv, shard, leader } = stage;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  await cluster.clock.resolve(kv.set('first', 1));
  const [target] = findFollowers(stage);
  target.pause();
  const { replicaId } = must(replicaOn(shard, target.storeId), 'the replica of the target');
  must(leader.store?.multi.group(shard.shardId), 'the replica of the leader').transferLeader(replicaId);
  await cluster.clock.resolve(kv.set('first', 2));
  target.resume();
  await expectRecovery(cluster, () => cluster.convergenceProblem());
}

function separate({ net }: SimCluster, machine: Machine, others: readonly Machine[]): void {
  for (const { name } of others) {
    net.cut(machine.name, name);
    net.cut(name, machine.name);
  }
}
