import { must } from '../../src/base/assert.js';
import { recoveryTermIncrement } from '../../src/base/limits.js';
import { appendTo } from '../../src/base/maps.js';
import type { BoundMarks } from '../../src/gen/skerry/v1/meta.js';
import { getMarks, mergeVersion, provesAbort } from '../../src/model/shard_lifecycle.js';
import { hasMajority } from '../../src/model/shard_rules.js';
import { mapInSteps, type Steps } from '../paced_work.js';
import type { GapTable } from '../state/tables/gap_table.js';
import { type HexSpan, toHexSpan, toKeySpan } from '../state/hex_spans.js';
import { epochIsNewer } from '../state/state_records.js';
import type { KeyspaceRecord, RangeRecovery, RecoveryRecord, ShardRecord } from '../state/state_records.js';
import { hasOwnPosition, isRemnant, sortCopies } from './copy_order.js';
import { KeyOwners } from './key_owners.js';
import { describeSpan, unassignedId } from './range_records.js';
import type { RecoveryPlan, ShardRecovery, Unrecoverable } from './recovery_plan.js';
import {
  compareLogs,
  type Copy,
  findGroups,
  findRemnants,
  type GroupFacts,
  isQuarantined,
  printMembers,
  type SurveyedGroup,
} from './shard_groups.js';

/**
 * Plans an unsafe recovery by key range (`skerry recover`, INV-47). The surviving replicas may be from before
 * and after any split or merge, so the plan finds one owner for each key:
 *
 *   a shard with a majority                 ├── 7, v3 ──┤
 *   surviving replicas          ├───────────── 1, v1 ─────────────┤
 *                               ├ 4, v2 ┤
 *   the result                  ├── 4 ──┼new┼──── 7 ────┼── new ──┤
 *
 * 1. A shard with a majority keeps its keys (key_owners.ts).
 * 2. Every other key goes to its newest copy (copy_order.ts), which is a replica or a remnant
 *    (store/replicas/remnants.ts). That copy is *restarted* alone, without a prepared merge, as one shard for
 *    each run of its keys. If the copy is a lagging member of a shard with a majority, the keys wait until it
 *    has split them off or left them behind.
 * 3. A serving shard is *renewed* through its own log if a descriptor from a lost history contradicts it, or
 *    if it waits for a merge that nothing will decide. It keeps its members and writes. If its majority
 *    depends on a forked member, it is restarted instead.
 * 4. No step is based on a shard that is electing a leader, or whose merge is open. If two shards may still
 *    serve a key for that reason, the plan names one and asks for another plan, so an empty plan proves that none do.
 *    An electing shard is restarted only if other replicas block a snapshot that it needs, and no other step is left.
 *
 * Both steps give a version above all known ones, so placement drops the records that contradict the result,
 * and the stores delete the replicas that were not chosen. A step could thus destroy the older replica that
 * another step needs. Older replicas therefore get lower versions, and go first (recovery_driver.ts).
 */
export interface RangeFacts extends GroupFacts {
  /** The last term and index that a leader of the shard reported for itself, or 0 if none has reported. */
  readonly lastKnown: (shardId: number) => { readonly term: number; readonly index: number };
  readonly keyspaces: readonly Pick<KeyspaceRecord, 'keyspaceId' | 'phase' | 'partitioning'>[];
  /** The gaps between `records`. */
  readonly gaps: GapTable;
  /** The unfinished steps of earlier plans. */
  readonly pending: readonly RecoveryRecord[];
}

export interface RangePlan extends RecoveryPlan {
  /**
   * The ids of replicas whose logs may split or merge them, in one list for each restart. The first
   * of each list that has not tried yet must apply its log. The plan is final when all have tried.
   */
  readonly unappliedLogs: readonly (readonly number[])[];
  /** The displaced shards, which the stores must fence before the first step. */
  readonly displacedIds: readonly number[];
  /** The shards whose fences must stay. */
  readonly contestedIds: readonly number[];
}

interface Step {
  readonly group: Pick<SurveyedGroup, 'status' | 'descriptors' | 'initialized' | 'term' | 'voters' | 'votersLeft'>;
  readonly copy: Copy;
  readonly action: RangeRecovery['action'];
  readonly spans: readonly HexSpan[];
  readonly keepsId: boolean;
}

