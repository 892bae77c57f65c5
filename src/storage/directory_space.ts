import { readdirSync, statfsSync, statSync } from 'node:fs';

export function directoryBytes(directory: string): number {
  let bytes = 0;
  for (const name of readdirSync(directory)) {
    // A compaction may have deleted the file since the directory was listed.
    const stats = statSync(`${directory}/${name}`, { throwIfNoEntry: false });
    // RocksDB's log may begin with a hole (rocksdb/info_log.ts).
    if (stats !== undefined) bytes += name === 'LOG' ? Math.min(stats.size, stats.blocks * 512) : stats.size;
  }
  return bytes;
}

/** Returns the bytes available on the directory's file system. */
export function freeBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}
