import type { Runtime } from '../../src/base/runtime.js';
import { quotaExceeded, rateLimited, type TypedError } from '../../src/model/wire_errors.js';
import {
  Allowances,
  type KeyspaceAllowance,
  type KeyspaceRate,
  type RateReport,
} from '../../src/gen/skerry/v1/placement.js';
import { storeKey } from '../../src/storage/keys.js';
import { activityIntervalMsMin } from '../activity/limits.js';
import type { Priority } from '../kv/write_priority.js';
import { rateCreditMs } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';
import type { StoreParts } from '../store_parts.js';
import { RequestBucket } from './request_bucket.js';
import { mayGrow } from './write_growth.js';

const rowKey = storeKey('allowances');

/** Enforces the limits of one keyspace on this store. */
export class KeyspaceLimiter {
  /** The requests that each limit has rejected. */
  readonly rejections = { storage: 0, rate: 0 };
  /** While true, only writes that add no data are accepted (write_growth.ts). */
  isQuotaReached = false;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  #allowance: KeyspaceAllowance;
  #bucket: RequestBucket | null = null;
  /** Admits upkeep at the rate of the whole keyspace, whatever debt other requests have left in `#bucket`. */
  #upkeepBucket: RequestBucket | null = null;
  /** The numbers of keys in admitted and throttled requests since the last sample. */
  #admitted = 0;
  #throttled = 0;

  constructor(runtime: Pick<Runtime, 'nowMs'>, allowance: KeyspaceAllowance) {
    this.#runtime = runtime;
    this.#allowance = allowance;
    this.update(allowance);
  }

  get name(): string {
    return this.#allowance.name;
  }

  get hasQuota(): boolean {
    return this.#allowance.storageBytes > 0;
  }

