import { LeaderWork } from '../../placement/leader/leader_work.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { toKeySpan } from '../../placement/state/hex_spans.js';
import type { RecoveryRecord } from '../../placement/state/state_records.js';
import { Peer } from '../../src/consensus/host/replica/peer.js';
import { TurnWriter } from '../../src/consensus/host/turn/turn_writer.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import { initialPosition } from '../../src/model/initial_position.js';
import type { Ready } from '../../src/raft/ready.js';
import { Machine } from '../../src/testing/machines/machine.js';
import { type QuarantineKind, Quarantines } from '../../store/replicas/quarantines.js';
import { Replicas } from '../../store/replicas/replicas.js';
import { getEpoch, toConfState } from '../../store/shard/descriptor.js';
import { isAdministrative, type ReplicaProof } from '../../store/shard/replica_proof.js';
import { ShardStateMachine } from '../../store/shard/shard_state_machine.js';
import type { LifecycleOracle } from './lifecycle_oracle.js';
import { listenTo } from './replica_events.js';
import { SafetyError } from './verdict.js';

interface MembershipChange {
  readonly index: number;
  readonly shard: Shard;
}

/**
 * Checks that the proof is true whenever a store gives up a replica (INV-75). It ignores what the proof says
 * about its evidence, and uses what every replica has applied and synced, and what placement has committed.
 * It also checks that no restart ends a quarantine.
 */
export class ProofOracle {
  readonly #lifecycle: LifecycleOracle;
  readonly #changes = new Map<number, MembershipChange[]>();
  /** The highest commit index that any replica has known, by shard. */
  readonly #commits = new Map<number, number>();
  /** The highest commit index that a replica has had on its disk, by `shard/replica`. */
  readonly #durableCommits = new Map<string, number>();
  readonly #droppedKeyspaceIds = new Set<number>();
  readonly #discardedIds = new Set<number>();
  readonly #recoveries: RecoveryRecord[] = [];
  /** The durable quarantines of each disk, by replica id. A restored or cloned disk is another object. */
  readonly #quarantines = new WeakMap<object, Map<number, QuarantineKind>>();
  /** The shards that a target has begun to absorb. Its new descriptor follows within the same entry. */
  #absorbedIds: number[] = [];
  #violation: SafetyError | null = null;

  constructor(lifecycle: LifecycleOracle) {
    this.#lifecycle = lifecycle;
  }

