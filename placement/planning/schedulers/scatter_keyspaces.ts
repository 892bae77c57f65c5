import { scatterPairsPerRoundMax } from '../../limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import { addInFlight, hasSpace } from '../../view/store_loads.js';
import { moveBlocker } from './balance_replicas.js';
import type { PlanningContext } from '../planning_context.js';
import {
  describeUnevenness,
  type ScatterDirection,
  reverse,
  scatteredShardsMin,
  ScatterRules,
  type ScatterSubject,
} from './scatter_rules.js';

/**
 * Spreads each keyspace, and each range of its policy, over the stores. Shards that grew from one by splits
 * have all of their replicas on a few stores, which cluster-wide balancing does not notice.
 *
 * A round moves one replica, and only if the two stores stay within the balancing tolerance, so that balancing
 * does not undo the move. Otherwise it exchanges the replica for one of another group. No move makes a range
 * less even, and none for a keyspace makes another keyspace less even, so scattering comes to an end.
 */
export function* scatterKeyspaces(context: PlanningContext): Iterable<OperatorPlan> {
  const rules = new ScatterRules(context);
  for (const { shard, direction, reason } of new ScatterRound(context, rules).findMoves()) {
    const verdict = rules.decideMove(shard, direction, reason);
    if (verdict.kind !== 'plan') return;
    addInFlight(context.loads, context.view, verdict.plan);
    yield verdict.plan;
  }
}

/** The stores whose shares cost as much to compare as one shard costs to examine. */
const storesPerCandidate = 8;
/** The shards of each store among which one round looks for a pair of similar size. */
const movableShardsMax = 32;

interface Move {
  readonly shard: ShardRecord;
  readonly direction: ScatterDirection;
  readonly reason: string;
}

/** The search of one round, within its budget. */
class ScatterRound {
  readonly #context: PlanningContext;
  readonly #rules: ScatterRules;

  constructor(context: PlanningContext, rules: ScatterRules) {
    this.#context = context;
    this.#rules = rules;
  }

  /** Returns one move, the two moves of an exchange, or none. */
  findMoves(): Move[] {
    const { cursors } = this.#context;
    for (const subject of this.#listSubjects()) {
      for (const direction of cursors.scatterOrder.arrange(this.#rules.listDirections(subject))) {
        if (cursors.isExhausted) break;
        const moves = hasSpace(direction.target) ? this.#findMovesTo(subject, direction) : [];
        if (moves.length === 0) continue;
        cursors.scatterOrder.restore();
        return moves;
      }
      if (cursors.isExhausted) cursors.scatterOrder.vary();
    }
    return [];
  }

  *#listSubjects(): Iterable<ScatterSubject> {
    const { view, cursors, loads } = this.#context;
    const count = Math.ceil(scatterPairsPerRoundMax / Math.max(1, loads.size));
    const ready = [...cursors.nextKeyspaces(view.state.keyspaces, count)].filter(({ phase }) => phase === 'ready');
    const keyspaces = cursors.scatterOrder.arrange(ready);
    for (const keyspace of keyspaces) {
      if (cursors.isExhausted) break;
      yield this.#rules.ofKeyspace(keyspace);
    }
    // A keyspace whose shards cannot move must not starve the ranges.
    cursors.refill();
    for (const { keyspaceId, ranges } of keyspaces) {
      if (ranges === undefined) continue;
      const groups = view.census.keyspace(keyspaceId).ranges.all;
      for (const group of cursors.iterate('ranges', groups, keyspaceId)) {
        yield this.#rules.ofRange(keyspaceId, group);
        if (group.shards >= scatteredShardsMin) cursors.spend(Math.floor(loads.size / storesPerCandidate));
      }
    }
  }

  #findMovesTo(subject: ScatterSubject, direction: ScatterDirection): Move[] {
    const rules = this.#rules;
    const reason = describeUnevenness(subject, direction);
    const { keyspaceId } = subject;
    const members = this.#listMovable({ name: 'scatter', keyspaceId }, direction, (shard) =>
      rules.isMember(subject, shard),
    );
    const single = members.find((shard) => rules.fitsAlone(direction, shard));
    if (single !== undefined) return [{ shard: single, direction, reason }];
    if (members.length === 0 || !hasSpace(direction.source)) return [];
    const back = reverse(direction);
    const findPartner = rules.matchPartners(direction, members);
    const [other] = this.#listMovable(
      { name: 'exchange', keyspaceId },
      back,
      (shard) => rules.mayReturn(subject, direction, shard) && findPartner(shard) !== undefined,
    );
    if (other === undefined) return [];
    // Cheap members come first.
    const shard = members.find((one) => rules.matchPartners(direction, [one])(other) !== undefined);
    if (shard === undefined) return [];
    return [
      { shard, direction, reason },
      { shard: other, direction: back, reason: `it makes room for a replica of shard ${shard.shardId}` },
    ];
  }

  /** Lists some shards that may move now. Cheap moves come first. */
  #listMovable(
    { name, keyspaceId }: { readonly name: string; readonly keyspaceId: number },
    direction: ScatterDirection,
    accepts: (shard: ShardRecord) => boolean,
  ): ShardRecord[] {
    const context = this.#context;
    const { view, cursors } = context;
    const from = direction.source.store.storeId;
    const [cheap, costly]: [ShardRecord[], ShardRecord[]] = [[], []];
    for (const shardId of cursors.iterate(`${name} ${from}`, view.state.shards.idsOn(from), keyspaceId)) {
      const shard = view.state.shards.get(shardId);
      if (shard === undefined || !accepts(shard) || moveBlocker(context, shard) !== null) continue;
      if (this.#rules.decideMove(shard, direction, '').kind !== 'plan') continue;
      const isCheap = view.findLeader(shardId)?.leaderStoreId !== from && !view.isHot(shardId);
      (isCheap ? cheap : costly).push(shard);
      if (cheap.length + costly.length === movableShardsMax) break;
    }
    return [...cheap, ...costly];
  }
}
