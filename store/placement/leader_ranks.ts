import { countLeading } from '../../src/base/first_index.js';
import { decodeRankedSpans, type RankedSpans } from '../../src/model/ranked_spans.js';
import { type LeaderRanking, LeaderRankings } from '../../src/gen/skerry/v1/placement.js';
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
  readonly #byRange = new Map<number, RankedSpans & { readonly ranks: readonly Ranks[] }>();
  #row: Buffer = Buffer.alloc(0);

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** See StateMachineHooks.leaderRank(). A shard has the ranking of its first key. */
  rank(keyspaceId: number, storeId: number, startKey: Uint8Array): number {
    const ranks = this.#findRanks(keyspaceId, startKey);
    return ranks === undefined ? 0 : (ranks.byStore.get(storeId) ?? ranks.other);
  }

  #findRanks(keyspaceId: number, startKey: Uint8Array): Ranks | undefined {
    const spans = this.#byRange.get(keyspaceId);
    if (spans === undefined) return this.#byKeyspace.get(keyspaceId);
    const key = Buffer.from(startKey).toString('hex');
    return spans.ranks[spans.rankings[countLeading(spans.startKeys, (start) => start <= key) - 1] ?? 0];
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
    this.#byRange.clear();
    const { rankings, ranges } = LeaderRankings.decode(row);
    for (const ranking of rankings) {
      const ranks = toRanks(ranking);
      for (const keyspaceId of ranking.keyspaceIds) this.#byKeyspace.set(keyspaceId, ranks);
    }
    for (const range of ranges) {
      const spans = decodeRankedSpans(Buffer.from(range.spans));
      this.#byRange.set(range.keyspaceId, { ...spans, ranks: range.rankings.map(toRanks) });
    }
  }
}

function toRanks({ preferred, neverStoreIds }: LeaderRanking): Ranks {
  const byStore = new Map(preferred.flatMap(({ storeIds }, rank) => storeIds.map((id) => [id, rank] as const)));
  for (const storeId of neverStoreIds) byStore.set(storeId, Infinity);
  return { byStore, other: preferred.length };
}
