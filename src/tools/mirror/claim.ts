import { assert } from '../../base/assert.js';
import { PeriodicTask } from '../../base/periodic_task.js';
import { forEachBounded } from '../../client/core/bounded.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import { firstShard, type MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { mutationBytes } from '../../client/core/mutations.js';
import { fencedReason } from '../../model/mirror_state.js';
import { type MirrorClaim, MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import type { Mutation } from '../../net/wire/kv_codec.js';
import { batchBytesMax, batchKeysMax, copyWritesMax, heartbeatMs, requestTimeoutMs, writeTimeoutMs } from './limits.js';

/**
 * The exclusive right to change a keyspace's mirror record, and to write to it while it is a standby.
 *
 * Taking it raises the claim in every shard and then returns their newest record. The shards reject the
 * writes of every earlier holder from then on, so that record is final, whatever was still in flight.
 *
 * Await each call before the next. After a failure the stored record is unknown, so close the claim, and take
 * a new one with a new client. Renewals only tell other mirrors to wait. Safety does not depend on them.
 */
export class KeyspaceClaim {
  readonly client: KeyspaceClient;
  readonly id: MirrorClaim;
  /** The state that the earlier holders have left. */
  readonly found: MirrorState;
  #record: MirrorRecord;
  /** When the record's estimate of the source's time was made, on the monotonic clock. */
  #estimatedAtMs: number;
  #sequence = 0;
  /** Each commit gets a higher revision than this, so that snapshots see the commits in their order. */
  #lastRevision: number;
  readonly #ended = new AbortController();
  readonly #renewals: PeriodicTask;

  private constructor(client: KeyspaceClient, id: MirrorClaim, found: MirrorState) {
    this.client = client;
    this.id = id;
    this.found = found;
    this.#lastRevision = found.revision;
    // Publishing replaces the evidence of damage in every shard, so the record must carry it.
    this.#record = { ...(found.record ?? MirrorRecord.create()), isDamaged: found.hasRecoveredShard };
    this.#estimatedAtMs = client.runtime.nowMs() - found.recordAgeMs;
    this.#renewals = new PeriodicTask(client.runtime, heartbeatMs, () => this.#renew());
  }

  /** @throws SkerryError with the reason MIRROR_FENCED if a higher claim was taken since `seen` was read */
  static async take(client: KeyspaceClient, seen: MirrorState): Promise<KeyspaceClaim> {
    const claim = client.mirror.claimAbove(seen.claim);
    return new KeyspaceClaim(client, claim, await client.mirror.command({ claim }, { timeoutMs: requestTimeoutMs }));
  }

  get record(): MirrorRecord {
    return this.#record;
  }

  /** Aborted when the claim is lost or ended. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** The options for other requests that should end with the claim. */
  get options(): { readonly timeoutMs: number; readonly signal: AbortSignal } {
    return { timeoutMs: writeTimeoutMs, signal: this.signal };
  }

  /** Stores a changed record in every shard, which is how the role changes. */
  async publish(change: Partial<MirrorRecord>): Promise<void> {
    const record = this.#next(change);
    await this.client.mirror.command({ claim: this.id, record }, this.options);
    this.#record = record;
  }

  /** Applies the mutations and stores a changed record in one transaction. */
  async commit(mutations: readonly Mutation[], change: Partial<MirrorRecord>): Promise<void> {
    const record = this.#next(change);
    const after = Math.max(record.cursor, this.#lastRevision);
    this.#lastRevision = Math.max(after, await this.client.mirror.write({ mutations, after, record }, this.options));
    this.#record = record;
  }

  /** Applies mutations of distinct keys without atomicity. Their revisions will be above `after`. */
  async writeUnordered(mutations: Iterable<Mutation>, after: number): Promise<void> {
    assert(this.#record.role !== MirrorRole.STANDBY, 'INV-72: a standby that can be read changes only in transactions');
    await forEachBounded(this.#divide(mutations), copyWritesMax, async (batch) => {
      await this.client.mirror.write({ mutations: batch, after }, this.options);
    });
  }

  /** Closes a revision that is above every write so far, and at least `atLeast`. */
  async closeRevision(atLeast = 0): Promise<number> {
    return this.client.history.closeRevision({ ...this.options, atLeast });
  }

  /** Ends the claim, and makes its running requests fail. */
  end(reason?: unknown): void {
    void this.#renewals.stop();
    this.#ended.abort(reason);
  }

  /** Ends the claim, and lets the next mirror start without waiting. */
  async release(): Promise<void> {
    this.end();
    await this.client.mirror.command({ claim: this.id, release: true }, { timeoutMs: requestTimeoutMs });
  }

  #next(change: Partial<MirrorRecord>): MirrorRecord {
    // A promotion adds the age of the record to the source's time, so a rewritten record must advance it.
    const nowMs = this.client.runtime.nowMs();
    const sourceTimeMs = this.#record.sourceTimeMs + Math.ceil(nowMs - this.#estimatedAtMs);
    this.#estimatedAtMs = nowMs;
    return { ...this.#record, sourceTimeMs, ...change, claim: this.id, sequence: ++this.#sequence };
  }

  /** Returns batches that each need only one command to one shard. */
  #divide(mutations: Iterable<Mutation>): Mutation[][] {
    const batches: Mutation[][] = [];
    const open = new Map<number, { readonly batch: Mutation[]; bytes: number }>();
    for (const mutation of mutations) {
      const shardId = this.client.shardOf(mutation.key);
      let last = open.get(shardId);
      if (last === undefined || last.batch.length === batchKeysMax || last.bytes >= batchBytesMax) {
        last = { batch: [], bytes: 0 };
        open.set(shardId, last);
        batches.push(last.batch);
      }
      last.batch.push(mutation);
      last.bytes += mutationBytes(mutation);
    }
    return batches;
  }

  /** The claim is renewed in one shard, so that the others can hibernate. */
  async #renew(): Promise<void> {
    await this.client.mirror
      .command({ claim: this.id }, { timeoutMs: requestTimeoutMs, signal: this.signal }, firstShard)
      // Any other failure also fails the holder's next write, which reports it.
      .catch((error: unknown) => (hasReason(error, fencedReason) ? this.end(error) : undefined));
  }
}
