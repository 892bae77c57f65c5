import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import type { ReplicaProgress, ShardReport } from '../../src/gen/skerry/v1/placement.js';
import { sliceWorkMax } from '../limits.js';
import { finish, type Steps } from '../paced_work.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import type { ResolvedPolicy } from '../planning/rules/resolved_policy.js';
import { findUnmetRule, type ShardPolicy } from '../planning/rules/shard_policy.js';
import type { HexSpan } from '../state/hex_spans.js';
import type { ClusterState } from '../state/cluster_state.js';
import { IdMap } from '../state/id_map.js';
import type { KeyspaceRecord, ShardRecord, StoreRecord } from '../state/state_records.js';
import type { LeaderTable, ShardLeader } from './leader_table.js';
import { dependsOnOneZone, findDependentMachines, findSharedMachine, findSpreadLabel } from './failure_domains.js';
import { countMissingCopies } from './missing_copies.js';
import { type RangeCounts, type RangeEntry, RangeReplicas } from './range_replicas.js';
import { compileSlots } from '../planning/rules/slots.js';

interface CountedStatus extends Pick<ShardReport, 'approximateBytes' | 'approximateKeys' | 'sizeKnown' | 'mirror'> {
  readonly progress: readonly ReplicaProgress[];
}

/** The parts of the leader's view that are counted. */
interface CountedView {
  readonly state: ClusterState;
  readonly leaders: LeaderTable;
  status(shardId: number): CountedStatus | undefined;
  findLeader(shardId: number): ShardLeader | undefined;
  isConnected(storeId: number): boolean;
  isReachable(storeId: number): boolean;
  isQuarantined(replicaId: number): boolean;
  keyspacePolicy(keyspaceId: number): ResolvedPolicy;
  policyOf(shard: ShardRecord): ShardPolicy;
}

export interface UnhealthyShards {
  withoutLeader: number;
  underReplicated: number;
}

/** The sums over the shards of one keyspace. Sizes are the leaders' estimates, without replicas. */
export class KeyspaceTotals {
  bytes = 0;
  keys = 0;
  /** The shards whose size has been measured. */
  measured = 0;
  /** The number of leaders by store. */
  readonly leaders = new Map<number, number>();
  /** The shards that have reported a mirror role, by role. */
  readonly mirrors = new Map<MirrorRole, Set<number>>();
  /** The label over which the stores allow a safe spread, or null. */
  spreadLabel: string | null = null;
  /** The shards that would lose their quorum with one value of that label, or of their range's label. */
  readonly exposed = new Set<number>();
  /**
   * The shards that do not meet their policy, by toRangeId(). Only shards with an override and keyspaces with
   * ranges are examined.
   */
  readonly unmet = new Map<string, Set<number>>();
  /** Empty unless the keyspace has ranges. */
  readonly ranges = new RangeReplicas();
  /** The number of shards to which an override gives fewer voters than the policy does. */
  lowered = 0;
  /** The copies that the policy needs and that have not begun, and their size. */
  missingCopies = 0;
  missingBytes = 0;
  /** Grows whenever a shard is counted. */
  changes = 0;
}

/** Identifies a range across changes of its policy. The keys outside all ranges have the empty id. */
export function toRangeId(range: HexSpan | undefined): string {
  return range === undefined ? '' : `${range.start}-${range.end}`;
}

/** What one shard has added to the totals. */
interface Entry {
  readonly totals: KeyspaceTotals;
  readonly status: CountedStatus | undefined;
  readonly leaderStoreId: number;
  readonly isWithoutLeader: boolean;
  /** If it lacks a healthy voter: a name for all shards whose repair has the same outlook. */
  readonly lackingIn: string | null;
  readonly isExposed: boolean;
  readonly isLowered: boolean;
  readonly missingCopies: number;
  /** The id of its range, if it does not meet its policy. */
  readonly unmetIn: string | null;
  readonly machines: readonly string[];
  /** Null unless its keyspace has ranges. */
  readonly range: RangeEntry | null;
}

/** What the entries assume about a store. */
interface StoreFacts {
  readonly record: StoreRecord;
  readonly isConnected: boolean;
  readonly isReachable: boolean;
  readonly machine: string | null;
}

/**
 * Running totals over all shards, so that health, metrics and quotas never visit every shard.
 *
 * A shard is counted again whenever it changes. A change of a store or a keyspace affects many shards, which
 * recount() counts again in slices. Until then the totals lag, and `isComplete` is false.
 */
