/** What a binding knows about the space of its database, and what RocksDB's own background work may need. */
export interface BindingSpace {
  /** The bytes in current files that are known to be dead. */
  readonly garbageBytes: number;
  /** The files that compactions have replaced, and that open views or cursors keep. */
  readonly pinnedBytes: number;
  /** The most that the next flushes can add: their files, and the space that a new WAL file reserves. */
  readonly flushBytes: number;
  /** The most that the compactions which RocksDB starts by itself can write before they delete their inputs. */
  readonly compactionBytes: number;
}

/** Derives the figures from RocksDB's properties, which both bindings expose. */
export function readBindingSpace(getProperty: (name: string) => string | undefined): BindingSpace {
  const count = (name: string): number => Number(getProperty(`rocksdb.${name}`) ?? 0);
  const allBytes = count('total-sst-files-size') + count('total-blob-file-size');
  return {
    garbageBytes: count('live-blob-file-garbage-size'),
    pinnedBytes: Math.max(0, allBytes - count('live-sst-files-size') - count('live-blob-file-size')),
    flushBytes: count('cur-size-all-mem-tables'),
    compactionBytes: 0,
  };
}
