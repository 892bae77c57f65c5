import { firstIndex } from '../base/first_index.js';
import { type SkerryClient, SkerryError } from '../client/index.js';
import type { CopyPage } from '../wire/copy_codec.js';
import type { Chunk, SavedKeyspace, SavedShard } from './manifest.js';

/** How many times the copy of a shard is attempted if its store fails or restarts. */
const attemptsMax = 10;
/** The timeout of one page in milliseconds. It allows for an election and a move of the shard. */
const pageTimeoutMs = 60_000;
const noBytes: Buffer = Buffer.alloc(0);

export interface CopyOptions {
  readonly client: Pick<SkerryClient, 'copyPage'>;
  readonly known: KnownChunks;
  /** Whether the backup location already has this chunk, so that its content need not be transferred. */
  readonly has: (sha256: string) => boolean;
  /** Saves a chunk whose content was transferred. */
  readonly keep: (sha256: string, content: Buffer) => Promise<void>;
  /** Applies the rate limit, waiting as long as this many bytes require. */
  readonly pace: (bytes: number) => Promise<void>;
}

/**
 * Copies the encoded keys from `start` to `end`, where an empty end means the end of the keyspace. The range
 * is usually one shard, but the result follows the current shard boundaries after a split or merge.
 */
export async function copyShards(options: CopyOptions, start: Buffer, end: Buffer): Promise<SavedShard[]> {
  const shards: SavedShard[] = [];
  for (let from = start; ;) {
    const shard = await copyShard(options, from, end);
    shards.push(shard);
    from = Buffer.from(shard.end, 'base64');
    if (from.length === 0 || (end.length > 0 && from.compare(end) >= 0)) return shards;
  }
}

async function copyShard(options: CopyOptions, start: Buffer, end: Buffer): Promise<SavedShard> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await copyOnce(options, start, end);
    } catch (error) {
      const isGone = error instanceof SkerryError && error.details['reason'] === 'VIEW_GONE';
      if (!isGone || attempt === attemptsMax) throw error;
    }
  }
}

async function copyOnce(options: CopyOptions, start: Buffer, end: Buffer): Promise<SavedShard> {
  const chunks: Chunk[] = [];
  let from = start;
  let view = 0;
  // The next page is read while the previous one is being written.
  let writing = Promise.resolve();
  for (;;) {
    const page = await readPage(options, from, end, view);
    await writing;
    if (page.entries > 0) {
      const chunk = chunkOf(options, from, page);
      chunks.push(chunk);
      if (page.content !== null) writing = options.keep(chunk.sha256, page.content);
      // Avoid an unhandled rejection. A later await reports the failure.
      writing.catch(() => undefined);
      await options.pace(chunk.bytes);
    }
    view = page.view;
    from = page.nextKey;
    if (view === 0 || (end.length > 0 && from.compare(end) >= 0)) {
      await writing;
      return { start: start.toString('base64'), end: from.toString('base64'), revision: page.revision, chunks };
    }
  }
}

/**
 * Reads a page that ends at an earlier backup's next chunk boundary, so that an unchanged chunk is reused.
 */
function readPage({ client, known, has }: CopyOptions, from: Buffer, end: Buffer, view: number): Promise<CopyPage> {
  const { chunk, next } = known.at(from);
  const isBefore = next.length > 0 && (end.length === 0 || next.compare(end) < 0);
  const sha256 = chunk !== null && has(chunk.sha256) ? Buffer.from(chunk.sha256, 'hex') : noBytes;
  return client.copyPage({ startKey: from, endKey: isBefore ? next : end, view, sha256 }, { timeoutMs: pageTimeoutMs });
}

function chunkOf({ known }: CopyOptions, from: Buffer, { content, entries, sha256 }: CopyPage): Chunk {
  const bytes = content?.length ?? known.at(from).chunk?.bytes ?? 0;
  return { start: from.toString('base64'), sha256: sha256.toString('hex'), entries, bytes };
}

interface KnownChunk {
  readonly start: Buffer;
  readonly chunk: Chunk;
}

/**
 * The chunks of a keyspace's earlier backups, indexed by start key. A new backup uses the same boundaries, so
 * unchanged ranges produce identical chunks.
 */
export class KnownChunks {
  private readonly sorted: readonly KnownChunk[];

  /** If two chunks start at the same key, the one from the later backup is used. */
  constructor(saved: readonly SavedKeyspace[]) {
    const byStart = new Map<string, KnownChunk>();
    for (const chunk of saved.flatMap(({ shards }) => shards.flatMap(({ chunks }) => chunks))) {
      byStart.set(chunk.start, { start: Buffer.from(chunk.start, 'base64'), chunk });
    }
    this.sorted = [...byStart.values()].sort((a, b) => a.start.compare(b.start));
  }

  /**
   * Returns the chunk that starts at `key`, if any, and the start of the next one, which is empty if there is
   * none.
   */
  at(key: Buffer): { readonly chunk: Chunk | null; readonly next: Buffer } {
    const at = firstIndex(this.sorted.length, (i) => (this.sorted[i]?.start ?? key).compare(key) >= 0);
    const here = this.sorted[at];
    if (here?.start.equals(key) !== true) return { chunk: null, next: here?.start ?? noBytes };
    return { chunk: here.chunk, next: this.sorted[at + 1]?.start ?? noBytes };
  }
}
