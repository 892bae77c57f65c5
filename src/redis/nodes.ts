import type { Logger } from '../base/logger.js';
import type { Runtime, TimerHandle } from '../base/runtime.js';
import { SkerryError, type SkerryClient } from '../client/index.js';
import { nodeRow, nodeRows, storeOfNodeRow } from './data/rows.js';
import { nodeLifeMs, nodeRenewalMs } from './limits.js';

export interface Node {
  readonly storeId: number;
  /** host:port for Redis clients. */
  readonly address: string;
}

/**
 * The stores that serve Redis clients. Each keeps an entry of its own in the keyspace, which expires after
 * the store, and all follow these entries.
 */
export class Nodes {
  readonly own: Node;
  private readonly client: SkerryClient;
  private readonly runtime: Runtime;
  private readonly logger: Logger;
  private readonly addresses = new Map<number, string>();
  private readonly stopping = new AbortController();
  private renewal: TimerHandle | null = null;

  constructor(own: Node, client: SkerryClient, runtime: Runtime, logger: Logger) {
    this.own = own;
    this.client = client;
    this.runtime = runtime;
    this.logger = logger;
    this.addresses.set(own.storeId, own.address);
  }

  start(): void {
    this.renew();
    this.renewal = this.runtime.every(nodeRenewalMs, () => this.renew());
    void this.follow();
  }

  stop(): void {
    this.renewal?.cancel();
    this.stopping.abort();
  }

  /** Null: the store is not up, or serves no Redis clients. */
  addressOf(storeId: number): string | null {
    return this.addresses.get(storeId) ?? null;
  }

  /** By store, ascending. */
  all(): Node[] {
    const found = [...this.addresses].map(([storeId, address]) => ({ storeId, address }));
    return found.sort((a, b) => a.storeId - b.storeId);
  }

  /** One of them does what needs to be done once. For a moment two may think that it is theirs. */
  isFirst(): boolean {
    return this.all()[0]?.storeId === this.own.storeId;
  }

  private renew(): void {
    const { storeId, address } = this.own;
    // A renewal that fails is made up for by the next: an entry outlives two of them.
    this.client
      .set(nodeRow(storeId), address, { expireInMs: nodeLifeMs, timeoutMs: nodeRenewalMs })
      .catch((err: unknown) => this.logger.debug({ err }, 'failed to announce the Redis address of this store'));
  }

  private async follow(): Promise<void> {
    try {
      for await (const changes of this.client.watch({ prefix: nodeRows }, { signal: this.stopping.signal })) {
        for (const change of changes) {
          const storeId = storeOfNodeRow(change.key);
          if (change.type === 'set') this.addresses.set(storeId, change.value.toString());
          else if (storeId !== this.own.storeId) this.addresses.delete(storeId);
        }
      }
    } catch (err) {
      const isExpected = err instanceof SkerryError && (err.code === 'ABORTED' || err.code === 'CLIENT_CLOSED');
      if (!isExpected) this.logger.error({ err }, 'stopped tracking the Redis addresses of other stores');
    }
  }
}
