import { randomUUID } from 'node:crypto';
import { errorMessage } from '../../base/thrown.js';
import { EngineError, type LoadTarget } from '../engine.js';
import { headBytes } from '../packed_rows.js';
import type { TableFiles, TableRange } from './table_files.js';
import { TableLoader } from './table_loader.js';

export interface StagedTable {
  /** The path of the file, without the prefix that all files of its stager share. */
  readonly suffix: string;
  /** At least one, in the order of their keys. */
  readonly ranges: readonly TableRange[];
}

/** The list of a stager's files is stored as JSON, with the keys in Base64. */
type StoredTable = [suffix: string, ranges: [start: string, end: string, keys: number, bytes: number][]];

function encodeTableList(tables: readonly StagedTable[]): Buffer {
  const stored = tables.map(({ suffix, ranges }): StoredTable => [
    suffix,
    ranges.map(({ start, end, keys, bytes }) => [start.toString('base64'), end.toString('base64'), keys, bytes]),
  ]);
  return Buffer.from(JSON.stringify(stored));
}

export function decodeTableList(list: Buffer): StagedTable[] {
  return (JSON.parse(list.toString()) as StoredTable[]).map(([suffix, ranges]) => ({
    suffix,
    ranges: ranges.map(([start, end, keys, bytes]) => ({
      start: Buffer.from(start, 'base64'),
      end: Buffer.from(end, 'base64'),
      keys,
      bytes,
    })),
  }));
}

/** The storage thread's side of EngineStager. Every error is an EngineError, because the database is untouched. */
export class TableStager {
  readonly #loader: TableLoader;
  readonly #tables: StagedTable[] = [];
  /** The rows of other targets in the current chunk, and their number in all chunks. */
  #otherRows: Buffer[] = [];
  #otherRowCount = 0;

  constructor(sorted: LoadTarget, pathPrefix: string, files: Pick<TableFiles, 'stage'>) {
    this.#loader = new TableLoader(sorted, {
      tablesAfterBytes: 0,
      createTable: () => {
        // A name that a crash left may be a link to a file of the database, which must not be overwritten.
        const suffix = `${randomUUID()}.table`;
        return files.stage(pathPrefix + suffix, (ranges) => this.#tables.push({ suffix, ranges }));
      },
      takeRow: (_tag, chunk, at, keyLength, valueLength) => {
        this.#otherRows.push(chunk.subarray(at, at + headBytes + keyLength + valueLength));
        this.#otherRowCount++;
      },
    });
  }

  /** Resolves with the rows of other targets, which may refer to the chunk. */
  async push(chunk: Buffer): Promise<Buffer[]> {
    const rows: Buffer[] = [];
    this.#otherRows = rows;
    await this.#loader.push(chunk).catch(rethrowAsEngineError);
    return rows;
  }

  async finish(): Promise<{ otherRows: number; list: Buffer }> {
    await this.#loader.finish().catch(rethrowAsEngineError);
    return { otherRows: this.#otherRowCount, list: encodeTableList(this.#tables) };
  }

  close(): Promise<void> {
    return this.#loader.close();
  }
}

function rethrowAsEngineError(cause: unknown): never {
  if (cause instanceof EngineError) throw cause;
  throw new EngineError('io', `cannot stage a table file: ${errorMessage(cause)}`, { cause });
}
