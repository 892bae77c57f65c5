import { appendTo } from '../../src/base/maps.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { SurveyedReplica } from '../../src/gen/skerry/v1/placement.js';
import { hasMajority } from '../../src/model/shard_rules.js';
import { mapInSteps, type Steps } from '../paced_work.js';
import { epochIsNewer, type ShardRecord, toShardRecord } from '../state/state_records.js';

/** A replica on a surviving store. */
export interface SurvivingReplica {
  readonly storeId: number;
  readonly replica: SurveyedReplica;
}

/** A surviving replica that has a range of keys, or a remnant. */
export interface Copy extends SurvivingReplica {
  readonly shard: ShardRecord;
  /** Whether this is the remnant of a displaced replica, which still restricts the snapshots of other shards. */
  readonly isOfDisplaced?: boolean;
}

/** What is left of the Raft group of one shard. */
export interface SurveyedGroup {
  /**
   * - serving: most of its voters have data, and its leader has applied the entries of all earlier terms.
   * - electing: it can elect or keep a leader, but its log may still hold unapplied splits and merges.
   * - lost: it can never commit again.
   */
  readonly status: 'serving' | 'electing' | 'lost';
  /** The newest descriptor that a usable replica has, or else the newest known one. */
  readonly shard: ShardRecord;
  /** All known descriptors, including placement's record and those of unusable replicas. */
  readonly descriptors: readonly ShardRecord[];
  /** The usable replicas, with the most up-to-date log first. */
  readonly copies: readonly Copy[];
  /** The replicas that occupy a range on their stores, even if they are unusable. */
  readonly initialized: readonly Copy[];
  /**
   * The replicas of a serving group whose descriptors cannot have come from the log of the others, and its former
   * members if they have a majority of their own.
   */
  readonly forked: readonly Copy[];
  /** Whether former members can elect a leader without any current one, which a restore of their disks allows. */
  readonly hasFormerMajority: boolean;
  /** Whether it is electing, and commits nothing until an empty voter has a snapshot. */
  readonly needsSnapshot: boolean;
  readonly canVote: (voter: Replica) => boolean;
  readonly term: number;
  readonly voters: number;
  readonly votersLeft: number;
}

export interface GroupFacts {
  /** Placement's records from before the survey, so that none is newer than a healthy shard's replicas. */
  readonly records: readonly ShardRecord[];
  /** All replicas, remnants and tombstones of the surviving stores. */
  readonly replicas: readonly SurvivingReplica[];
  readonly liveStoreIds: ReadonlySet<number>;
  /** Whether placement would reject a descriptor, because it knows a later version of its keys. */
  readonly isSuperseded: (shard: ShardRecord) => boolean;
  /** Whether a replica contradicts its group. Its store then keeps it, and creates no other of that shard. */
  readonly isContradicted: (replicaId: number) => boolean;
}

/** Sorts the result of a survey into groups, in the order of their ids. */
export function* findGroups(facts: GroupFacts): Steps<SurveyedGroup[]> {
  const records = new Map(facts.records.map((record) => [record.shardId, record]));
  const surveyed = new Map<number, SurvivingReplica[]>();
  yield* mapInSteps(facts.replicas, (one) => {
    if (one.replica.isRemnant !== true) appendTo(surveyed, one.replica.shard?.shardId ?? 0, one);
  });
  const ids = [...new Set([...records.keys(), ...surveyed.keys()])].sort((a, b) => a - b);
  return yield* mapInSteps(ids, (id) => describeGroup(facts, records.get(id), surveyed.get(id) ?? []));
}

/** Returns the rows that replicas have left behind. They belong to no group. */
export function findRemnants({ replicas }: GroupFacts): Copy[] {
  const waitingIds = new Set(replicas.flatMap(({ replica }) => (replica.isWaiting === true ? replica.replicaId : [])));
  const remnants = replicas.filter(({ replica }) => replica.isRemnant === true).flatMap(toCopy);
  return remnants.map((remnant) => ({ ...remnant, isOfDisplaced: waitingIds.has(remnant.replica.replicaId) }));
}

