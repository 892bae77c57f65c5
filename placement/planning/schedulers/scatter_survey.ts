import { candidatesPerRoundMax } from '../../limits.js';
import { finish, mapInSteps, type Steps } from '../../paced_work.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';
import { explainChanges, VerdictTally } from '../balance_survey.js';
import type { PlanningContext } from '../planning_context.js';
import { type ChangeVerdict, decline } from './balancer.js';
import { scatterKeyspaces } from './scatter_keyspaces.js';
import {
  describeUnevenness,
  type ScatterDirection,
  reverse,
  ScatterRules,
  type ScatterSubject,
} from './scatter_rules.js';
import type { Explanation, Scheduler, SchedulerState } from './scheduler.js';

const action = 'scatter a replica';

/** The targets that the explanation of one shard examines, the emptiest first. It cannot pause. */
const shardTargetsMax = 8;

export const scatterScheduler: Scheduler = {
  name: 'scatter-keyspaces',
  plan: scatterKeyspaces,
  explainShard(state, shard) {
    const survey = new ScatterSurvey(state.planning);
    finish(survey.addShard(shard));
    return survey.explain(state);
  },
  *explainStore(state, load) {
    const survey = new ScatterSurvey(state.planning);
    yield* survey.addKeyspaces(load);
    return survey.explain(state);
  },
  awaited: {
    moves: 'replicas',
    *survey({ planning, balance }) {
      const survey = new ScatterSurvey(planning);
      yield* survey.addKeyspaces();
      return explainChanges(action, survey.tally.listWanted(balance));
    },
  },
};

interface Candidate {
  readonly shard: ShardRecord;
  readonly verdict: ChangeVerdict;
}

/** Collects the verdicts on uneven groups. Like surveyBalance(), it stops at a move that may start. */
class ScatterSurvey {
  readonly tally = new VerdictTally();
  readonly #context: PlanningContext;
  readonly #rules: ScatterRules;
  /** Describes the first uneven group. */
  #unevenness: string | null = null;

  constructor(context: PlanningContext) {
    this.#context = context;
    this.#rules = new ScatterRules(context);
  }

  /** Examines all groups, or only their moves from and to one store. */
  *addKeyspaces(only?: StoreLoad): Steps {
    const { view, loads } = this.#context;
    for (const keyspace of view.state.keyspaces.all()) {
      if (keyspace.phase !== 'ready') continue;
      const { keyspaceId } = keyspace;
      const ranges = keyspace.ranges === undefined ? [] : [...view.census.keyspace(keyspaceId).ranges.all];
      const subjects = [this.#rules.ofKeyspace(keyspace), ...ranges.map((one) => this.#rules.ofRange(keyspaceId, one))];
      for (const subject of subjects) {
        yield loads.size;
        for (const direction of this.#rules.listDirections(subject)) {
          if (only !== undefined && direction.source !== only && direction.target !== only) continue;
          const members = yield* mapInSteps(this.#listShards(direction.source, Infinity), (shard) =>
            this.#rules.isMember(subject, shard) ? shard : null,
          );
          yield* this.#addDirection(subject, direction, members, Infinity);
          if (this.tally.isConclusive) return;
        }
      }
    }
  }

  *addShard(shard: ShardRecord): Steps {
    const { view } = this.#context;
    const keyspace = view.state.keyspaces.get(shard.keyspaceId);
    if (keyspace?.phase !== 'ready') return;
    const range = view.census.findRange(shard.shardId);
    const subjects = [this.#rules.ofKeyspace(keyspace)];
    if (range !== undefined) subjects.push(this.#rules.ofRange(shard.keyspaceId, range));
    const holds = ({ store }: StoreLoad): boolean => view.state.shards.idsOn(store.storeId).has(shard.shardId);
    for (const subject of subjects) {
      const directions = this.#rules.listDirections(subject).filter(({ source }) => holds(source));
      directions.sort((a, b) => Number(holds(a.target)) - Number(holds(b.target)));
      for (const direction of directions.slice(0, shardTargetsMax)) {
        yield* this.#addDirection(subject, direction, [shard], candidatesPerRoundMax / shardTargetsMax);
        if (this.tally.isConclusive) return;
      }
    }
  }

  /** Returns nothing if all groups are even. */
  explain({ balance }: SchedulerState): Explanation[] {
    const wanted = explainChanges(action, this.tally.listWanted(balance));
    if (wanted.length > 0 || this.#unevenness === null) return wanted;
    return [{ proposal: this.#unevenness, blocker: this.tally.explainUnwanted() ?? { kind: 'noShard' } }];
  }

  *#addDirection(
    subject: ScatterSubject,
    direction: ScatterDirection,
    members: readonly ShardRecord[],
    othersMax: number,
  ): Steps {
    const reason = describeUnevenness(subject, direction);
    const [first] = members;
    if (first !== undefined) this.#unevenness ??= `shard ${first.shardId}: ${reason}`;
    const tooLarge: Candidate[] = [];
    for (const shard of members) {
      const verdict = this.#rules.decideMove(shard, direction, reason);
      if (verdict.kind === 'unwanted' || this.#rules.fitsAlone(direction, shard)) this.#add(direction, shard, verdict);
      else tooLarge.push({ shard, verdict });
      if (this.tally.isConclusive) return;
      yield 1;
    }
    if (tooLarge.length > 0) yield* this.#addExchanges(subject, direction, tooLarge, othersMax);
  }

  *#addExchanges(
    subject: ScatterSubject,
    direction: ScatterDirection,
    members: readonly Candidate[],
    othersMax: number,
  ): Steps {
    const verdicts = new Map(members.map(({ shard, verdict }) => [shard, verdict]));
    const [findReady, findBlocked] = (['plan', 'blocked'] as const).map((kind) =>
      this.#rules.matchPartners(
        direction,
        members.flatMap(({ shard, verdict }) => (verdict.kind === kind ? shard : [])),
      ),
    );
    for (const other of this.#listShards(direction.target, othersMax)) {
      yield 1;
      if (!this.#rules.mayReturn(subject, direction, other)) continue;
      const partner = findReady?.(other) ?? findBlocked?.(other);
      const ours = partner && verdicts.get(partner);
      if (partner === undefined || ours === undefined) continue;
      const theirs = this.#rules.decideMove(other, reverse(direction), '');
      if (theirs.kind === 'plan' || (theirs.kind === 'blocked' && ours.kind === 'blocked'))
        this.#add(direction, partner, ours);
      else if (theirs.kind === 'blocked') this.#add(reverse(direction), other, theirs);
      if (this.tally.isConclusive) return;
    }
    this.tally.add(0, direction.source, { target: direction.target, verdict: decline({ kind: 'noExchange' }) });
  }

  #add({ source, target }: ScatterDirection, { shardId }: ShardRecord, verdict: ChangeVerdict): void {
    this.tally.add(shardId, source, { target, verdict });
  }

  *#listShards({ store }: StoreLoad, countMax: number): Iterable<ShardRecord> {
    const { shards } = this.#context.view.state;
    let left = countMax;
    for (const shardId of shards.idsOn(store.storeId)) {
      if (left-- <= 0) return;
      const shard = shards.get(shardId);
      if (shard !== undefined) yield shard;
    }
  }
}
