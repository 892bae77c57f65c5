import { plural } from '../../../src/base/plural.js';
import type { Steps } from '../../paced_work.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';
import { explainChanges, surveyBalance, VerdictTally } from '../balance_survey.js';
import type { BlockingReason } from '../blocking_reason.js';
import { storeUsage } from '../choose_target.js';
import { computeFairShares } from '../store_peers.js';
import { balanceLeaders, leaderBalancer } from './balance_leaders.js';
import { balanceReplicas, replicaBalancer } from './balance_replicas.js';
import { type Balancer, rankStores } from './balancer.js';
import type { Explanation, Scheduler, SchedulerState } from './scheduler.js';

/* Explains the two balancers from their verdicts (balancer.ts). */

export const replicaScheduler: Scheduler = {
  name: replicaBalancer.name,
  plan: balanceReplicas,
  explainShard: (state, shard) => [explainShard(state, replicaBalancer, shard, { kind: 'noShard' })],
  explainStore(state, load) {
    const peers = state.planning.peers.listClosest(load, 'replicas').filter(({ store }) => store.state === 'up');
    const share = computeFairShares(peers).usage * load.weight;
    const score = `replica score ${storeUsage(load).toFixed(1)}, target ${share.toFixed(1)}`;
    const moves = load.incoming + load.outgoing;
    const standing = moves === 0 ? score : `${score}, counting ${plural(moves, 'running move')}`;
    return explainStore(state, replicaBalancer, { load, peers, standing }, { kind: 'outranked' });
  },
  awaited: { moves: 'replicas', survey: (state) => listWanted(state, replicaBalancer) },
};

export const leaderScheduler: Scheduler = {
  name: leaderBalancer.name,
  plan: balanceLeaders,
  explainShard: (state, shard) => [explainShard(state, leaderBalancer, shard, { kind: 'noSuccessor' })],
  explainStore(state, load) {
    const peers = state.planning.peers.listClosest(load, 'leaders').filter(({ acceptsLeaders }) => acceptsLeaders);
    const standing = `${plural(load.leaders, 'leader')}, target ${computeFairShares(peers).leaders.toFixed(1)}`;
    return explainStore(state, leaderBalancer, { load, peers, standing }, { kind: 'noShard' });
  },
  awaited: { moves: 'leaders', survey: (state) => listWanted(state, leaderBalancer) },
};

function* listWanted({ planning, balance }: SchedulerState, balancer: Balancer): Steps<Explanation[]> {
  const clusterBlocker = balance ?? balancer.findClusterBlocker(planning);
  return explainChanges(balancer.action, (yield* surveyBalance(planning, balancer)).listWanted(clusterBlocker));
}

/** `noVerdict` is the reason if the balancer has no change to decide on. */
function explainShard(
  { planning, balance }: SchedulerState,
  balancer: Balancer,
  shard: ShardRecord,
  noVerdict: BlockingReason,
): Explanation {
  const tally = new VerdictTally();
  const stores = rankStores(planning, balancer.getScore);
  for (const source of stores.toReversed()) {
    if (!balancer.listShards(planning, source).has(shard.shardId)) continue;
    for (const verdict of balancer.decide(planning, shard, source, stores)) tally.add(shard.shardId, source, verdict);
  }
  const [wanted] = tally.listWanted(balance ?? balancer.findClusterBlocker(planning));
  if (wanted !== undefined) {
    const ends = `from store ${wanted.fromStoreId} to store ${wanted.toStoreId}`;
    return { proposal: `${balancer.action} ${ends}, if the scheduler selects this shard`, blocker: wanted.blocker };
  }
  const blocker = balance ?? balancer.findShardBlocker(planning, shard) ?? tally.explainUnwanted();
  return { proposal: '', blocker: blocker ?? noVerdict };
}

interface StoreStanding {
  readonly load: StoreLoad;
  /** The stores that share its replicas or leaders. */
  readonly peers: readonly StoreLoad[];
  /** Describes its score and its target. */
  readonly standing: string;
}

/** Returns one explanation for each obstacle, or one that says why nothing is wanted. */
function* explainStore(
  { planning, balance }: SchedulerState,
  balancer: Balancer,
  { load, peers, standing }: StoreStanding,
  noVerdict: BlockingReason,
): Steps<Explanation[]> {
  const { storeId } = load.store;
  const tally = yield* surveyBalance(planning, balancer, storeId);
  const wanted = tally.listWanted(balance ?? balancer.findClusterBlocker(planning));
  const [first, ...further] = explainChanges(balancer.action, wanted);
  if (first !== undefined) return [{ ...first, proposal: `${standing}; ${first.proposal}` }, ...further];
  const { getScore } = balancer;
  const distance = (other: StoreLoad): number => Math.abs(getScore(other) - getScore(load));
  const others = peers.filter((other) => other !== load && !other.isDown).sort((a, b) => distance(b) - distance(a));
  const gaps = others.map((other) =>
    getScore(other) > getScore(load)
      ? balancer.checkTolerance(planning, other, load)
      : balancer.checkTolerance(planning, load, other),
  );
  const even: BlockingReason | null = gaps.includes(null) ? null : (gaps[0] ?? { kind: 'noCandidate', rejected: [] });
  const unwanted: BlockingReason | null = load.isDown
    ? { kind: 'store', storeId, cause: 'unreachable' }
    : tally.explainUnwanted();
  return [{ proposal: standing, blocker: balance ?? even ?? unwanted ?? noVerdict }];
}
