import { backoffMs, type DelayBounds } from '../base/backoff.js';
import { endOfPrefix } from '../base/encoded_key.js';
import type { Logger } from '../base/logger.js';
import { type Runtime, sleep, type TimerHandle } from '../base/runtime.js';
import type { SkerryClient } from '../client/index.js';
import { decodeHead, headTag } from './data/head.js';
import { areaOf, collectionOfRow, elementsOf, keyOfRow, keyRow, slotOfRow, slots } from './data/rows.js';
import { garbageMax, scannedRowsMax, sweepIntervalMs, sweepPauseFactor } from './limits.js';

const retryDelays: DelayBounds = { firstMs: 100, maxMs: 10_000 };

/**
 * Removes the elements of collections that are gone, one collection after the other. Nobody reads them any
 * more, so nobody waits for it, and nothing is lost when the store ends before: one store looks for such
 * elements from time to time.
 */
export class Garbage {
  private readonly client: SkerryClient;
  private readonly runtime: Runtime;
  private readonly logger: Logger;
  private waiting: Buffer[] = [];
  private isBusy = false;
  private isSweeping = false;
  private timer: TimerHandle | null = null;
  private isStopped = false;

  constructor(client: SkerryClient, runtime: Runtime, logger: Logger) {
    this.client = client;
    this.runtime = runtime;
    this.logger = logger;
  }

  /** mayStart: whether it is this store that looks for elements without a collection. */
  start(mayStart: () => boolean): void {
    this.timer = this.runtime.every(sweepIntervalMs, () => {
      if (!this.isSweeping && mayStart()) void this.sweep();
    });
  }

  add(elements: Buffer): void {
    if (this.waiting.length < garbageMax) this.waiting.push(elements);
    if (!this.isBusy) void this.work();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.waiting = [];
  }

  private async work(): Promise<void> {
    this.isBusy = true;
    for (let failures = 0; this.waiting.length > 0;) {
      const [prefix] = this.waiting;
      try {
        await this.client.deleteRange({ prefix });
        this.waiting.shift();
        failures = 0;
      } catch (err) {
        if (failures === 0 && !this.isStopped)
          this.logger.warn({ err }, 'failed to remove the elements of deleted keys; will retry');
        await sleep(this.runtime, backoffMs(failures++, retryDelays, this.runtime.random()));
      }
    }
    this.isBusy = false;
  }

  private async sweep(): Promise<void> {
    this.isSweeping = true;
    try {
      for (let from: Buffer | null = areaOf(0, 0); from !== null && !this.isStopped;) {
        const beganMs = this.runtime.nowMs();
        from = await sweepStep(this.client, from, (elements) => this.add(elements));
        await sleep(this.runtime, sweepPauseFactor * (this.runtime.nowMs() - beganMs));
      }
    } catch (err) {
      if (!this.isStopped) this.logger.warn({ err }, 'failed to remove the elements of expired keys; will retry');
    }
    this.isSweeping = false;
  }
}

/** A collection as its elements tell of it. */
interface Found {
  /** What their rows begin with. */
  readonly elements: Buffer;
  readonly generation: Buffer;
  readonly keyRow: Buffer;
  readonly rows: Buffer[];
}

const end = areaOf(slots, 0);

/**
 * One step of a walk over all collections, from a row on. It removes elements whose collection is gone and
 * whom no command has removed: it has expired, or a SET has put a string in its place. Of a large collection
 * only the first rows are looked at. If it is gone, `remove` gets what its elements begin with.
 *
 * Null: the walk is over. Else: where it goes on.
 */
export async function sweepStep(
  client: SkerryClient,
  start: Buffer,
  remove: (elements: Buffer) => void,
): Promise<Buffer | null> {
  const { found, next } = await collectionsFrom(client, start);
  if (found.length === 0) return next;
  // A generation that is gone never comes back. So it is enough that the heads are read after the elements.
  const heads = await client.getEntries(found.map((one) => one.keyRow));
  const gone = found.filter(({ elements, generation, rows: [first] }, at) => {
    const head = heads[at] ?? null;
    // A mark: this collection is being made (data/draft.ts).
    if (first?.length === elements.length) return false;
    return head?.tag !== headTag || !decodeHead(head.value).generation.equals(generation);
  });
  const last = found.at(-1);
  const rows = gone.flatMap((one) => (one === last ? [] : one.rows));
  if (rows.length > 0) await client.batchWrite(rows.map((key) => ({ type: 'delete', key })));
  if (last !== undefined && gone.includes(last)) remove(last.elements);
  return next;
}

async function collectionsFrom(
  client: SkerryClient,
  start: Buffer,
): Promise<{ readonly found: readonly Found[]; readonly next: Buffer | null }> {
  const found: Found[] = [];
  const range = { start, end, keysOnly: true, limit: scannedRowsMax, pageSize: scannedRowsMax };
  for await (const { key: row } of client.scan(range)) {
    // The keys of a slot come before its elements.
    if (keyOfRow(row) !== null) return { found, next: areaOf(slotOfRow(row), 1) };
    const { key, generation } = collectionOfRow(row);
    const elements = elementsOf(key, generation);
    const last = found.at(-1);
    if (last?.elements.equals(elements) === true) last.rows.push(row);
    else found.push({ elements, generation, keyRow: keyRow(key), rows: [row] });
  }
  const last = found.at(-1);
  return { found, next: last === undefined ? null : endOfPrefix(last.elements) };
}
