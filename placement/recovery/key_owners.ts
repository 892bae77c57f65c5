import { initialPosition } from '../../src/model/initial_position.js';
import { displacedAdmits, isPastEpoch, provesAbort } from '../../src/model/shard_lifecycle.js';
import { hasMajority } from '../../src/model/shard_rules.js';
import { mapInSteps, type Steps } from '../paced_work.js';
import { type HexSpan, toHexSpan, wholeKeyspace } from '../state/hex_spans.js';
import type { ShardRecord } from '../state/state_records.js';
import { isRemnant } from './copy_order.js';
import { joinSpans, KeySegments } from './key_segments.js';
import { type Copy, isAmong, isQuarantined, listVoters, type SurveyedGroup } from './shard_groups.js';

interface Segment extends HexSpan {
  /** Every known descriptor with these keys. */
  readonly descriptors: ShardRecord[];
  /** The groups that have these keys now, as far as their replicas know. */
  readonly groups: SurveyedGroup[];
  readonly replicas: Copy[];
  readonly remnants: Copy[];
  isTaken: boolean;
}

/**
 * Decides which groups with a majority keep their keys, and hands out the remaining keys of a keyspace. Such
 * a group is displaced in only three cases:
 *
 * - It is the frozen source of a committed merge, and a later copy of its keys survives.
 * - A restore has forked the history, and it contradicts a serving group. A serving group wins against one
 *   that does not serve, because it may have accepted writes since. Otherwise the later version wins.
 * - It can elect a leader but never commit, because other shards block the snapshots of its empty voters.
 */
export class KeyOwners {
  readonly #segments: KeySegments<Segment>;
  readonly #groups: ReadonlyMap<number, SurveyedGroup>;
  readonly #owners = new Set<SurveyedGroup>();
  readonly #isLastResort: boolean;