export function* planRanges(facts: RangeFacts): Steps<RangePlan> {
  const byKeyspace = new Map<number, SurveyedGroup[]>();
  for (const group of yield* findGroups(facts)) appendTo(byKeyspace, group.shard.keyspaceId, group);
  const allRemnants = new Map<number, Copy[]>();
  for (const remnant of findRemnants(facts)) appendTo(allRemnants, remnant.shard.keyspaceId, remnant);
  const plans: RangePlan[] = [];
  for (const keyspace of facts.keyspaces.toSorted((a, b) => a.keyspaceId - b.keyspaceId)) {
    if (keyspace.phase === 'planning') continue;
    const { keyspaceId } = keyspace;
    plans.push(
      yield* planKeyspace(facts, keyspace, byKeyspace.get(keyspaceId) ?? [], allRemnants.get(keyspaceId) ?? []),
    );
  }
  return {
    recoveries: plans.flatMap((plan) => plan.recoveries),
    unrecoverable: plans.flatMap((plan) => plan.unrecoverable),
    unappliedLogs: plans.flatMap((plan) => plan.unappliedLogs),
    displacedIds: plans.flatMap((plan) => plan.displacedIds),
    contestedIds: plans.flatMap((plan) => plan.contestedIds),
  };
}

function* planKeyspace(
  facts: RangeFacts,
  keyspace: RangeFacts['keyspaces'][number],
  groups: readonly SurveyedGroup[],
  remnants: readonly Copy[],
): Steps<RangePlan> {
  const reserved = listChoices(facts, keyspace.keyspaceId).flatMap(({ parts }) => parts);
  function* plan(isLastResort: boolean): Steps<RangePlan> {
    const owners = yield* KeyOwners.find(groups, reserved, remnants, isLastResort);
    return yield* new KeyspacePlanner(facts, keyspace, groups, owners).plan(remnants);
  }
  const first = yield* plan(false);
  // Any step may delete the replicas that block a snapshot, whose shard then needs no restart.
  const hasSteps =
    first.recoveries.length > 0 || facts.pending.some(({ range }) => range?.keyspaceId === keyspace.keyspaceId);
  return hasSteps || !groups.some(({ needsSnapshot }) => needsSnapshot) ? first : yield* plan(true);
}

/** Returns the unfinished restarts. Each is final while its store is in the cluster. */
function listChoices({ pending, liveStoreIds }: RangeFacts, keyspaceId: number): RangeRecovery[] {
  return pending.flatMap(({ range, storeId }) =>
    range?.keyspaceId === keyspaceId && range.action.kind === 'restart' && liveStoreIds.has(storeId) ? [range] : [],
  );
}

class KeyspacePlanner {
  readonly #facts: RangeFacts;
  readonly #keyspace: RangeFacts['keyspaces'][number];
  readonly #groups: readonly SurveyedGroup[];
  readonly #owners: KeyOwners;
  /** The unfinished steps of earlier plans, by the shard that they produce. */
  readonly #pending: ReadonlyMap<number, RecoveryRecord>;
  /** The replicas that this plan or an earlier one restarts, and the ids of their shards. */
  readonly #chosenReplicaIds = new Set<number>();
  readonly #chosenShardIds = new Set<number>();
  /** By the shards that left them behind. */
  readonly #remnants = new Map<number, Copy[]>();
  readonly #chosenRemnants = new Set<Copy>();
  readonly #unrecoverable: Unrecoverable[] = [];

  constructor(
    facts: RangeFacts,
    keyspace: RangeFacts['keyspaces'][number],
    groups: readonly SurveyedGroup[],
    owners: KeyOwners,
  ) {
    this.#facts = facts;
    this.#keyspace = keyspace;
    this.#groups = groups;
    this.#pending = new Map(facts.pending.map((record) => [record.shardId, record]));
    this.#owners = owners;
    for (const { from, action } of listChoices(facts, keyspace.keyspaceId)) {
      if (usesRemnant(action)) continue;
      this.#chosenReplicaIds.add(from.replicaId);
      this.#chosenShardIds.add(from.shardId);
    }
  }

