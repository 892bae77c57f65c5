import pLimit from 'p-limit';
import { ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { isVoteRequest, type Message } from '../../src/raft/message.js';
import { replicaKey } from '../../src/storage/keys.js';
import { destroyedTooEarlyMs, startingGroupsMax } from '../limits.js';
import type { ReplicaProof } from '../shard/replica_proof.js';
import { encodeReplicaRecord } from '../shard/replica_records.js';
import type { ShardHost } from '../shard/shard_host.js';
import { ShardState } from '../shard/shard_state.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { PresentEntry, ReplicaEntries, ReplicaEntry, ReplicaIds } from './replica_entries.js';
import type { Tombstones } from './tombstones.js';

/** The part of the store's replica set that arrivals use. */
interface ArrivalReplicas extends ShardHost<ShardStateMachine> {
  readonly tombstones: Tombstones;
  start(machine: ShardStateMachine): Promise<void>;
  destroy(replicas: readonly ReplicaIds[], proof: ReplicaProof): Promise<boolean>;
  readonly fail: (error: unknown) => void;
}

type ArrivalOptions = Pick<StoreParts, 'runtime' | 'logger'>;

interface Arrival {
  readonly machine: ShardStateMachine;
  readonly fromHost: number;
  /**
   * The entry that was created for the new replica. If the shard now has another entry, the creation is
   * obsolete.
   */
  readonly entry: ReplicaEntry;
}

/** Handles the messages for replicas that do not run on this store (rule 4 of shard_lifecycle.ts, INV-43). */
export class Arrivals {
  readonly #replicas: ArrivalReplicas;
  readonly #entries: ReplicaEntries;
  readonly #options: ArrivalOptions;
  /** Destroyed replicas to which a leader still sends messages, with the time of the last one. */
  readonly #addressed = new Map<number, { readonly replicaId: number; readonly atMs: number }>();
  /** Replicas that are being created for their group's first message, until their records are synced. */
  #arrivals: Arrival[] = [];

  constructor(replicas: ArrivalReplicas, entries: ReplicaEntries, options: ArrivalOptions) {
    this.#replicas = replicas;
    this.#entries = entries;
    this.#options = options;
  }

  /**
   * Creates an uninitialized replica when a leader or a candidate sends a message to an unknown shard. The
   * replica starts once its record is synced.
   */
  unknownGroup(fromHost: number, groupId: number, message: Message): void {
    const existing = this.#entries.get(groupId);
    if (message.to === 0 || (existing?.replicaId ?? 0) > message.to) return;
    if (existing?.replicaId === message.to) {
      // A candidate may have an old configuration, so only a leader shows that the replica is a member.
      if (existing.kind === 'tombstone' && !isVoteRequest(message)) {
        this.#addressed.set(groupId, { replicaId: existing.replicaId, atMs: this.#options.runtime.nowMs() });
      }
      return;
    }
    if (existing !== undefined && existing.kind !== 'tombstone') {
      // A store has at most one replica per shard. A higher replica id means that ours was removed (INV-43).
      const proof = { kind: 'succeeded', byReplicaId: message.to } as const;
      void this.#replicas
        .destroy([{ shardId: groupId, replicaId: existing.replicaId }], proof)
        .catch(this.#replicas.fail);
      return;
    }
    if (!this.#replicas.tombstones.admit(groupId, message.to)) return;
    const entry: PresentEntry = { kind: 'arriving', replicaId: message.to };
    this.#entries.set(groupId, entry);
    const shard = Shard.fromPartial({ shardId: groupId });
    const spec = { replicaId: message.to, shard, applied: { index: 0, term: 0 }, state: new ShardState() };
    const machine = new ShardStateMachine(this.#replicas, { ...spec, phase: 'uninitialized' });
    if (this.#arrivals.length === 0)
      this.#options.runtime.nextTurn(() => void this.#admit().catch(this.#replicas.fail));
    this.#arrivals.push({ machine, fromHost, entry });
  }

  /** Creates all replicas that were requested in one event-loop iteration, with one batch and one sync. */
  async #admit(): Promise<void> {
    const arrivals = this.#arrivals;
    this.#arrivals = [];
    if (arrivals.length === 0) return;
    const batch = this.#replicas.engine.newBatch();
    for (const { machine, fromHost } of arrivals) {
      const { shardId, replicaId, shard } = machine;
      this.#options.logger.info({ shardId, replicaId, fromHost }, 'creating a replica at the request of another store');
      batch.put(replicaKey(shardId), encodeReplicaRecord({ replicaId, state: ReplicaState.UNINITIALIZED, shard }));
    }
    await this.#replicas.engine.write(batch);
    await this.#replicas.engine.sync();
    // Elections may wait for these replicas, so their logs share a sync too.
    await pLimit(startingGroupsMax).map(arrivals, async ({ machine, entry }) => {
      // If the entry has changed, a split has created the replica meanwhile, and its record overwrote this
      // one.
      if (this.#entries.get(machine.shardId) === entry) await this.#replicas.start(machine);
    });
  }

  /** Destroyed replicas to which a leader still sends messages. Placement must replace them. */
  *destroyedTooEarly(): IterableIterator<ReplicaIds> {
    const since = this.#options.runtime.nowMs() - destroyedTooEarlyMs;
    // A report has limited room, and a replica that was replaced gets no more messages.
    for (const [shardId, { replicaId, atMs }] of [...this.#addressed].sort(([, a], [, b]) => b.atMs - a.atMs)) {
      if (atMs >= since && !this.#entries.present.has(shardId)) yield { shardId, replicaId };
      else this.#addressed.delete(shardId);
    }
  }

  /** Abandons the creation of a shard's replica, because the caller writes another record. */
  cancel(shardId: number): void {
    this.#arrivals = this.#arrivals.filter((arrival) => arrival.machine.shardId !== shardId);
  }
}
