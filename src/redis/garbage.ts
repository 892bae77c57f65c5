import { backoffMs, type DelayBounds } from '../base/backoff.js';
import { endOfPrefix } from '../base/encoded_key.js';
import type { Logger } from '../base/logger.js';
import { type Runtime, sleep, type TimerHandle } from '../base/runtime.js';
import type { KeyspaceClient } from '../client/core/keyspace_client.js';
import { decodeHead, headTag } from './data/head.js';
import {
  allDatabaseRows,
  areaStart,
  collectionOfRow,
  databaseOfRow,
  elementPrefix,
  keyOfRow,
  keyRow,
  slotOfRow,
} from './data/rows.js';
import { garbageMax, scannedRowsMax, sweepIntervalMs, sweepPauseFactor } from './limits.js';

const retryDelays: DelayBounds = { firstMs: 100, maxMs: 10_000 };

/**
 * Removes the elements of deleted collections in the background, one collection at a time. The elements are
 * unreachable, so no client waits for this. If the store exits first, the periodic sweep that one of the
 * stores runs finds the orphaned elements.
 */
export class Garbage {
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  #waiting: Buffer[] = [];
  #isBusy = false;
  #isSweeping = false;
  #timer: TimerHandle | null = null;
  #isStopped = false;

  constructor(client: KeyspaceClient, runtime: Runtime, logger: Logger) {
    this.#client = client;
    this.#runtime = runtime;
    this.#logger = logger;
  }

  /** Starts the periodic sweep. `mayStart` returns whether this store is responsible for it. */
  start(mayStart: () => boolean): void {
    this.#timer = this.#runtime.every(sweepIntervalMs, () => {
      if (!this.#isSweeping && mayStart()) void this.#sweep();
    });
  }

  add(elements: Buffer): void {
    if (this.#waiting.length < garbageMax) this.#waiting.push(elements);
    if (!this.#isBusy) void this.#work();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#waiting = [];
  }

  async #work(): Promise<void> {
    this.#isBusy = true;
    for (let failures = 0; this.#waiting.length > 0;) {
      const [prefix] = this.#waiting;
      try {
        await this.#client.deleteRange({ prefix });
        this.#waiting.shift();
        failures = 0;
      } catch (err) {
        if (failures === 0 && !this.#isStopped)
          this.#logger.warn({ err }, 'failed to remove the elements of deleted keys; will retry');
        await sleep(this.#runtime, backoffMs(failures++, retryDelays, this.#runtime.random()));
      }
    }
    this.#isBusy = false;
  }

  async #sweep(): Promise<void> {
    this.#isSweeping = true;
    try {
      for (let from: Buffer | null = allDatabaseRows.start; from !== null && !this.#isStopped;) {
        const beganMs = this.#runtime.nowMs();
        from = await sweepStep(this.#client, from, (elements) => this.add(elements));
        await sleep(this.#runtime, sweepPauseFactor * (this.#runtime.nowMs() - beganMs));
      }
    } catch (err) {
      if (!this.#isStopped) this.#logger.warn({ err }, 'failed to remove the elements of expired keys; will retry');
    }
    this.#isSweeping = false;
  }
}

/** A collection, as inferred from its element rows. */
interface Found {
  /** The prefix of the element rows. */
  readonly elements: Buffer;
  readonly generation: Buffer;
  readonly keyRow: Buffer;
  readonly rows: Buffer[];
}

const { end } = allDatabaseRows;

/**
 * Runs one step of the sweep over all collections, starting at `start`. It removes the orphaned elements of
 * collections that expired or were overwritten by SET. Only the first rows of a large collection are read. If
 * that collection is orphaned, its prefix is passed to `remove`.
 *
 * Returns the row at which to continue, or null if the sweep is complete.
 */
export async function sweepStep(
  client: KeyspaceClient,
  start: Buffer,
  remove: (elements: Buffer) => void,
): Promise<Buffer | null> {
  const { found, next } = await collectionsFrom(client, start);
  if (found.length === 0) return next;
  // A deleted generation never returns, so it is enough to read the metadata after the elements.
  const heads = await client.getEntries(found.map((one) => one.keyRow));
  const deleted = found.filter(({ elements, generation, rows: [first] }, at) => {
    const head = heads[at] ?? null;
    // A marker row means that this collection is still being written (data/write_ahead.ts).
    if (first?.length === elements.length) return false;
    return head?.tag !== headTag || !decodeHead(head.value).generation.equals(generation);
  });
  const last = found.at(-1);
  const rows = deleted.flatMap((one) => (one === last ? [] : one.rows));
  if (rows.length > 0) await client.batchWrite(rows.map((key) => ({ type: 'delete', key })));
  if (last !== undefined && deleted.includes(last)) remove(last.elements);
  return next;
}

async function collectionsFrom(
  client: KeyspaceClient,
  start: Buffer,
): Promise<{ readonly found: readonly Found[]; readonly next: Buffer | null }> {
  const found: Found[] = [];
  const range = { start, end, keysOnly: true, limit: scannedRowsMax, pageSize: scannedRowsMax };
  for await (const { key: row } of client.scan(range)) {
    const database = databaseOfRow(row);
    // The key rows of a slot come before its element rows.
    if (keyOfRow(row) !== null) return { found, next: areaStart(slotOfRow(row), 1, database) };
    const { key, generation } = collectionOfRow(row);
    const elements = elementPrefix(key, generation, database);
    const last = found.at(-1);
    if (last?.elements.equals(elements) === true) last.rows.push(row);
    else found.push({ elements, generation, keyRow: keyRow(key, database), rows: [row] });
  }
  const last = found.at(-1);
  return { found, next: last === undefined ? null : endOfPrefix(last.elements) };
}
