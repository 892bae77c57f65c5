import { addDelays, delayAtQuantile } from '../../src/base/delay_buckets.js';
import type { StoreLoad } from '../../src/gen/skerry/v1/placement.js';
import { loadSamplesMax, samplesPerColumn } from '../limits.js';
import type { ClusterView } from './cluster_view.js';
import { KeyColumns } from './key_columns.js';

/** The load of the whole cluster during one interval. */
export interface LoadSample {
  readonly atWallMs: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  /** Write latencies in milliseconds, or null if there were no writes. */
  readonly writeP50Ms: number | null;
  readonly writeP99Ms: number | null;
}

/** The load of the last few minutes. The history restarts with each placement leader. */
export class LoadHistory {
  readonly keys = new KeyColumns();
  /** Oldest first. */
  readonly samples: LoadSample[] = [];
  readonly #view: ClusterView;
  /** A latency histogram of the writes since the last sample. */
  #delays: number[] = [];
  #taken = 0;

  constructor(view: ClusterView) {
    this.#view = view;
  }

  /** Adds the write latencies from a store's report. */
  record(load: StoreLoad | undefined): void {
    if (load !== undefined) addDelays(this.#delays, load.writeBuckets);
  }

  /** Takes a sample. Call it once per interval. */
  sample(atWallMs: number): void {
    const view = this.#view;
    let readsPerS = 0;
    let writesPerS = 0;
    for (const { storeId } of view.state.stores.all()) {
      const load = view.isConnected(storeId) ? view.report(storeId)?.load : undefined;
      readsPerS += load?.readsPerS ?? 0;
      writesPerS += load?.writesPerS ?? 0;
    }
    const delays = this.#delays;
    this.#delays = [];
    const writes = { writeP50Ms: delayAtQuantile(delays, 0.5), writeP99Ms: delayAtQuantile(delays, 0.99) };
    this.samples.push({ atWallMs, readsPerS, writesPerS, ...writes });
    if (this.samples.length > loadSamplesMax) this.samples.shift();
    if (this.#taken++ % samplesPerColumn === 0) this.keys.add(view, atWallMs);
  }
}
