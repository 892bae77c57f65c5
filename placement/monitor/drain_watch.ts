import { drainMeasureMs, drainSampleMs, drainWindowMs } from '../limits.js';
import type { ClusterView } from '../view/cluster_view.js';

/** What remains on a store that is being drained. Leaders are moved first, then replicas. */
export interface DrainLoad {
  readonly leaders: number;
  readonly replicas: number;
  /** Bytes of the replicas, as their leaders report them. */
  readonly bytes: number;
}

export interface DrainProgress {
  readonly left: DrainLoad;
  /** The recent drain rate, or null if it has not been measured for long enough. */
  readonly perSecond: DrainLoad | null;
  /** Milliseconds until the store is empty at that rate, or null if the rate is unknown or zero. */
  readonly remainingMs: number | null;
}

interface Sample {
  readonly atMs: number;
  readonly load: DrainLoad;
}

/**
 * Estimates the remaining time for stores that are being drained or are entering maintenance. The estimate is
 * the remaining load divided by the measured rate, which is more reliable than one based on limits or disk
 * speeds.
 */
export class DrainWatch {
  readonly #view: Pick<ClusterView, 'state' | 'leaders' | 'usage' | 'nowMs'>;
  readonly #samples = new Map<number, Sample[]>();

  constructor(view: Pick<ClusterView, 'state' | 'leaders' | 'usage' | 'nowMs'>) {
    this.#view = view;
  }

  tick(): void {
    const { state, nowMs } = this.#view;
    for (const store of state.stores.all()) {
      const { storeId } = store;
      if (store.state !== 'draining' && store.state !== 'maintenance') {
        this.#samples.delete(storeId);
        continue;
      }
      const samples = this.#samples.get(storeId) ?? [];
      if (samples.length === 0) this.#samples.set(storeId, samples);
      const last = samples.at(-1);
      if (last !== undefined && nowMs - last.atMs < drainSampleMs) continue;
      samples.push({ atMs: nowMs, load: this.#measureLoad(storeId) });
      while (samples.length > 2 && nowMs - (samples[0]?.atMs ?? nowMs) > drainWindowMs) samples.shift();
    }
  }

  /** Returns null if the store is neither draining, drained nor in maintenance. */
  progress(storeId: number): DrainProgress | null {
    const { state, nowMs } = this.#view;
    const storeState = state.stores.get(storeId)?.state;
    // A store that is down becomes a tombstone when its drain ends, and a caller may be waiting for that end.
    const isDrained = storeState === 'tombstone' && state.shards.idsOn(storeId).size === 0;
    if (storeState !== 'draining' && storeState !== 'maintenance' && !isDrained) return null;
    const left = this.#measureLoad(storeId);
    const toMove = storeState === 'maintenance' ? { ...left, replicas: 0, bytes: 0 } : left;
    const isDone = toMove.leaders === 0 && toMove.replicas === 0;
    const first = this.#samples.get(storeId)?.[0];
    if (first === undefined || nowMs - first.atMs < drainMeasureMs) {
      return { left, perSecond: null, remainingMs: isDone ? 0 : null };
    }
    const seconds = (nowMs - first.atMs) / 1_000;
    // A store under write load may grow while it is drained. Its byte rate then counts as zero.
    const rate = (metric: keyof DrainLoad): number => Math.max(0, (first.load[metric] - left[metric]) / seconds);
    const perSecond = { leaders: rate('leaders'), replicas: rate('replicas'), bytes: rate('bytes') };
    return { left, perSecond, remainingMs: isDone ? 0 : remainingMs(toMove, perSecond) };
  }

  #measureLoad(storeId: number): DrainLoad {
    const { state, leaders } = this.#view;
    const { bytes } = this.#view.usage.on(storeId);
    return { leaders: leaders.countOn(storeId), replicas: state.shards.idsOn(storeId).size, bytes };
  }
}

/** Returns the longest of the three estimates, because leaders are transferred while replicas are copied. */
function remainingMs(left: DrainLoad, perSecond: DrainLoad): number | null {
  let longest = 0;
  for (const metric of ['leaders', 'replicas', 'bytes'] as const) {
    if (left[metric] === 0) continue;
    if (perSecond[metric] === 0) return null;
    longest = Math.max(longest, (left[metric] * 1_000) / perSecond[metric]);
  }
  return Math.ceil(longest);
}
