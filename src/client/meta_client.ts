import { type MetadataEntry, MetadataService } from '../gen/skerry/v1/metadata.js';
import type { RpcMethod } from '../rpc/channel.js';
import type { ValueLike } from './arguments.js';
import { invalidArgument } from './errors.js';
import { metadataPageMax } from './limits.js';
import { type ClusterOptions, connectToPlacement, type PlacementConnection } from './connections/cluster_options.js';
import type { TypedReply } from './connections/placement_members.js';

export type MetaOptions = ClusterOptions;

export interface MetaReadOptions {
  /** True: reads the asked member's copy, however old. Default: a linearizable read. */
  readonly stale?: boolean | undefined;
}

export interface MetaWriteOptions {
  /**
   * Write only if the entry has this version; 0: if there is none. Otherwise the call rejects with
   * FAILED_PRECONDITION and the reason VERSION_NOT_MATCH.
   */
  readonly ifVersion?: number | undefined;
}

export interface MetaEntry {
  readonly key: string;
  readonly value: Buffer;
  /** The version of the entry's last write; grows with every write to the table. */
  readonly version: number;
}

/**
 * The metadata table of the placement members: small values for configuration and service discovery. Reads
 * are linearizable by default, at any member. An interrupted write is not repeated: it rejects with
 * UNDETERMINED. Writes have no order: await one before the next to the same key.
 */
export class MetaClient {
  readonly #line: PlacementConnection;

  private constructor(line: PlacementConnection) {
    this.#line = line;
  }

  /**
   * Finds the cluster. @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped),
   * INVALID_ARGUMENT
   */
  static async connect(options: MetaOptions): Promise<MetaClient> {
    return new MetaClient(await connectToPlacement(options));
  }

  /** Resolves to the entry's new version, once a majority of the members has it on disk. */
  async set(key: string, value: ValueLike, options: MetaWriteOptions = {}): Promise<number> {
    const bytes = typeof value === 'string' ? Buffer.from(value, 'utf8') : value;
    const request = { key, value: bytes, ifVersion: options.ifVersion };
    return (await this.#call(MetadataService.set, request, false)).version;
  }

  async get(key: string, options: MetaReadOptions = {}): Promise<MetaEntry | null> {
    const { entry } = await this.#call(MetadataService.get, { key, stale: options.stale ?? false }, true);
    return entry === undefined ? null : entryOf(entry);
  }

  /** Resolves to whether there was an entry. */
  async delete(key: string, options: MetaWriteOptions = {}): Promise<boolean> {
    return (await this.#call(MetadataService.delete, { key, ifVersion: options.ifVersion }, false)).existed;
  }

  async exists(key: string, options: MetaReadOptions = {}): Promise<boolean> {
    return (await this.#call(MetadataService.exists, { key, stale: options.stale ?? false }, true)).exists;
  }

  /** The entries with a prefix, in order. Only each page is of one point in time. */
  async *list(
    prefix = '',
    options: MetaReadOptions & { readonly keysOnly?: boolean | undefined } = {},
  ): AsyncGenerator<MetaEntry, void, undefined> {
    if (typeof prefix !== 'string') throw invalidArgument('prefix', 'WRONG_TYPE', 'prefix must be a string');
    let after = '';
    for (;;) {
      const { stale = false, keysOnly = false } = options;
      const request = { prefix, after, limit: metadataPageMax, keysOnly, stale };
      const { entries, more } = await this.#call(MetadataService.list, request, true);
      yield* entries.map(entryOf);
      const last = entries.at(-1);
      if (!more || last === undefined) return;
      after = last.key;
    }
  }

  #call<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    repeatable: boolean,
  ): Promise<Reply> {
    const { placement, runtime, timeoutMs } = this.#line;
    const { clusterId, members } = placement;
    return members.call(method, { ...request, clusterId }, { deadlineMs: runtime.nowMs() + timeoutMs, repeatable });
  }

  close(): void {
    this.#line.placement.close();
  }
}

function entryOf({ key, value, version }: MetadataEntry): MetaEntry {
  return { key, value: Buffer.from(value), version };
}
