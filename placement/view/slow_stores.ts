import {
  healthyAfterMs,
  healthyAfterMsMax,
  recoveryThresholdScale,
  relapseFactor,
  relapseWithinMs,
  slowStoresShareMax,
} from '../limits.js';
import type { SlowMark } from '../state/slow_marks.js';
import { type Outlier, StoreDelays } from './store_delays.js';

interface Marked {
  readonly mark: SlowMark;
  /** When the store was last seen to be slow. */
  slowAtMs: number;
}

/**
 * Decides which stores are too slow to lead shards.
 *
 *   healthy ──an outlier (store_delays.ts)──▶ marked ──no outlier for the stable period──▶ healthy
 *
 * A marked store loses its leaders, and with them the load that exposed its fault. Unless its measurements
 * prove a recovery, it therefore waits longer. Each relapse lengthens the next wait as well.
 *
 * Only a minority is ever marked. If more stores are slow, they share a cause that transfers cannot fix, such
 * as network storage, and the few others would get all leaders.
 */
export class SlowStores {
  readonly delays = new StoreDelays();
  readonly #marked = new Map<number, Marked>();
  /** The last removed mark of each store. */
  readonly #released = new Map<number, { readonly relapses: number; readonly atMs: number }>();
  #judgedAtMs: number;

  /** `marks` are those of the previous placement leader. Their stable periods start again. */
  constructor(marks: readonly SlowMark[], nowMs: number) {
    for (const mark of marks) this.#marked.set(mark.storeId, { mark, slowAtMs: nowMs });
    this.#judgedAtMs = nowMs;
  }

  get(storeId: number): SlowMark | undefined {
    return this.#marked.get(storeId)?.mark;
  }

  list(): SlowMark[] {
    return [...this.#marked.values()].map(({ mark }) => mark);
  }

  /** Whether the store is marked only because its stable period has not ended. */
  isOnProbation(storeId: number): boolean {
    return (this.#marked.get(storeId)?.slowAtMs ?? Infinity) < this.#judgedAtMs;
  }

  forget(storeId: number): void {
    this.#marked.delete(storeId);
    this.#released.delete(storeId);
    this.delays.forget(storeId);
  }

  /** Updates the marks. `storeIds` are all stores of the cluster. Only connected ones are compared. */
  judge(storeIds: readonly number[], isConnected: (storeId: number) => boolean, nowMs: number): void {
    this.#judgedAtMs = nowMs;
    const compared = storeIds.filter(isConnected);
    const marksMax = storeIds.length < 2 ? 0 : Math.max(1, Math.floor(storeIds.length * slowStoresShareMax));
    if (this.#marked.size > 0) {
      const stillSlow = this.delays.findOutliers(compared, nowMs, recoveryThresholdScale);
      for (const [storeId, marked] of this.#marked) {
        if (stillSlow.has(storeId)) marked.slowAtMs = nowMs;
        const isStable = nowMs - marked.slowAtMs >= this.#stablePeriodMs(marked.mark, nowMs);
        if (isStable || !storeIds.includes(storeId)) this.#release(marked.mark, nowMs);
      }
      // The cluster may have shrunk.
      for (const mark of this.list().slice(marksMax)) this.#release(mark, nowMs);
    }
    const outliers = [...this.delays.findOutliers(compared, nowMs, 1)].filter(([id]) => !this.#marked.has(id));
    const excess = this.#marked.size + outliers.length - marksMax;
    if (excess > 0) {
      const replaceable = this.#findReplaceable(
        outliers.map(([, outlier]) => outlier),
        nowMs,
      );
      if (replaceable.length < excess) return;
      for (const mark of replaceable.slice(0, excess)) this.#release(mark, nowMs);
    }
    for (const [storeId, outlier] of outliers) {
      const last = this.#released.get(storeId);
      const relapses = last !== undefined && nowMs - last.atMs < relapseWithinMs ? last.relapses + 1 : 0;
      this.#marked.set(storeId, { mark: { storeId, ...outlier, relapses }, slowAtMs: nowMs });
    }
  }

  /**
   * A store that has looked healthy for a while gives way to one that is slow now. It does not if the cause
   * is the same, because the slowness may then have moved with the load, and would move back with it.
   */
  #findReplaceable(outliers: readonly Outlier[], nowMs: number): SlowMark[] {
    return [...this.#marked.values()]
      .filter(({ slowAtMs }) => nowMs - slowAtMs >= healthyAfterMs)
      .map(({ mark }) => mark)
      .filter((mark) => outliers.every(({ cause }) => cause !== mark.cause));
  }

  #stablePeriodMs({ storeId, cause, relapses }: SlowMark, nowMs: number): number {
    // A follower syncs and exchanges heartbeats as a leader does, but reads and computes much less.
    const isProven = (cause === 'disk' || cause === 'network') && this.delays.isMeasured(storeId, cause, nowMs);
    return Math.min(healthyAfterMsMax, healthyAfterMs * relapseFactor ** (relapses + (isProven ? 0 : 1)));
  }

  #release({ storeId, relapses }: SlowMark, nowMs: number): void {
    this.#marked.delete(storeId);
    this.#released.set(storeId, { relapses, atMs: nowMs });
  }
}
