import { KeepFences } from '../../src/gen/skerry/v1/placement.js';
import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';

const rowKey = storeKey('recovery_fences');

/**
 * The shards that a confirmed recovery displaces. This store accepts none of their snapshots, so a shard that lacks
 * its majority cannot gain it when a step deletes or renews what was in its way (INV-47).
 *
 * A fence is durable before the first step, and changes no replica. Placement lifts it when it is no longer needed
 * (placement/leader/fence_review.ts).
 */
export class RecoveryFences {
  readonly #engine: Engine;
  #shardIds: ReadonlySet<number> = new Set();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  get count(): number {
    return this.#shardIds.size;
  }

  has(shardId: number): boolean {
    return this.#shardIds.has(shardId);
  }

  async load(): Promise<void> {
    const [row = null] = await this.#engine.getMany([rowKey]);
    if (row !== null) this.#shardIds = new Set(KeepFences.decode(row).shardIds);
  }

  /** Resolves when the fences are durable. Rejects only if the engine has failed. */
  async add(shardIds: readonly number[]): Promise<void> {
    if (shardIds.length > 0) await this.#save([...this.#shardIds, ...shardIds]);
  }

  /** Lifts all other fences. */
  async keep(shardIds: readonly number[]): Promise<void> {
    const kept = new Set(shardIds.filter((shardId) => this.has(shardId)));
    if (kept.size < this.count) await this.#save([...kept]);
  }

  async #save(shardIds: readonly number[]): Promise<void> {
    this.#shardIds = new Set(shardIds);
    const batch = this.#engine.newBatch();
    if (this.count === 0) batch.delete(rowKey);
    else batch.put(rowKey, Buffer.from(KeepFences.encode({ shardIds: [...this.#shardIds] }).finish()));
    await Promise.all([this.#engine.write(batch), this.#engine.sync()]);
  }
}
