import type { Logger } from '../src/base/logger.js';
import type { Runtime } from '../src/base/runtime.js';
import { type Engine, isCorruptionError, type RangeSize } from '../src/storage/engine.js';
import { dataRange } from '../src/storage/keys.js';
import { partialSizeMin, sizeCountMsMax, sizeRefreshBusiestMax, sizeRefreshShardsMax } from './limits.js';
import type { Replicas } from './replicas/replicas.js';
import { getEpoch } from './shard/descriptor.js';
import type { ShardStateMachine } from './shard/shard_state_machine.js';

interface SizeRefresherOptions {
  readonly runtime: Pick<Runtime, 'nowMs'>;
  readonly logger: Logger;
  readonly engine: Pick<Engine, 'approximateSize'>;
  readonly replicas: Replicas;
  readonly measured: (shardId: number, size: RangeSize) => void;
}

/**
 * Estimates the sizes of the shards that this store leads, from which placement decides splits and merges.
 *
 * Each refresh first measures the shards that were split or merged, whose old size is no longer valid.
 * Next come those with the most new writes, so that a growing shard splits on time however many shards the
 * store has. The refresh then continues a round-robin pass over all shards.
 *
 * The busiest shards that the store only follows are measured too, but not reported. The engine corrects
 * and saves its estimates only when it is asked for one, and a new leader needs them to be right.
 *
 * An engine that has no saved sizes must count the rows of each shard once, which takes many estimates. They
 * are made one at a time and within a time budget, so that counting does not slow down the reads of clients.
 */
export class SizeRefresher {
  readonly #options: SizeRefresherOptions;
  /** The write count and the epoch version of each shard when it was last measured. */
  readonly #measuredAt = new WeakMap<ShardStateMachine, { readonly writes: number; readonly version: number }>();
  /** The shards that the current pass has not reached yet, with the next one last. */
  #pass: ShardStateMachine[] = [];
  /** The time that this refresh has spent on shards that are not fully counted. */
  #countingMs = 0;
  #isRunning = false;

  constructor(options: SizeRefresherOptions) {
    this.#options = options;
  }

  /** Measures the next shards, unless the previous call is still running. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#countingMs = 0;
    const led: ShardStateMachine[] = [];
    const followed: ShardStateMachine[] = [];
    for (const machine of this.#options.replicas.machines()) (this.#isLed(machine) ? led : followed).push(machine);
    const estimatesMax = Math.max(1, Math.floor(sizeRefreshShardsMax / Math.max(1, led.length)));
    const urgent = new Set([...led.filter((machine) => this.#isReshaped(machine)), ...this.#findBusiest(led)]);
    for (const machine of urgent) await this.#measure(machine, estimatesMax);
    if (this.#pass.length === 0) this.#pass = led.reverse();
    for (let left = sizeRefreshShardsMax; left > 0; left--) {
      const machine = this.#pass.pop();
      if (machine === undefined) break;
      if (!urgent.has(machine)) await this.#measure(machine, estimatesMax);
      if (this.#countingMs >= sizeCountMsMax) break;
    }
    for (const machine of this.#findBusiest(followed)) {
      if (this.#countingMs < sizeCountMsMax) await this.#measure(machine, 1);
    }
    this.#isRunning = false;
  }

  #isLed(machine: ShardStateMachine): boolean {
    return this.#options.replicas.group(machine.shardId)?.isLeader() === true;
  }

  #isReshaped(machine: ShardStateMachine): boolean {
    const version = this.#measuredAt.get(machine)?.version;
    return version !== undefined && version !== getEpoch(machine.shard).version;
  }

  #findBusiest(machines: readonly ShardStateMachine[]): ShardStateMachine[] {
    const newWrites = (machine: ShardStateMachine): number =>
      machine.writeCount - (this.#measuredAt.get(machine)?.writes ?? 0);
    return machines
      .filter((machine) => newWrites(machine) > 0)
      .sort((a, b) => newWrites(b) - newWrites(a))
      .slice(0, sizeRefreshBusiestMax);
  }

  /**
   * Measures a shard, and reports its size if this store leads it. A partial count would look like a small
   * shard, which placement would merge, so it is reported only if it is large.
   */
  async #measure(machine: ShardStateMachine, estimatesMax: number): Promise<void> {
    const { runtime, engine, logger, replicas, measured } = this.#options;
    const { shardId, replicaId, shard } = machine;
    if (replicas.machine(shardId) !== machine) return;
    const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
    this.#measuredAt.set(machine, { writes: machine.writeCount, version: getEpoch(shard).version });
    try {
      for (let left = estimatesMax; left > 0; left--) {
        const beganMs = runtime.nowMs();
        const size = await engine.approximateSize(start, end);
        if (!size.complete) this.#countingMs += runtime.nowMs() - beganMs;
        machine.measuredBytes = size.complete ? size.bytes : Infinity;
        if (size.complete || size.bytes >= partialSizeMin) {
          if (this.#isLed(machine) && machine.shard === shard) measured(shardId, size);
          return;
        }
        if (this.#countingMs >= sizeCountMsMax) return;
      }
    } catch (error) {
      logger.debug({ shardId, err: error }, 'cannot read the size of a shard');
      if (isCorruptionError(error)) replicas.reportCorruption(shardId, replicaId);
    }
  }
}
