import type { Logger } from '../../../base/logger.js';
import { type Runtime, within } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { readKeyRows } from '../data/key_rows.js';
import { allDatabaseRows, databaseOfRow } from '../data/rows.js';
import { censusFirstWaitMs, censusRestFactor, censusRestMsMin, censusWaitMs } from '../limits.js';

export interface DatabaseCount {
  keys: number;
  /** The keys that expire, and the sum of their TTLs. */
  expires: number;
  ttlSumMs: number;
}

export interface KeyCounts {
  /** Has no entry for an empty database. */
  readonly databases: ReadonlyMap<number, DatabaseCount>;
  /** When the count began, on the monotonic clock. */
  readonly beganMs: number;
}

/**
 * Counts the keys for INFO. No counter is stored, because every write would contend for it, so a count reads
 * all keys. Many clients send INFO whenever they connect. They get the latest count, which is renewed on
 * demand, but so rarely that counting takes a small share of the time.
 */
export class KeyCensus {
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  /** null until a count has finished. */
  latest: KeyCounts | null = null;
  #running: Promise<void> | null = null;
  #dueMs = -Infinity;
  #waitUntilMs = 0;
  #isStopped = false;

  constructor(client: KeyspaceClient, runtime: Runtime, logger: Logger) {
    this.#client = client;
    this.#runtime = runtime;
    this.#logger = logger;
  }

  /** Starts a count if one is due, and waits briefly for it. It never fails. */
  async refresh(): Promise<void> {
    const nowMs = this.#runtime.nowMs();
    if (this.#running === null && nowMs >= this.#dueMs) {
      this.#waitUntilMs = nowMs + (this.#dueMs === -Infinity ? censusFirstWaitMs : censusWaitMs);
      this.#running = this.#countInBackground(nowMs);
    }
    if (this.#running !== null && nowMs < this.#waitUntilMs) {
      await within(this.#runtime, this.#waitUntilMs - nowMs, this.#running);
    }
  }

  /** Counts the keys now. @throws SkerryError */
  async count(): Promise<void> {
    const beganMs = this.#runtime.nowMs();
    const databases = new Map<number, DatabaseCount>();
    for (let start: Buffer | null = allDatabaseRows.start; start !== null;) {
      const { rows, next } = await readKeyRows(this.#client, start);
      const wallMs = this.#runtime.wallMs();
      for (const { key, expiresAtMs } of rows) {
        const count = databases.get(databaseOfRow(key)) ?? { keys: 0, expires: 0, ttlSumMs: 0 };
        databases.set(databaseOfRow(key), count);
        count.keys++;
        if (expiresAtMs === 0) continue;
        count.expires++;
        count.ttlSumMs += Math.max(expiresAtMs - wallMs, 0);
      }
      start = next;
    }
    if (beganMs >= (this.latest?.beganMs ?? -Infinity)) this.latest = { databases, beganMs };
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #countInBackground(beganMs: number): Promise<void> {
    try {
      await this.count();
    } catch (err) {
      if (!this.#isStopped) this.#logger.info({ err }, 'failed to count the Redis keys for INFO');
    }
    const nowMs = this.#runtime.nowMs();
    this.#dueMs = nowMs + Math.max(censusRestMsMin, censusRestFactor * (nowMs - beganMs));
    this.#running = null;
  }
}