export class ShardCensus {
  readonly #view: CountedView;
  readonly #entries = new IdMap<Entry>();
  readonly #unhealthy: UnhealthyShards = { withoutLeader: 0, underReplicated: 0 };
  /** A shard keeps its position, so that health names the same one each time. */
  readonly #underReplicated = new Set<number>();
  readonly #layouts = new Map<string, Set<number>>();
  readonly #machines = new Map<string, number>();
  readonly #stores = new Map<number, StoreFacts>();
  readonly #keyspaces = new Map<number, KeyspaceTotals>();
  /** The keyspace records as of the last refresh. */
  readonly #records = new Map<number, KeyspaceRecord>();
  /** The results of findSpreadLabel() for the current stores, by the rules that it reads. */
  readonly #spreadLabels = new Map<string, string | null>();
  #spreadLabelsByRules = new WeakMap<PlacementRules, string | null>();
  /** The recounts that have not ended, by subject. */
  readonly #recounts = new Map<string, Steps>();
  #reported = 0;

  constructor(view: CountedView) {
    this.#view = view;
    this.#recounts.set('all', this.#countAll());
  }

  /** Whether the totals were exact at the last refresh. */
  get isComplete(): boolean {
    return this.#recounts.size === 0;
  }

  get unhealthy(): Readonly<UnhealthyShards> {
    return this.#unhealthy;
  }

  /** The shard that has lacked a healthy voter for the longest time. */
  get firstUnderReplicated(): number | undefined {
    return this.#underReplicated.values().next().value;
  }

  /** The shards that lack a healthy voter, in groups with the same rules, stores and quarantines. */
  get underReplicatedLayouts(): MapIterator<ReadonlySet<number>> {
    return this.#layouts.values();
  }

  /** The number of shards whose leader has reported to this view. */
  get reported(): number {
    return this.#reported;
  }

  /** The number of shards that would lose their quorum with a machine, by machine. */
  get dependents(): ReadonlyMap<string, number> {
    return this.#machines;
  }

  keyspace(keyspaceId: number): Readonly<KeyspaceTotals> {
    return this.#keyspaces.get(keyspaceId) ?? noTotals;
  }

  /** The counts of the shard's range, if its keyspace has ranges. */
  findRange(shardId: number): Readonly<RangeCounts> | undefined {
    const entry = this.#entries.get(shardId);
    return entry === undefined || entry.range === null ? undefined : entry.totals.ranges.get(entry.range.rangeId);
  }

