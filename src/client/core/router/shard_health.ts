import { serviceIntervalMs, shardSilenceMs } from '../../limits.js';

/**
 * Tells which shards and stores do not respond. The windows of flow control, the calls with `onSilentShard` and
 * group commits all act on this verdict.
 *
 *     responsive ── two sweeps find it awaited ─▶ suspected ── shardSilenceMs + twice its latency ─▶ silent
 *         ▲                                           │                                                │
 *         └───────────────────────────────── any response of its leader ◀──────────────────────────────┘
 *
 * Time is counted in sweeps, which excludes a pause of this process, and the time in which nothing was awaited.
 */
export type Responsiveness = 'responsive' | 'suspected' | 'silent';

/** A silence is forgotten after this many sweeps in which no response was awaited. */
const idleSweepsMax = 50;

interface Silence {
  readonly sinceMs: number;
  sweeps: number;
  lastSweep: number;
  latencyMs: number;
}

export class ShardHealth {
  /** By shard id, the time at which each silent shard fell silent. */
  readonly silentSinceMs = new Map<number, number>();
  readonly #shards = new Map<number, Silence>();
  readonly #stores = new Map<number, Silence>();
  #sweep = 0;
  #sweptMs = 0;

  /** Must be called at intervals of serviceIntervalMs while there are requests, before their waits are recorded. */
  beginSweep(nowMs: number): void {
    this.#sweep++;
    this.#sweptMs = nowMs;
    const isOld = ({ lastSweep }: Silence): boolean => this.#sweep - lastSweep > idleSweepsMax;
    for (const [shardId, silence] of this.#shards) if (isOld(silence)) this.recordResponse(shardId, 0);
    for (const [storeId, silence] of this.#stores) if (isOld(silence)) this.#stores.delete(storeId);
  }

  /** Records that this sweep has found a request in flight. `latencyMs` is the usual one of the shard's store. */
  recordShardWait(shardId: number, latencyMs?: number): void {
    const silence = this.#count(this.#shards, shardId, latencyMs);
    if (judge(silence) === 'silent') this.silentSinceMs.set(shardId, silence.sinceMs);
    else this.silentSinceMs.delete(shardId);
  }

  recordStoreWait(storeId: number, latencyMs: number): void {
    this.#count(this.#stores, storeId, latencyMs);
  }

  recordResponse(shardId: number, storeId: number): void {
    if (this.#shards.delete(shardId)) this.silentSinceMs.delete(shardId);
    this.#stores.delete(storeId);
  }

  judgeShard(shardId: number): Responsiveness {
    return judge(this.#shards.get(shardId));
  }

  judgeStore(storeId: number): Responsiveness {
    return judge(this.#stores.get(storeId));
  }

  /** Returns the shards that are suspected or silent. */
  listDoubtful(): number[] {
    return [...this.#shards.keys()].filter((shardId) => this.judgeShard(shardId) !== 'responsive');
  }

  #count(silences: Map<number, Silence>, id: number, latencyMs: number | undefined): Silence {
    const silence = silences.get(id) ?? { sinceMs: this.#sweptMs, sweeps: 0, lastSweep: -1, latencyMs: 0 };
    silences.set(id, silence);
    if (silence.lastSweep !== this.#sweep) silence.sweeps++;
    silence.lastSweep = this.#sweep;
    silence.latencyMs = latencyMs ?? silence.latencyMs;
    return silence;
  }
}

function judge(silence: Silence | undefined): Responsiveness {
  if (silence === undefined || silence.sweeps < 2) return 'responsive';
  return silence.sweeps * serviceIntervalMs > shardSilenceMs + 2 * silence.latencyMs ? 'silent' : 'suspected';
}
