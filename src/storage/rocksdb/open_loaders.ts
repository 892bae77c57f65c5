import { setImmediate as nextIteration } from 'node:timers/promises';
import pLimit from 'p-limit';
import { must } from '../../base/assert.js';
import { newIncomingPath, type TableFiles } from '../accelerator/table_files.js';
import { TableLoader } from '../accelerator/table_loader.js';
import { decodeTableList, type StagedTable, TableStager } from '../accelerator/table_stager.js';
import { EngineError, type StagedTables } from '../engine.js';
import { ingestAfterBytes, openLoadersMax } from '../limits.js';
import { rowLoader, RowUnpacker, rowWriter } from '../packed_rows.js';
import type { Database } from './rocksdb_binding.js';
import { concatForTransfer, type ReplyBody, type StorageCall } from './rocksdb_protocol.js';
import { readTable } from './table_reader.js';

export interface LoaderDestination {
  readonly directory: string;
  /** Undefined without the accelerator, in which case all rows go to `put`. */
  readonly tables: TableFiles | undefined;
  readonly put: (key: Buffer, value: Buffer) => void;
  /** Writes the rows that were put between two messages. It throws if the engine has failed. */
  readonly flush: () => void;
  /** Opens another database with the same binding. */
  readonly openDatabase: (path: string) => Promise<Database>;
}

type Loader = RowUnpacker | TableLoader | TableStager;

const emptyBuffer = Buffer.alloc(0);

/**
 * The loaders and stagers that are open in the storage thread. A loader that writes rows works synchronously,
 * so that its rows share a batch with adjacent writes. For the others, the methods return promises.
 *
 * With the accelerator, a loader ingests the rows of its sorted target after the first ingestAfterBytes, so
 * that small shards create no small files. A load need not be atomic, because a replica is marked as
 * installing until its load is complete and synced (INV-26).
 */
export class OpenLoaders {
  readonly #destination: LoaderDestination;
  readonly #loaders = new Map<number, Loader>();
  /** Each table file that is read needs a database of its own, and perhaps a copy. */
  readonly #reading = pLimit(1);

  constructor(destination: LoaderDestination) {
    this.#destination = destination;
  }

  /** `bounds` has the prefix, the start and the end of each target. */
  open(id: number, call: StorageCall & { readonly kind: 'openLoader' }, bounds: readonly Buffer[]): void {
    if (this.#loaders.size >= openLoadersMax) throw new EngineError('busy', `${openLoadersMax} loaders are open`);
    const targets = call.targets.map((target, i) => {
      const [prefix = emptyBuffer, start = emptyBuffer, end = emptyBuffer] = bounds.slice(3 * i);
      return { ...target, prefix, start, end };
    });
    const { tables, put } = this.#destination;
    const sorted = targets.find(({ isSorted }) => isSorted);
    if (call.stagingPrefix !== undefined) {
      if (tables === undefined) throw new EngineError('unsupported', 'only the accelerator stages table files');
      this.#loaders.set(id, new TableStager(must(sorted, 'a sorted target'), call.stagingPrefix, tables));
    } else if (tables === undefined || sorted === undefined) {
      this.#loaders.set(id, rowLoader(targets, put));
    } else {
      const takeRow = rowWriter(targets, put);
      const destination = { tablesAfterBytes: ingestAfterBytes, createTable: () => tables.create(), takeRow };
      this.#loaders.set(id, new TableLoader(sorted, destination));
    }
  }

  push(id: number, chunk: Buffer): Promise<ReplyBody<'load'>> | null {
    const loader = this.#get(id);
    if (loader instanceof TableStager) {
      return loader.push(chunk).then((rows) => (rows.length === 0 ? {} : { packed: concatForTransfer(rows) }));
    }
    if (loader instanceof TableLoader) return loader.push(chunk).then(() => ({}));
    loader.push(chunk);
    return null;
  }

  finish(id: number): Promise<ReplyBody<'finishLoader'>> | ReplyBody<'finishLoader'> {
    const loader = this.#get(id);
    if (loader instanceof RowUnpacker) {
      this.forget(id);
      return { rows: loader.finish() };
    }
    const finished: Promise<ReplyBody<'finishLoader'>> =
      loader instanceof TableLoader
        ? loader.finish().then((rows) => ({ rows }))
        : loader.finish().then(({ otherRows, list }) => ({ rows: otherRows, packed: concatForTransfer([list]) }));
    return finished.finally(() => this.forget(id));
  }

  /** Implements Engine.loadTables(). */
  async loadTables({ pathPrefix, list, isReopened }: StagedTables): Promise<void> {
    const { tables } = this.#destination;
    for (const table of decodeTableList(list)) {
      const path = pathPrefix + table.suffix;
      // An ingestion would not verify a file's blocks, and the database may already have had this file.
      if (isReopened || tables === undefined) await this.#reading(() => this.#copyRows(path, table));
      else await tables.ingestStaged(path, table.ranges);
    }
  }

  close(id: number): Promise<void> | null {
    const loader = this.#loaders.get(id);
    this.forget(id);
    return loader === undefined || loader instanceof RowUnpacker ? null : loader.close();
  }

  async closeAll(): Promise<void> {
    // The next start removes a file that cannot be removed now.
    await Promise.allSettled([...this.#loaders.keys()].flatMap((id) => this.close(id) ?? []));
  }

  /** Removes a loader that has finished or failed. */
  forget(id: number): void {
    this.#loaders.delete(id);
  }

  async #copyRows(path: string, { ranges }: StagedTable): Promise<void> {
    const { directory, put, flush, openDatabase } = this.#destination;
    const [{ start }, { end }] = [must(ranges[0], 'a range'), must(ranges.at(-1), 'a range')];
    const keys = ranges.reduce((sum, range) => sum + range.keys, 0);
    for await (const rows of readTable({ path, start, end, keys }, newIncomingPath(directory), openDatabase)) {
      for (let at = 0; at < rows.length; at += 2) put(must(rows[at], 'a key'), must(rows[at + 1], 'a value'));
      flush();
      // The replicas that have started already must not wait for the whole file.
      await nextIteration();
    }
  }

  #get(id: number): Loader {
    const loader = this.#loaders.get(id);
    if (loader === undefined) throw new EngineError('closed', 'the loader is closed');
    return loader;
  }
}