  /** Counts a shard again, or removes it from the totals if it no longer exists. */
  count(shardId: number): void {
    const shard = this.#view.state.shards.get(shardId);
    const before = this.#entries.get(shardId);
    if (before !== undefined) this.#add(shardId, before, -1);
    if (shard === undefined) {
      this.#entries.delete(shardId);
      this.#underReplicated.delete(shardId);
      return;
    }
    const entry = this.#examine(shard);
    this.#entries.set(shardId, entry);
    this.#add(shardId, entry, 1);
    mark(this.#underReplicated, shardId, entry.lackingIn === null ? -1 : 1);
  }

  /** Counts all shards of a keyspace again, in slices. */
  rulesChanged(keyspaceId: number): void {
    this.#restart(`keyspace ${keyspaceId}`, this.#countKeyspace(keyspaceId));
  }

  /** Notices changes of stores and keyspaces. A small cluster is also recounted immediately. */
  refresh(): void {
    this.#noticeKeyspaces(this.#noticeStores());
    if (this.#view.state.shards.size <= sliceWorkMax) finish(this.recount());
  }

  /** Continues until the totals are complete. */
  *recount(): Steps {
    for (const [subject, steps] of this.#recounts) {
      while (this.#recounts.get(subject) === steps) {
        if (steps.next().done === true) this.#recounts.delete(subject);
        yield 1;
      }
    }
  }

  /** Returns true if the record of a store has changed. */
  #noticeStores(): boolean {
    const view = this.#view;
    const { stores } = view.state;
    const changed: number[] = [];
    let hasNewRecords = false;
    for (const record of stores.all()) {
      const { storeId } = record;
      const before = this.#stores.get(storeId);
      const [isConnected, isReachable] = [view.isConnected(storeId), view.isReachable(storeId)];
      if (before?.record === record && before.isConnected === isConnected && before.isReachable === isReachable)
        continue;
      hasNewRecords ||= before?.record !== record;
      this.#stores.set(storeId, { record, isConnected, isReachable, machine: findSharedMachine(record) });
      changed.push(storeId);
    }
    for (const storeId of this.#stores.size > stores.size ? this.#stores.keys() : []) {
      if (stores.get(storeId) !== undefined) continue;
      this.#stores.delete(storeId);
      hasNewRecords = true;
      changed.push(storeId);
    }
    for (const storeId of changed) this.#restart(`store ${storeId}`, this.#countStore(storeId));
    // A shard is on several stores, so one pass over all shards is cheaper than a pass for most stores.
    if (changed.length > 0 && 3 * this.#recounts.size > stores.size) {
      this.#recounts.clear();
      this.#restart('all', this.#countAll());
    }
    return hasNewRecords;
  }

  #noticeKeyspaces(hasNewStores: boolean): void {
    const { keyspaces } = this.#view.state;
    if (hasNewStores) {
      this.#spreadLabels.clear();
      this.#spreadLabelsByRules = new WeakMap();
    }
    for (const [keyspaceId, totals] of this.#keyspaces) {
      const record = keyspaces.get(keyspaceId);
      if (record === undefined) {
        this.#keyspaces.delete(keyspaceId);
        this.#records.delete(keyspaceId);
      } else if ((hasNewStores || record !== this.#records.get(keyspaceId)) && this.#adopt(record, totals)) {
        this.rulesChanged(keyspaceId);
      }
    }
  }

  /** Takes the rules of a keyspace. Returns true if its shards must be counted again. */
  #adopt(record: KeyspaceRecord, totals: KeyspaceTotals): boolean {
    const before = this.#records.get(record.keyspaceId);
    const spreadLabel = this.#findSpreadLabel(this.#view.keyspacePolicy(record.keyspaceId).base);
    const hasRanges = (record.ranges ?? before?.ranges) !== undefined;
    const hasChanged = hasRanges || spreadLabel !== totals.spreadLabel || record.replicaCount !== before?.replicaCount;
    totals.spreadLabel = spreadLabel;
    this.#records.set(record.keyspaceId, record);
    return hasChanged;
  }

  #findSpreadLabel(rules: PlacementRules): string | null {
    let label = this.#spreadLabelsByRules.get(rules);
    if (label !== undefined) return label;
    const name = compileSlots(rules).votersId;
    if (!this.#spreadLabels.has(name)) this.#spreadLabels.set(name, findSpreadLabel(this.#view.state, rules));
    label = this.#spreadLabels.get(name) ?? null;
    this.#spreadLabelsByRules.set(rules, label);
    return label;
  }

