import { must } from '../../src/base/assert.js';
import { encodeKey } from '../../src/base/encoded_key.js';
import { placementCallTimeoutMs, transactionMsMax } from '../../src/base/limits.js';
import { type Lock, type Settlement, TransactionStep, type TransactionId } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import {
  decodeErrorResult,
  decodeResult,
  decodeWriteResult,
  encodeOp,
  encodeWriteCommand,
  OpKind,
  ResultKind,
  type WriteResult,
} from '../../src/wire/kv_codec.js';
import { lockResolutionsMax, lockSightingsMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { LockConflict } from './lock_table.js';

type Step = NonNullable<TransactionStep['step']>;

interface LockResolverOptions extends Pick<
  StoreParts,
  'clusterId' | 'storeId' | 'runtime' | 'logger' | 'members' | 'connector'
> {
  readonly replicas: Pick<Replicas, 'ranges' | 'machine' | 'group'>;
  /** Executes an operation here. */
  readonly execute: (payload: Buffer) => Promise<Buffer>;
  /** Executes it at another store. */
  readonly forward: (storeId: number, payload: Buffer, timeoutMs: number) => Promise<Buffer>;
}

/**
 * Resolves the locks and commit records that a crashed coordinator left behind. It gets the transaction's
 * status from the primary shard, then commits or rolls back the locks in the order of docs/protocol.md. It
 * runs when a request meets an old lock, and in the background (lock_sweeper.ts), which retries failures.
 */
export class LockResolver {
  private readonly options: LockResolverOptions;
  private readonly underWay = new Set<string>();
  /** When each lock with a future revision was first seen, by the monotonic clock, oldest first. */
  private readonly sightings = new Map<string, number>();

  constructor(options: LockResolverOptions) {
    this.options = options;
  }

  /** Called when a request hits a lock. Resolves the lock if it is older than the commit deadline. */
  met(machine: ShardStateMachine, met: LockConflict): void {
    const { id, revision } = met.lock;
    if (id === undefined) return;
    const name = transactionName(id);
    if (!this.isLeftBehind(name, revision) || this.underWay.has(name) || this.underWay.size >= lockResolutionsMax)
      return;
    this.underWay.add(name);
    void this.resolve(machine, [met]).finally(() => this.underWay.delete(name));
  }

  /**
   * Resolves locks of one transaction in one shard. A failure is logged, and the locks stay for the next
   * sweep. `unavailable` collects the shards that failed, so that a sweep waits for each of them only once.
   */
  async resolve(
    machine: ShardStateMachine,
    locks: readonly LockConflict[],
    unavailable = new Set<number>(),
  ): Promise<void> {
    const { shard, shardKeys } = machine;
    const held = locks.map(({ key, lock }) => ({ key: shardKeys.userKey(key), lock }));
    try {
      await this.end(held, (key, step) => this.take(shard, key, step, unavailable));
    } catch (error) {
      this.options.logger.debug({ shardId: shard.shardId, err: error }, 'cannot resolve an orphaned lock yet');
    }
  }

  /** Returns false if the coordinator may still be running the transaction. */
  private isLeftBehind(name: string, revision: number): boolean {
    const { runtime } = this.options;
    const ageMs = runtime.wallMs() - revision / 1000;
    if (ageMs > transactionMsMax) return true;
    // If a clock was set back, the lock's age is unknown, so it is measured from the first sighting.
    const sinceMs = this.sightings.get(name);
    if (sinceMs !== undefined) return runtime.nowMs() - sinceMs > transactionMsMax;
    if (ageMs >= 0) return false;
    this.sightings.set(name, runtime.nowMs());
    const [oldest] = this.sightings.keys();
    if (this.sightings.size > lockSightingsMax && oldest !== undefined) this.sightings.delete(oldest);
    return false;
  }

  /** Resolves the locks of one transaction. The keys in `held` are user keys. */
  private async end(
    held: readonly LockConflict[],
    take: (key: Buffer, step: Step) => Promise<WriteResult>,
  ): Promise<void> {
    const first = must(held[0], 'a lock');
    const { id, revision } = first.lock;
    // A commit record is stored at the primary key itself.
    const primaryKey = isRecord(first) ? first.key : Buffer.from(first.lock.primaryKey);
    // After this revision the transaction can no longer commit.
    const clock = revision + transactionMsMax * 1000;
    const fate = await take(primaryKey, { $case: 'ask', value: { id, primaryKey, revision, clock } });
    if (!fate.applied) return;
    const isCommitted = fate.revision > 0;
    const settle = async (settlements: Settlement[]): Promise<void> => {
      const [one] = settlements;
      if (one !== undefined) await take(Buffer.from(one.key), { $case: 'settle', value: { settlements } });
    };
    const locks = held.filter((one) => !isRecord(one));
    // A read lock may belong to a commit that needed no record, or whose record is gone. Its shard passes
    // the commit deadline, so that the next write of the key gets a higher revision than that commit.
    const revisionOf = ({ write }: Lock): number => (isCommitted || write !== undefined ? fate.revision : clock);
    await settle(locks.map(({ key, lock }) => ({ id, key, revision: revisionOf(lock) })));
    const settled = new Set(locks.map(({ key }) => key.toString('latin1')));
    for (const key of (fate.lockedKeys ?? []).map((one) => Buffer.from(one))) {
      if (!settled.has(key.toString('latin1'))) await settle([{ id, key, revision: fate.revision }]);
    }
    // The record goes last: without it the remaining locks would be rolled back.
    if (isCommitted) await settle([{ id, key: primaryKey, revision: fate.revision }]);
  }

  /** Executes a step in the shard of the keyspace that holds the key. */
  private async take(shard: Shard, key: Buffer, step: Step, unavailable: Set<number>): Promise<WriteResult> {
    const { shardId, leaderStoreId } = await this.findLeader(shard.keyspaceId, encodeKey(shard.partitioning, key));
    if (unavailable.has(shardId)) throw new Error(`shard ${shardId} is unavailable`);
    try {
      return await this.send(shardId, leaderStoreId, step);
    } catch (error) {
      unavailable.add(shardId);
      throw error;
    }
  }

  private async send(shardId: number, leaderStoreId: number, step: Step): Promise<WriteResult> {
    const { storeId, execute, forward } = this.options;
    const transaction = Buffer.from(TransactionStep.encode({ step }).finish());
    const head = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
    const payload = encodeOp({
      id: 1,
      shardId,
      confVer: 0,
      version: 0,
      timeoutMs: placementCallTimeoutMs,
      consistency: 0,
      allowForward: false,
      kind: OpKind.write,
      body: encodeWriteCommand({ ...head, transaction }),
    });
    const reply = await (leaderStoreId === storeId
      ? execute(payload)
      : forward(leaderStoreId, payload, placementCallTimeoutMs));
    const { kind, body } = decodeResult(reply);
    if (kind !== ResultKind.write) throw new Error(decodeErrorResult(body).message);
    return decodeWriteResult(body);
  }

  /**
   * Finds the shard and leader for a key. It prefers a local replica, which works while placement is down.
   */
  private async findLeader(keyspaceId: number, key: Buffer): Promise<{ shardId: number; leaderStoreId: number }> {
    const { clusterId, replicas, members, connector } = this.options;
    const { shardId = 0 } = replicas.ranges.find(keyspaceId, key) ?? {};
    const leaderStoreId = replicas.machine(shardId)?.hostOf(replicas.group(shardId)?.leaderId() ?? 0) ?? 0;
    if (leaderStoreId > 0) return { shardId, leaderStoreId };
    const request = { clusterId, shardId: 0, keyspaceId, startKey: key };
    const { route } = await members.findShard(connector, request);
    return { shardId: route?.shard?.shardId ?? 0, leaderStoreId: must(route, 'a route').leaderStoreId };
  }
}

export function transactionName({ sessionId, number }: TransactionId): string {
  return `${sessionId}/${number}`;
}

function isRecord({ lock }: LockConflict): boolean {
  return lock.primaryKey.length === 0;
}
