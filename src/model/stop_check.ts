import { plural } from '../base/plural.js';
import type { StopCheck, StopObstacle } from '../gen/skerry/v1/admin.js';
import { ReplicaRole, type Shard } from '../gen/skerry/v1/meta.js';
import type { ReplicaProgress } from '../gen/skerry/v1/placement.js';
import { isJointShard, replicaOn, type VoterChange } from './shard_rules.js';

/*
 * Decides whether every shard keeps a majority of current voters without some stores. Placement supplies the
 * facts from its view. If placement predates the check, the admin client supplies them from its lists.
 *
 * - A voter is current if its store runs, and the shard's leader reports it as responsive and caught up. The
 *   store's condition is needed too, because the leader of a hibernating shard does not notice a failure.
 * - A store in maintenance or being drained counts as stopped, because it may have been told that it can stop.
 * - Both halves of a joint configuration need a majority (Raft §6), and so does every configuration that the
 *   shard's operator has yet to reach.
 * - A shard about which something is unknown is at risk.
 */

/** The stores that one check may name. That is more than a zone of the largest supported cluster has. */
export const stopStoresMax = 1_024;
/** The shards that each list of a result names. A failed store puts thousands at risk for the same reason. */
export const stopObstaclesMax = 10;

/** Why the voters of a store cannot be relied on, or `available`. */
export type StoreCondition = 'available' | 'disconnected' | 'unreachable' | 'stalled' | 'maintenance' | 'draining';

export interface StopStoreFacts {
  readonly condition: StoreCondition;
  readonly acceptsLeaders: boolean;
}

export interface StopShardFacts {
  readonly shard: Shard;
  /** 0 if the shard has no leader on a connected store. */
  readonly leaderStoreId: number;
  /** What the leader last reported. It is empty without a report. */
  readonly progress: readonly ReplicaProgress[];
  readonly quarantinedStoreIds: readonly number[];
  /** The number of voters that placement aims for. */
  readonly wantedVoters: number;
  /** The running operator, with the changes of voters that it has yet to make. */
  readonly operator: { readonly operatorId: number; readonly changes: readonly VoterChange[] | 'unknown' } | null;
}

type ObstacleReason = 'TOO_FEW_VOTERS' | 'NO_MAJORITY' | 'NOT_KNOWN_YET' | 'NO_SUCCESSOR';

/** A set of voters, by store, of which a majority is needed. */
interface Configuration {
  readonly storeIds: readonly number[];
  /** When the configuration applies, as the end of a sentence. It is empty for a shard's only one. */
  readonly when: string;
}

const conditionTexts: Readonly<Record<Exclude<StoreCondition, 'available'>, string>> = {
  disconnected: 'is not connected',
  unreachable: 'is unreachable',
  stalled: 'has a stalled disk',
  maintenance: 'is in maintenance',
  draining: 'is being drained',
};

/** Whether the risk remains until an administrator adds voters or names fewer stores. */
export function isLastingRisk({ reason }: StopObstacle): boolean {
  return reason === ('TOO_FEW_VOTERS' satisfies ObstacleReason);
}

/** Adds up the result for the shards of the stores that would be stopped. */
export class StopTally {
  readonly #stopped: ReadonlySet<number>;
  readonly #describeStore: (storeId: number) => StopStoreFacts;
  readonly #counts = { shardsAtRisk: 0, leaders: 0, stuckLeaders: 0 };
  readonly #lasting: StopObstacle[] = [];
  readonly #passing: StopObstacle[] = [];
  readonly #stuck: StopObstacle[] = [];

  constructor(stopped: ReadonlySet<number>, describeStore: (storeId: number) => StopStoreFacts) {
    this.#stopped = stopped;
    this.#describeStore = describeStore;
  }

