import { closeSync, fdatasync, fstatSync, openSync, unlinkSync, write } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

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