  /** The recount moves to the end, where a recount() in progress still reaches it. */
  #restart(subject: string, steps: Steps): void {
    this.#recounts.delete(subject);
    this.#recounts.set(subject, steps);
  }

  *#countAll(): Steps {
    for (const { shardId } of this.#view.state.shards.all()) yield this.#visit(shardId);
  }

  *#countStore(storeId: number): Steps {
    const { state, leaders } = this.#view;
    const held = state.shards.idsOn(storeId);
    for (const shardId of held) yield this.#visit(shardId);
    // A leader reports before its descriptor reaches the state.
    for (const shardId of leaders.ledBy(storeId)) yield held.has(shardId) ? 1 : this.#visit(shardId);
  }

  *#countKeyspace(keyspaceId: number): Steps {
    for (const { shardId } of this.#view.state.shards.in(keyspaceId)) yield this.#visit(shardId);
  }

  #visit(shardId: number): number {
    this.count(shardId);
    return 1;
  }

  #examine(shard: ShardRecord): Entry {
    const view = this.#view;
    const { shardId } = shard;
    const totals = this.#findTotals(shard.keyspaceId);
    const status = view.status(shardId);
    const leaderStoreId = view.findLeader(shardId)?.leaderStoreId ?? 0;
    const voters: StoreRecord[] = [];
    let healthy = 0;
    for (const { role, storeId, replicaId } of shard.replicas) {
      if (role !== ReplicaRole.VOTER && role !== ReplicaRole.INCOMING_VOTER) continue;
      const store = this.#stores.get(storeId);
      if (store !== undefined && role === ReplicaRole.VOTER) voters.push(store.record);
      const isDown = status?.progress.find((one) => one.replicaId === replicaId)?.down === true;
      if (store?.isConnected === true && !isDown && !view.isQuarantined(replicaId)) healthy++;
    }
    const policy = view.policyOf(shard);
    const { rules, range, override, boundary } = policy;
    const hasRanges = view.keyspacePolicy(shard.keyspaceId).ranges !== undefined;
    const isUnmet =
      (hasRanges || override !== undefined) && findUnmetRule(view.state, shard, policy, leaderStoreId) !== null;
    const spreadLabel = range === undefined ? totals.spreadLabel : this.#findSpreadLabel(rules);
    const wanted = override?.lostVoter === true ? Math.max(rules.voters, policy.policyVoters) : rules.voters;
    // Before its split, a shard may have fewer voters than its first keys need without having lost any.
    const required = boundary === undefined ? wanted : Math.min(wanted, voters.length);
    return {
      totals,
      status,
      leaderStoreId,
      isWithoutLeader: this.#stores.get(leaderStoreId)?.isReachable !== true,
      lackingIn: healthy < required ? this.#nameLayout(shard, policy) : null,
      isExposed: spreadLabel !== null && dependsOnOneZone(voters, spreadLabel),
      missingCopies: countMissingCopies(view.state, shard, policy),
      isLowered: rules.voters < policy.policyVoters,
      unmetIn: isUnmet ? toRangeId(range) : null,
      machines: findDependentMachines(shard, this.#machineOf),
      range: hasRanges ? { rangeId: toRangeId(range), rules, replicas: shard.replicas } : null,
    };
  }

  #nameLayout({ shardId, keyspaceId, replicas }: ShardRecord, { range, override }: ShardPolicy): string {
    const places = replicas.map(
      ({ storeId, role, replicaId }) => `${storeId} ${role} ${this.#view.isQuarantined(replicaId)}`,
    );
    return `${keyspaceId} ${override === undefined ? toRangeId(range) : shardId} ${places.sort().join()}`;
  }

  readonly #machineOf = (storeId: number): string | null => this.#stores.get(storeId)?.machine ?? null;

  #findTotals(keyspaceId: number): KeyspaceTotals {
    let totals = this.#keyspaces.get(keyspaceId);
    if (totals !== undefined) return totals;
    this.#keyspaces.set(keyspaceId, (totals = new KeyspaceTotals()));
    const record = this.#view.state.keyspaces.get(keyspaceId);
    if (record !== undefined) this.#adopt(record, totals);
    return totals;
  }

  #add(shardId: number, entry: Entry, by: 1 | -1): void {
    const { totals, status, leaderStoreId } = entry;
    totals.changes++;
    if (entry.range !== null) totals.ranges[by === 1 ? 'add' : 'remove'](entry.range);
    if (entry.isWithoutLeader) this.#unhealthy.withoutLeader += by;
    if (entry.lackingIn !== null) {
      this.#unhealthy.underReplicated += by;
      markIn(this.#layouts, entry.lackingIn, shardId, by);
    }
    if (entry.isExposed) mark(totals.exposed, shardId, by);
    if (entry.isLowered) totals.lowered += by;
    totals.missingCopies += by * entry.missingCopies;
    if (entry.unmetIn !== null) markIn(totals.unmet, entry.unmetIn, shardId, by);
    if (leaderStoreId !== 0) addCount(totals.leaders, leaderStoreId, by);
    for (const machine of entry.machines) addCount(this.#machines, machine, by);
    if (status === undefined) return;
    this.#reported += by;
    totals.bytes += by * status.approximateBytes;
    totals.missingBytes += by * entry.missingCopies * status.approximateBytes;
    totals.keys += by * status.approximateKeys;
    if (status.sizeKnown) totals.measured += by;
    if (status.mirror !== undefined) markIn(totals.mirrors, status.mirror.role, shardId, by);
  }
}

const noTotals: Readonly<KeyspaceTotals> = new KeyspaceTotals();

function addCount<Key>(counts: Map<Key, number>, key: Key, by: 1 | -1): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

/** Adds a shard to a group or removes it. An empty group is not kept. */
function markIn<Key>(groups: Map<Key, Set<number>>, key: Key, shardId: number, by: 1 | -1): void {
  const shardIds = groups.get(key) ?? new Set();
  if (mark(shardIds, shardId, by) === 0) groups.delete(key);
  else groups.set(key, shardIds);
}

/** Adds or removes a shard, and returns the new size of the set. */
function mark(shardIds: Set<number>, shardId: number, by: 1 | -1): number {
  if (by === 1) shardIds.add(shardId);
  else shardIds.delete(shardId);
  return shardIds.size;
}
