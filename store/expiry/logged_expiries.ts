import { divideBySize } from '../../src/base/chunks.js';
import { appendTo } from '../../src/base/maps.js';
import { loggedExpiryVersion } from '../../src/model/cluster_version.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import { expiryPageRowsMax, expiryProposalBytesMax, expiryProposalsMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { acceptsExpiry } from '../shard/apply_expiry.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardGroup } from '../shard/write_outcome.js';
import type { StoreParts } from '../store_parts.js';

export interface LoggedExpiriesOptions extends Pick<StoreParts, 'clusterVersion'> {
  readonly replicas: Pick<Replicas, 'ttlIndex' | 'group'>;
}

/** The engine key of an expired entry, and the second of its index row. */
interface ExpiredEntry {
  readonly key: Buffer;
  readonly second: number;
}

/**
 * Removes the expired entries of shards that keep a change log. Their leaders propose the removals
 * (apply_expiry.ts), so that every replica logs the same deletions. The other replicas keep the rows until
 * then, and a new leader therefore finds all that are left.
 */
export class LoggedExpiries {
  /** The number of entries that the proposals have removed. */
  removed = 0;
  readonly #options: LoggedExpiriesOptions;
  readonly #proposals = new Set<Promise<void>>();
  readonly #found = new Map<ShardGroup, ExpiredEntry[]>();

  constructor(options: LoggedExpiriesOptions) {
    this.#options = options;
  }

  /** Whether a replica must leave its expired rows to this class. */
  covers({ state }: ShardStateMachine): boolean {
    return state.history !== null && this.#options.clusterVersion.current.active >= loggedExpiryVersion;
  }

  /** Collects an entry for propose(). Returns false if this replica cannot propose its removal now. */
  add(machine: ShardStateMachine, entry: ExpiredEntry): boolean {
    const group = this.#options.replicas.group(machine.shardId);
    if (group?.isLeader() !== true || !acceptsExpiry(machine)) return false;
    appendTo(this.#found, group, entry);
    return true;
  }

  /**
   * Proposes the collected entries, and returns whether there were any. It waits only while too many proposals
   * are in flight, so that their round trips do not delay the removal in other shards.
   */
  async propose(): Promise<boolean> {
    const found = [...this.#found];
    this.#found.clear();
    for (const [group, entries] of found) {
      for (const chunk of divideBySize(entries, ({ key }) => key.length, expiryProposalBytesMax, expiryPageRowsMax)) {
        while (this.#proposals.size >= expiryProposalsMax) await Promise.race(this.#proposals);
        const proposal: Promise<void> = this.#remove(group, chunk).finally(() => this.#proposals.delete(proposal));
        this.#proposals.add(proposal);
      }
    }
    return found.length > 0;
  }

  /** Resolves when no proposal is in flight. A round that began earlier would propose the same entries again. */
  async settle(): Promise<void> {
    await Promise.all(this.#proposals);
  }

  async #remove(group: ShardGroup, expired: readonly ExpiredEntry[]): Promise<void> {
    const entries = expired.map(({ key, second }) => ({ key: toEncodedKey(key), indexSecond: second }));
    const count = await new Promise<number>((resolve) =>
      proposeAdmin(group, { $case: 'expireEntries', value: { entries } }, (outcome) =>
        resolve(outcome.status === 'applied' && outcome.result.kind === 'expired' ? outcome.result.count : 0),
      ),
    );
    this.removed += count;
    // The index rows of the others remain for the next round.
    if (count < expired.length) for (const { second } of expired) this.#options.replicas.ttlIndex.scanFrom(second);
  }
}
