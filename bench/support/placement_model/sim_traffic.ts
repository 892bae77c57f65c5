import type { Prng } from '../../../src/base/prng.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { dataKey } from '../../../src/storage/keys.js';
import { ShardLoads } from '../../../store/placement/shard_loads.js';
import { findLoadSplitKey } from '../../../store/shard/load_split_key.js';

const keyBytes = 6;
const keyCount = 2 ** (8 * keyBytes);
/** The requests that a store has sampled of a busy shard, and the seconds that they span. */
const sampled = { count: 500, seconds: 2 };

/** The keys of the model are fractions from 0 to 1 of an ordered keyspace. */
export function toKey(fraction: number): Buffer {
  const key = Buffer.alloc(fraction === 0 ? 0 : keyBytes);
  if (fraction > 0) key.writeUIntBE(Math.floor(fraction * keyCount), 0, keyBytes);
  return key;
}

/** `open` is the result for the empty key, which is both the start and the end of the keyspace. */
export function fromKey(key: Uint8Array, open: 0 | 1): number {
  return key.length === 0 ? open : Buffer.from(key).readUIntBE(0, keyBytes) / keyCount;
}

/** Requests that are spread evenly over a range of keys. A width of 0 is a single key. */
export interface HotRange {
  readonly from: number;
  readonly width: number;
  readonly readsPerS?: number;
  readonly writesPerS?: number;
  /** How far the range moves per second since time 0, as ascending keys do. */
  readonly driftPerS?: number;
}

interface Load {
  readonly readsPerS: number;
  readonly writesPerS: number;
}

/** The requests to a simulated cluster. The stores' own code measures them and chooses the split keys. */
export class SimTraffic {
  range: HotRange | null = null;
  readonly #clock: { readonly nowMs: number };
  readonly #random: Prng;
  readonly #loads: ShardLoads;
  readonly #counters = new Map<number, { shardId: number; readCount: number; writeCount: number }>();

  constructor(clock: { readonly nowMs: number }, random: Prng) {
    this.#clock = clock;
    this.#random = random;
    this.#loads = new ShardLoads({ nowMs: () => clock.nowMs });
  }

  /** The requests that a shard really gets. */
  demand(shard: Shard): Load {
    const { width = 0, readsPerS = 0, writesPerS = 0 } = this.range ?? {};
    const [start, end] = this.#overlap(shard, 0);
    const isInside = start === end && end < fromKey(shard.endKey, 1);
    const share = width === 0 ? Number(isInside) : Math.max(0, end - start) / width;
    return { readsPerS: share * readsPerS, writesPerS: share * writesPerS };
  }

  /** Counts a second of requests. Returns the load if the shard's leader would report it, or else null. */
  measure(shard: Shard): Load | null {
    const { shardId } = shard;
    const { readsPerS, writesPerS } = this.demand(shard);
    if (readsPerS + writesPerS === 0 && !this.#counters.has(shardId)) return null;
    const counters = this.#counters.get(shardId) ?? { shardId, readCount: 0, writeCount: 0 };
    this.#counters.set(shardId, counters);
    counters.readCount += readsPerS;
    counters.writeCount += writesPerS;
    this.#loads.sample(counters, shard.epoch?.version);
    return this.#loads.hasChanged(shardId) ? this.#loads.report(shardId) : null;
  }

  /** Called when a shard has a new leader. Returns whether its load was being measured. */
  forget(shardId: number): boolean {
    this.#loads.forget(shardId);
    return this.#counters.delete(shardId);
  }

  findSplitKey(shard: Shard): Buffer | null {
    const samples = Array.from({ length: sampled.count }, (_, at) => {
      const [start, end] = this.#overlap(shard, sampled.seconds * (1 - at / sampled.count));
      const key = toKey(start + ((end - start) * this.#random.int(0, 999_999)) / 1_000_000);
      return end < start ? [] : dataKey(shard.keyspaceId, key).toString('latin1');
    });
    return findLoadSplitKey(shard, [samples.flat()]);
  }

  /** The part of the hot range that was in the shard some seconds ago. If none was, start exceeds end. */
  #overlap({ startKey, endKey }: Shard, agoS: number): [number, number] {
    const { from = 0, width = 0, driftPerS = 0 } = this.range ?? {};
    const start = from + driftPerS * (this.#clock.nowMs / 1_000 - agoS);
    return [Math.max(start, fromKey(startKey, 0)), Math.min(start + width, fromKey(endKey, 1))];
  }
}
