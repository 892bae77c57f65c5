import { must } from '../../base/assert.js';
import { hasCode } from '../../base/thrown.js';
import { isBelow, keyAfter } from '../../model/encoded_key.js';
import { EngineError, type LoadTarget } from '../engine.js';
import { ingestedFileBytes } from '../limits.js';
import { headBytes, type RowHandler, RowUnpacker } from '../packed_rows.js';
import type { IncomingTable, TableRange } from './table_files.js';

export interface TableDestination {
  /** The rows of the sorted target go to takeRow() until they have this many bytes. */
  readonly tablesAfterBytes: number;
  createTable(): IncomingTable;
  /** Receives the rows that go to no table file. */
  readonly takeRow: RowHandler;
}

/** Adjacent packed rows in [from, to) of a chunk. The last one starts at `lastAt`. */
interface Run {
  readonly chunk: Buffer;
  readonly from: number;
  to: number;
  lastAt: number;
  rows: number;
}

const noop = (): void => undefined;

/**
 * Parses packed rows, and writes those of one sorted target to table files. It completes each file as soon as
 * it is full, which either ingests the file or leaves it staged (table_files.ts).
 *
 * A method rejects with an EngineError if the rows are malformed. Any other error is a failed write. In both
 * cases the loader has stopped and has closed its file.
 */
export class TableLoader {
  readonly #target: LoadTarget;
  readonly #destination: TableDestination;
  readonly #unpacker: RowUnpacker;
  #writtenBytes = 0;
  /** The rows that have been parsed, but not appended to a file. */
  #runs: Run[] = [];
  /** The key after the last appended row, or null before the first. */
  #next: Buffer | null = null;
  #table: IncomingTable | null = null;
  #tableRanges: TableRange[] = [];
  #tableBytes = 0;
  /** The last step. If one fails, all later ones fail with its error. */
  #last: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(sorted: LoadTarget, destination: TableDestination) {
    this.#target = sorted;
    this.#destination = destination;
    const { tablesAfterBytes, takeRow } = destination;
    this.#unpacker = new RowUnpacker((tag, chunk, at, keyLength, valueLength) => {
      const length = headBytes + keyLength + valueLength;
      if (tag === sorted.tag && this.#writtenBytes >= tablesAfterBytes) {
        this.#addToRun(chunk, at, length);
        return;
      }
      if (tag === sorted.tag) this.#writtenBytes += length;
      takeRow(tag, chunk, at, keyLength, valueLength);
    });
  }

  /**
   * Calls takeRow() before it returns. It uses the chunk until the result has settled.
   */
  push(chunk: Buffer): Promise<void> {
    return this.#parse(() => this.#unpacker.push(chunk));
  }

  /** Resolves with the number of rows once all files are complete. */
  async finish(): Promise<number> {
    let rows = 0;
    // The next step fails with the same error.
    this.#parse(() => (rows = this.#unpacker.finish())).catch(noop);
    this.#isStopped = true;
    await this.#then(() => this.#complete());
    return rows;
  }

  /** Aborts the load. Once this resolves, no further file is written or completed. */
  async close(): Promise<void> {
    this.#isStopped = true;
    // A step that failed has reported its error, and has closed the table.
    await this.#last.then(() => this.#closeTable(), noop);
  }

  /** Runs `parse` now, and appends the runs that it finds after the earlier steps. */
  #parse(parse: () => void): Promise<void> {
    try {
      if (this.#isStopped) throw new EngineError('closed', 'the loader is closed');
      parse();
    } catch (error) {
      this.#isStopped = true;
      return this.#then(() => {
        throw error;
      });
    }
    return this.#then(() => this.#append());
  }

  #then(step: () => Promise<void>): Promise<void> {
    this.#last = this.#last.then(async () => {
      try {
        await step();
      } catch (error) {
        this.#isStopped = true;
        await this.#closeTable();
        throw error;
      }
    });
    return this.#last;
  }

  #addToRun(chunk: Buffer, at: number, length: number): void {
    const run = this.#runs[this.#runs.length - 1];
    if (run?.chunk !== chunk || run.to !== at) {
      this.#runs.push({ chunk, from: at, to: at + length, lastAt: at, rows: 1 });
      return;
    }
    run.to += length;
    run.lastAt = at;
    run.rows++;
  }

  /** Appends all waiting runs, including those of later chunks. */
  async #append(): Promise<void> {
    const runs = this.#runs;
    if (runs.length === 0) return;
    this.#runs = [];
    const range = this.#checkBounds(runs);
    const rows = runs.map(({ chunk, from, to }) => chunk.subarray(from, to));
    this.#table ??= this.#destination.createTable();
    await this.#table.append(this.#target.prefix, rows).catch((error: unknown) => {
      throw hasCode(error, 'UNSORTED') ? unsortedError() : error;
    });
    this.#tableRanges.push(range);
    this.#tableBytes += range.bytes;
    if (this.#tableBytes >= ingestedFileBytes) await this.#complete();
  }

  /** The table file checks that the keys ascend, so only the first and the last can be out of range. */
  #checkBounds(runs: readonly Run[]): TableRange {
    const target = this.#target;
    const keyAt = (chunk: Buffer, at: number): Buffer =>
      Buffer.concat([target.prefix, chunk.subarray(at + headBytes, at + headBytes + chunk.readUInt32BE(at + 1))]);
    const [firstRun, lastRun] = [must(runs[0], 'a run'), must(runs.at(-1), 'a run')];
    const first = keyAt(firstRun.chunk, firstRun.from);
    const last = keyAt(lastRun.chunk, lastRun.lastAt);
    if (isBelow(first, this.#next ?? target.start) || !isBelow(last, target.end)) throw unsortedError();
    const range = { start: this.#next ?? first, end: keyAfter(last), keys: 0, bytes: 0 };
    this.#next = range.end;
    for (const { from, to, rows } of runs) {
      range.keys += rows;
      range.bytes += to - from + rows * (target.prefix.length - headBytes);
    }
    return range;
  }

  async #complete(): Promise<void> {
    if (this.#table === null) return;
    await this.#table.complete(this.#tableRanges);
    await this.#closeTable();
  }

  async #closeTable(): Promise<void> {
    const table = this.#table;
    this.#table = null;
    this.#tableRanges = [];
    this.#tableBytes = 0;
    await table?.close();
  }
}

function unsortedError(): EngineError {
  return new EngineError('corruption', 'a packed row is out of order, or lies outside of its range');
}
