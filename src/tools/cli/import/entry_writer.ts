import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage } from '../../../base/thrown.js';
import { hasReason } from '../../../client/core/history/history_calls.js';
import { hasErrorCode } from '../../../client/errors.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { isIndexRow } from '../../../model/index_rows.js';
import {
  importBytesInFlightMax,
  importFirstWindow,
  importRejectedMsMax,
  importRetryMs,
  importSlowWriteMs,
  transferInFlightMax,
} from '../limits.js';
import type { DocumentWriter } from './document_writer.js';
import type { ImportReport } from './import_report.js';
import type { ImportedEntry } from './record_mapping.js';
import { lineError } from './source_record.js';

/**
 * Writes the entries of an import as fast as the cluster accepts them. The window of writes in flight grows
 * while they are fast, and is halved when they are slow or rejected, for example at a rate limit.
 */
export class EntryWriter {
  readonly #client: Pick<DocumentWriter, 'set' | 'clusterTimeMs'>;
  readonly #report: ImportReport;
  readonly #count: () => void;
  readonly #failures: unknown[] = [];
  readonly #rejected: ImportedEntry[] = [];
  /** The last entry of each key that is being written. A rejected entry must not overwrite a later one. */
  readonly #latest = new Map<string, ImportedEntry>();
  #window = importFirstWindow;
  #halvedAtMs = 0;
  #progressAtMs = performance.now();
  #writes = 0;
  #bytes = 0;
  #wake = (): void => undefined;

  /** `count` is called for each entry that was written. */
  constructor(client: Pick<DocumentWriter, 'set' | 'clusterTimeMs'>, report: ImportReport, count: () => void) {
    this.#client = client;
    this.#report = report;
    this.#count = count;
  }

  /** After an error, it waits for the writes that were sent. */
  async writeAll(entries: AsyncIterable<ImportedEntry>): Promise<void> {
    try {
      for await (const entry of entries) {
        if (this.#latest.size === 0) this.#progressAtMs = performance.now();
        this.#latest.set(toMapKey(entry.key), entry);
        void this.#write(entry);
        while (!this.#hasRoom() && this.#failures.length === 0) await this.#nextCompletion();
        if (this.#failures.length > 0) break;
      }
    } finally {
      while (this.#writes > 0) await this.#nextCompletion();
    }
    if (this.#failures.length > 0) throw this.#failures[0];
  }

  #hasRoom(): boolean {
    return this.#writes < this.#window && this.#bytes < importBytesInFlightMax;
  }

  #nextCompletion(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  async #write(entry: ImportedEntry): Promise<void> {
    const name = toMapKey(entry.key);
    this.#writes++;
    this.#bytes += entry.value.length;
    if (!(await this.#attempt(entry))) this.#rejected.push(entry);
    else if (this.#latest.get(name) === entry) this.#latest.delete(name);
    this.#writes--;
    this.#bytes -= entry.value.length;
    this.#retryRejected();
    this.#wake();
  }

  #retryRejected(): void {
    while (this.#hasRoom() && this.#failures.length === 0) {
      const entry = this.#rejected.shift();
      if (entry === undefined) return;
      if (this.#latest.get(toMapKey(entry.key)) === entry) void this.#write(entry);
      else this.#count();
    }
  }

  /** Returns false if the entry had no effect and should be sent again. */
  async #attempt({ line, key, value, tag, expiresAt }: ImportedEntry): Promise<boolean> {
    // The exports of earlier releases have these rows, which would replace the definition of a collection.
    if (isIndexRow(key)) {
      this.#report.note('index', line);
      return true;
    }
    const expiry = expiresAt === undefined ? {} : { expireInMs: expiresAt - this.#client.clusterTimeMs() };
    if ((expiry.expireInMs ?? Infinity) <= 0) {
      this.#report.note('expired', line);
      return true;
    }
    const startMs = performance.now();
    try {
      await this.#client.set(key, value, { tag, ...expiry });
      this.#progressAtMs = performance.now();
      if (this.#progressAtMs - startMs > importSlowWriteMs) this.#slowDown(startMs);
      else this.#window = Math.min(this.#window + 1, transferInFlightMax);
      this.#count();
    } catch (error) {
      if (
        hasErrorCode(error, 'SERVER_BUSY', 'CLIENT_OVERLOADED') &&
        performance.now() - this.#progressAtMs < importRejectedMsMax
      ) {
        this.#slowDown(startMs);
        await sleep(importRetryMs);
        return false;
      }
      // An index of a collection has refused the record.
      const isInvalid = hasErrorCode(error, 'ALREADY_EXISTS', 'UNREADABLE') || hasReason(error, 'NOT_INDEXABLE');
      this.#failures.push(isInvalid ? lineError(line, errorMessage(error)) : error);
    }
    return true;
  }

  /** Writes that began before the last reduction say nothing about the current window. */
  #slowDown(startMs: number): void {
    if (startMs < this.#halvedAtMs) return;
    this.#halvedAtMs = performance.now();
    this.#window = Math.ceil(this.#window / 2);
  }
}
