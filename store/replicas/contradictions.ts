import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';
import { rowsIn } from '../snapshots/shard_snapshot.js';

const rowPrefix = 'contradicted/';
/** The character after the slash. */
const rows = { start: storeKey(rowPrefix), end: storeKey('contradicted0') };

/**
 * The local replicas that are quarantined because their history contradicts that of another replica. Such a
 * replica may have the only copy of acknowledged writes, so placement does not replace it by itself. If
 * placement has removed it from its group before it knew, the store keeps it for an administrator.
 *
 * A conflict with a committed entry is recorded in the engine. After a restart, a snapshot from the leader
 * could otherwise overwrite the replica before the conflict shows again. Any other contradiction does not say
 * which replica is wrong, and can stop several of them, so it lasts only until the store restarts.
 */
export class Contradictions {
  readonly #engine: Engine;
  /** Whether each contradiction is recorded in the engine, by replica id. */
  readonly #isDurable = new Map<number, boolean>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  async load(): Promise<void> {
    for await (const { key } of rowsIn(this.#engine, rows)) {
      this.#isDurable.set(Number(key.subarray(rows.start.length).toString()), true);
    }
  }

  has(replicaId: number): boolean {
    return this.#isDurable.has(replicaId);
  }

  /** Rejects only if the engine has failed. */
  async add(replicaId: number, isDurable: boolean): Promise<void> {
    if (this.#isDurable.get(replicaId) === true) return;
    this.#isDurable.set(replicaId, isDurable);
    if (!isDurable) return;
    const batch = this.#engine.newBatch();
    batch.put(storeKey(`${rowPrefix}${replicaId}`), Buffer.alloc(0));
    await Promise.all([this.#engine.write(batch), this.#engine.sync()]);
  }

  /** Forgets a destroyed replica. A row that a crash leaves is harmless, because ids are never reused. */
  async delete(replicaId: number): Promise<void> {
    if (!this.#isDurable.delete(replicaId)) return;
    const batch = this.#engine.newBatch();
    batch.delete(storeKey(`${rowPrefix}${replicaId}`));
    await this.#engine.write(batch);
  }
}
