import { firstIndex } from '../../base/first_index.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { CopyPage } from '../../net/wire/copy_codec.js';
import type { StoreChunk } from './chunk.js';
import { copyAttemptsMax, requestTimeoutMs } from './limits.js';
import type { Chunk, SavedKeyspace, SavedShard } from './manifest.js';

const noBytes: Buffer = Buffer.alloc(0);

export interface CopyOptions {
  readonly client: Pick<KeyspaceClient, 'copyPage'>;
  readonly known: KnownChunks;
  /** Whether the backup location already has this chunk, so that its content need not be transferred. */
  readonly has: (sha256: string) => Promise<boolean>;
  /** Saves a chunk whose content was transferred. */
  readonly keep: StoreChunk;
  /** Reports what was read and applies the rate limit, waiting as long as this many bytes require. */
  readonly throttle: (read: Pick<Chunk, 'bytes' | 'entries'>) => Promise<void>;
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
  const chunks: Chunk[] = [];
  let from = start;
  let view = 0;
  let revision = 0;
  let attempts = 1;
  // The next page is read while the previous one is being written.
  let writing = Promise.resolve();
  for (;;) {
    let page: CopyPage;
    try {
      page = await readPage(options, from, end, view);
    } catch (error) {
      // The store has failed, or the rate limit has left the view idle for too long. The pages need not come from
      // one view, because the backup also saves the concurrent changes.
      if (!hasReason(error, 'VIEW_GONE') || attempts++ === copyAttemptsMax) throw error;
      view = 0;
      continue;
    }
    attempts = 1;
    await writing;
    if (page.entries > 0) {
      const chunk = describeChunk(options, from, page);
      chunks.push(chunk);
      if (page.content !== null) writing = options.keep(chunk.sha256, page.content);
      // Avoid an unhandled rejection. A later await reports the failure.
      writing.catch(() => undefined);
      await options.throttle(chunk);
    }
    view = page.view;
    from = page.nextKey;
    revision = Math.max(revision, page.revision);
    if (view === 0 || (end.length > 0 && from.compare(end) >= 0)) {
      await writing;
      return { start: start.toString('base64'), end: from.toString('base64'), revision, chunks };
    }
  }
}

/** Reads a page that ends at an earlier backup's next chunk boundary, so that an unchanged chunk is reused. */
async function readPage(
  { client, known, has }: CopyOptions,
  from: Buffer,
  end: Buffer,
  view: number,
): Promise<CopyPage> {
  const { chunk, next } = known.at(from);
  const isBefore = next.length > 0 && (end.length === 0 || next.compare(end) < 0);
  const sha256 = chunk !== null && (await has(chunk.sha256)) ? Buffer.from(chunk.sha256, 'hex') : noBytes;
  return client.copyPage(
    { startKey: from, endKey: isBefore ? next : end, view, sha256 },
    { timeoutMs: requestTimeoutMs },
  );
}

function describeChunk({ known }: CopyOptions, from: Buffer, { content, entries, sha256 }: CopyPage): Chunk {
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
  readonly #sorted: readonly KnownChunk[];

  /** If two chunks start at the same key, the one from the later backup is used. */
  constructor(saved: readonly SavedKeyspace[]) {
    const byStart = new Map<string, KnownChunk>();
    for (const chunk of saved.flatMap(({ shards }) => shards.flatMap(({ chunks }) => chunks))) {
      byStart.set(chunk.start, { start: Buffer.from(chunk.start, 'base64'), chunk });
    }
    this.#sorted = [...byStart.values()].sort((a, b) => a.start.compare(b.start));
  }

  /**
   * Returns the chunk that starts at `key`, if any, and the start of the next one, which is empty if there is
   * none.
   */
  at(key: Buffer): { readonly chunk: Chunk | null; readonly next: Buffer } {
    const at = firstIndex(this.#sorted.length, (i) => (this.#sorted[i]?.start ?? key).compare(key) >= 0);
    const current = this.#sorted[at];
    if (current?.start.equals(key) !== true) return { chunk: null, next: current?.start ?? noBytes };
    return { chunk: current.chunk, next: this.#sorted[at + 1]?.start ?? noBytes };
  }
}
