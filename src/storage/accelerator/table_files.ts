import { randomUUID } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import pLimit from 'p-limit';
import { realTimers } from '../../base/real_time.js';
import { ingestLevel0FilesMax, ingestPollMs, ingestWaitMsMax } from '../limits.js';
import type { Accelerator } from './accelerator.js';

/** RocksDB ignores files with this suffix in its directory. */
const suffix = '.incoming';

/** Removes the files that a crash left. Call it once the database is open, and so locked. */
export function removeAbandonedTables(directory: string): void {
  for (const name of readdirSync(directory)) if (name.endsWith(suffix)) rmSync(`${directory}/${name}`);
}

/** Only one call may be in progress, and the last one must be close(). */
export interface IncomingTable {
  append(prefix: Buffer, runs: readonly Buffer[]): Promise<unknown>;
  /** Completes the file and moves it into the database. */
  ingest(): Promise<void>;
  /** Removes the file unless it was ingested. */
  close(): Promise<void>;
}

/** Creates the table files of all loaders of one database, and paces their ingestion. */
export class TableFiles {
  readonly #accelerator: Pick<Accelerator, 'openTable'>;
  readonly #directory: string;
  readonly #countLevel0Files: () => number;
  /** All loaders together take one thread of the shared pool (pool_share.ts), so that view reads go on. */
  readonly #inPool = pLimit(1);
  /** Concurrent ingestions would all pass the same check of level 0. */
  readonly #ingesting = pLimit(1);

  constructor(accelerator: Pick<Accelerator, 'openTable'>, directory: string, countLevel0Files: () => number) {
    this.#accelerator = accelerator;
    this.#directory = directory;
    this.#countLevel0Files = countLevel0Files;
  }

  create(): IncomingTable {
    // A name is never reused. After a crash it can be a second link to a file that the database uses.
    const path = `${this.#directory}/${randomUUID()}${suffix}`;
    const file = this.#accelerator.openTable(path);
    return {
      append: (prefix, runs) => this.#inPool(() => file.append(prefix, runs)),
      ingest: async () => {
        await this.#inPool(() => file.finish());
        await this.#ingesting(async () => {
          await this.#waitForLevel0();
          await this.#inPool(() => file.ingest());
        });
      },
      close: () => {
        file.close();
        return rm(path, { force: true });
      },
    };
  }

  /** A file over the tombstones of an earlier replica goes to level 0, where too many files stall writes. */
  async #waitForLevel0(): Promise<void> {
    for (let waitedMs = 0; waitedMs < ingestWaitMsMax; waitedMs += ingestPollMs) {
      if (this.#countLevel0Files() < ingestLevel0FilesMax) return;
      await new Promise<void>((resolve) => realTimers.timeout(ingestPollMs, resolve));
    }
  }
}
