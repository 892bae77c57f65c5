import type { Runtime } from '../../src/base/runtime.js';
import type { ClockExchange } from '../../src/consensus/host/host.js';
import type { PeerRoundTrips } from '../../src/gen/skerry/v1/activity.js';
import type { ClockSample } from '../../src/gen/skerry/v1/raft.js';
import { lateRoundTripMs, peersReportedMax } from './limits.js';

/** The round trips to one store in the current interval. */
interface Link {
  count: number;
  lateCount: number;
  sumMs: number;
  minMs: number;
  /** The shortest round trip of the previous interval. */
  readonly previousMinMs: number;
}

/**
 * Measures the round trips to the other stores. It observes the clock samples in their heartbeats, which echo
 * the time of this store's last sample, so it sends nothing of its own.
 *
 * TCP hides a lost packet, and only delays the stream until the retransmission. Loss therefore shows as round
 * trips that take much longer than the shortest recent one, whereas distance makes all of them equally long.
 */
export class RoundTrips implements ClockExchange {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #clock: ClockExchange;
  #links = new Map<number, Link>();
  #previousLinks = new Map<number, Link>();
  /** The last sample that this store sent, and when. Echoes are on the time scale of its `sentMs`. */
  #sent: ClockSample | null = null;
  #sentAtMs = 0;

  constructor(runtime: Pick<Runtime, 'nowMs'>, clock: ClockExchange) {
    this.#runtime = runtime;
    this.#clock = clock;
  }

  sample(toStoreId: number): ClockSample {
    this.#sentAtMs = this.#runtime.nowMs();
    return (this.#sent = this.#clock.sample(toStoreId));
  }

  receive(storeId: number, sample: ClockSample | undefined): void {
    this.#clock.receive(storeId, sample);
    const sent = this.#sent;
    if (sample === undefined || sample.echoMs === 0 || sample.echoGeneration !== sent?.generation) return;
    this.#record(storeId, sent.sentMs + (this.#runtime.nowMs() - this.#sentAtMs) - sample.echoMs);
  }

  /** Ends the interval and returns its round trips. */
  take(): PeerRoundTrips[] {
    this.#previousLinks = this.#links;
    this.#links = new Map();
    return [...this.#previousLinks]
      .sort(([a], [b]) => a - b)
      .slice(0, peersReportedMax)
      .map(([storeId, { count, lateCount, sumMs }]) => ({
        storeId,
        count,
        lateCount,
        // Samples are rounded to milliseconds, so a short round trip may appear negative.
        meanUs: Math.max(0, Math.round((sumMs * 1_000) / count)),
      }));
  }

  #record(storeId: number, roundTripMs: number): void {
    let link = this.#links.get(storeId);
    if (link === undefined) {
      const previousMinMs = this.#previousLinks.get(storeId)?.minMs ?? Infinity;
      link = { count: 0, lateCount: 0, sumMs: 0, minMs: Infinity, previousMinMs };
      this.#links.set(storeId, link);
    }
    link.count++;
    link.sumMs += roundTripMs;
    link.minMs = Math.min(link.minMs, roundTripMs);
    // A retransmission costs at least one more round trip.
    const shortestMs = Math.min(link.minMs, link.previousMinMs);
    if (roundTripMs - shortestMs > Math.max(lateRoundTripMs, shortestMs)) link.lateCount++;
  }
}
