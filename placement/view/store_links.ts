import { appendTo } from '../../src/base/maps.js';
import type { LinkReport } from '../../src/gen/skerry/v1/placement.js';
import { connectedLinkFailureMs, linkFailureMs, linkNoticeMs } from '../limits.js';

/** A store cannot open a connection to another one, although both are running. */
export interface BrokenLink {
  readonly fromStoreId: number;
  readonly toStoreId: number;
  /** The error of the last attempt, or an empty string if it was not reported. */
  readonly reason: string;
}

/** The last link report of a store that placement hears from, and when it arrived. */
export interface LinkObservation {
  readonly links: LinkReport;
  readonly atMs: number;
}

/**
 * What the stores' reports say about the network between them at one point in time. A store of an earlier
 * release sends no such report, so nothing is claimed about it.
 */
export class StoreLinks {
  /** The broken links by the store at which they end. */
  readonly broken = new Map<number, BrokenLink[]>();
  readonly #observations: ReadonlyMap<number, LinkObservation>;
  readonly #unreachable: ReadonlySet<number>;
  /** When the first of the broken links to each store began to fail. */
  readonly #brokenSinceMs = new Map<number, number>();

  /** `liveStores` also counts the stores that send no link report. */
  constructor(observations: ReadonlyMap<number, LinkObservation>, liveStores: number) {
    this.#observations = observations;
    const failures = new Map<number, number>();
    for (const [fromStoreId, from] of observations) {
      for (const { storeId: toStoreId, failingMs, reason } of from.links.failed) {
        const to = observations.get(toStoreId);
        if (to === undefined) continue;
        // Only the time counts in which the target is known to have run. Otherwise a restart or a pause
        // would look like a network fault.
        const sinceMs = Math.max(from.atMs - failingMs, to.atMs - to.links.steadyMs);
        const brokenMs = Math.min(from.atMs, to.atMs) - sinceMs;
        if (brokenMs < linkFailureMs) continue;
        if (brokenMs >= connectedLinkFailureMs || !isConnectedTo(from.links, toStoreId))
          failures.set(toStoreId, (failures.get(toStoreId) ?? 0) + 1);
        this.#brokenSinceMs.set(toStoreId, Math.min(sinceMs, this.#brokenSinceMs.get(toStoreId) ?? Infinity));
        appendTo(this.broken, toStoreId, { fromStoreId, toStoreId, reason });
      }
    }
    const unreachable = [...failures].filter(([, count]) => 2 * count > liveStores - 1).map(([storeId]) => storeId);
    // In a partition without a majority, no store is a better choice, and each side must still move leaders.
    this.#unreachable = new Set(unreachable.length < liveStores ? unreachable : []);
  }

  /** Whether most of the other stores cannot connect to this one, and some store is better off. */
  isUnreachable(storeId: number): boolean {
    return this.#unreachable.has(storeId);
  }

  /** The earliest time at which the store may have become unreachable, or null if it is not unreachable. */
  unreachableSinceMs(storeId: number): number | null {
    const sinceMs = this.#brokenSinceMs.get(storeId);
    return sinceMs !== undefined && this.isUnreachable(storeId) ? sinceMs - linkNoticeMs : null;
  }

  /** Whether one store is not known to be unable to send a replica to the other, even for a moment. */
  maySend(fromStoreId: number, toStoreId: number): boolean {
    const [from, to] = [this.#observations.get(fromStoreId)?.links, this.#observations.get(toStoreId)?.links];
    if (fromStoreId === toStoreId || from === undefined || to === undefined) return true;
    return isConnectedTo(to, fromStoreId) && !from.failed.some(({ storeId }) => storeId === toStoreId);
  }

  /** Whether another store has been connected to this one well after `sinceMs`, which proves that it runs. */
  isSeenAfter(storeId: number, sinceMs: number): boolean {
    return [...this.#observations].some(
      ([id, { links, atMs }]) => id !== storeId && atMs - sinceMs > linkFailureMs && isConnectedTo(links, storeId),
    );
  }
}

function isConnectedTo({ storesListed, disconnectedStoreIds }: LinkReport, storeId: number): boolean {
  return storesListed && !disconnectedStoreIds.includes(storeId);
}
