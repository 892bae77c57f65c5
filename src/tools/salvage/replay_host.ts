import pLimit from 'p-limit';
import { RepairPreparation } from '../../../store/clock/repair_preparation.js';
import type { TimeSource } from '../../../store/clock/leader_clock.js';
import { TtlIndex } from '../../../store/expiry/ttl_index.js';
import { LocalRanges } from '../../../store/replicas/held_ranges.js';
import { type LocalReplicaState, Merges } from '../../../store/replicas/merges.js';
import type { ShardMigration } from '../../../store/shard/apply_rules.js';
import type { RepairHost, ShardHost, SplitChild } from '../../../store/shard/shard_host.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import type { Shard } from '../../gen/skerry/v1/meta.js';
import { initialClusterVersion } from '../../model/cluster_version.js';
import { initialPosition } from '../../model/initial_position.js';
import { silentLogger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import { toError } from '../../base/thrown.js';
import type { Engine } from '../../storage/engine.js';

export interface ReplayParts {
  readonly runtime: Runtime;
  readonly migration: ShardMigration;
}

const ignore = (): undefined => undefined;

/**
 * Stands in for the store as the host of the state machines of one stopped store. It keeps track of the
 * replicas that splits create and merges absorb. There are no peers, leaders or clients to notify.
 */
export class ReplayHost implements ShardHost<ShardStateMachine> {
  readonly storeId: number;
  readonly engine: Engine;
  readonly migration: ShardMigration;
  readonly ttlIndex = new TtlIndex();
  readonly loading = pLimit(1);
  /** It stays empty, because only snapshots need it. */
  readonly ranges = new LocalRanges();
  readonly merges = new Merges(this);
  readonly repairs: RepairHost<ShardStateMachine>;
  readonly time: TimeSource;
  readonly descriptorChanged = ignore;
  readonly leaderChanged = ignore;
  readonly leaderRanks = { rank: () => 0 };
  readonly locksChanged = ignore;
  readonly historyChanged = ignore;
  readonly takeChecksum = ignore;
  readonly group = ignore;
  readonly #machines = new Map<number, ShardStateMachine>();
  readonly #added: (machine: ShardStateMachine) => void;
  #preparation: Promise<Error | null> | null = null;

  /** `added` is called for the new shard of each split. */
  constructor(
    storeId: number,
    engine: Engine,
    { runtime, migration }: ReplayParts,
    added: (machine: ShardStateMachine) => void,
  ) {
    this.storeId = storeId;
    this.engine = engine;
    this.migration = migration;
    this.#added = added;
    // Only a leader reads the time.
    this.time = {
      runtime,
      clock: { isVerified: false, nowMs: () => 0 },
      clusterVersion: { current: initialClusterVersion },
    };
    let finish: (failure: Error | null) => void = ignore;
    const repairs = new RepairPreparation({
      engine,
      runtime,
      logger: silentLogger,
      indexExpiry: (batch, key, expiresAtMs) => this.ttlIndex.add(batch, key, expiresAtMs),
      retryBlocked: () => finish(null),
      onCorruption: () => finish(new Error('its rows are corrupt')),
      fatal: (error) => finish(toError(error)),
    });
    this.repairs = {
      isPrepared: (machine, timeMs) => {
        const isPrepared = repairs.isPrepared(machine, timeMs);
        if (!isPrepared) this.#preparation = new Promise((resolve) => (finish = resolve));
        return isPrepared;
      },
      takeRows: (machine) => repairs.takeRows(machine),
    };
  }

  /** Waits for the preparation of a time repair. Returns false if none is running. */
  async awaitPreparation(): Promise<boolean> {
    const preparation = this.#preparation;
    this.#preparation = null;
    const failure = await preparation;
    if (failure !== null) throw failure;
    return preparation !== null;
  }

  add(machine: ShardStateMachine): void {
    this.#machines.set(machine.shardId, machine);
  }

  machine(shardId: number): ShardStateMachine | undefined {
    return this.#machines.get(shardId);
  }

  held(shardId: number): LocalReplicaState | undefined {
    const machine = this.machine(shardId);
    return machine && { kind: 'running', replicaId: machine.replicaId, machine };
  }

  /** The replay changes only a copy, so it needs no proof. */
  giveUp(machine: ShardStateMachine): void {
    this.#machines.delete(machine.shardId);
  }

  forget(): Promise<void> {
    return Promise.resolve();
  }

  /** Only a failed sync is reported here, and the engine then rejects every later call as well. */
  readonly fail = ignore;

  reserveChild({ shardId }: Shard): boolean {
    return !this.#machines.has(shardId);
  }

  splitDone(child: SplitChild): void {
    const machine = new ShardStateMachine(this, { ...child, phase: 'normal', applied: initialPosition });
    this.add(machine);
    this.#added(machine);
  }
}
