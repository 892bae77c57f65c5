import { randomUUID } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { copyFile, link, rm } from 'node:fs/promises';
import pLimit from 'p-limit';
import { realTimers } from '../../base/real_time.js';
import type { RowRange } from '../keys.js';
import { ingestLevel0FilesMax, ingestPollMs, ingestWaitMsMax } from '../limits.js';
import type { Accelerator } from './accelerator.js';

/** RocksDB ignores entries with this suffix in its directory. */
const suffix = '.incoming';

/** A name is never reused. After a crash it can be a second link to a file that the database uses. */
export function newIncomingPath(directory: string): string {
  return `${directory}/${randomUUID()}${suffix}`;
}

/** Removes the files that a crash left. Call it once the database is open, and so locked. */
export function removeAbandonedTables(directory: string): void {
  for (const name of readdirSync(directory)) {
    if (name.endsWith(suffix)) rmSync(`${directory}/${name}`, { recursive: true });
  }
}

/** Gives a file a second name, or copies it if that is impossible, as it is between file systems. */
export function linkOrCopy(from: string, to: string): Promise<void> {
  // If the cause is another one, the copy fails too and reports it.
  return link(from, to).catch(() => copyFile(from, to));
}

/** A range whose rows are all in one table file, with their number and the bytes of their keys and values. */
export interface TableRange extends RowRange {
  readonly keys: number;
  readonly bytes: number;
}

/** Only one call may be in progress, and the last one must be close(). */
export interface IncomingTable {
  append(prefix: Buffer, runs: readonly Buffer[]): Promise<unknown>;
  /** Finishes and syncs the file, whose rows are in these ranges, and passes it on. */
  complete(ranges: readonly TableRange[]): Promise<void>;
  close(): Promise<void>;
}

export interface TableDatabase {
  readonly directory: string;
  countLevel0Files(): number;
  onIngested(range: TableRange): void;
}

/** Creates the table files of all loaders and stagers of one database, and paces their ingestion. */
export class TableFiles {
  readonly #accelerator: Pick<Accelerator, 'openTable' | 'ingest'>;
  readonly #database: TableDatabase;
  /** All loaders together take one thread of the shared pool (pool_share.ts), so that view reads go on. */
  readonly #inPool = pLimit(1);
  /** Concurrent ingestions would all pass the same check of level 0. */
  readonly #ingesting = pLimit(1);

  constructor(accelerator: Pick<Accelerator, 'openTable' | 'ingest'>, database: TableDatabase) {
    this.#accelerator = accelerator;
    this.#database = database;
  }

  /** Creates a file that is ingested when it is complete, and removed otherwise. */
  create(): IncomingTable {
    const path = newIncomingPath(this.#database.directory);
    const table = this.stage(path, (ranges) => this.#ingest(path, ranges));
    return { ...table, close: () => table.close().then(() => rm(path, { force: true })) };
  }

  /** Creates a file that the caller must remove, whether or not it was completed. */
  stage(path: string, onSynced: (ranges: readonly TableRange[]) => unknown): IncomingTable {
    const file = this.#accelerator.openTable(path);
    return {
      append: (prefix, runs) => this.#inPool(() => file.append(prefix, runs)),
      complete: async (ranges) => {
        await this.#inPool(() => file.finish());
        await onSynced(ranges);
      },
      close: () => {
        file.close();
        return Promise.resolve();
      },
    };
  }

  /** Ingests a staged file under a second name. The first remains, so that a restart can load it again. */
  async ingestStaged(stagedPath: string, ranges: readonly TableRange[]): Promise<void> {
    const path = newIncomingPath(this.#database.directory);
    await linkOrCopy(stagedPath, path);
    await this.#ingest(path, ranges);
  }

  async #ingest(path: string, ranges: readonly TableRange[]): Promise<void> {
    await this.#ingesting(async () => {
      await this.#waitForLevel0();
      await this.#inPool(() => this.#accelerator.ingest(path));
    });
    for (const range of ranges) this.#database.onIngested(range);
  }

  /** A file over the tombstones of an earlier replica goes to level 0, where too many files stall writes. */
  async #waitForLevel0(): Promise<void> {
    for (let waitedMs = 0; waitedMs < ingestWaitMsMax; waitedMs += ingestPollMs) {
      if (this.#database.countLevel0Files() < ingestLevel0FilesMax) return;
      await new Promise<void>((resolve) => realTimers.timeout(ingestPollMs, resolve));
    }
  }
}
