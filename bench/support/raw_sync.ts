import { closeSync, fdatasync, fstatSync, openSync, unlinkSync, write } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { mkdtemp, rm } from 'node:fs/promises';
import { loadBinding } from '../../src/storage/rocksdb/load_binding.js';
import type { Database } from '../../src/storage/rocksdb/rocksdb_binding.js';

const writeAt = promisify(write);
const syncFile = promisify(fdatasync);

/** Measures the disk's limit: the number of single-block writes per second, each followed by fdatasync. */
export async function rawSyncsPerSecond(directory: string, ms: number, blockBytes = 4096): Promise<number> {
  const path = join(directory, 'raw-sync.bench');
  const fd = openSync(path, 'w');
  const block = Buffer.alloc(blockBytes, 7);
  const prefill = Math.max(64, Math.ceil((8 << 20) / blockBytes));
  try {
    for (let i = 0; i < prefill; i++) await writeAt(fd, block, 0, block.length, i * block.length);
    await syncFile(fd);
    if (fstatSync(fd).size !== prefill * block.length) throw new Error('short prefill');
    const start = performance.now();
    let syncs = 0;
    while (performance.now() - start < ms) {
      await writeAt(fd, block, 0, block.length, (syncs % prefill) * block.length);
      await syncFile(fd);
      syncs++;
    }
    return syncs / ((performance.now() - start) / 1000);
  } finally {
    closeSync(fd);
    unlinkSync(path);
  }
}

/**
 * Measures how a Raft log stored in RocksDB would perform, in batches per second. For `ms` milliseconds it
 * writes synced batches of `count` entries, keyed by (group, index), one at a time. It writes on the calling
 * thread, which is the fastest way to use this binding, because a storage worker would add a thread hop.
 */
export async function rocksdbSyncsPerSecond(
  directory: string,
  o: { ms: number; count: number; entryBytes: number; groups: number },
): Promise<number> {
  const { binding } = await loadBinding();
  const path = await mkdtemp(join(directory, 'skerry-bench-rocksdb-'));
  const db = await binding.open({ path, cacheBytes: 64 << 20 });
  try {
    return await writeBatches(db, o);
  } finally {
    await db.close();
    await rm(path, { recursive: true });
  }
}

async function writeBatches(
  db: Database,
  o: { ms: number; count: number; entryBytes: number; groups: number },
): Promise<number> {
  const batch = db.newBatch();
  const value = Buffer.alloc(o.entryBytes, 0x61);
  const start = performance.now();
  let batches = 0;
  let written = 0;
  while (performance.now() - start < o.ms) {
    for (let i = 0; i < o.count; i++) {
      const key = Buffer.allocUnsafe(16);
      key.writeDoubleBE(written % o.groups, 0);
      key.writeDoubleBE(Math.floor(written / o.groups), 8);
      written++;
      batch.put(key, value);
    }
    batch.write(true);
    batches++;
    // Yield, because the binding reports flushes through the event loop.
    if (batches % 64 === 0) await new Promise<void>((resolve) => setImmediate(resolve));
  }
  return batches / ((performance.now() - start) / 1000);
}
