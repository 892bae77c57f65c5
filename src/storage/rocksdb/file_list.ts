export interface ListedTable {
  readonly number: number;
  readonly level: number;
  readonly bytes: number;
  /** The smallest and the largest key, in hexadecimal, which sorts as the keys do. */
  readonly firstKeyHex: string;
  readonly lastKeyHex: string;
  /** The number of the oldest blob file to which the table refers, or 0. */
  readonly oldestBlob: number;
}

export interface ListedBlob {
  readonly number: number;
  readonly bytes: number;
  readonly garbageBytes: number;
}

/** The current files of a database. */
export interface FileList {
  /** By ascending level. */
  readonly tables: readonly ListedTable[];
  /** Oldest first. */
  readonly blobs: readonly ListedBlob[];
}

export type GetProperty = (name: string) => string | undefined;

const levelLine = /^--- level (\d+) /;
const tableLine = /^ (\d+):(\d+)\[\d+ \.\. \d+\]\['([0-9A-F]*)' [^']*'([0-9A-F]*)'/;
const blobLine = /^blob_file_number: (\d+) .* total_blob_bytes: (\d+) .* garbage_blob_bytes: (\d+)/;

/** Parses the property `rocksdb.sstables`, because neither binding has a call that lists the files. */
export function parseFileList(text: string): FileList {
  const tables: ListedTable[] = [];
  const blobs: ListedBlob[] = [];
  let level = 0;
  for (const line of text.split('\n')) {
    level = Number(levelLine.exec(line)?.[1] ?? level);
    const table = tableLine.exec(line);
    if (table !== null) {
      const oldestBlob = Number(/ blob_file:(\d+)/.exec(line)?.[1] ?? 0);
      const keys = { firstKeyHex: table[3] ?? '', lastKeyHex: table[4] ?? '' };
      tables.push({ number: Number(table[1]), level, bytes: Number(table[2]), ...keys, oldestBlob });
    }
    const blob = blobLine.exec(line);
    if (blob !== null) blobs.push({ number: Number(blob[1]), bytes: Number(blob[2]), garbageBytes: Number(blob[3]) });
  }
  return { tables, blobs };
}

/** Returns a function that lists the files. It parses the list again only after a flush or a compaction. */
export function cacheFileList(getProperty: GetProperty): () => FileList {
  let cached: { readonly version: string | undefined; readonly files: FileList } | undefined;
  return () => {
    const version = getProperty('rocksdb.current-super-version-number');
    if (cached === undefined || cached.version !== version) {
      cached = { version, files: parseFileList(getProperty('rocksdb.sstables') ?? '') };
    }
    return cached.files;
  };
}

export function sumBytes(files: readonly { readonly bytes: number }[]): number {
  return files.reduce((total, { bytes }) => total + bytes, 0);
}