  /** Each shard must be added only once. */
  add(facts: StopShardFacts): void {
    const risk = this.#findRisk(facts);
    if (risk !== null) {
      this.#counts.shardsAtRisk++;
      addExample(isLastingRisk(risk) ? this.#lasting : this.#passing, risk);
    }
    if (!this.#stopped.has(facts.leaderStoreId)) return;
    this.#counts.leaders++;
    if (!this.#isLeaderStuck(facts)) return;
    this.#counts.stuckLeaders++;
    const text = `has no other voter that can take over from its leader on store ${facts.leaderStoreId}`;
    addExample(this.#stuck, toObstacle(facts, 'NO_SUCCESSOR', text));
  }

  result(): StopCheck {
    const risks = [...this.#lasting, ...this.#passing].slice(0, stopObstaclesMax);
    return { safe: this.#counts.shardsAtRisk === 0, ...this.#counts, risks, stuck: [...this.#stuck] };
  }

  #findRisk(facts: StopShardFacts): StopObstacle | null {
    const { shard, operator } = facts;
    if (operator?.changes === 'unknown') {
      return toObstacle(facts, 'NOT_KNOWN_YET', `is being changed by operator ${operator.operatorId}`);
    }
    const configurations = listConfigurations(facts);
    const first = configurations.find(({ storeIds }) => storeIds.some((storeId) => this.#stopped.has(storeId)));
    if (first === undefined) return null;
    const { length } = first.storeIds;
    const others = first.storeIds.filter((storeId) => !this.#stopped.has(storeId)).length;
    const isSettled = (operator?.changes.length ?? 0) === 0 && !isJointShard(shard) && length >= facts.wantedVoters;
    if (isSettled && 2 * others <= length) {
      const stores = `${length === 1 ? 'store' : 'stores'} ${first.storeIds.join(', ')}`;
      const text = `has ${plural(length, 'voter')}, on ${stores}, and would keep ${others}`;
      return toObstacle(facts, 'TOO_FEW_VOTERS', text);
    }
    if (facts.leaderStoreId === 0) return toObstacle(facts, 'NOT_KNOWN_YET', 'has no known leader');
    if (!isReported(facts)) return toObstacle(facts, 'NOT_KNOWN_YET', 'has not reported its current replicas yet');
    for (const { storeIds, when } of configurations) {
      const remaining = storeIds.filter((storeId) => !this.#stopped.has(storeId));
      const problems = remaining.flatMap((storeId) => this.#findVoterProblem(facts, storeId) ?? []);
      const kept = remaining.length - problems.length;
      if (2 * kept > storeIds.length) continue;
      const cause = problems.length === 0 ? '' : `: ${problems.join(', ')}`;
      return toObstacle(
        facts,
        'NO_MAJORITY',
        `would keep ${kept} of ${plural(storeIds.length, 'voter')}${when}${cause}`,
      );
    }
    return null;
  }

  #findVoterProblem({ shard, progress, quarantinedStoreIds }: StopShardFacts, storeId: number): string | null {
    const { condition } = this.#describeStore(storeId);
    if (condition !== 'available') return `store ${storeId} ${conditionTexts[condition]}`;
    if (quarantinedStoreIds.includes(storeId)) return `the replica on store ${storeId} is quarantined`;
    const replica = replicaOn(shard, storeId);
    // An operator promotes a learner only once it has caught up.
    if (replica === undefined || replica.role === ReplicaRole.LEARNER) return null;
    const reported = progress.find(({ replicaId }) => replicaId === replica.replicaId);
    if (reported?.down === true) return `the replica on store ${storeId} does not respond`;
    return reported?.pending === false ? null : `the replica on store ${storeId} is catching up`;
  }

  /** A leader is not stuck while a report or a change of voters may still provide a successor. */
  #isLeaderStuck(facts: StopShardFacts): boolean {
    if (!isReported(facts) || isJointShard(facts.shard)) return false;
    return !facts.shard.replicas.some(
      ({ storeId, role }) =>
        role === ReplicaRole.VOTER &&
        !this.#stopped.has(storeId) &&
        this.#describeStore(storeId).acceptsLeaders &&
        this.#findVoterProblem(facts, storeId) === null,
    );
  }
}

/** Whether the report and the descriptor have the same replicas. Placement learns of a change in two steps. */
function isReported({ shard, progress }: StopShardFacts): boolean {
  return (
    progress.length === shard.replicas.length &&
    shard.replicas.every((replica) => progress.some(({ replicaId }) => replicaId === replica.replicaId))
  );
}

/** The shard's present configurations, followed by those that its operator will produce. */
function listConfigurations({ shard, operator }: StopShardFacts): Configuration[] {
  const storesWith = (...roles: ReplicaRole[]): number[] =>
    shard.replicas.filter(({ role }) => roles.includes(role)).map(({ storeId }) => storeId);
  let voters = storesWith(ReplicaRole.VOTER, ReplicaRole.INCOMING_VOTER);
  const outgoing = storesWith(ReplicaRole.VOTER, ReplicaRole.OUTGOING_VOTER, ReplicaRole.DEMOTING_VOTER);
  const configurations: Configuration[] = isJointShard(shard)
    ? [
        { storeIds: voters, when: ' in the new half of its joint configuration' },
        { storeIds: outgoing, when: ' in the old half of its joint configuration' },
      ]
    : [{ storeIds: voters, when: '' }];
  if (operator === null || operator.changes === 'unknown') return configurations;
  for (const { promote, remove } of operator.changes) {
    voters = [...new Set([...voters, ...promote])].filter((storeId) => !remove.includes(storeId));
    configurations.push({ storeIds: voters, when: ` after operator ${operator.operatorId} has changed them` });
  }
  return configurations;
}

function toObstacle({ shard: { shardId } }: StopShardFacts, reason: ObstacleReason, text: string): StopObstacle {
  return { shardId, reason, message: `shard ${shardId} ${text}` };
}

function addExample(examples: StopObstacle[], obstacle: StopObstacle): void {
  if (examples.length < stopObstaclesMax) examples.push(obstacle);
}