  /** Returns the first violation so far, or null. */
  findViolation(): SafetyError | null {
    for (const shardId of this.#absorbedIds)
      if (!this.#lifecycle.wasMerged(shardId)) this.#fail(`shard ${shardId} was absorbed without a committed merge`);
    this.#absorbedIds = [];
    return this.#violation;
  }

  noteChange(index: number, shard: Shard): void {
    const changes = this.#changes.get(shard.shardId) ?? [];
    const isKnown = (one: MembershipChange): boolean => one.index === index && confVerOf(one) === confVerOf({ shard });
    if (!changes.some(isKnown)) this.#changes.set(shard.shardId, [...changes, { index, shard }]);
  }

  noteCommit(shardId: number, commit: number): void {
    raise(this.#commits, shardId, commit);
  }

  noteDurableCommit(shardId: number, replicaId: number, commit: number): void {
    this.noteCommit(shardId, commit);
    raise(this.#durableCommits, `${shardId}/${replicaId}`, commit);
  }

  noteCommand(command: PlacementCommand): void {
    if (command.kind === 'dropKeyspace' || command.kind === 'shrinkKeyspace' || command.kind === 'abandonKeyspace')
      this.#droppedKeyspaceIds.add(command.keyspaceId);
    if (command.kind !== 'recoverShards') return;
    this.#recoveries.push(...command.shards);
    for (const { replicaId } of command.shards.flatMap(({ range }) => range?.discards ?? []))
      this.noteDiscard(replicaId);
  }

  noteDiscard(replicaId: number): void {
    this.#discardedIds.add(replicaId);
  }

  quarantinesOn(disk: object): Map<number, QuarantineKind> {
    const quarantines = this.#quarantines.get(disk) ?? new Map<number, QuarantineKind>();
    this.#quarantines.set(disk, quarantines);
    return quarantines;
  }

  checkStart(replicas: Replicas, machine: ShardStateMachine): void {
    const { shardId, replicaId, applied } = machine;
    this.noteDurableCommit(shardId, replicaId, applied.index);
    if (replicas.machine(shardId) === machine && this.quarantinesOn(findDisk(replicas)).has(replicaId))
      this.#fail(`store ${replicas.storeId} restarts the quarantined replica ${replicaId} of shard ${shardId}`);
  }

  checkProof(replicas: Replicas, machine: ShardStateMachine, proof: ReplicaProof): void {
    const { shardId, replicaId } = machine;
    const isContradicted = this.quarantinesOn(findDisk(replicas)).get(replicaId) === 'contradicted';
    const flaw =
      isContradicted && !isAdministrative(proof) ? 'it is contradicted' : this.#findFlaw(replicas, machine, proof);
    if (flaw === null) return;
    const subject = `store ${replicas.storeId} gives up replica ${replicaId} of shard ${shardId}`;
    this.#fail(`${subject} with the false proof ${JSON.stringify(proof)}: ${flaw}`);
  }

  #findFlaw(replicas: Replicas, machine: ShardStateMachine, proof: ReplicaProof): string | null {
    const { shardId, replicaId, applied } = machine;
    switch (proof.kind) {
      case 'removed':
      case 'succeeded':
      case 'mergedAway':
      case 'covered':
        return this.#findNeed(machine);
      case 'absorbed':
        this.#absorbedIds.push(shardId);
        return machine.shard.merge?.into?.shardId === proof.intoShardId ? null : 'it has not prepared that merge';
      case 'snapshot':
        if (proof.index < applied.index) return `it has applied index ${applied.index}`;
        return proof.index <= (this.#commits.get(shardId) ?? 0) ? null : 'no replica has committed that index';
      case 'displaced': {
        const by = this.#lifecycle.findDescriptor(proof.byShardId);
        if (by === undefined || getEpoch(by).version <= getEpoch(machine.shard).version)
          return 'that shard is not later';
        return (this.#commits.get(by.shardId) ?? 0) > initialPosition.index ? null : 'that shard has committed nothing';
      }
      case 'initialized':
        return applied.index === 0 ? null : 'it is not empty';
      case 'unlisted':
        if (applied.index > 0) return 'it is not empty';
        // Without a vote, it has nothing to lose, and can be created again.
        return replicas.group(shardId)?.mayHaveVoted() === true && !this.#wasDropped(machine)
          ? this.#findNeed(machine)
          : null;
      case 'dropped':
        return this.#wasDropped(machine) ? null : 'its keyspace exists';
      case 'discarded':
        return this.#discardedIds.has(replicaId) ? null : 'no administrator has named it';
      case 'recovered':
        return this.#recoveries.some((record) => (record.range?.from ?? record).replicaId === replicaId)
          ? null
          : 'no recovery has chosen it';
    }
  }

  /** Returns why a replica's shard may still need its vote or its log, or null. */
  #findNeed({ shardId, replicaId, shard }: ShardStateMachine): string | null {
    if (this.#lifecycle.wasMerged(shardId) || this.#wasRecovered(shardId, shard)) return null;
    const changes = this.#changes.get(shardId) ?? [];
    const listed = changes.filter((one) => one.shard.replicas.some((r) => r.replicaId === replicaId));
    const without = changes.filter((one) => confVerOf(one) > Math.max(0, ...listed.map(confVerOf)));
    if (without.length === 0) return 'it is a member';
    const removalIndex = Math.min(...without.map(({ index }) => index));
    const isInformed = (id: number): boolean => (this.#durableCommits.get(`${shardId}/${id}`) ?? 0) >= removalIndex;
    const isDurable = without.some((change) => {
      const { voters } = toConfState(change.shard);
      return 2 * voters.filter(isInformed).length > voters.length;
    });
    return isDurable ? null : `no majority has the commit of its removal at index ${removalIndex} on disk`;
  }

  #wasDropped({ shardId, shard }: ShardStateMachine): boolean {
    return this.#droppedKeyspaceIds.has((this.#lifecycle.findDescriptor(shardId) ?? shard).keyspaceId);
  }

  /** Whether a recovery has replaced the group of a replica, or given some of its keys a later version. */
  #wasRecovered(shardId: number, own: Shard): boolean {
    const shard = own.replicas.length > 0 ? own : (this.#lifecycle.findDescriptor(shardId) ?? own);
    return this.#recoveries.some((record) => {
      if (record.range === undefined) return record.shardId === shardId && record.epoch.confVer > getEpoch(own).confVer;
      const { startKey, endKey } = toKeySpan(record.range);
      return (
        record.range.keyspaceId === shard.keyspaceId &&
        record.epoch.version > getEpoch(own).version &&
        rangesOverlap(startKey, endKey, shard.startKey, shard.endKey)
      );
    });
  }

  #fail(problem: string): void {
    this.#violation ??= new SafetyError(problem);
  }
}

function confVerOf({ shard }: Pick<MembershipChange, 'shard'>): number {
  return getEpoch(shard).confVer;
}

function raise<Key>(map: Map<Key, number>, key: Key, value: number): void {
  map.set(key, Math.max(map.get(key) ?? 0, value));
}

let oracle: ProofOracle | null = null;

export function observeProofs(next: ProofOracle | null): void {
  oracle = next;
}

/** The disk of each process, and of each of its tables of quarantines. */
const disks = new WeakMap<object, object>();

function findDisk({ time, quarantines }: Replicas): object {
  const disk = disks.get(time.runtime) ?? quarantines;
  disks.set(quarantines, disk);
  return disk;
}

listenTo(Machine.prototype, 'boot', ({ runtime, disk }) => {
  if (runtime !== null) disks.set(runtime, disk);
});
listenTo(Replicas.prototype, 'start', (replicas, [machine]) => oracle?.checkStart(replicas, machine));
listenTo(Replicas.prototype, 'giveUp', (replicas, [machine, proof]) => oracle?.checkProof(replicas, machine, proof));
listenTo(ShardStateMachine.prototype, 'applyConfChange', ({ shard, phase }, [index, , change]) => {
  if (change !== null && phase !== 'removed') oracle?.noteChange(index, shard);
});
listenTo(ClusterState.prototype, 'apply', (_state, [command]) => oracle?.noteCommand(command));
listenTo(LeaderWork.prototype, 'discardReplica', (_work, [, { replicaId }]) => oracle?.noteDiscard(replicaId));

listenTo(Quarantines.prototype, 'add', (quarantines, [replicaId, kind], durable) => {
  const onDisk = oracle?.quarantinesOn(disks.get(quarantines) ?? quarantines);
  // The store handles a failure of its engine.
  void Promise.allSettled([durable]).then(([{ status }]) => status === 'fulfilled' && onDisk?.set(replicaId, kind));
});
listenTo(Machine.prototype, 'boot', (machine) => {
  const ended = 'endQuarantine' in machine ? (machine.endQuarantine as readonly string[]) : [];
  for (const quarantineId of ended) oracle?.quarantinesOn(machine.disk).delete(Number.parseInt(quarantineId));
});

/** The commit index in the records that each Ready waits for. */
const writtenCommits = new WeakMap<Ready, number>();
listenTo(TurnWriter.prototype, 'add', (_writer, [peer, records, ready]) => {
  if (!(peer instanceof Peer && peer.stateMachine instanceof ShardStateMachine)) return;
  oracle?.noteCommit(peer.groupId, peer.core.commit);
  const commits = records.map((record) => ('hardState' in record ? (record.hardState?.commit ?? 0) : 0));
  if (commits.length > 0) writtenCommits.set(ready, Math.max(...commits));
});
listenTo(Peer.prototype, 'synced', ({ groupId, replicaId }, [ready]) => {
  const commit = writtenCommits.get(ready);
  if (commit !== undefined) oracle?.noteDurableCommit(groupId, replicaId, commit);
});
