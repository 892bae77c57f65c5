import { keyBytesMax } from '../../base/limits.js';
import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { SkerryError } from '../../client/index.js';
import { keyAfter } from '../../model/encoded_key.js';
import { requestMsMax, shardRespondedMsMax } from './limits.js';

/**
 * Tracks which shards respond, so that a transaction for many commands does not include one that would make
 * it wait. Only pipelines ask, so an idle store sends no probes.
 */
export class ShardProbes {
  readonly #client: Pick<KeyspaceClient, 'shardOf' | 'exists'>;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  /** By shard id, the oldest response first. */
  readonly #respondedAtMs = new Map<number, number>();
  readonly #running = new Map<number, Promise<SkerryError | null>>();

  constructor(client: Pick<KeyspaceClient, 'shardOf' | 'exists'>, runtime: Pick<Runtime, 'nowMs'>) {
    this.#client = client;
    this.#runtime = runtime;
  }

  /** Whether the shard of a row has responded recently. It renews that knowledge before it expires. */
  isResponsive(row: Buffer): boolean {
    const ageMs = this.#runtime.nowMs() - (this.#respondedAtMs.get(this.#client.shardOf(row)) ?? -Infinity);
    if (ageMs > shardRespondedMsMax / 2) void this.probe(row);
    return ageMs <= shardRespondedMsMax;
  }

  /** Resolves to an error if the shard of a row does not respond. Concurrent callers share one request. */
  probe(row: Buffer): Promise<SkerryError | null> {
    const shardId = this.#client.shardOf(row);
    // Rows without a route may be in different shards.
    if (shardId === 0) return this.#read(row);
    const running = this.#running.get(shardId) ?? this.#read(row).then((error) => this.#record(shardId, error));
    this.#running.set(shardId, running);
    return running;
  }

  async #read(row: Buffer): Promise<SkerryError | null> {
    try {
      // The row itself may be locked.
      await this.#client.exists(keyAfter(row.subarray(0, keyBytesMax - 1)), { timeoutMs: requestMsMax });
      return null;
    } catch (error) {
      // A rejection is a response, and the command reports it if it gets one too.
      return error instanceof SkerryError && error.code === 'DEADLINE_EXCEEDED' ? error : null;
    }
  }

  #record(shardId: number, error: SkerryError | null): SkerryError | null {
    const nowMs = this.#runtime.nowMs();
    this.#running.delete(shardId);
    this.#respondedAtMs.delete(shardId);
    for (const [other, atMs] of this.#respondedAtMs) {
      if (nowMs - atMs <= shardRespondedMsMax) break;
      this.#respondedAtMs.delete(other);
    }
    if (error === null) this.#respondedAtMs.set(shardId, nowMs);
    return error;
  }
}
