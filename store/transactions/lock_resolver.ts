import { must } from '../../src/base/assert.js';
import { BoundedMap } from '../../src/base/bounded_map.js';
import { divideBySize } from '../../src/base/chunks.js';
import { markReached } from '../../src/base/coverage_marks.js';
import { decodeKey, encodeKey } from '../../src/model/encoded_key.js';
import { transactionMsMax } from '../../src/base/limits.js';
import {
  type EncodedRange,
  type ReleaseStep,
  type Settlement,
  TransactionStep,
  type TransactionId,
} from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { decodeWriteResult, encodeWriteCommand, OpKind, type WriteResult } from '../../src/net/wire/kv_codec.js';
import { callLeader, findLeader, type LeaderAccess, type LeaderLookup } from '../kv/forward_call.js';
import { lockResolutionsMax, trackedLocksMax, resolvedBytesMax, resolvedKeysMax } from '../limits.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { transactionLifetimeMs, type LockConflict } from './lock_table.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import { statusFromResult } from '../../src/net/wire/transaction_status.js';
import type { StepContent } from './keyed_step.js';

type LockResolverOptions = LeaderAccess & LeaderLookup & Pick<StoreParts, 'runtime' | 'logger'>;

/**
 * Resolves the locks and commit records that a crashed coordinator left behind. It gets the transaction's
 * status from the primary shard, then commits or rolls back the locks in the order of
 * docs/internals/protocol.md. It runs when a request hits an old lock, and in the background
 * (lock_sweeper.ts), which retries failures.
 */
export class LockResolver {
  readonly #options: LockResolverOptions;
  readonly #inFlight = new Set<string>();
  /** When each lock with a future revision was first seen, by the monotonic clock, oldest first. */
  readonly #firstSeenMs = new BoundedMap<string, number>(trackedLocksMax);

  constructor(options: LockResolverOptions) {
    this.#options = options;
  }

  /**
   * Called when a request hits a lock. Resolves the lock if it is older than the default commit deadline, and
   * calls `onRemoved` if that has removed it.
   */
  conflict(machine: ShardStateMachine, conflict: LockConflict, onRemoved?: () => void): void {
    const { id, revision } = conflict.lock;
    if (id === undefined) return;
    const name = transactionName(id);
    const isOld = this.#isOlderThan(name, revision, transactionMsMax);
    if (!isOld || this.#inFlight.has(name) || this.#inFlight.size >= lockResolutionsMax) return;
    this.#inFlight.add(name);
    void this.resolve(machine, [conflict]).finally(() => {
      this.#inFlight.delete(name);
      if (!machine.locks.has(conflict)) onRemoved?.();
    });
  }

  /**
   * Resolves locks of one transaction in one shard. A failure is logged, and the locks stay for the next
   * sweep. `unavailable` collects the shards that failed, so that a sweep waits for each of them only once.
   * With `rollBack`, a transaction that has not committed is rolled back even before its deadline.
   */
  async resolve(
    machine: ShardStateMachine,
    locks: readonly LockConflict[],
    unavailable = new Set<number>(),
    rollBack = false,
  ): Promise<void> {
    const { shard } = machine;
    try {
      await this.#resolveTransaction(shard, locks, rollBack, (key, step) =>
        this.#executeStep(shard, key, step, unavailable),
      );
    } catch (error) {
      this.#options.logger.debug({ shardId: shard.shardId, err: error }, 'cannot resolve an orphaned lock yet');
    }
  }

