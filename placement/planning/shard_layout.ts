import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { isJointShard, replicaOn } from '../../src/model/shard_rules.js';
import { hostLabelKey } from '../../src/model/store_labels.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import { hasSpace, type StoreLoad } from '../view/store_loads.js';
import type { Rejection, RejectionKind } from './blocking_reason.js';
import { findRejection, replicaScore } from './choose_target.js';
import { countOnSameMachine, isOnSeparateHost } from './isolation.js';
import type { PlanningContext } from './planning_context.js';
import {
  assignLearners,
  compareFits,
  computeFit,
  type Criterion,
  type DiskRoom,
  extendLayout,
  findRegression,
  type Fit,
  type Layout,
  readLayout,
  requirements,
} from './rules/fit.js';
import { allowsValue, hasLabels, labelValue } from './rules/placement_rules.js';
import { searchLayout } from './rules/search.js';
import { compileSlots, mayHold, type SlotRole, type Slots } from './rules/slots.js';
import type { LabelRule } from '../../src/gen/skerry/v1/admin.js';

/** A new replica of a shard. */
export interface NewReplica {
  readonly role: SlotRole;
  /** The store whose replica it replaces, or 0. */
  readonly from: number;
  /**
   * - `repair` replaces a lost voter, which meets no rule any more. It takes the best store that is left.
   * - `forced` empties a store whose drain is forced. It keeps only the hosts, labels and capacities.
   * - `quorum` adds a missing voter. It may take a learner from a rule, and makes no other requirement worse.
   * - `rule` makes no requirement worse.
   * - `balance` makes no criterion worse.
   */
  readonly purpose: 'repair' | 'forced' | 'quorum' | 'rule' | 'balance';
}

const rejections: Readonly<Record<Criterion, RejectionKind>> = {
  sharedHosts: 'sharesHost',
  misplacedVoters: 'labels',
  overfilledDisks: 'noRoom',
  missingLocations: 'labels',
  missingLeader: 'leaderPlace',
  missingZones: 'fewerZones',
  missingLearners: 'labels',
  missingPinned: 'pinned',
  unevenZones: 'fewerZones',
  fillingDisks: 'diskFilling',
  sharedZones: 'fewerZones',
  zoneExcess: 'fewerZones',
  innerPairs: 'fewerZones',
  missingSuccessors: 'successorPlace',
  machinePairs: 'sharesMachine',
};

/** The criteria that a change must not make worse. Undefined stands for all. */
const keptCriteria: Readonly<Record<Exclude<NewReplica['purpose'], 'repair'>, readonly Criterion[] | undefined>> = {
  forced: ['sharedHosts', 'misplacedVoters', 'overfilledDisks'],
  quorum: requirements.filter((criterion) => criterion !== 'missingLearners'),
  rule: requirements,
  balance: undefined,
};

const roomRanks: Readonly<Record<DiskRoom, number>> = { ample: 0, filling: 1, overfilled: 2 };

/** Applies the matcher (rules/fit.ts) to one shard and the present state of the stores. */
export class ShardLayout {
  readonly context: PlanningContext;
  readonly shard: ShardRecord;
  readonly slots: Slots;
  readonly current: Layout;
  #fit: Fit | undefined;
  #bytes: number | undefined;

  constructor(context: PlanningContext, shard: ShardRecord, slots = findSlots(context, shard)) {
    this.context = context;
    this.shard = shard;
    this.slots = slots;
    this.current = readLayout(context, shard);
  }

