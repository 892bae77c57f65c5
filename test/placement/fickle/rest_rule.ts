import { moveCooldownMs } from '../../../placement/limits.js';
import { rejectionTexts } from '../../../placement/planning/blocking_reason.js';
import { balanceSchedulers } from '../../../placement/planning/schedulers/all_schedulers.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import type { Decision } from '../../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { isJointShard } from '../../../src/model/shard_rules.js';
import { describeShard, type FickleCluster, listHolders } from './fickle_cluster.js';

/** Moves that undo each other would be a cooldown apart. */
const stillMs = moveCooldownMs + 10_000;
const settleMaxMs = 5 * stillMs;
const balancing = balanceSchedulers.map(({ name }) => name);

/** After the last action, the cluster settles and stays still, or `why` names a true obstacle. */
export async function checkRest(cluster: FickleCluster): Promise<void> {
  const isStill = await cluster.waitUntilStill(stillMs, settleMaxMs);
  if (cluster.violation !== null) return;
  if (!isStill) checkRetries(cluster);
  for (const shard of cluster.shards) {
    const decisions = await cluster.run(cluster.admin.whyShard(shard.shardId));
    const fault = findFault(cluster, shard);
    const subject = `${describeShard(shard)}${fault === null ? '' : ` ${fault}`}`;
    const obstacles = decisions.filter(({ by, heldBy }) => !balancing.includes(by) && heldBy !== '');
    const fail = (problem: string): void => cluster.report(`${subject}, ${problem}: ${JSON.stringify(decisions)}`);
    cluster.reached.add(fault === null ? 'settled shard' : 'blocked shard');
    if (fault !== null && obstacles.length === 0) fail('and why names no obstacle');
    if (fault !== null && canBeMended(cluster, shard)) fail('although the stores would do');
    if (isStill && decisions.some(isIdlePromise)) fail('and why promises a change that does not come');
    for (const decision of obstacles) if (!isTrue(cluster, decision, shard)) fail(`and "${decision.detail}" is false`);
  }
  for (const storeId of cluster.listStores()) await checkStore(cluster, storeId, isStill);
}

/** The only operators that may go on are those that wait for a majority which the administrator has taken. */
function checkRetries(cluster: FickleCluster): void {
  const { table } = cluster.work.planner;
  const recent = table.history().filter(({ finishedAtMs }) => cluster.work.view.nowMs - finishedAtMs < stillMs);
  const names = recent.map(({ plan, state, reason }) => `${plan.kind} of shard ${plan.shardId}: ${state}, ${reason}`);
  const isWaiting = (name: string): boolean => /: timeout, .*remaining voters would be live/.test(name);
  const isAnyAway = cluster.listStores((storeId) => !cluster.isUp(storeId)).length > 0;
  if (names.length === 0 || !names.every(isWaiting) || !isAnyAway)
    cluster.report(`the cluster does not settle: ${names.slice(-8).join('; ')}`);
}

function findFault(cluster: FickleCluster, shard: ShardRecord): string | null {
  const { rules, override } = cluster.work.view.policyOf(shard);
  const voters = listHolders(shard, ReplicaRole.VOTER);
  const pinned = override?.learnerStoreIds ?? [];
  const learners = listHolders(shard, ReplicaRole.LEARNER).filter((storeId) => !pinned.includes(storeId));
  if (isJointShard(shard)) return 'is in a joint configuration';
  if (voters.length !== rules.voters) return `does not have ${rules.voters} voters`;
  if (!voters.every((storeId) => cluster.mayVote(storeId))) return 'has a misplaced voter';
  if ([...voters, ...learners].some((storeId) => !cluster.isRunning(storeId))) return 'is on a stopped store';
  if (listHolders(shard).some((storeId) => cluster.stateOf(storeId) === 'draining')) return 'is on a draining store';
  return learners.length === cluster.policy.learners ? null : `does not have ${cluster.policy.learners} learners`;
}

/** Whether the shard can change, and stores in service could hold all its replicas. */
function canBeMended(cluster: FickleCluster, shard: ShardRecord): boolean {
  const { rules, override } = cluster.work.view.policyOf(shard);
  const voters = listHolders(shard, ReplicaRole.VOTER);
  if (2 * voters.filter((storeId) => cluster.isUp(storeId)).length <= voters.length || !cluster.hasMajority(shard))
    return false;
  const open = cluster.listStores((storeId) => cluster.isUp(storeId) && !override?.learnerStoreIds.includes(storeId));
  const forLearners = open.filter((id) => cluster.labelOf(id, 'disk') === 'hdd').slice(0, cluster.policy.learners);
  const forVoters = open.filter((storeId) => cluster.mayVote(storeId) && !forLearners.includes(storeId));
  return forLearners.length === cluster.policy.learners && forVoters.length >= rules.voters;
}

/** These decisions only describe something. */
const descriptions = ['policy', 'spread', 'leader-order'];

function isIdlePromise({ by, wants, heldBy }: Decision): boolean {
  return wants !== '' && heldBy === '' && !descriptions.includes(by) && !wants.startsWith('0 ');
}

/** Compares what an obstacle says about the shard and about single stores with the facts. */
function isTrue(cluster: FickleCluster, { heldBy, detail }: Decision, shard?: ShardRecord): boolean {
  if (heldBy === 'noLeader' && shard !== undefined) return !cluster.hasMajority(shard);
  const facts: Partial<Record<keyof typeof rejectionTexts, (storeId: number) => boolean>> = {
    holdsReplica: (storeId) => shard === undefined || listHolders(shard).includes(storeId),
    draining: (storeId) => cluster.stateOf(storeId) === 'draining',
    maintenance: (storeId) => cluster.stateOf(storeId) === 'maintenance',
    unreachable: (storeId) => !cluster.isRunning(storeId),
    labels: () => cluster.policy.onSsd || cluster.policy.learners > 0,
    diskFull: () => false,
    noRoom: () => false,
  };
  return Object.entries(facts).every(([kind, holds]) => {
    const claim = new RegExp(`store (\\d+) ${rejectionTexts[kind as keyof typeof facts]}`, 'g');
    return [...detail.matchAll(claim)].every(([, storeId]) => holds(Number(storeId)));
  });
}

async function checkStore(cluster: FickleCluster, storeId: number, isStill: boolean): Promise<void> {
  const decisions = await cluster.run(cluster.admin.whyStore(storeId));
  const fail = (problem: string): void => cluster.report(`store ${storeId} ${problem}: ${JSON.stringify(decisions)}`);
  if (isStill && decisions.some(isIdlePromise)) fail('has work left, and why names no obstacle');
  for (const decision of decisions) if (!isTrue(cluster, decision)) fail(`has the false obstacle "${decision.detail}"`);
}