function describeGroup(
  { liveStoreIds, isSuperseded, isContradicted }: GroupFacts,
  record: ShardRecord | undefined,
  surveyed: readonly SurvivingReplica[],
): SurveyedGroup | undefined {
  const initialized = surveyed.flatMap(toCopy).sort(newestLogFirst);
  const copies = initialized.filter(({ replica }) => !replica.unusable);
  const recorded = record === undefined ? [] : [record];
  const descriptors = [...recorded, ...initialized.map(({ shard }) => shard)];
  const applied = copies.map(({ shard }) => shard);
  const latest = findNewest([...recorded, ...applied]) ?? findNewest(descriptors);
  if (latest === undefined) return undefined;

  const canVote = ({ storeId, replicaId }: Replica): boolean => {
    const found = surveyed.find((one) => one.storeId === storeId)?.replica;
    if (found !== undefined && isContradicted(found.replicaId)) return false;
    // A vote request creates a missing replica, unless it was removed and its tombstone has been deleted.
    if (found === undefined || found.replicaId < replicaId) {
      const isMember = latest.replicas.some((member) => member.replicaId === replicaId);
      return liveStoreIds.has(storeId) && isMember && (record !== undefined || !isSuperseded(latest));
    }
    return found.replicaId === replicaId && (!found.unusable || found.isWaiting === true);
  };
  const voters = listVoters(latest);
  const term = Math.max(0, ...surveyed.map(({ replica }) => replica.term));
  const group = {
    descriptors,
    copies,
    initialized,
    canVote,
    term,
    voters: voters.length,
    votersLeft: voters.filter(canVote).length,
  };

  // Empty voters keep a leader in office, but it cannot commit with them.
  const hasData = (voter: Replica): boolean => copies.some((copy) => isAmong([voter], copy));
  const leaders = copies.filter(({ replica, shard }) => replica.isServing === true && hasMajority(shard, hasData));
  const led = findNewest(leaders.map(({ shard }) => shard));
  const leader = leaders.find(({ shard }) => shard === led);
  if (leader !== undefined) {
    const members = copies.filter((copy) => isAmong(leader.shard.replicas, copy));
    // The history of most members wins, even against the leader, so that the shard keeps its majority.
    const [forked = []] = [leader, ...members]
      .map((reference) => members.filter((copy) => hasForked(copy, reference)))
      .sort((a, b) => a.length - b.length);
    // A follower can apply an entry before its leader does.
    const agreeing = [leader, ...members].filter((copy) => !forked.includes(copy)).map(({ shard }) => shard);
    const shard = findNewest(agreeing) ?? leader.shard;
    const former = findFormerMajority(shard, copies, canVote);
    const hasFormerMajority = former.length > 0;
    // A replica that a lost history has added could still win an election with the members that both share.
    const strangers = copies.filter(
      (copy) =>
        !isAmong(shard.replicas, copy) &&
        isAmong(copy.shard.replicas, copy) &&
        !epochIsNewer(shard.epoch, copy.shard.epoch),
    );
    const obsolete = [...new Set([...forked, ...former, ...strangers])];
    return { ...group, status: 'serving', shard, forked: obsolete, hasFormerMajority, needsSnapshot: false };
  }
  const status = initialized.some((copy) => mayWinElection(copy, copies, canVote)) ? 'electing' : 'lost';
  const shard = findNewest(applied) ?? latest;
  const hasFormerMajority = findFormerMajority(shard, copies, canVote).length > 0;
  const needsSnapshot = status === 'electing' && !hasMajority(shard, hasData);
  return { ...group, status, shard, forked: [], hasFormerMajority, needsSnapshot };
}

