import type { Accelerator } from '../accelerator/accelerator.js';
import type { RangeScan } from '../engine.js';
import { rowBounds } from '../keys.js';
import { scanReadAhead as limits } from '../limits.js';
import type { StorageClock } from './storage_clock.js';

/**
 * Has the accelerator fetch the blobs of a scan's pages from the disk in long runs (blob_read_ahead.h), while
 * the scan reads them one by one. It does so only for a while after a slow page, so that scans of small or
 * cached values pay nothing.
 */
export class ScanReadAhead {
  readonly #accelerator: Pick<Accelerator, 'readBlobsAhead'> | undefined;
  readonly #clock: StorageClock;
  #activeUntilMs = -Infinity;

  constructor(accelerator: Pick<Accelerator, 'readBlobsAhead'> | undefined, clock: StorageClock) {
    this.#accelerator = accelerator;
    this.#clock = clock;
  }

  /** Returns a function that must be called when the page is complete. */
  beginPage({ start, end, reverse, limit, maxBytes }: RangeScan): () => void {
    const beganMs = this.#clock.nowMs();
    if (beganMs < this.#activeUntilMs && limit >= limits.rowsMin) {
      const pages = limit >= limits.longPageRowsMin ? limits.pages : 1;
      const bounds = rowBounds(start, end);
      this.#accelerator?.readBlobsAhead({ ...bounds, reverse, limit: pages * limit, maxBytes: pages * maxBytes });
    }
    return () => {
      const nowMs = this.#clock.nowMs();
      if (nowMs - beganMs >= limits.slowPageMs) this.#activeUntilMs = nowMs + limits.activeMs;
    };
  }
}
