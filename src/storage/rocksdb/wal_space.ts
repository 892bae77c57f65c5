import { readdirSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { tryCall } from '../../base/thrown.js';
import { walName } from './wal_sync.js';

/**
 * Frees the space that RocksDB has reserved beyond the end of its WAL files. It reserves more than a whole
 * write buffer at the first write to each file, and neither binding can turn that off. Only the thread that
 * writes to the database may call this, because a concurrent write would be cut off.
 */
export function releaseWalSpace(directory: string): void {
  const entries = readdirSync(directory, { withFileTypes: true });
  for (const { name } of entries.filter((one) => one.isFile() && walName.test(one.name))) {
    const path = join(directory, name);
    // RocksDB deletes flushed WAL files in the background.
    tryCall(() => truncateSync(path, statSync(path).size), 'ENOENT');
  }
}