  /** What this limiter enforces at present. */
  get allowance(): KeyspaceAllowance {
    return { ...this.#allowance, quotaReached: this.isQuotaReached };
  }

  update(allowance: KeyspaceAllowance): void {
    const wasRaised = allowance.storageBytes > this.#allowance.storageBytes;
    this.isQuotaReached = allowance.quotaReached ?? (this.isQuotaReached && !wasRaised);
    // A new limit starts without the debt of the old one.
    if (allowance.requestsPerSecond !== this.#allowance.requestsPerSecond) this.#bucket = this.#upkeepBucket = null;
    this.#allowance = allowance;
    if (allowance.requestsPerSecond === 0) return;
    const nowMs = this.#runtime.nowMs();
    this.#upkeepBucket ??= new RequestBucket(allowance.requestsPerSecond, nowMs);
    if (this.#bucket === null) this.#bucket = new RequestBucket(allowance.requestShare, nowMs);
    else this.#bucket.setRate(allowance.requestShare, nowMs);
  }

  /** Whether the rate limit would admit a request now. */
  get hasCapacity(): boolean {
    return this.#bucket?.hasToken(this.#runtime.nowMs()) ?? true;
  }

  /** Counts a request that names `keys` keys, or returns the error if it exceeds the rate limit. */
  admit(keys: number, priority: Priority = 'ordinary'): TypedError | null {
    const cost = Math.max(1, keys);
    const creditMs = rateCreditMs[priority];
    const bucket = priority === 'upkeep' ? this.#upkeepBucket : this.#bucket;
    if (bucket === null || bucket.hasToken(this.#runtime.nowMs(), creditMs)) {
      if (priority === 'upkeep') bucket?.take(cost);
      this.charge(cost);
      return null;
    }
    this.rejections.rate++;
    this.#throttled += cost;
    const { name, requestsPerSecond } = this.#allowance;
    return rateLimited(name, requestsPerSecond, bucket.scheduleRetry(cost, this.#runtime.nowMs(), creditMs));
  }

  /** Admits a write that was batched behind an admitted one. If it is rejected, the client resends it. */
  admitFollowing(write: ShardWrite): boolean {
    if ((this.isQuotaReached && mayGrow(write)) || !this.hasCapacity) return false;
    this.charge(write.mutations.length);
    return true;
  }

  /** Counts keys towards the rate limit unconditionally. */
  charge(keys: number): void {
    if (this.#bucket === null) return;
    this.#bucket.take(keys);
    this.#admitted += keys;
  }

  rejectForQuota(): TypedError {
    this.rejections.storage++;
    return quotaExceeded(this.name, this.#allowance.storageBytes);
  }

  /** Returns the rates since the last call, or null if there were no requests. */
  takeRate(elapsedMs: number): KeyspaceRate | null {
    const admittedPerSecond = (this.#admitted * 1_000) / elapsedMs;
    const throttledPerSecond = (this.#throttled * 1_000) / elapsedMs;
    this.#admitted = this.#throttled = 0;
    if (admittedPerSecond + throttledPerSecond === 0) return null;
    return { keyspaceId: this.#allowance.keyspaceId, admittedPerSecond, throttledPerSecond };
  }
}

/**
 * The limiters of all keyspaces that have limits. Placement sends their allowances
 * (placement/leader/keyspace_allowances.ts). They are persisted, so that a store enforces them even if it
 * restarts while placement is unreachable.
 */
export class KeyspaceLimiters {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  #hasUnsavedLimits = false;
  #byKeyspace = new Map<number, KeyspaceLimiter>();
  #sampledAtMs: number;
  #lastReport: RateReport | undefined;

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
    this.#sampledAtMs = runtime.nowMs();
  }

  /** For a keyspace without limits, this lookup is the only overhead per request. */
  find(keyspaceId: number): KeyspaceLimiter | undefined {
    return this.#byKeyspace.size === 0 ? undefined : this.#byKeyspace.get(keyspaceId);
  }

  all(): KeyspaceLimiter[] {
    return [...this.#byKeyspace.values()];
  }

  async load({ engine }: Pick<StoreParts, 'engine'>): Promise<void> {
    const [row = null] = await engine.getMany([rowKey]);
    if (row !== null) this.update(Allowances.decode(Buffer.from(row)));
    this.#hasUnsavedLimits = false;
  }

  /** Persists the limits if they have changed. Rejects only if the engine has failed. */
  async save({ engine }: Pick<StoreParts, 'engine'>): Promise<void> {
    if (!this.#hasUnsavedLimits) return;
    this.#hasUnsavedLimits = false;
    // A share follows the load of the moment, and an outdated one could starve the keyspace.
    const keyspaces = this.all().map(({ allowance }) => ({ ...allowance, requestShare: allowance.requestsPerSecond }));
    const batch = engine.newBatch();
    batch.put(rowKey, Buffer.from(Allowances.encode(Allowances.create({ keyspaces })).finish()));
    await Promise.all([engine.write(batch), engine.sync()]);
  }

  update({ keyspaces, partial }: Allowances): void {
    const before = this.#byKeyspace;
    const countBefore = before.size;
    if (partial === undefined) this.#byKeyspace = new Map();
    else for (const keyspaceId of partial.removedKeyspaceIds) before.delete(keyspaceId);
    for (const allowance of keyspaces) {
      const limiter = before.get(allowance.keyspaceId);
      const previous = limiter?.allowance;
      limiter?.update(allowance);
      this.#hasUnsavedLimits ||=
        previous?.storageBytes !== allowance.storageBytes ||
        previous.requestsPerSecond !== allowance.requestsPerSecond ||
        previous.quotaReached !== limiter?.isQuotaReached;
      this.#byKeyspace.set(allowance.keyspaceId, limiter ?? new KeyspaceLimiter(this.#runtime, allowance));
    }
    this.#hasUnsavedLimits ||= this.#byKeyspace.size !== countBefore;
  }

  /** Returns the request rates for the store's next report. */
  report(): RateReport | undefined {
    const nowMs = this.#runtime.nowMs();
    const elapsedMs = nowMs - this.#sampledAtMs;
    if (elapsedMs < activityIntervalMsMin) return this.#lastReport;
    this.#sampledAtMs = nowMs;
    const keyspaces = this.all().flatMap((limiter) => limiter.takeRate(elapsedMs) ?? []);
    this.#lastReport = keyspaces.length === 0 ? undefined : { keyspaces };
    return this.#lastReport;
  }
}
