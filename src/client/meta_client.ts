import { type MetadataEntry, MetadataService } from '../gen/skerry/v1/metadata.js';
import type { RpcMethod } from '../net/rpc/channel.js';
import { type AbortOptions, toBytes, type ValueLike } from './core/arguments.js';
import { invalidArgument } from './errors.js';
import { metadataPageMax } from './limits.js';
import {
  type ClusterOptions,
  connectToPlacement,
  type PlacementConnection,
} from './core/connections/cluster_options.js';
import type { TypedReply } from './core/connections/placement_members.js';
import { CallAbort } from './core/call_abort.js';

export type MetaOptions = ClusterOptions;

export interface MetaReadOptions extends AbortOptions {
  /** If true, reads the contacted member's local copy, which may be stale. Default: a linearizable read. */
  readonly stale?: boolean | undefined;
}

export interface MetaWriteOptions extends AbortOptions {
  /**
   * Writes only if the entry has this version. 0 requires that the entry does not exist. Otherwise the call
   * rejects with FAILED_PRECONDITION and the reason VERSION_NOT_MATCH.
   */
  readonly ifVersion?: number | undefined;
}

export interface MetaEntry {
  readonly key: string;
  readonly value: Buffer;
  /** The table's version at the entry's last write. The version increases with every write to the table. */
  readonly version: number;
}

/**
 * A client for the placement service's metadata table, which holds small values for configuration and service
 * discovery. Reads are linearizable by default, at any member. An interrupted write is not retried and
 * rejects with UNDETERMINED. Writes are not ordered, so await one before you write the same key again.
 */
export class MetaClient implements Disposable {
  readonly #connection: PlacementConnection;

  private constructor(connection: PlacementConnection) {
    this.#connection = connection;
  }

  /**
   * Connects to the cluster.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped), INVALID_ARGUMENT
   */
  static async connect(options: MetaOptions): Promise<MetaClient> {
    return new MetaClient(await connectToPlacement(options));
  }

  /** Writes a value, and resolves with its version once it is durable on a majority of the members. */
  async set(key: string, value: ValueLike, options: MetaWriteOptions = {}): Promise<number> {
    const request = { key, value: toBytes(value, 'value'), ifVersion: options.ifVersion };
    return (await this.#call(MetadataService.set, request, false, options)).version;
  }

  async get(key: string, options: MetaReadOptions = {}): Promise<MetaEntry | null> {
    const { entry } = await this.#call(MetadataService.get, { key, stale: options.stale ?? false }, true, options);
    return entry === undefined ? null : toMetaEntry(entry);
  }

  /** Deletes an entry, and resolves with whether it existed. */
  async delete(key: string, options: MetaWriteOptions = {}): Promise<boolean> {
    return (await this.#call(MetadataService.delete, { key, ifVersion: options.ifVersion }, false, options)).existed;
  }

  async exists(key: string, options: MetaReadOptions = {}): Promise<boolean> {
    return (await this.#call(MetadataService.exists, { key, stale: options.stale ?? false }, true, options)).exists;
  }

  /** Lists the entries with a prefix in key order. Each page is a consistent snapshot, but the list is not. */
  async *list(
    prefix = '',
    options: MetaReadOptions & { readonly keysOnly?: boolean | undefined } = {},
  ): AsyncGenerator<MetaEntry, void, undefined> {
    if (typeof prefix !== 'string') throw invalidArgument('prefix', 'WRONG_TYPE', 'prefix must be a string');
    let after = '';
    for (;;) {
      const { stale = false, keysOnly = false } = options;
      const request = { prefix, after, limit: metadataPageMax, keysOnly, stale };
      const { entries, more } = await this.#call(MetadataService.list, request, true, options);
      yield* entries.map(toMetaEntry);
      const last = entries.at(-1);
      if (!more || last === undefined) return;
      after = last.key;
    }
  }

  #call<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    repeatable: boolean,
    { signal }: AbortOptions,
  ): Promise<Reply> {
    const { placement, runtime, timeoutMs } = this.#connection;
    const { clusterId, members } = placement;
    const limits = { deadlineMs: runtime.nowMs() + timeoutMs, repeatable, abort: new CallAbort(signal) };
    return members.call(method, { ...request, clusterId }, limits);
  }

  close(): void {
    this.#connection.placement.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

function toMetaEntry({ key, value, version }: MetadataEntry): MetaEntry {
  return { key, value: Buffer.from(value), version };
}
