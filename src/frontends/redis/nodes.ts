import type { Logger } from '../../base/logger.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { SkerryError } from '../../client/index.js';
import { isMirrorRejection } from '../../client/core/history/mirror_access.js';
import { redisNodeRows } from '../../net/wire/frontend_rows.js';
import { nodeRow, storeOfNodeRow } from './data/rows.js';
import { nodeTtlMs, nodeRenewalMs } from './limits.js';

export interface Node {
  readonly storeId: number;
  /** host:port for Redis clients. */
  readonly address: string;
}

/**
 * Tracks the stores that serve Redis clients. Each store renews its own entry in the keyspace, which expires
 * when the store stops, and watches the entries of the others.
 */
export class Nodes {
  readonly own: Node;
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  readonly #addresses = new Map<number, string>();
  readonly #stopping = new AbortController();
  #renewal: TimerHandle | null = null;
  #isFollowing = false;
  /** True if the last renewal was rejected, because the keyspace is a standby or is frozen. */
  #isReadOnly = false;

  constructor(own: Node, client: KeyspaceClient, runtime: Runtime, logger: Logger) {
    this.own = own;
    this.#client = client;
    this.#runtime = runtime;
    this.#logger = logger;
    this.#addresses.set(own.storeId, own.address);
  }

  get clusterId(): number {
    return this.#client.clusterId;
  }

  start(): void {
    this.#renew();
    this.#renewal = this.#runtime.every(nodeRenewalMs, () => {
      this.#renew();
      // The watch ends if the keyspace is dropped, and must continue once it has been restored.
      if (!this.#isFollowing) void this.#follow();
    });
    void this.#follow();
  }

  stop(): void {
    this.#renewal?.cancel();
    this.#stopping.abort();
  }

  /** Returns null if the store is down or does not serve Redis clients. */
  findAddress(storeId: number): string | null {
    return this.#addresses.get(storeId) ?? null;
  }

  /** Returns the nodes in ascending order of store id. */
  all(): Node[] {
    const found = [...this.#addresses].map(([storeId, address]) => ({ storeId, address }));
    return found.sort((a, b) => a.storeId - b.storeId);
  }

  /**
   * True for the store that runs the cluster-wide work. Two stores may briefly both return true. On a standby
   * none does, because a key that has expired there may still be renewed by the mirror.
   */
  isFirst(): boolean {
    return !this.#isReadOnly && this.all()[0]?.storeId === this.own.storeId;
  }

  #renew(): void {
    const { storeId, address } = this.own;
    // The next renewal makes up for a failed one, because the TTL covers more than two intervals.
    this.#client.set(nodeRow(storeId), address, { expireInMs: nodeTtlMs, timeoutMs: nodeRenewalMs }).then(
      () => void (this.#isReadOnly = false),
      (err: unknown) => {
        this.#isReadOnly ||= isMirrorRejection(err);
        this.#logger.debug({ err }, 'failed to announce the Redis address of this store');
      },
    );
  }

  async #follow(): Promise<void> {
    this.#isFollowing = true;
    try {
      for await (const changes of this.#client.watch({ prefix: redisNodeRows }, { signal: this.#stopping.signal })) {
        for (const change of changes) {
          const storeId = storeOfNodeRow(change.key);
          if (change.type === 'set') this.#addresses.set(storeId, change.value.toString());
          else if (storeId !== this.own.storeId) this.#addresses.delete(storeId);
        }
      }
    } catch (err) {
      const expected = ['ABORTED', 'CLIENT_CLOSED', 'KEYSPACE_NOT_FOUND'];
      const isExpected = (err instanceof SkerryError && expected.includes(err.code)) || isMirrorRejection(err);
      if (!isExpected) this.#logger.error({ err }, 'cannot track the Redis addresses of other stores');
      // The next watch reports only the entries that exist, so it would never remove an outdated address.
      for (const storeId of this.#addresses.keys()) if (storeId !== this.own.storeId) this.#addresses.delete(storeId);
      this.#isFollowing = false;
    }
  }
}
