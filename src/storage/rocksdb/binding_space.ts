import { type FileList, type GetProperty, type ListedBlob, sumBytes } from './file_list.js';

/** What a binding knows about the space of its database, and what RocksDB's own background work may need. */
export interface BindingSpace {
  /** All table and blob files that RocksDB has finished, including the pinned ones. */
  readonly listedBytes: number;
  /** The bytes in current files that are known to be dead. */
  readonly garbageBytes: number;
  /** The files that compactions have replaced, and that open views or cursors keep. */
  readonly pinnedBytes: number;
  /** The most that the next flushes can add: their files, and the space that a new WAL file reserves. */
  readonly flushBytes: number;
  /** The most that the compactions which RocksDB starts by itself can write before they delete their inputs. */
  readonly compactionBytes: number;
  /** The part of that which copies table files. */
  readonly tableCopyBytes: number;
}

/** The options of RocksDB that decide how much its background work writes. Neither binding can lower them. */
export interface CompactionOptions {
  readonly writeBufferBytes: number;
  /** `target_file_size_base`. */
  readonly tableBytes: number;
  readonly backgroundJobs: number;
  /** True if every compaction copies the values that it meets in the oldest quarter of the blob files. */
  readonly collectsBlobs: boolean;
}

/** RocksDB's default of `write_buffer_size` and `target_file_size_base`. */
export const fileBytesDefault = 64 * 1024 * 1024;
/** `blob_file_size`. */
const blobFileBytes = 256 * 1024 * 1024;
/** `max_compaction_bytes` in table files, and the one from the upper level. */
const compactionTablesMax = 25 + 1;
/** `level0_file_num_compaction_trigger`. */
const flushesPerCompaction = 4;
/** RocksDB reserves this multiple of the expected size of a WAL file or of a compaction's table file. */
const preallocationFactor = 1.1;
/** With fewer blob files than this, their oldest quarter is empty. */
export const collectedBlobFilesMin = 4;

export function readBindingSpace(getProperty: GetProperty, files: FileList, options: CompactionOptions): BindingSpace {
  const count = (name: string): number => Number(getProperty(`rocksdb.${name}`) ?? 0);
  const listedBytes = count('total-sst-files-size') + count('total-blob-file-size');
  const pinnedBytes = Math.max(0, listedBytes - count('live-sst-files-size') - count('live-blob-file-size'));
  const bufferedBytes = count('cur-size-all-mem-tables');
  const blobBytes = options.collectsBlobs ? predictBlobCopies(files.blobs) : 0;
  const tableCopyBytes = predictTableCopies(files, options);
  return {
    listedBytes,
    garbageBytes: count('live-blob-file-garbage-size'),
    pinnedBytes,
    flushBytes: Math.ceil(bufferedBytes + preallocationFactor * options.writeBufferBytes),
    compactionBytes: Math.ceil(
      tableCopyBytes + blobBytes + preallocationFactor * Math.min(tableCopyBytes, options.tableBytes),
    ),
    tableCopyBytes,
  };
}

/**
 * The most table bytes that concurrent compactions write. The current overlaps are no bound, because the next
 * flush can be a small file of tombstones that overlaps everything.
 */
function predictTableCopies({ tables }: FileList, { tableBytes, backgroundJobs }: CompactionOptions): number {
  const baseLevel = tables.find(({ level }) => level > 0)?.level ?? 0;
  const upperBytes = sumBytes(tables.filter(({ level }) => level <= baseLevel));
  // RocksDB gives a quarter of its jobs to flushes.
  const compactions = Math.max(1, backgroundJobs - Math.max(1, Math.floor(backgroundJobs / 4)));
  const oneBytes = compactionTablesMax * tableBytes;
  return Math.min(sumBytes(tables), Math.max(upperBytes, oneBytes) + (compactions - 1) * oneBytes);
}

/** The blob files whose values the next compaction copies, if `flushes` more files come first. */
export function selectOldestQuarter<T>(blobs: readonly T[], flushes: number): readonly T[] {
  return blobs.slice(0, Math.floor((blobs.length + flushes) / collectedBlobFilesMin));
}

/**
 * The most blob bytes that one compaction copies until every file has had its turn. The quarter is one of the
 * number of files, whose sizes differ widely. A reserve for the next compaction alone could thus leave a full
 * store unable to run the one after it, which it needs to free any space.
 */
export function predictBlobCopies(blobs: readonly ListedBlob[]): number {
  let sizes = blobs.map(({ bytes, garbageBytes }) => bytes - garbageBytes);
  let mostBytes = 0;
  for (let waiting = sizes.length; waiting > 0;) {
    const copied = selectOldestQuarter(sizes, flushesPerCompaction);
    const bytes = copied.reduce((total, size) => total + size, 0);
    const outputs = Array.from({ length: Math.ceil(bytes / blobFileBytes) }, (_, at) =>
      Math.min(blobFileBytes, bytes - at * blobFileBytes),
    );
    // Each flush can add a tiny file, which widens the quarter.
    sizes = [...sizes.slice(copied.length), ...new Array<number>(flushesPerCompaction).fill(0), ...outputs];
    mostBytes = Math.max(mostBytes, bytes);
    waiting -= copied.length;
  }
  return mostBytes;
}
