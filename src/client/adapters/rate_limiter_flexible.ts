import limiters, { type RateLimiterStoreAbstract } from 'rate-limiter-flexible';
import { codecs, type Kv } from '../index.js';
import { toExpiry } from './plain_write.js';

/** The base class of all the package's stores. The package declares its type but does not export it. */
const StoreLimiter = Object.getPrototypeOf(limiters.RateLimiterRedis) as typeof RateLimiterStoreAbstract;

/** How long the counter of a replaced window is kept for calls that are still in flight. */
const lateCallsMs = 60_000;

type Options = Omit<ConstructorParameters<typeof RateLimiterStoreAbstract>[0], 'storeClient'>;

export interface RateLimiterSkerryOptions extends Options {
  readonly storeClient: Kv;
}

interface Window {
  /** The points with which the window started. */
  readonly points: number;
  readonly durationMs: number;
}

/** The points consumed for a key, and the milliseconds left in its window (-1 if it never ends). */
interface Consumed {
  readonly points: number;
  readonly leftMs: number;
}

/**
 * A rate-limiter-flexible limiter whose points are shared by all processes.
 *
 *     import { RateLimiterSkerry } from 'skerry/adapters/rate-limiter-flexible';
 *
 *     const limiter = new RateLimiterSkerry({ storeClient: kv.at('limits'), points: 10, duration: 1 });
 *     await limiter.consume(ip); // rejects with { msBeforeNext } once the points are used up
 *
 * Each point is counted exactly once, even across store failures, and no two callers get the same point.
 * However, a call that fails with UNDETERMINED may have consumed its points.
 *
 * Each key has a window entry, which expires after the duration, and a counter that is keyed by the window's
 * revision. Concurrent increments therefore need no checks or retries, and a late increment of an earlier
 * window's counter is harmless. block() and set() start a window with an initial number of points.
 */
export class RateLimiterSkerry extends StoreLimiter {
  /** The base class throws if there is no client. */
  declare readonly client: Kv<Window>;

  constructor(options: RateLimiterSkerryOptions) {
    super(options);
    this.client = options.storeClient;
  }

  /** @internal */
  async _upsert(key: string, points: number, durationMs: number, isForced: boolean): Promise<Consumed> {
    const expiry = toExpiry(durationMs);
    if (isForced) {
      const { value, revision } = await this.client.get(key);
      await this.client.set(key, { points, durationMs }, expiry);
      // The old counter expires by itself, unless its window had no duration. Calls in flight may still use
      // it.
      if (revision !== null && value.durationMs === 0) await this.client.touch([key, revision], lateCallsMs);
      return { points, leftMs: expiry.expireIn ?? -1 };
    }
    for (;;) {
      const { value, revision, expiresAt } = await this.client.get(key);
      if (revision !== null) {
        // The counter must outlive its window, so its TTL is reset to the full duration.
        const added = await this.client.increment([key, revision], points, toExpiry(value.durationMs));
        return { points: value.points + Number(added), leftMs: remainingMs(expiresAt, this.client) };
      }
      const started = await this.client.create(key, { points: 0, durationMs }, expiry);
      // Null means that another process started the window first.
      if (started === null) continue;
      const added = await this.client.increment([key, started], points, expiry);
      return { points: Number(added), leftMs: expiry.expireIn ?? -1 };
    }
  }

  /** @internal */
  async _get(key: string): Promise<Consumed | null> {
    const { value, revision, expiresAt } = await this.client.get(key);
    if (revision === null) return null;
    const { value: added } = await this.client.typed(codecs.counter).get([key, revision]);
    return { points: value.points + Number(added ?? 0), leftMs: remainingMs(expiresAt, this.client) };
  }

  /** @internal */
  async _delete(key: string): Promise<boolean> {
    const { revision } = await this.client.get(key);
    if (revision === null) return false;
    await this.client.atomic().delete(key).delete([key, revision]).commit();
    return true;
  }

  /** @internal */
  _getRateLimiterRes(_key: string, changed: number, { points, leftMs }: Consumed): limiters.RateLimiterRes {
    return new limiters.RateLimiterRes(Math.max(this.points - points, 0), leftMs, points, points === changed);
  }
}

function remainingMs(expiresAt: number | null, kv: Kv<Window>): number {
  return expiresAt === null ? -1 : kv.findRemainingMs(expiresAt);
}
