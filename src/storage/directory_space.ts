import { readdirSync, statfsSync, statSync } from 'node:fs';

export function directoryBytes(directory: string): number {
  let bytes = 0;
  for (const name of readdirSync(directory)) {
    // A compaction may have deleted the file since the directory was listed.
    bytes += statSync(`${directory}/${name}`, { throwIfNoEntry: false })?.size ?? 0;
  }
  return bytes;
}

/** Returns the bytes available on the directory's file system. */
export function freeBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}
