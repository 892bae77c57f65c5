import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { parentAdmits } from '../../src/model/shard_lifecycle.js';
import { staleQueriesMax } from '../limits.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { LocalRanges } from './held_ranges.js';
import type { LocalReplicaState } from './merges.js';
import { lookUpRecord, type RecordSource } from './shard_records.js';

/** The part of the store's replica set that new halves use. */
interface HalfReplicas {
  readonly ranges: LocalRanges;
  held(shardId: number): LocalReplicaState | undefined;
  readonly fail: (error: unknown) => void;
}

/**
 * Keeps the new half of a split from reaching a store before its parent, until it has committed an entry (rule 6
 * of shard_lifecycle.ts, INV-76). Its rows would keep out every snapshot of the parent from before the split, and
 * the store that has a later one may fail.
 *
 * The parent has the same stores as its half, so it has a majority too, and sends its snapshot. If the parent has
 * changed since the split, it may never come, and placement's record ends the wait.
 */
export class NewHalves {
  readonly #replicas: HalfReplicas;
  readonly #source: RecordSource;
  /** For each waiting replica, placement's latest record of the shard before it. */
  readonly #records = new WeakMap<ShardStateMachine, Shard>();
  readonly #querying = new Set<ShardStateMachine>();

  constructor(replicas: HalfReplicas, source: RecordSource) {
    this.#replicas = replicas;
    this.#source = source;
  }

  /** Whether a replica may install the snapshot of a shard that has committed nothing. Its sender retries. */
  admits(machine: ShardStateMachine, snapshot: Shard): boolean {
    // The first shards of a keyspace have no parent.
    if (getEpoch(snapshot).version <= 1) return true;
    const range = this.#replicas.ranges.adjoining(snapshot, 'left');
    const local = range === undefined ? undefined : this.#replicas.held(range.shardId)?.machine;
    if (parentAdmits(snapshot, local?.hasRows === true ? local.shard : undefined, this.#records.get(machine)))
      return true;
    if (!this.#querying.has(machine) && this.#querying.size < staleQueriesMax)
      this.#queryPlacement(machine, snapshot).catch(this.#replicas.fail);
    return false;
  }

  async #queryPlacement(machine: ShardStateMachine, { keyspaceId, startKey }: Shard): Promise<void> {
    this.#querying.add(machine);
    // Any descriptor that a replica has applied shows that its change was committed.
    const query = { shardId: 0, keyspaceId, startKey, isBefore: true, acceptsUnconfirmed: true };
    const { shard } = await lookUpRecord(this.#source, query);
    this.#querying.delete(machine);
    if (shard !== undefined) this.#records.set(machine, shard);
  }
}