  private constructor(groups: readonly SurveyedGroup[], bounds: ReadonlySet<string>, isLastResort: boolean) {
    this.#isLastResort = isLastResort;
    this.#groups = new Map(groups.map((group) => [group.shard.shardId, group]));
    this.#segments = new KeySegments<Segment>(bounds, ({ start, end }) => ({
      start,
      end,
      descriptors: [],
      groups: [],
      replicas: [],
      remnants: [],
      isTaken: false,
    }));
  }

  /**
   * `reserved` has the keys for which an earlier plan has chosen a replica. `isLastResort` says that no step will
   * delete a replica that blocks a snapshot.
   */
  static *find(
    groups: readonly SurveyedGroup[],
    reserved: readonly HexSpan[],
    remnants: readonly Copy[],
    isLastResort: boolean,
  ): Steps<KeyOwners> {
    const spans = [...reserved, ...remnants.map(({ shard }) => toHexSpan(shard))];
    const bounds = new Set(spans.flatMap(({ start, end }) => [start, end]));
    yield* mapInSteps(groups, ({ descriptors }) => {
      for (const { start, end } of descriptors.map(toHexSpan)) bounds.add(start).add(end);
    });
    const owners = new KeyOwners(groups, bounds, isLastResort);
    yield* mapInSteps(groups, (group) => owners.#index(group));
    yield* mapInSteps(remnants, (remnant) => {
      for (const segment of owners.#segments.within(toHexSpan(remnant.shard))) segment.remnants.push(remnant);
    });
    const serving = groups.filter(({ status }) => status === 'serving');
    const electing = groups.filter(({ status }) => status === 'electing');
    serving.sort((a, b) => b.shard.epoch.version - a.shard.epoch.version);
    yield* mapInSteps([...serving, ...electing], (group) => {
      if (!owners.#keepsKeys(group)) return;
      owners.#owners.add(group);
      owners.take(toHexSpan(group.shard));
    });
    for (const span of reserved) owners.take(span);
    return owners;
  }

  #index(group: SurveyedGroup): void {
    const within = (shard: ShardRecord): Segment[] => this.#segments.within(toHexSpan(shard));
    for (const segment of within(group.shard)) segment.groups.push(group);
    for (const shard of group.descriptors) for (const segment of within(shard)) segment.descriptors.push(shard);
    for (const copy of group.initialized) for (const segment of within(copy.shard)) segment.replicas.push(copy);
  }

  #keepsKeys(group: SurveyedGroup): boolean {
    const rivals = this.#listServingRivals(group);
    if (group.status === 'serving') return rivals.length === 0 && !this.#wasAbsorbed(group.shard);
    // A group that is older than its rivals may only have to apply its log.
    return rivals.every(({ shard }) => shard.epoch.version > group.shard.epoch.version) && !this.#isBlocked(group);
  }

  isOwner(group: SurveyedGroup): boolean {
    return this.#owners.has(group);
  }

  isDisplaced(group: SurveyedGroup): boolean {
    return group.status !== 'lost' && !this.isOwner(group);
  }

  /** Whether a group is displaced, or will be if an older rival elects its leader first. */
  isContested(group: SurveyedGroup): boolean {
    if (this.isDisplaced(group)) return true;
    const isRival = (other: SurveyedGroup): boolean =>
      other.status === 'electing' && other.shard.epoch.version < group.shard.epoch.version;
    return group.status === 'electing' && this.listGroups(toHexSpan(group.shard)).some(isRival);
  }

  /** Returns another group that keeps some keys of a displaced or electing one. */
  findRivalOwner(group: SurveyedGroup): SurveyedGroup | undefined {
    if (group.status !== 'electing' && !this.isDisplaced(group)) return undefined;
    return this.listGroups(toHexSpan(group.shard)).find((other) => other !== group && this.isOwner(other));
  }

  /** Returns the parts of a span that were still free. */
  take(span: HexSpan = wholeKeyspace): HexSpan[] {
    const free = this.#segments.within(span).filter(({ isTaken }) => !isTaken);
    for (const segment of free) segment.isTaken = true;
    return joinSpans(free);
  }

  listGroups(span: HexSpan): SurveyedGroup[] {
    return [...new Set(this.#segments.within(span).flatMap(({ groups }) => groups))];
  }

  findGroup(shardId: number): SurveyedGroup | undefined {
    return this.#groups.get(shardId);
  }

  /** Returns the replicas and remnants that have some keys of a span, and that no shard with a majority needs. */
  listUnneeded(span: HexSpan): Copy[] {
    const isNeeded = (copy: Copy): boolean => {
      const group = this.#groups.get(copy.shard.shardId);
      return group !== undefined && this.isOwner(group) && isAmong(group.shard.replicas, copy);
    };
    const segments = this.#segments.within(span);
    const replicas = segments.flatMap((segment) => segment.replicas).filter((copy) => !isNeeded(copy));
    return [...new Set([...replicas, ...segments.flatMap(({ remnants }) => remnants)])];
  }

  /** A forked member can have keys that its group lacks. */
  listForked(span: HexSpan): Copy[] {
    const replicas = this.#segments.within(span).flatMap((segment) => segment.replicas);
    return replicas.filter((copy) => this.#groups.get(copy.shard.shardId)?.forked.includes(copy));
  }

  listDescriptors(span: HexSpan): ShardRecord[] {
    return this.#segments.within(span).flatMap(({ descriptors }) => descriptors);
  }

  /** Returns the groups with a majority that have the key just outside one bound of a span. */
  listNeighbours(span: HexSpan, side: 'before' | 'after'): SurveyedGroup[] {
    return this.#segments[side](span)?.groups.filter(({ status }) => status !== 'lost') ?? [];
  }

  /** Returns the target of a prepared merge, if it can still commit it. */
  findOpenTarget({ merge }: ShardRecord): SurveyedGroup | undefined {
    const target = this.#groups.get(merge?.into?.shardId ?? 0);
    if (target === undefined || target.status === 'lost') return undefined;
    return isPastEpoch(target.shard, merge?.into?.epoch) ? undefined : target;
  }

  /** Whether a frozen shard can never serve again, and another shard has a later copy of some of its keys. */
  #wasAbsorbed(source: ShardRecord): boolean {
    if (source.merge?.into === undefined || this.findOpenTarget(source) !== undefined) return false;
    const span = toHexSpan(source);
    const adjoining = [this.#segments.before(span), this.#segments.after(span)];
    if (adjoining.some((segment) => segment?.descriptors.some((other) => provesAbort(other, source)))) return false;
    const survivors = [
      ...this.listGroups(span).filter(({ copies, status }) => copies.length > 0 || status !== 'lost'),
      ...this.#segments.within(span).flatMap(({ remnants }) => remnants),
    ];
    return survivors.some(
      ({ shard }) => shard.shardId !== source.shardId && shard.epoch.version > source.epoch.version,
    );
  }

  #isBlocked(group: SurveyedGroup): boolean {
    const { shard, copies, canVote } = group;
    if (copies.some(({ replica }) => replica.appliedIndex < replica.commitIndex)) return false;
    const blockers = this.#listOccupants(shard).filter((other) => this.#staysInTheWay(other, shard));
    const blockedStoreIds = [...blockers, ...(this.#isLastResort ? this.#listStranded(group) : [])]
      .map(({ storeId }) => storeId)
      .filter((storeId) => copies.every((copy) => copy.storeId !== storeId));
    return (
      blockedStoreIds.length > 0 &&
      !hasMajority(shard, (voter) => canVote(voter) && !blockedStoreIds.includes(voter.storeId))
    );
  }

  /** Returns the replicas and remnants of other shards that have some keys of this one. */
  #listOccupants(shard: ShardRecord): Copy[] {
    const segments = this.#segments.within(toHexSpan(shard));
    const copies = segments.flatMap(({ replicas, remnants }) => [...replicas, ...remnants]);
    return copies.filter((other) => other.shard.shardId !== shard.shardId);
  }

  /**
   * An older replica in the way catches up, is deleted or restarts with fewer keys. It counts only if its
   * lost shard was being merged into this one, because that restart waits for this shard in turn.
   */
  #staysInTheWay(other: Copy, shard: ShardRecord): boolean {
    if (isRemnant(other)) return false;
    const group = this.#groups.get(other.shard.shardId);
    const isWaiting = group?.status === 'lost' && this.findOpenTarget(group.shard)?.shard === shard;
    return isWaiting || other.shard.epoch.version >= shard.epoch.version;
  }

  /**
   * Returns the copies that block the snapshots of a group permanently, if no step or election removes them. A
   * replica is sure to make room only if its own shard serves other keys by now. A displacement takes seconds, so a
   * replica that is still there counts.
   */
  #listStranded(group: SurveyedGroup): Copy[] {
    // A learner can be ahead of the voter that sends the snapshots.
    const sender = group.copies.find((copy) => isAmong(listVoters(copy.shard), copy));
    if (sender === undefined) return [];
    const { shard, replica } = sender;
    const groups = this.listGroups(toHexSpan(shard));
    if (groups.some((other) => other !== group && other.status === 'electing')) return [];
    const hasCommitted = replica.commitIndex > initialPosition.index;
    return this.#listOccupants(shard).filter((other) => {
      if (isRemnant(other) && other.isOfDisplaced !== true) return false;
      if (isQuarantined(other) || this.#staysInTheWay(other, shard)) return true;
      const own = this.findGroup(other.shard.shardId);
      if (own?.status === 'serving' && isAmong(own.shard.replicas, other) && !groups.includes(own)) return false;
      return !isRemnant(other) || !displacedAdmits(other.shard, shard, hasCommitted);
    });
  }

  /** A displaced shard serves until its last step, and an earlier one could unblock the snapshots of a group. */
  #listServingRivals({ shard, needsSnapshot }: SurveyedGroup): SurveyedGroup[] {
    const counts = (other: SurveyedGroup): boolean =>
      this.isOwner(other) || (needsSnapshot && other.shard.merge?.into === undefined);
    return this.listGroups(toHexSpan(shard)).filter((other) => other.status === 'serving' && counts(other));
  }
}
