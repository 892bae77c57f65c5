import { readdirSync, statfsSync, statSync } from 'node:fs';

export function directoryBytes(directory: string): number {
  return measureFiles(directory, readdirSync(directory));
}

/** Returns the size of the table and blob files. */
export function dataFileBytes(directory: string): number {
  const names = readdirSync(directory).filter((name) => /^\d+\.(sst|blob)$/.test(name));
  return measureFiles(directory, names);
}

function measureFiles(directory: string, names: readonly string[]): number {
  let bytes = 0;
  for (const name of names) {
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