  *plan(remnants: readonly Copy[]): Steps<RangePlan> {
    for (const remnant of remnants) appendTo(this.#remnants, remnant.shard.shardId, remnant);
    const restarts = (yield* mapInSteps(this.#listCandidates(remnants), (copy) => this.#planCopy(copy))).flat();
    const renewals = yield* mapInSteps(this.#groups, (group) => this.#planRenewal(group));
    yield* mapInSteps(this.#owners.take(), (gap) => this.#reportGap(gap));
    const known = [
      ...this.#groups.flatMap(({ descriptors }) => descriptors),
      ...remnants.map(({ shard }) => shard),
      ...this.#facts.pending,
    ];
    // Clients may know versions that only the dead stores had.
    const version = known.reduce((max, { epoch }) => Math.max(max, epoch.version), 0) + recoveryTermIncrement;
    const steps = [...restarts.toReversed(), ...renewals];
    const recoveries = yield* mapInSteps(steps.entries(), ([at, step]) => this.#toRecovery(step, version + at));
    const discardedIds = new Set(
      recoveries.flatMap(({ record }) => record.range?.discards ?? []).map(({ replicaId }) => replicaId),
    );
    yield* mapInSteps(this.#groups, (group) => this.#reportConflict(group, discardedIds));
    return {
      recoveries,
      unrecoverable: this.#unrecoverable,
      unappliedLogs: restarts.map((step) => this.#listUnapplied(step).map(({ replica }) => replica.replicaId)),
      displacedIds: yield* this.#listShardIds((group) => this.#owners.isDisplaced(group)),
      contestedIds: yield* this.#listShardIds((group) => this.#owners.isContested(group)),
    };
  }

  #listShardIds(isListed: (group: SurveyedGroup) => boolean): Steps<number[]> {
    return mapInSteps(this.#groups, (group) => (isListed(group) ? group.shard.shardId : undefined));
  }

  /** Returns the copies that may have keys which no shard with a majority has, best first. */
  #listCandidates(remnants: readonly Copy[]): Copy[] {
    // A ForceReplica from before the upgrade may still arrive.
    const wasForced = (copy: Copy): number => {
      const record = this.#pending.get(copy.shard.shardId);
      return Number(record?.replicaId === copy.replica.replicaId && record.range === undefined && !isRemnant(copy));
    };
    const replicas = this.#groups.flatMap((group) => {
      const isLagging = (copy: Copy): boolean =>
        copy.shard.epoch.version < group.shard.epoch.version && !group.forked.includes(copy);
      return this.#owners.isOwner(group) ? group.copies.filter(isLagging) : group.copies;
    });
    return sortCopies([...replicas, ...remnants]).sort((a, b) => wasForced(b) - wasForced(a));
  }

  /** Gives a copy those of its keys that no better one has. */
  #planCopy(copy: Copy): Step[] {
    if (isRemnant(copy)) return this.#planRevivals(copy);
    const group = must(this.#owners.findGroup(copy.shard.shardId), 'the group of a replica');
    if (!this.#owners.isOwner(group)) return [this.#planRestart(group, copy) ?? []].flat();
    for (const span of this.#owners.take(toHexSpan(copy.shard))) {
      const keys = describeSpan(span, this.#keyspace.partitioning);
      const problem = `its replica on store ${copy.storeId} has the newest copy of ${keys}`;
      this.#giveUp(copy.shard.shardId, `${problem}: plan again when that has caught up`);
    }
    return [];
  }

  #planRestart(group: SurveyedGroup, copy: Copy): Step | null {
    const { shard, replica } = copy;
    const isFirst = !this.#chosenShardIds.has(shard.shardId);
    const isDisplaced = this.#owners.isDisplaced(group);
    // Two replicas of a displaced shard could form its majority.
    if (this.#chosenReplicaIds.has(replica.replicaId) || (isDisplaced && !isFirst)) return null;
    const whole = toHexSpan(shard);
    const spans = this.#owners.take(whole);
    if (spans.length === 0) return null;
    const target = this.#owners.findOpenTarget(shard);
    if (target?.status === 'electing' && this.#owners.isOwner(target)) {
      this.#giveUp(
        shard.shardId,
        `shard ${target.shard.shardId} may still absorb it: plan again when that has a leader`,
      );
      return null;
    }
    this.#chosenReplicaIds.add(replica.replicaId);
    this.#chosenShardIds.add(shard.shardId);
    const keepsId = isFirst && !isDisplaced && spans[0]?.start === whole.start;
    return { group, copy, spans, keepsId, action: { kind: 'restart', isDisplaced } };
  }

  /** Each run of free keys gets a step of its own, which leaves the rest of the remnant alone. */
  #planRevivals(remnant: Copy): Step[] {
    return this.#owners.take(toHexSpan(remnant.shard)).map((span) => {
      this.#chosenRemnants.add(remnant);
      const [lost] = this.#owners.listGroups(span);
      const counts = { term: remnant.replica.term, voters: lost?.voters ?? 0, votersLeft: lost?.votersLeft ?? 0 };
      const group = { status: 'lost', descriptors: [remnant.shard], initialized: [], ...counts } as const;
      const action = { kind: 'restart', isDisplaced: false, isRemnant: true } as const;
      return { group, copy: remnant, action, spans: [span], keepsId: false };
    });
  }

  #planRenewal(group: SurveyedGroup): Step | null {
    const { shard, status, copies } = group;
    if (status !== 'serving' || !this.#owners.isOwner(group)) return null;
    // Only the target's log may decide a merge that is still open (INV-46).
    if (this.#owners.findOpenTarget(shard) !== undefined) return null;
    const startsTimeline = this.#isContradicted(group);
    if (!startsTimeline && !this.#isStuck(shard)) return null;
    const spans = [toHexSpan(shard)];
    const forkedIds = group.forked.map(({ replica }) => replica.replicaId);
    // Forked members are deleted first, and the others could then not commit the renewal.
    if (
      forkedIds.length > 0 &&
      !hasMajority(shard, (voter) => group.canVote(voter) && !forkedIds.includes(voter.replicaId))
    ) {
      const best = copies.find((one) => !group.forked.includes(one) && !epochIsNewer(shard.epoch, one.shard.epoch));
      const action = { kind: 'restart', isDisplaced: true } as const;
      return { group, copy: must(best, 'a replica with the descriptor of its shard'), action, spans, keepsId: true };
    }
    const copy = must(
      copies.find((one) => one.shard === shard),
      'a serving shard has the descriptor of a replica',
    );
    const action = { kind: 'renew', startsTimeline, storeIds: shard.replicas.map(({ storeId }) => storeId) } as const;
    return { group, copy, action, spans, keepsId: true };
  }

  /** Whether there is a trace of a history of the shard's keys that its log does not continue. */
  #isContradicted(group: SurveyedGroup): boolean {
    const { shard, descriptors } = group;
    const span = toHexSpan(shard);
    const isRival = (other: SurveyedGroup): boolean =>
      this.#owners.isDisplaced(other) && other.shard.merge?.into === undefined;
    return (
      group.forked.length > 0 ||
      this.#facts.gaps.hasLaterGap(shard) ||
      [...descriptors, ...this.#owners.listDescriptors(span)].some((other) => contradicts(other, shard)) ||
      this.#owners.listGroups(span).some(isRival)
    );
  }

  #isStuck(source: ShardRecord): boolean {
    if (source.merge?.into === undefined) return false;
    const neighbours = (['before', 'after'] as const).flatMap((side) =>
      this.#owners.listNeighbours(toHexSpan(source), side),
    );
    return !neighbours.some((other) => this.#owners.isOwner(other) && provesAbort(other.shard, source));
  }

  #reportGap(gap: HexSpan): void {
    const lost = this.#owners.listGroups(gap);
    const keys = describeSpan(gap, this.#keyspace.partitioning);
    // After a restore, all replicas of a key can contradict each other.
    const stopped = this.#owners.listUnneeded(gap).find(isQuarantined);
    const remedy = stopped
      ? `, but store ${stopped.storeId} has a quarantined one: salvage it, or end its quarantine`
      : '';
    if (lost.length === 0) this.#giveUp(0, `no usable replica is left of ${keys}${remedy}`);
    for (const { shard, voters, votersLeft } of lost) {
      const isBeingCreated = this.#keyspace.phase === 'creating' && 2 * votersLeft > voters;
      const { start, end } = toHexSpan(shard);
      const isWhole = start >= gap.start && (gap.end === '' || (end !== '' && end <= gap.end));
      if (!isBeingCreated)
        this.#giveUp(shard.shardId, `no usable replica is left${isWhole ? '' : ` of ${keys}`}${remedy}`);
    }
  }

  /** Names a shard that outlives the plan, and that may serve keys which the plan leaves with another group. */
  #reportConflict(group: SurveyedGroup, discardedIds: ReadonlySet<number>): void {
    const { shard } = group;
    // The step of another shard discards only the forked members that have its keys.
    const obsolete = this.#owners.isDisplaced(group) ? group.copies : group.forked;
    const isSettled = obsolete.length > 0 && obsolete.every(({ replica }) => discardedIds.has(replica.replicaId));
    if (isSettled || this.#chosenShardIds.has(shard.shardId)) return;
    if (group.hasFormerMajority) {
      const event = group.status === 'serving' ? 'its merge has ended' : 'it has a leader';
      this.#giveUp(shard.shardId, `its former members have a majority of their own: plan again when ${event}`);
      return;
    }
    const rival = this.#owners.findRivalOwner(group);
    if (rival === undefined || (this.#owners.findOpenTarget(shard) === undefined && this.#isStuck(shard))) return;
    const remedy = 'plan again when their elections and merges have ended';
    this.#giveUp(shard.shardId, `shard ${rival.shard.shardId} also has its keys: ${remedy}`);
  }

  #giveUp(shardId: number, reason: string): void {
    this.#unrecoverable.push({ shardId, keyspaceId: this.#keyspace.keyspaceId, reason });
  }

  #toRecovery(step: Step, version: number): ShardRecovery {
    const { group, copy, action, spans, keepsId } = step;
    const { storeId } = copy;
    const shard = usesRemnant(action) ? { ...copy.shard, ...toKeySpan(must(spans[0], 'a run of keys')) } : copy.shard;
    const { shardId, keyspaceId, epoch } = shard;
    const { replicaId, lastTerm, lastIndex, appliedIndex } = copy.replica;
    const newIds = { shardId: unassignedId, replicaId: unassignedId };
    const ids = keepsId ? { shardId, replicaId } : newIds;
    const parts = spans.map((span, at) => ({
      ...span,
      ...(at === 0 ? ids : newIds),
      // The marks of a remnant belong to the bounds of its former shard.
      marks: usesRemnant(action)
        ? { mergedAt: version, startMark: version, endMark: version }
        : this.#mark(shard, span, version),
    }));
    const from = { shardId, replicaId, epoch };
    const discarded = this.#listDiscards(toHexSpan(shard));
    const range = { keyspaceId, ...toHexSpan(shard), action, from, parts, discards: discarded.map(toDiscard) };

    const known = this.#facts.lastKnown(shardId);
    const before = this.#pending.get(shardId);
    const isRestart = action.kind === 'restart';
    const lastConfVer = Math.max(before?.epoch.confVer ?? 0, ...group.descriptors.map((one) => one.epoch.confVer));
    const confVer = lastConfVer + (isRestart ? recoveryTermIncrement : 1);
    const term = Math.max(known.term, before?.term ?? 0, group.term) + recoveryTermIncrement;
    return {
      record: { ...ids, storeId, epoch: { confVer, version }, term, range },
      shard,
      kept: copy,
      deletes: this.#listDeleted(step, discarded),
      lastTerm,
      lastIndex,
      appliedIndex,
      missingEntriesMin: isRestart ? Math.max(0, known.index - lastIndex) : 0,
      voters: group.voters,
      votersLeft: group.votersLeft,
    };
  }

  /**
   * An old mark lets a frozen neighbour roll back (provesAbort). The replica may have missed the commit
   * of that merge, so its mark stays only if the neighbour has the last known version of its keys. Otherwise
   * the new version proves nothing, and the plan itself renews or discards the neighbour.
   */
  #mark(shard: ShardRecord, span: HexSpan, version: number): BoundMarks {
    const whole = toHexSpan(shard);
    const { startMark, endMark } = getMarks(shard);
    const mayRollBack = (side: 'before' | 'after'): boolean =>
      this.#owners
        .listNeighbours(span, side)
        .every((other) => this.#owners.isOwner(other) && !this.#isContradicted(other));
    return {
      mergedAt: version,
      startMark: span.start === whole.start && mayRollBack('before') ? startMark : version,
      endMark: span.end === whole.end && mayRollBack('after') ? endMark : version,
    };
  }

  /**
   * Displaced and forked replicas can have a leader, so their stores would never find them obsolete. The span
   * includes the keys that a replica gives up, because their deletion can unblock a displaced shard. So can
   * that of a forked member, which may have further keys.
   */
  #listDiscards(span: HexSpan): Copy[] {
    const obsolete = this.#owners
      .listGroups(span)
      .flatMap((group) => (this.#owners.isDisplaced(group) ? group.copies : group.forked));
    const forked = this.#owners.listForked(span);
    const blocked = forked
      .flatMap(({ shard }) => this.#owners.listGroups(toHexSpan(shard)))
      .flatMap((group) => (this.#owners.isDisplaced(group) ? group.copies : []));
    return [...new Set([...obsolete, ...forked, ...blocked])].filter((copy) => !this.#isChosen(copy));
  }

  /** Besides the discarded replicas, the stores delete every copy that the result of the step makes obsolete. */
  #listDeleted(step: Step, discarded: readonly Copy[]): Copy[] {
    const overlapping = step.spans.flatMap((span) => this.#owners.listUnneeded(span));
    const related = step.action.kind === 'restart' ? [...step.group.initialized, ...this.#listUnapplied(step)] : [];
    return [...new Set([...discarded, ...overlapping, ...related])]
      .filter((copy) => copy !== step.copy && !this.#isChosen(copy))
      .sort((a, b) => a.storeId - b.storeId || a.shard.startKey.compare(b.shard.startKey));
  }

  #isChosen(copy: Copy): boolean {
    return isRemnant(copy) ? this.#chosenRemnants.has(copy) : this.#chosenReplicaIds.has(copy.replica.replicaId);
  }

  /**
   * Returns the replicas whose logs may hold later writes to the keys of a step: those of its shard, and of the
   * target of its merge. The best log goes first, because the tail of another may hold entries that a later
   * leader replaced. It is not always enough, because it stops at a merge whose source its store lacks.
   */
  #listUnapplied({ group, copy }: Step): Copy[] {
    if (group.status === 'serving') return [];
    if (group.status === 'electing') {
      // The restart applies the chosen log, but that of an older replica can be both longer and more up to date.
      const copies = this.#owners.findGroup(copy.shard.shardId)?.copies ?? [];
      const older = copies.filter(({ shard }) => shard.epoch.version < copy.shard.epoch.version);
      return older.filter((log) => log.replica.lastIndex > copy.replica.appliedIndex && compareLogs(log, copy) > 0);
    }
    const listLogs = (shardId: number, rivals: readonly Copy[]): Copy[] => {
      const found = this.#owners.findGroup(shardId);
      const logs = found?.status === 'lost' ? found.copies.filter(isUnapplied) : [];
      return logs.filter((log) => !rivals.some((rival) => hasOwnPosition(rival) && isBehind(log, rival)));
    };
    const own = listLogs(copy.shard.shardId, [copy]);
    const into = copy.shard.merge?.into;
    if (into === undefined) return own;
    // A better log of the target that has not passed the merge shows that the others cannot have committed it.
    const targets = [
      ...(this.#owners.findGroup(into.shardId)?.copies ?? []),
      ...(this.#remnants.get(into.shardId) ?? []),
    ];
    const unmerged = targets.filter(({ shard }) => shard.epoch.version < mergeVersion(copy.shard, into));
    return [...own, ...listLogs(into.shardId, unmerged)];
  }
}

/** Whether a log can add nothing to what another copy of its shard has applied. */
function isBehind(log: Copy, other: Copy): boolean {
  return isUnapplied(other) ? log.replica.lastIndex <= other.replica.appliedIndex : compareLogs(log, other) <= 0;
}

function isUnapplied({ replica }: Copy): boolean {
  return replica.appliedIndex < replica.lastIndex;
}

function toDiscard({ storeId, shard, replica }: Copy): RangeRecovery['discards'][number] {
  return { storeId, shardId: shard.shardId, replicaId: replica.replicaId };
}

function usesRemnant(action: RangeRecovery['action']): boolean {
  return action.kind === 'restart' && action.isRemnant === true;
}

/** Whether a descriptor with the id or some keys of a shard is neither its current one nor an earlier one. */
function contradicts(other: ShardRecord, shard: ShardRecord): boolean {
  const ahead = other.epoch.version - shard.epoch.version;
  if (other.shardId !== shard.shardId) return ahead >= 0;
  if (ahead > 0 || other.epoch.confVer > shard.epoch.confVer) return true;
  if (ahead < 0) return false;
  if (!other.startKey.equals(shard.startKey) || !other.endKey.equals(shard.endKey)) return true;
  if (other.merge?.into?.shardId !== shard.merge?.into?.shardId) return true;
  return other.epoch.confVer === shard.epoch.confVer && printMembers(other) !== printMembers(shard);
}