  get fit(): Fit {
    return (this.#fit ??= computeFit(this.slots, this.current));
  }

  roleOn(storeId: number): SlotRole {
    return this.current.learners.some((store) => store.storeId === storeId) ? 'learner' : 'voter';
  }

  /** The learners that are lost, or that neither a rule nor an override asks for. */
  listSpareLearners(): StoreRecord[] {
    const { learners } = this.current;
    if (learners.length === 0) return [];
    const lost = learners.filter(({ storeId }) => this.isLost(storeId) && !this.slots.pinned.includes(storeId));
    const others = learners.filter((store) => !lost.includes(store));
    // The rules take the first learners. One that waits for a promotion is needed as a spare.
    const rank = (store: StoreRecord): number => (store.state === 'draining' ? 2 : Number(this.#isWaiting(store)));
    others.sort((a, b) => rank(a) - rank(b));
    return [...lost, ...assignLearners(this.slots, others).spare];
  }

  /** Spare learners that stay while a rule matches no store, so that a mistyped label deletes no copy. */
  listStandIns(): StoreRecord[] {
    const { context, slots, shard } = this;
    if (
      this.fit.missingLearners === 0 ||
      this.fit.sharedHosts > 0 ||
      this.current.voters.some(({ storeId }) => this.isLost(storeId))
    )
      return [];
    const { all } = context.classifyStores(slots);
    const unmatched = slots.learners.filter(({ on }) => !all.some(({ example }) => hasLabels(example, on)));
    const hasData = (storeId: number): boolean =>
      context.view.findProgress(shard.shardId, replicaOn(shard, storeId)?.replicaId ?? 0)?.snapshot?.delivered ?? true;
    return this.listSpareLearners()
      .filter(({ storeId, state }) => state !== 'draining' && !this.isLost(storeId) && hasData(storeId))
      .slice(0, unmatched.length);
  }

  /** Whether a spare learner stays although it cannot be promoted now. */
  keepsSpare(learner: StoreRecord): boolean {
    return this.listStandIns().includes(learner) || this.#isWaiting(learner);
  }

  /** Whether the shard has one voter and needs at least three, so that it must gain two at once. */
  get isGrowing(): boolean {
    return this.current.voters.length === 1 && this.slots.rules.voters > 2;
  }

  /** Whether a learner stays until the only voter can promote two together. Its store may be restarting. */
  #isWaiting(learner: StoreRecord): boolean {
    const { storeId, state } = learner;
    if (!this.isGrowing || state === 'draining' || this.isLost(storeId) || !this.mayVoteOn(learner)) return false;
    const promotion: NewReplica = { role: 'voter', from: 0, purpose: 'rule' };
    return (
      this.context.view.report(storeId)?.diskFull !== true &&
      this.#rejectFit(promotion, this.rate(this.with(promotion, learner))) === null &&
      this.fit.sharedHosts === 0
    );
  }

  /** Whether moving a learner would cost one that can wait. Another one would be added in its place. */
  #endsWait(from: number, target: StoreRecord): boolean {
    if (!this.isGrowing) return false;
    const { storeId } = target;
    const source = this.context.stores.get(from);
    if (source !== undefined && this.mayVoteOn(source) && !this.mayVoteOn(target)) return true;
    const leaving = this.shard.replicas.filter((one) => one.storeId === from);
    // A new replica comes last, and the order can decide which learner is spare.
    const replicas = [
      ...this.shard.replicas.filter((one) => one.storeId !== from),
      ...leaving.map((one) => ({ ...one, storeId })),
    ];
    const moved = new ShardLayout(this.context, { ...this.shard, replicas }, this.slots);
    return !moved.listSpareLearners().every((store) => moved.keepsSpare(store));
  }

  /** An administrator drains a store that does not respond in order to rebuild its replicas at once. */
  isLost(storeId: number): boolean {
    const { view, stores } = this.context;
    if (view.isDown(storeId) || view.isQuarantined(replicaOn(this.shard, storeId)?.replicaId ?? 0)) return true;
    return stores.get(storeId)?.state === 'draining' && !view.isReachable(storeId);
  }

  without(...storeIds: readonly number[]): Layout {
    const stays = ({ storeId }: StoreRecord): boolean => !storeIds.includes(storeId);
    return { voters: this.current.voters.filter(stays), learners: this.current.learners.filter(stays) };
  }

  /** Rates another layout, including the disks that would receive a copy. */
  rate(layout: Layout): Fit {
    const copies: DiskRoom[] = [];
    for (const { storeId } of [...layout.voters, ...layout.learners]) {
      if (replicaOn(this.shard, storeId) === undefined) copies.push(this.#findRoom(this.context.loads.get(storeId)));
    }
    return computeFit(this.slots, layout, copies);
  }

  /** Returns the layout after an addition. If the store has a learner, the addition is its promotion. */
  with({ role, from }: NewReplica, store: StoreRecord): Layout {
    return extendLayout(this.without(from, store.storeId), role, store);
  }

  /** Returns why the store may not get the replica, or null if it may. */
  findRejection(addition: NewReplica, target: StoreLoad): RejectionKind | null {
    if (replicaOn(this.shard, target.store.storeId) !== undefined) return 'holdsReplica';
    return (
      this.#rejectStore(addition, target) ?? this.#rejectFit(addition, this.rate(this.with(addition, target.store)))
    );
  }

  mayPromote(addition: NewReplica, learner: StoreRecord): boolean {
    const load = this.context.loads.get(learner.storeId);
    if (load === undefined || this.isLost(learner.storeId) || this.#rejectStore(addition, load) !== null) return false;
    return this.#rejectFit(addition, this.rate(this.with(addition, learner))) === null;
  }

  /** The last resort for a lost or missing voter, because the quorum matters more than a rule for learners. */
  findLearnerToPromote(addition: NewReplica): StoreRecord | undefined {
    const isMissing = addition.role === 'voter' && addition.from === 0;
    if (!isMissing && addition.purpose !== 'repair') return undefined;
    const promotion: NewReplica = isMissing ? { ...addition, purpose: 'quorum' } : addition;
    const eligible = this.current.learners.filter((store) => this.mayPromote(promotion, store));
    return eligible.find(({ storeId }) => !this.slots.pinned.includes(storeId)) ?? eligible[0];
  }

  /**
   * Chooses the store with the best fit, and among those the one with the lowest replica score. It may skip
   * stores whose fit is no better than `toBeat`.
   */
  findTarget(addition: NewReplica, toBeat?: Fit): { readonly store: StoreRecord; readonly fit: Fit } | null {
    let best: { load: StoreLoad; store: StoreRecord; fit: Fit } | null = null;
    const rest = this.without(addition.from);
    for (const { loads, bound } of this.context.classifyStores(this.slots).rank(rest, addition.role)) {
      if (best === null ? toBeat && compareFits(bound, toBeat) >= 0 : compareFits(bound, best.fit) > 0) break;
      const load = this.#chooseAmong(addition, loads, rest);
      if (load === null) continue;
      const { store } = load;
      const fit = this.rate(this.with(addition, store));
      if (this.#rejectFit(addition, fit) !== null) continue;
      if (best === null || (compareFits(fit, best.fit) || compareLoads(load, best.load)) < 0)
        best = { load, store, fit };
    }
    return best;
  }

  /** Says for each store why it does not help. */
  listRejections(addition: NewReplica): Rejection[] {
    const rejected: Rejection[] = [];
    for (const { example, loads: alike } of this.context.classifyStores(this.slots).all) {
      const isAllowed = mayHold(this.slots, addition.role, example);
      /** A requirement that one of these stores would break, all of them would. */
      let broken: RejectionKind | null | undefined;
      const reject = (load: StoreLoad): RejectionKind | null => {
        if (replicaOn(this.shard, load.store.storeId) !== undefined) return 'holdsReplica';
        if (!isAllowed) return 'labels';
        const kind = this.#rejectStore(addition, load) ?? (this.#findRoom(load) === 'overfilled' ? 'noRoom' : null);
        if (kind !== null) return kind;
        if (broken === undefined) broken = this.findRejection(addition, load);
        return broken;
      };
      for (const load of alike) {
        const kind = load.store.storeId === addition.from ? null : reject(load);
        if (kind !== null) rejected.push({ storeId: load.store.storeId, kind });
      }
    }
    return rejected.sort((a, b) => a.storeId - b.storeId);
  }

  /**
   * Finds a layout that meets the requirements without the lost and draining replicas. If `needed` allows it,
   * learners that are missing now may stay missing.
   */
  search(needed: 'voters' | 'learners' | 'pinned'): Layout | null {
    const { rules, pinned } = this.slots;
    const { learners } = this.current;
    const present = pinned.filter((id) => learners.some(({ storeId }) => storeId === id));
    let found = this.#searchFor(this.slots);
    if (needed !== 'pinned' && present.length < pinned.length) found ??= this.#searchFor(compileSlots(rules, present));
    if (found !== null || needed !== 'voters' || this.fit.missingLearners === 0) return found;
    const filled = assignLearners(this.slots, learners).filled.map(({ on }) => ({ count: 1, on: [...on] }));
    return this.#searchFor(compileSlots({ ...rules, learners: filled }, present));
  }

  /** Whether a store may get a voter. While voters are misplaced anyway, it need not have the labels. */
  mayVoteOn(store: StoreRecord): boolean {
    return mayHold(this.slots, 'voter', store) || (this.fit.misplacedVoters > 0 && this.#isNoFarther('voter', store));
  }

  #mayLearnOn(store: StoreRecord, from: number): boolean {
    if (mayHold(this.slots, 'learner', store) || this.slots.pinned.includes(store.storeId)) return true;
    return (
      from !== 0 && this.listStandIns().some(({ storeId }) => storeId === from) && this.#isNoFarther('learner', store)
    );
  }

  /** Whether the store takes the data to no new region, and to no new value that the policy rules out. */
  #isNoFarther(role: SlotRole, store: StoreRecord): boolean {
    const holders = role === 'voter' ? this.current.voters : this.current.learners;
    const isKnown = (key: string): boolean =>
      holders.some((holder) => labelValue(holder, key) === labelValue(store, key));
    const permits = (rule: LabelRule): boolean =>
      rule.key === hostLabelKey || isKnown(rule.key) || allowsValue(rule, labelValue(store, rule.key));
    return isKnown('region') && this.slots.all.every((slot) => slot.role !== role || slot.on.every(permits));
  }

  #searchFor(slots: Slots): Layout | null {
    const { shard, context, current } = this;
    if (context.searchAllStores(slots) === 'none') return null;
    const leaving = [...current.voters, ...current.learners]
      .filter(({ storeId, state }) => state === 'draining' || this.isLost(storeId))
      .map(({ storeId }) => storeId);
    // A store that has a replica needs no room to change its role.
    const rank = (load: StoreLoad): number =>
      replicaOn(shard, load.store.storeId) ? 0 : roomRanks[this.#findRoom(load)];
    const targets = [...context.loads.values()]
      .filter(
        (load) => load.acceptsReplicas && rank(load) < roomRanks.overfilled && !this.#keepsContradicted(load.store),
      )
      .filter(({ store: { storeId } }) => !leaving.includes(storeId) && context.canCopyTo(shard.shardId, storeId))
      .sort((a, b) => rank(a) - rank(b) || compareLoads(a, b))
      .map(({ store }) => store);
    const result = searchLayout(slots, targets, this.without(...leaving));
    return result.kind === 'found' ? result.layout : null;
  }

  /** Stores that the rules treat alike differ only in their disks, their machines and their scores. */
  #chooseAmong(addition: NewReplica, alike: readonly StoreLoad[], { voters }: Layout): StoreLoad | null {
    let best: StoreLoad | null = null;
    let bestPenalty = Infinity;
    const isBetter = (load: StoreLoad, penalty: number): boolean =>
      best === null || (penalty - bestPenalty || compareLoads(load, best)) < 0;
    for (const load of alike) {
      const roomPenalty = roomRanks[this.#findRoom(load)] * (voters.length + 1);
      // In a large cluster, this skips most stores before the costly checks.
      if (!isBetter(load, roomPenalty) || replicaOn(this.shard, load.store.storeId) !== undefined) continue;
      const penalty = roomPenalty + countOnSameMachine(load.store, voters);
      if (!isBetter(load, penalty) || this.#rejectStore(addition, load) !== null) continue;
      best = load;
      bestPenalty = penalty;
    }
    return best;
  }

  /** A store keeps a contradicted replica after its removal, and accepts no other one of that shard. */
  #keepsContradicted({ storeId }: StoreRecord): boolean {
    const kept = this.context.view.report(storeId)?.contradicted;
    return kept?.some(({ shardId }) => shardId === this.shard.shardId) === true;
  }

  #findRoom(load: StoreLoad | undefined): DiskRoom {
    this.#bytes ??= this.context.view.status(this.shard.shardId)?.approximateBytes ?? 0;
    if (load === undefined || load.freeBytes < this.#bytes) return 'overfilled';
    return load.spareBytes > this.#bytes ? 'ample' : 'filling';
  }

  #rejectStore({ role, from, purpose }: NewReplica, load: StoreLoad): RejectionKind | null {
    const { view } = this.context;
    const { store } = load;
    const isAllowed = role === 'voter' ? this.mayVoteOn(store) : this.#mayLearnOn(store, from);
    if (!isAllowed) return 'labels';
    if (this.#keepsContradicted(store)) return 'holdsReplica';
    if (!load.acceptsReplicas) return findRejection(view, load);
    const { voters, learners } = this.without(from, store.storeId);
    if (!isOnSeparateHost(store, voters) || !isOnSeparateHost(store, learners)) return 'sharesHost';
    if (role === 'learner' && purpose === 'balance' && this.#endsWait(from, store)) return 'labels';
    return this.context.canCopyTo(this.shard.shardId, store.storeId) ? null : 'unreachable';
  }

  #rejectFit({ role, from, purpose }: NewReplica, after: Fit): RejectionKind | null {
    if (purpose === 'repair') return null;
    let before = this.fit;
    if (from === 0) {
      if (role === 'learner' && findRegression(after, before, requirements) === null) return 'labels';
      // A misplaced voter is better than none, as far as mayVoteOn() allows it.
      before = { ...before, misplacedVoters: after.misplacedVoters };
    } else if (!hasSpace(this.context.loads.get(from))) {
      // Nearly full stores may even out their replicas.
      before = { ...before, fillingDisks: 1 };
    }
    const criterion = findRegression(before, after, keptCriteria[purpose]);
    return criterion === null ? null : rejections[criterion];
  }
}

/** Whether all replicas are up to date, and none is about to be promoted or removed. */
export function isSettled(context: PlanningContext, shard: ShardRecord): boolean {
  if (!context.view.isHealthy(shard)) return false;
  if (shard.replicas.every(({ role }) => role === ReplicaRole.VOTER)) return true;
  const layout = new ShardLayout(context, shard);
  return !isJointShard(shard) && layout.listSpareLearners().every((store) => layout.keepsSpare(store));
}

/** An override's learner is not required while its store is down or draining. */
export function findSlots({ view, stores }: Pick<PlanningContext, 'view' | 'stores'>, shard: ShardRecord): Slots {
  const { rules, override } = view.policyOf(shard);
  const pinned = override?.learnerStoreIds.filter((storeId) => {
    const store = stores.get(storeId);
    return store !== undefined && store.state !== 'draining' && !view.isDown(storeId);
  });
  return compileSlots(rules, pinned);
}

function compareLoads(a: StoreLoad, b: StoreLoad): number {
  return replicaScore(a) - replicaScore(b) || a.store.storeId - b.store.storeId;
}
