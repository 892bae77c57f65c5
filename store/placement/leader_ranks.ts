import { LeaderRankings } from '../../src/gen/skerry/v1/placement.js';
import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';

const rowKey = storeKey('leader_rankings');

interface Ranks {
  readonly byStore: ReadonlyMap<number, number>;
  /** The rank of all other stores. */
  readonly other: number;
}

/**
 * The order in which each keyspace's policy wants the stores to lead, as placement last sent it. It is
 * persisted, because the elections that it guides often happen while placement is unavailable.
 */
export class LeaderRanks {
  readonly #engine: Engine;
  readonly #byKeyspace = new Map<number, Ranks>();
  #row: Buffer = Buffer.alloc(0);

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** See StateMachineHooks.leaderRank(). */
  rank(keyspaceId: number, storeId: number): number {
    const ranks = this.#byKeyspace.get(keyspaceId);
    return ranks === undefined ? 0 : (ranks.byStore.get(storeId) ?? ranks.other);
  }

  async load(): Promise<void> {
    const [row = null] = await this.#engine.getMany([rowKey]);
    if (row !== null) this.#adopt(Buffer.from(row));
  }

  /** Rejects only if the engine has failed. */
  async update(rankings: LeaderRankings): Promise<void> {
    const row = Buffer.from(LeaderRankings.encode(rankings).finish());
    if (row.equals(this.#row)) return;
    this.#adopt(row);
    const batch = this.#engine.newBatch();
    batch.put(rowKey, row);
    await Promise.all([this.#engine.write(batch), this.#engine.sync()]);
  }

  #adopt(row: Buffer): void {
    this.#row = row;
    this.#byKeyspace.clear();
    for (const { keyspaceIds, preferred, neverStoreIds } of LeaderRankings.decode(row).rankings) {
      const byStore = new Map(preferred.flatMap(({ storeIds }, rank) => storeIds.map((id) => [id, rank] as const)));
      for (const storeId of neverStoreIds) byStore.set(storeId, Infinity);
      for (const keyspaceId of keyspaceIds) this.#byKeyspace.set(keyspaceId, { byStore, other: preferred.length });
    }
  }
}