  /** Whether a lock with this revision is older than `limitMs`. */
  #isOlderThan(name: string, revision: number, limitMs: number): boolean {
    const { runtime } = this.#options;
    const ageMs = runtime.wallMs() - revision / 1000;
    if (ageMs > limitMs) return true;
    // If a clock was set back, the lock's age is unknown, so it is measured from when the lock was first
    // seen.
    const sinceMs = this.#firstSeenMs.get(name);
    if (sinceMs !== undefined) return runtime.nowMs() - sinceMs > limitMs;
    if (ageMs >= 0) return false;
    markReached('lock-from-the-future');
    this.#firstSeenMs.set(name, runtime.nowMs());
    return false;
  }

  /** Resolves locks of one transaction. `execute` runs a step in the shard of an encoded key. */
  async #resolveTransaction(
    shard: Shard,
    held: readonly LockConflict[],
    rollBack: boolean,
    execute: (key: Buffer, step: StepContent) => Promise<WriteResult>,
  ): Promise<void> {
    const { partitioning } = shard;
    const userKey = ({ key }: LockConflict): Buffer => decodeKey(partitioning, toEncodedKey(key));
    const record = held.find(isRecord);
    const first = record ?? must(held[0], 'a lock');
    const { revision, lifetimeMs } = first.lock;
    const id = must(first.lock.id, 'a lock has an id');
    // A commit record is stored at the primary key itself.
    const primaryKey = record === undefined ? Buffer.from(first.lock.primaryKey) : userKey(record);
    // After this revision the transaction can no longer commit.
    const deadline = revision + transactionLifetimeMs(first.lock) * 1000;
    // For a transaction with an extended lifetime, only its status is checked until that lifetime has passed.
    const isOverdue = lifetimeMs === undefined || this.#isOlderThan(transactionName(id), revision, lifetimeMs);
    const demand = rollBack ? { rollBack, clock: 0 } : { clock: isOverdue ? deadline : 0 };
    const statusQuery = { id, primaryKey, revision, lifetimeMs, ...demand };
    const status = statusFromResult(
      await execute(encodeKey(partitioning, primaryKey), { $case: 'ask', value: statusQuery }),
    );
    if (status.kind === 'pending') return;
    // Another store may have rolled the transaction back early. Releasing read locks at its deadline would
    // then move this shard's revisions ahead of the clock, so the primary is asked for a closer bound.
    if (status.kind === 'expired' && !rollBack && !isOverdue)
      return this.#resolveTransaction(shard, held, true, execute);
    if (status.kind !== 'committed') markReached('orphan-rolled-back');
    const commitRevision = status.kind === 'committed' ? status.revision : 0;
    // A read lock may belong to a commit that needed no record, or whose record was deleted. Its shard's
    // revision is raised above the commit deadline, so that the next write of the key gets a higher revision
    // than that commit. After an early rollback, the primary's revision is a closer bound.
    const bound = status.kind === 'rolledBack' ? status.clock : deadline;
    const clock = status.kind === 'committed' ? status.revision : bound;
    const resolve = async (settlements: Settlement[]): Promise<void> => {
      const key = encodeKey(partitioning, Buffer.from(must(settlements[0], 'a settlement').key));
      await execute(key, { $case: 'settle', value: { settlements } });
    };
    const release = async (from: Buffer, range: EncodedRange): Promise<void> => {
      for (let startKey: Buffer | undefined = from; startKey !== undefined;) {
        const value: ReleaseStep = { id, range: { ...range, startKey }, revision: commitRevision, clock };
        startKey = (await execute(startKey, { $case: 'release', value })).resumeKey;
      }
    };

    const locks = held.filter((one) => !isRecord(one));
    const keyLocks = locks.filter(({ lock }) => lock.range === undefined);
    // Each step must apply quickly.
    const valueBytes = ({ lock }: LockConflict): number => lock.write?.value?.length ?? 0;
    for (const chunk of divideBySize(keyLocks, valueBytes, resolvedBytesMax, resolvedKeysMax)) {
      await resolve(chunk.map((one) => ({ id, key: userKey(one), revision: one.lock.write ? commitRevision : clock })));
    }
    for (const { key, lock } of locks) if (lock.range !== undefined) await release(toEncodedKey(key), lock.range);
    if (status.kind !== 'committed') return;
    if (record !== undefined) markReached('orphaned-record-resolved');
    const span = record?.lock.range;
    // The record of a large transaction has a span instead of keys, which only its own shard knows.
    if (status.keys.length === 0 && span === undefined) return;
    if (span !== undefined) await release(Buffer.from(span.startKey), span);
    const resolved = new Set(keyLocks.map((one) => userKey(one).toString('latin1')));
    for (const key of status.keys) {
      if (!resolved.has(key.toString('latin1'))) await resolve([{ id, key, revision: commitRevision }]);
    }
    // The record is deleted last, because without it the remaining locks would be rolled back.
    await resolve([{ id, key: primaryKey, revision: commitRevision }]);
  }

  /** Executes a step in the shard of the keyspace that holds the encoded key. */
  async #executeStep(shard: Shard, key: Buffer, step: StepContent, unavailable: Set<number>): Promise<WriteResult> {
    const { shardId, leaderStoreId } = await findLeader(this.#options, shard.keyspaceId, key);
    if (unavailable.has(shardId)) throw new Error(`shard ${shardId} is unavailable`);
    try {
      return await this.#send(shardId, leaderStoreId, step);
    } catch (error) {
      unavailable.add(shardId);
      throw error;
    }
  }

  async #send(shardId: number, leaderStoreId: number, step: StepContent): Promise<WriteResult> {
    const transaction = Buffer.from(TransactionStep.encode({ step }).finish());
    const head = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
    const op = { shardId, kind: OpKind.write, body: encodeWriteCommand({ ...head, transaction }) };
    return decodeWriteResult(await callLeader(this.#options, leaderStoreId, op));
  }
}

export function transactionName({ sessionId, number }: TransactionId): string {
  return `${sessionId}/${number}`;
}

function isRecord({ lock }: LockConflict): boolean {
  return lock.primaryKey.length === 0;
}
