import { type ListedBlob, type ListedTable, sumBytes } from './file_list.js';

/** What the lists of a binding and of the accelerator have in common. */
interface Files {
  readonly tables: readonly Pick<ListedTable, 'number' | 'level' | 'bytes' | 'oldestBlob'>[];
  readonly blobs: readonly ListedBlob[];
  /** The write buffers, whose flush can write values that have been replaced meanwhile. */
  readonly bufferedBytes?: number;
}

/** The bytes of the files that are not known to be dead. */
export function measureKeptBytes({ tables, blobs }: Files): number {
  return sumBytes(tables) + sumBytes(blobs) - sumGarbage(blobs);
}

export function sumGarbage(blobs: Files['blobs']): number {
  return blobs.reduce((total, { garbageBytes }) => total + garbageBytes, 0);
}

/**
 * Estimates the dead bytes that no compaction has found yet: what writes have released, less what the files have
 * lost. It errs upwards, for example if a value dies before its flush, and each push corrects that.
 */
export class HiddenBytes {
  bytes: number;
  #releasedBytes = 0;
  #files: Files;

  constructor(files: Files, bytes = 0) {
    this.#files = files;
    this.bytes = bytes;
  }

  /** `releasedBytes` is the total since the database was opened. */
  update(files: Files, releasedBytes: number): void {
    const foundBytes = files === this.#files ? 0 : measureLoss(this.#files, files);
    const bytes = this.bytes + (releasedBytes - this.#releasedBytes) - foundBytes;
    this.bytes = Math.max(0, Math.min(bytes, measureKeptBytes(files) + (files.bufferedBytes ?? 0)));
    this.#releasedBytes = releasedBytes;
    this.#files = files;
  }

  /** The total of released bytes, which marks the start of a push. */
  get mark(): number {
    return this.#releasedBytes;
  }

  /** Records that a push has found everything that was released before its mark. */
  notePushed(mark: number): void {
    this.bytes = Math.min(this.bytes, this.#releasedBytes - mark);
  }
}

/** What compactions have dropped or declared garbage between two lists. A flush that they absorbed lessens it. */
function measureLoss(before: Files, after: Files): number {
  const known = new Set(before.tables.map(({ number }) => number));
  const flushed = after.tables.filter(({ level, number }) => level === 0 && !known.has(number));
  const flushedBlobs = new Set(flushed.map(({ oldestBlob }) => oldestBlob));
  const flushedBytes = sumBytes(flushed) + sumBytes(after.blobs.filter(({ number }) => flushedBlobs.has(number)));
  return Math.max(0, measureKeptBytes(before) + flushedBytes - measureKeptBytes(after));
}
