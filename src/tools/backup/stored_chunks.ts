import { BackupError, type BackupTarget } from './backup_target.js';
import { readChunkContent, writeChunk } from './chunk.js';
import { chunkFolder, chunkName } from './manifest.js';

/** Returns whether the chunk's file exists and has the content that its name promises. */
export async function isChunkIntact(target: BackupTarget, sha256: string): Promise<boolean> {
  try {
    await readChunkContent(target, sha256);
    return true;
  } catch (error) {
    if (error instanceof BackupError && error.code === 'DAMAGED') return false;
    throw error;
  }
}

interface ReuseOptions {
  /** Whether an existing chunk is read and checked before it is reused. */
  readonly verify: boolean;
  readonly warn: (text: string) => void;
}

/** Writes the chunks of one backup, unless the location already has an intact copy. */
export class StoredChunks {
  /** The uncompressed size of the chunks that were written. */
  writtenBytes = 0;
  readonly #target: BackupTarget;
  readonly #options: ReuseOptions;
  readonly #unchecked = new Set<string>();
  readonly #intact = new Set<string>();

  constructor(target: BackupTarget, options: ReuseOptions) {
    this.#target = target;
    this.#options = options;
  }

  /** Without this call, every chunk is written again. */
  async reuseExisting(): Promise<void> {
    for (const name of await this.#target.list(chunkFolder)) this.#unchecked.add(name);
  }

  readonly has = async (sha256: string): Promise<boolean> => {
    const name = chunkName(sha256);
    if (this.#unchecked.delete(name)) {
      if (!this.#options.verify || (await isChunkIntact(this.#target, sha256))) this.#intact.add(name);
      else this.#options.warn(`${name} is damaged; it is written again if the cluster still has its content`);
    }
    return this.#intact.has(name);
  };

  readonly keep = async (sha256: string, content: Buffer): Promise<void> => {
    if (await this.has(sha256)) return;
    this.writtenBytes += content.length;
    await writeChunk(this.#target, sha256, content);
    this.#intact.add(chunkName(sha256));
  };
}
