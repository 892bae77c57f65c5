import { markReached } from '../../src/base/coverage_marks.js';
import type { Group, GroupSpec } from '../../src/consensus/host/host.js';
import type { MultiRaft } from '../../src/consensus/host/multiraft.js';
import { RaftLogError } from '../../src/consensus/log/log_error.js';
import { ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { displacedAdmits, snapshotDisplaces } from '../../src/model/shard_lifecycle.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { decodeEntryPayload } from '../../src/net/wire/entry_codec.js';
import { EntryType, type LogEntry } from '../../src/raft/message.js';
import { isCorruptionError } from '../../src/storage/engine.js';
import { replicaKey, sessionRange } from '../../src/storage/keys.js';
import { staleReplicaMs } from '../limits.js';
import { getEpoch } from '../shard/descriptor.js';
import { decodeAdmin } from '../shard/own_proposals.js';
import { encodeReplicaRecord } from '../shard/replica_records.js';
import type { ShardHost } from '../shard/shard_host.js';
import { ShardState } from '../shard/shard_state.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import { giveUpRows } from '../snapshots/install_snapshot.js';
import type { StoreParts } from '../store_parts.js';
import { readTail } from './tail_changes.js';
import { TailWrites } from './tail_writes.js';

/** The part of the store's replica set that displacements use. */
interface DisplacementReplicas extends ShardHost<ShardStateMachine> {
  machine(shardId: number): ShardStateMachine | undefined;
  group(shardId: number): Group | undefined;
  isLeaderless(shardId: number, forMs: number): boolean;
  reserve(shard: Shard, replicaId: number): void;
  stopCorrupt(shardId: number, replicaId: number): void;
  start(machine: ShardStateMachine, extra: Pick<GroupSpec, 'bootstrap'>): Promise<void>;
  readonly fail: (error: unknown) => void;
}

interface DisplacementOptions extends Pick<StoreParts, 'raftLog' | 'logger' | 'runtime'> {
  readonly multi: Pick<MultiRaft, 'stopGroup'>;
}

/**
 * Lets the new half of a split use a store that has missed the split, even if the parent cannot catch up there
 * (rule 6 of shard_lifecycle.ts, INV-76). A store has each key once, so the outdated replica must give up its rows:
 *
 *   normal ──a voter's snapshot overlaps it, and it has long had no leader──▶ displaced ──snapshot──▶ normal
 *
 * It gives up all rows, because an entry before the split can depend on keys of both halves. They become a
 * remnant, which also gets the writes that the replica has only logged (tail_writes.ts). A recovery can restart from
 * it the keys that the snapshot does not overwrite. The replica keeps its descriptor, its log and its vote, so its
 * group loses no acknowledged entry (src/raft/roles/lost_state.ts).
 *
 * One engine batch makes the change. The snapshot is rejected meanwhile, and installed like any other when its
 * sender retries, so no staged file waits for anything.
 */
export class Displacements {
  readonly #replicas: DisplacementReplicas;
  readonly #options: DisplacementOptions;
  /** The descriptors of the displaced replicas, by shard id. */
  readonly #displaced = new Map<number, Shard>();
  /** The shards whose logs are being examined. */
  readonly #examining = new Set<number>();

  constructor(replicas: DisplacementReplicas, options: DisplacementOptions) {
    this.#replicas = replicas;
    this.#options = options;
  }

  get count(): number {
    return this.#displaced.size;
  }

  /** Must be called for all displaced replicas before any replica starts, because they restrict the others. */
  add(shard: Shard): void {
    this.#displaced.set(shard.shardId, shard);
  }

  /** Starts the peer of a replica whose record says that it is displaced. */
  start({ replicaId, shard, applied }: Pick<ShardStateMachine, 'replicaId' | 'shard' | 'applied'>): Promise<void> {
    const spec = { replicaId, shard, applied, phase: 'displaced', state: new ShardState() } as const;
    // A new half can be displaced before its log is durable.
    const extra = applied.index === initialPosition.index ? { bootstrap: initialPosition } : {};
    return this.#replicas.start(new ShardStateMachine(this.#replicas, spec), extra);
  }

  /** Called when a shard's replica has a range again, or is gone. */
  end(shardId: number): void {
    this.#displaced.delete(shardId);
  }

  hasAnyOf(keyspaceId: number): boolean {
    return [...this.#displaced.values()].some((shard) => shard.keyspaceId === keyspaceId);
  }

  /** Returns the displaced shards that keep a snapshot out of the keys that they had. */
  findSnapshotBlockers(snapshot: Shard, hasCommitted: boolean): number[] {
    const { shardId, keyspaceId, startKey, endKey } = snapshot;
    return [...this.#displaced.values()]
      .filter((one) => one.shardId !== shardId && one.keyspaceId === keyspaceId)
      .filter((one) => rangesOverlap(one.startKey, one.endKey, startKey, endKey))
      .filter((one) => !displacedAdmits(one, snapshot, hasCommitted))
      .map((one) => one.shardId);
  }

  /** Begins to displace the replicas that block a snapshot, as far as the rule allows it. */
  makeRoom(snapshot: Shard, hasCommitted: boolean, blockerIds: readonly number[]): void {
    const replicas = this.#replicas;
    // No majority needs a learner.
    if ((replicaOn(snapshot, replicas.storeId)?.role ?? ReplicaRole.LEARNER) === ReplicaRole.LEARNER) return;
    for (const shardId of blockerIds) {
      const machine = replicas.machine(shardId);
      if (machine === undefined || this.#examining.has(shardId) || !this.#isStuck(machine)) continue;
      this.#examining.add(shardId);
      this.#examine(machine, snapshot, hasCommitted)
        .finally(() => this.#examining.delete(shardId))
        .catch(replicas.fail);
    }
  }

  /** A replica that catches up by itself needs no snapshot, and one with unapplied entries could not campaign. */
  #isStuck(machine: ShardStateMachine): boolean {
    const replicas = this.#replicas;
    const { shardId, phase, applied } = machine;
    if (replicas.machine(shardId) !== machine || phase !== 'normal') return false;
    return replicas.isLeaderless(shardId, staleReplicaMs) && replicas.group(shardId)?.status().commit === applied.index;
  }

  async #examine(machine: ShardStateMachine, snapshot: Shard, hasCommitted: boolean): Promise<void> {
    const tail = await this.#prepareTail(machine, snapshot, hasCommitted).catch((error: unknown) => {
      if (!this.#isStuck(machine)) return null;
      if (!isCorruptionError(error) && !(error instanceof RaftLogError && error.code === 'entryDamaged')) throw error;
      this.#replicas.stopCorrupt(machine.shardId, machine.replicaId);
      return null;
    });
    // Only a leader changes the log, and a replica that has heard from one meanwhile is no longer stuck.
    if (tail !== null && this.#isStuck(machine)) await this.#displace(machine, tail, snapshot);
  }

  /** Returns null unless the rule allows the displacement. */
  async #prepareTail(machine: ShardStateMachine, snapshot: Shard, hasCommitted: boolean): Promise<TailWrites | null> {
    const { shardId, applied } = machine;
    const log = this.#options.raftLog.group(shardId);
    const entries = log === undefined ? null : await readTail(log, applied.index);
    if (entries === null) return null;
    // A merge is committed only after every replica of its source has PrepareMerge in its log.
    const mayBeSource = machine.isMerging || entries.some(preparesMerge);
    if (!snapshotDisplaces(snapshot, hasCommitted, machine.shard, mayBeSource)) return null;
    const { engine, ttlIndex } = this.#replicas;
    const tail = await TailWrites.prepare({ engine, ttlIndex, runtime: this.#options.runtime }, machine, entries);
    // A recovery can make a replica without a leader apply its log.
    return machine.applied.index === applied.index ? tail : null;
  }

  async #displace(machine: ShardStateMachine, tail: TailWrites, by: Shard): Promise<void> {
    const replicas = this.#replicas;
    const { engine } = replicas;
    const { shardId, replicaId, shard, applied } = machine;
    markReached('replica-displaced');
    const fields = { shardId, replicaId, byShardId: by.shardId };
    this.#options.logger.warn(
      fields,
      'a replica without a leader gives up its rows for a shard that was split from it',
    );
    replicas.giveUp(machine, { kind: 'displaced', byShardId: by.shardId, version: getEpoch(by).version });
    const stopped = this.#options.multi.stopGroup(shardId);
    replicas.reserve(shard, replicaId);
    this.add(shard);
    const batch = engine.newBatch();
    for (const part of tail.apply(batch)) giveUpRows(replicas, batch, part);
    const sessions = sessionRange(shardId);
    batch.deleteRange(sessions.start, sessions.end);
    const position = { appliedIndex: applied.index, appliedTerm: applied.term };
    batch.put(
      replicaKey(shardId),
      encodeReplicaRecord({ replicaId, state: ReplicaState.DISPLACED, shard, ...position }),
    );
    await Promise.all([engine.write(batch), engine.sync(), stopped]);
    await this.start(machine);
  }
}

export function preparesMerge({ type, data }: LogEntry): boolean {
  if (type !== EntryType.EntryNormal) return false;
  return decodeEntryPayload(data).some(
    ({ kind, bytes }) => kind === 'admin' && decodeAdmin(bytes).$case === 'prepareMerge',
  );
}
