import { healthyAfterMs, healthyAfterMsMax } from '../../../placement/limits.js';
import { LivenessError } from '../verdict.js';
import { expectRecovery, moveLeader, type Stage, waitTimeoutMs } from './stage.js';

/** The leader's store loses packets. It must lose its leaders, and get some again only once it has healed. */
export async function storeLosesPackets({ cluster, admin, kv, shard, leader }: Stage): Promise<void> {
  const { clock, net } = cluster;
  const findCause = async (): Promise<string | undefined> =>
    (await clock.resolve(admin.listStores())).find(({ storeId }) => storeId === leader.storeId)?.slowCause;
  const countLeaders = (): number => leader.store?.multi.leaderCount ?? 0;
  // Earlier faults may have left a mark.
  const untilMs = clock.nowMs + healthyAfterMsMax;
  while ((await clock.resolve(admin.listStores())).some(({ slowCause }) => slowCause !== undefined)) {
    if (clock.nowMs > untilMs) throw new LivenessError('a healthy store stays marked as slow');
    await clock.advance(1_000);
  }
  // Balancing returns leaders only to a store that has at least two fewer than another.
  await cluster.createKeyspace('lossy', { splitKeys: ['b', 'c', 'd', 'e', 'f', 'g'], replicas: 3 });
  await moveLeader(cluster, shard, leader);
  net.setPacketLoss(leader.name, 0.1);
  // Balancing or an election may take its leaders before it is marked.
  const markedByMs = clock.nowMs + waitTimeoutMs;
  while ((await findCause()) === undefined && clock.nowMs < markedByMs) await clock.advance(500);
  await expectRecovery(cluster, () => (countLeaders() === 0 ? null : `the lossy ${leader.name} still leads`));
  for (let second = 0; second < (2 * healthyAfterMs) / 1_000; second++) {
    await clock.resolve(kv.set('first', second));
    await clock.advance(1_000);
    if ((await findCause()) !== 'network') throw new LivenessError(`the lossy ${leader.name} is not marked`);
  }
  net.setPacketLoss(leader.name, 0);
  await clock.advance(healthyAfterMs / 2);
  if ((await findCause()) === undefined) throw new LivenessError(`${leader.name} lost its mark too early`);
  const findProblem = (): string | null => (countLeaders() > 0 ? null : `the healed ${leader.name} leads nothing`);
  await expectRecovery(cluster, findProblem, healthyAfterMsMax);
}
