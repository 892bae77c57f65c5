import { backoffMs, type DelayBounds } from '../../base/backoff.js';
import { endOfPrefix } from '../../model/encoded_key.js';
import type { Logger } from '../../base/logger.js';
import { type Runtime, sleep, type TimerHandle } from '../../base/runtime.js';
import { isMirrorRejection } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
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
import { garbageDeletionsMax, garbageMax, scannedRowsMax, sweepIntervalMs, sweepPauseFactor } from './limits.js';

const retryDelays: DelayBounds = { firstMs: 100, maxMs: 10_000 };

/**
 * Removes the elements of deleted collections in the background, several at a time so that they share Raft
 * entries. The elements are unreachable, so no client waits for this. If the store exits first, the periodic sweep
 * that one of the stores runs finds the orphaned elements.
 */
export class GarbageCollector {
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  #queuedPrefixes: Buffer[] = [];
  #isDeleting = false;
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

  /** Queues the prefix of a deleted collection's elements. The sweep finds any that do not fit. */
  add(elements: Buffer): void {
    if (this.#queuedPrefixes.length < garbageMax) this.#queuedPrefixes.push(elements);
    if (!this.#isDeleting) void this.#deleteQueued();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#queuedPrefixes = [];
  }

  async #deleteQueued(): Promise<void> {
    this.#isDeleting = true;
    // A commit reports all its deleted collections in one task of the event loop.
    await Promise.resolve();
    for (let failures = 0; this.#queuedPrefixes.length > 0;) {
      const prefixes = this.#queuedPrefixes.slice(0, garbageDeletionsMax);
      const outcomes = await Promise.allSettled(prefixes.map((prefix) => this.#client.deleteRange({ prefix })));
      if (this.#isStopped) break;
      this.#queuedPrefixes.splice(
        0,
        prefixes.length,
        ...prefixes.filter((_, at) => outcomes[at]?.status === 'rejected'),
      );
      const failed = outcomes.find((outcome) => outcome.status === 'rejected');
      const err: unknown = failed?.reason;
      if (failed === undefined) failures = 0;
      // The mirror may bring the collection back before a retry succeeds. A later sweep decides again.
      else if (isMirrorRejection(err)) this.#queuedPrefixes = [];
      else {
        if (failures === 0) this.#logger.warn({ err }, 'failed to remove the elements of deleted keys; will retry');
        await sleep(this.#runtime, backoffMs(failures++, retryDelays, this.#runtime.random()));
      }
    }
    this.#isDeleting = false;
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
interface ScannedCollection {
  /** The prefix of the element rows. */
  readonly elements: Buffer;
  readonly generation: Buffer;
  /** The key of the row that holds the collection's metadata while it exists. */
  readonly keyRow: Buffer;
  /** The keys of the element rows that the scan has returned. */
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
  const { collections, next } = await scanCollections(client, start);
  if (collections.length === 0) return next;
  // A generation is never reused, so it is enough to read the metadata after the elements.
  const keyRows = await client.getEntriesByShard(collections.map((one) => one.keyRow));
  const deleted = collections.filter(({ elements, generation, rows: [first] }, at) => {
    const metadata = keyRows[at] ?? null;
    // A marker row means that this collection is still being written (data/write_ahead.ts).
    if (first?.length === elements.length) return false;
    return metadata?.tag !== headTag || !decodeHead(metadata.value).generation.equals(generation);
  });
  const last = collections.at(-1);
  const rows = deleted.flatMap((one) => (one === last ? [] : one.rows));
  if (rows.length > 0) await client.batchWrite(rows.map((key) => ({ type: 'delete', key })));
  if (last !== undefined && deleted.includes(last)) remove(last.elements);
  return next;
}

/** Scans one page of element rows. `next` skips the rest of the last collection. */
async function scanCollections(
  client: KeyspaceClient,
  start: Buffer,
): Promise<{ readonly collections: readonly ScannedCollection[]; readonly next: Buffer | null }> {
  const collections: ScannedCollection[] = [];
  const range = { start, end, keysOnly: true, limit: scannedRowsMax, pageSize: scannedRowsMax };
  for await (const { key: row } of client.scan(range)) {
    const database = databaseOfRow(row);
    // The key rows of a slot come before its element rows.
    if (keyOfRow(row) !== null) return { collections, next: areaStart(slotOfRow(row), 1, database) };
    const { key, generation } = collectionOfRow(row);
    const elements = elementPrefix(key, generation, database);
    const last = collections.at(-1);
    if (last?.elements.equals(elements) === true) last.rows.push(row);
    else collections.push({ elements, generation, keyRow: keyRow(key, database), rows: [row] });
  }
  const last = collections.at(-1);
  return { collections, next: last === undefined ? null : endOfPrefix(last.elements) };
}
