import limiters, { type RateLimiterStoreAbstract } from 'rate-limiter-flexible';
import { codecs, type Kv } from '../client/index.js';
import { lifeOf } from './plain_write.js';

/** All stores of the package extend this class. Its types name it, its exports do not. */
const StoreLimiter = Object.getPrototypeOf(limiters.RateLimiterRedis) as typeof RateLimiterStoreAbstract;

/** How long the counter of a window that was replaced is kept for calls that have yet to reach it. */
const lateCallsMs = 60_000;

type Options = Omit<ConstructorParameters<typeof RateLimiterStoreAbstract>[0], 'storeClient'>;

export interface RateLimiterSkerryOptions extends Options {
  readonly storeClient: Kv;
}

interface Window {
  /** With which it began. */
  readonly points: number;
  readonly durationMs: number;
}

/** What has been consumed of a key, and for how many milliseconds more it counts; -1: for ever. */
interface Consumed {
  readonly points: number;
  readonly leftMs: number;
}

/**
 * A limiter of rate-limiter-flexible whose points all processes share.
 *
 *     import { RateLimiterSkerry } from 'skerry/adapters/rate-limiter-flexible';
 *
 *     const limiter = new RateLimiterSkerry({ storeClient: kv.at('limits'), points: 10, duration: 1 });
 *     await limiter.consume(ip); // rejects with { msBeforeNext } once the points are used up
 *
 * Each point is counted exactly once, whatever happens to stores, and no two callers get the same point. What
 * the interface does not keep: a call that ends with an error may have consumed its points (UNDETERMINED).
 *
 * A key has a window, an entry that expires with the duration, and a counter that is named by the revision of
 * its window. So nobody checks or repeats anything when many processes count at the same time, and what is
 * added to the counter of an earlier window does no harm. block() and set() begin a window that has points
 * from the start.
 */
export class RateLimiterSkerry extends StoreLimiter {
  /** The base class refuses to have none. */
  declare readonly client: Kv<Window>;

  constructor(options: RateLimiterSkerryOptions) {
    super(options);
    this.client = options.storeClient;
  }

  /** @internal */
  async _upsert(key: string, points: number, durationMs: number, isForced: boolean): Promise<Consumed> {
    const life = lifeOf(durationMs);
    if (isForced) {
      const { value, revision } = await this.client.get(key);
      await this.client.set(key, { points, durationMs }, life);
      // The old counter goes by itself, unless it was to stay for ever. Calls on their way still count there.
      if (revision !== null && value.durationMs === 0) await this.client.touch([key, revision], lateCallsMs);
      return { points, leftMs: life.expireIn ?? -1 };
    }
    for (;;) {
      const { value, revision, expiresAt } = await this.client.get(key);
      if (revision !== null) {
        // The counter lives longer than its window: by the window's whole duration from now on.
        const added = await this.client.increment([key, revision], points, lifeOf(value.durationMs));
        return { points: value.points + Number(added), leftMs: leftMsOf(expiresAt, this.client) };
      }
      const begun = await this.client.create(key, { points: 0, durationMs }, life);
      // Otherwise another process began the window in between.
      if (begun === null) continue;
      const added = await this.client.increment([key, begun], points, life);
      return { points: Number(added), leftMs: life.expireIn ?? -1 };
    }
  }

  /** @internal */
  async _get(key: string): Promise<Consumed | null> {
    const { value, revision, expiresAt } = await this.client.get(key);
    if (revision === null) return null;
    const { value: added } = await this.client.typed(codecs.counter).get([key, revision]);
    return { points: value.points + Number(added ?? 0), leftMs: leftMsOf(expiresAt, this.client) };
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

function leftMsOf(expiresAt: number | null, { runtime }: Kv<Window>): number {
  return expiresAt === null ? -1 : Math.max(expiresAt - Math.floor(runtime.wallMs()), 0);
}
