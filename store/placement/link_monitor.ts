import type { Runtime } from '../../src/base/runtime.js';
import type { FailedLink, LinkReport } from '../../src/gen/skerry/v1/placement.js';
import type { StreamTransport } from '../../src/net/transport/stream_transport.js';
import { healthyProbeChecks, linkCheckMs, linkReasonLengthMax, linkReasonsMax } from '../limits.js';

interface LinkMonitorOptions {
  readonly storeId: number;
  readonly runtime: Pick<Runtime, 'nowMs'>;
  readonly transport: Pick<StreamTransport, 'isConnected' | 'probe' | 'stats'>;
  /** Returns null until placement has listed the stores. */
  readonly otherStoreIds: () => readonly number[] | null;
}

interface Failure {
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  readonly reason: string;
  /** Whether the stores had a Raft connection when the last probe began. */
  readonly wasConnected: boolean;
}

/**
 * Finds the stores to which this store cannot open a connection. The Raft connections do not show that: only
 * the store with the lower id dials, and a firewall may spare established connections. Snapshots and clients
 * need new connections to every store, so the monitor probes all stores in turn, and suspect ones each time.
 */
export class LinkMonitor {
  readonly #options: LinkMonitorOptions;
  readonly #failures = new Map<number, Failure>();
  readonly #probing = new Set<number>();
  /** The stores that the last report showed as disconnected or failed, or null if it listed no stores. */
  #unusable: readonly number[] | null = null;
  #checks = 0;
  #checkedAtMs: number;
  #steadySinceMs: number;

  constructor(options: LinkMonitorOptions) {
    this.#options = options;
    this.#checkedAtMs = this.#steadySinceMs = options.runtime.nowMs();
  }

  /** Call it every linkCheckMs. */
  check(): void {
    const { storeId: ownId, transport, otherStoreIds } = this.#options;
    this.#noticeStall();
    const storeIds = otherStoreIds() ?? [];
    const listed = new Set(storeIds);
    for (const storeId of this.#failures.keys()) if (!listed.has(storeId)) this.#failures.delete(storeId);
    // Each store starts at another position, so that the probes of all stores do not hit the same one.
    const round = ++this.#checks / healthyProbeChecks;
    const inTurn = Number.isInteger(round) ? storeIds[(ownId + round) % storeIds.length] : undefined;
    for (const storeId of storeIds) {
      if (storeId === inTurn || this.#failures.has(storeId) || !transport.isConnected(storeId)) this.#probe(storeId);
    }
  }

  /**
   * Returns whether a link works that did not in the last report. Placement moves no replica over such a link, so
   * the first moves to a new store would otherwise wait for the next periodic probe and report.
   */
  checkImproved(): boolean {
    const { transport, otherStoreIds } = this.#options;
    for (const [storeId, { wasConnected }] of this.#failures) {
      if (!wasConnected && transport.isConnected(storeId)) this.#probe(storeId);
    }
    if (this.#unusable === null) return otherStoreIds() !== null;
    return this.#unusable.some((storeId) => transport.isConnected(storeId) && !this.#failures.has(storeId));
  }

  report(): LinkReport {
    const { runtime, transport, otherStoreIds } = this.#options;
    this.#noticeStall();
    const storeIds = otherStoreIds();
    const disconnectedStoreIds = (storeIds ?? []).filter((storeId) => !transport.isConnected(storeId));
    this.#unusable = storeIds === null ? null : [...disconnectedStoreIds, ...this.#failures.keys()];
    return {
      storesListed: storeIds !== null,
      disconnectedStoreIds,
      failed: [...this.#failures].map(([storeId, { firstAtMs, lastAtMs, reason }], at): FailedLink => ({
        storeId,
        failingMs: Math.round(lastAtMs - firstAtMs),
        reason: at < linkReasonsMax ? reason.slice(0, linkReasonLengthMax) : '',
      })),
      steadyMs: Math.round(runtime.nowMs() - this.#steadySinceMs),
    };
  }

  /** Probes from and to a process that did not run say nothing about the network. */
  #noticeStall(): void {
    const nowMs = this.#options.runtime.nowMs();
    if (nowMs - this.#checkedAtMs > 2 * linkCheckMs) {
      this.#steadySinceMs = nowMs;
      this.#failures.clear();
    }
    this.#checkedAtMs = nowMs;
  }

  #probe(storeId: number): void {
    if (this.#probing.has(storeId)) return;
    this.#probing.add(storeId);
    const wasConnected = this.#options.transport.isConnected(storeId);
    this.#options.transport.probe(storeId, (problem) => {
      this.#probing.delete(storeId);
      const reason = problem ?? this.#findHandshakeProblem(storeId);
      if (reason === null) {
        this.#failures.delete(storeId);
        return;
      }
      const lastAtMs = this.#options.runtime.nowMs();
      const firstAtMs = this.#failures.get(storeId)?.firstAtMs ?? lastAtMs;
      this.#failures.set(storeId, { firstAtMs, lastAtMs, reason, wasConnected });
    });
  }

  /** Explains why this store has no Raft connection to a store that it dials and whose port is open. */
  #findHandshakeProblem(storeId: number): string | null {
    const { storeId: ownId, transport } = this.#options;
    if (storeId < ownId || transport.isConnected(storeId)) return null;
    const rejection = transport.stats().find(({ hostId }) => hostId === storeId)?.rejection ?? null;
    return rejection === null ? 'the connection does not stay open' : `the handshake fails with ${rejection}`;
  }
}