/** Returns the replicas that a shard has removed, if they can elect a leader among themselves. */
function findFormerMajority(shard: ShardRecord, copies: readonly Copy[], canVote: (voter: Replica) => boolean): Copy[] {
  const former = copies.filter((copy) => !isAmong(shard.replicas, copy) && epochIsNewer(shard.epoch, copy.shard.epoch));
  const isFormerVoter = (voter: Replica): boolean =>
    canVote(voter) && shard.replicas.every(({ replicaId }) => replicaId !== voter.replicaId);
  return former.some((copy) => mayWinElection(copy, former, isFormerVoter)) ? former : [];
}

/** A restore can repeat a term, and Raft then takes different entries at one position for the same. */
function hasForked(member: Copy, other: Copy): boolean {
  const ahead = member.replica.appliedIndex - other.replica.appliedIndex;
  if (epochIsNewer(member.shard.epoch, other.shard.epoch)) return ahead <= 0;
  if (epochIsNewer(other.shard.epoch, member.shard.epoch)) return ahead >= 0;
  if (printMembers(member.shard) !== printMembers(other.shard)) return true;
  return !member.shard.startKey.equals(other.shard.startKey) || !member.shard.endKey.equals(other.shard.endKey);
}

/** A replica campaigns with the configuration that it has applied, whatever the others know. */
function mayWinElection(candidate: Copy, copies: readonly Copy[], canVote: (voter: Replica) => boolean): boolean {
  const { replica, shard } = candidate;
  if (replica.unusable) return replica.isWaiting === true && hasMajority(shard, canVote);
  // The entries that a replica is still applying may promote it.
  if (!isAmong(listVoters(shard), candidate) && replica.appliedIndex >= replica.commitIndex) return false;
  // A voter with a more up-to-date log rejects the candidate (Raft §5.4.1).
  const ahead = copies.filter((other) => compareLogs(other, candidate) > 0);
  return hasMajority(shard, (voter) => canVote(voter) && !ahead.some((copy) => isAmong([voter], copy)));
}

/** Returns nothing for a replica that has no keys yet, and for a tombstone. */
export function toCopy(one: SurvivingReplica): Copy[] {
  const shard = one.replica.shard === undefined ? null : toShardRecord(one.replica.shard);
  return shard === null || shard.epoch.version === 0 ? [] : [{ ...one, shard }];
}

export function isQuarantined({ replica }: Copy): boolean {
  return replica.unusable && replica.isWaiting !== true;
}

export function listVoters({ replicas }: ShardRecord): Replica[] {
  return replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
}

export function isAmong(members: readonly Replica[], { replica }: Copy): boolean {
  return members.some(({ replicaId }) => replicaId === replica.replicaId);
}

function findNewest(descriptors: readonly ShardRecord[]): ShardRecord | undefined {
  let newest: ShardRecord | undefined;
  for (const shard of descriptors) if (newest === undefined || epochIsNewer(shard.epoch, newest.epoch)) newest = shard;
  return newest;
}

/**
 * Sorts by the last log entry, newest first. Ties go to the lowest replica id, except that an outgoing voter
 * comes last: if its log already contains its removal, it cannot restore the shard.
 */
export function newestLogFirst(first: SurvivingReplica, second: SurvivingReplica): number {
  const { replica: a } = first;
  const { replica: b } = second;
  return compareLogs(second, first) || Number(isLeaving(a)) - Number(isLeaving(b)) || a.replicaId - b.replicaId;
}

/** Is positive if the first of two logs of one shard is more up to date (Raft §5.4.1). */
export function compareLogs({ replica: a }: SurvivingReplica, { replica: b }: SurvivingReplica): number {
  return a.lastTerm - b.lastTerm || a.lastIndex - b.lastIndex;
}

function isLeaving({ shard, replicaId }: SurveyedReplica): boolean {
  const role = shard?.replicas.find((replica) => replica.replicaId === replicaId)?.role;
  return role === ReplicaRole.OUTGOING_VOTER;
}

export function printMembers({ replicas }: ShardRecord): string {
  return replicas
    .map(({ replicaId, role }) => `${replicaId}:${role}`)
    .sort()
    .join();
}
