import { reservationMs } from '../../src/base/limits.js';
import type { MemoryAccount } from '../../src/base/memory_account.js';
import type { TransactionId } from '../../src/gen/skerry/v1/kv.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { type Footprint, type FootprintRange, rangeContains } from '../../src/model/footprint.js';
import type { WireOp } from '../../src/net/wire/kv_codec.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';
import type { KvCall } from '../kv/kv_call.js';
import { opOverheadBytes } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { isSameTransaction } from './lock_table.js';

/** Further calls retry without a barrier. */
const barriersMax = 1_024;

/** The keys and ranges that a call needs, or that a step locks. */
type KeysAndRanges = Pick<Footprint, 'reads' | 'ranges'>;

interface Barrier extends DeadlineEntry {
  readonly shardId: number;
  readonly name: string;
  needs: KeysAndRanges;
  /** The transaction whose lock the call waits for. */
  awaited: TransactionId | undefined;
  bytes: number;
  /** Identical reads share a barrier. This many of them are backing off, and this many are in the store. */
  absent: number;
  present: number;
}

/**
 * Keeps new locks off the keys and ranges of a call, from the moment that it has waited for a lock in vain
 * until its retry has an outcome. The locks of distant or dead clients outlast the wait of one attempt, so
 * overlapping ones would starve the call.
 *
 * A barrier is not in the wait queue. It is in force at once, waits for nothing, and stops only the steps that
 * take locks. It ends at the latest reservationMs after the last vain wait, so a caller can prolong it only
 * while another transaction's lock blocks it.
 */
export class LockBarriers {
  readonly #deadlines: DeadlineWheel;
  readonly #memory: MemoryAccount;
  /** The barriers by shard and name. */
  readonly #shards = new Map<number, Map<string, Barrier>>();
  readonly #retries = new Map<KvCall, Barrier>();
  #count = 0;

  constructor(deadlines: DeadlineWheel, memory: MemoryAccount) {
    this.#deadlines = deadlines;
    this.#memory = memory;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Raises or prolongs the barrier of a call that is about to fail. `write` is absent for a read. */
  raise(call: KvCall, needs: KeysAndRanges, awaited: TransactionId | undefined, write?: ShardWrite): void {
    const { shardId } = call.op;
    const name = nameCall(call.op, write);
    const existing = this.#shards.get(shardId)?.get(name);
    const bytes = name.length + countBytes(needs);
    const addedBytes = bytes - (existing?.bytes ?? 0);
    if (existing === undefined && this.#count >= barriersMax) return;
    if (addedBytes > 0 && !this.#memory.fits(addedBytes)) return;
    const barrier = existing ?? this.#create(shardId, name, needs);
    this.#memory.add(addedBytes);
    barrier.bytes = bytes;
    barrier.needs = needs;
    barrier.awaited = awaited;
    barrier.absent++;
    this.#deadlines.remove(barrier);
    this.#deadlines.add(barrier, reservationMs);
  }

  /** If the call is a retry, ties its barrier to it. */
  resume(call: KvCall, write?: ShardWrite): void {
    const barrier = this.#takeOver(call.op, write);
    if (barrier === undefined) return;
    barrier.present++;
    this.#retries.set(call, barrier);
    call.onDone(() => this.leave(call));
  }

  isRetry(call: KvCall): boolean {
    return this.#retries.has(call);
  }

  /** Ends the barrier of a call that has an outcome, unless another call needs it. */
  leave(call: KvCall): void {
    const barrier = this.#retries.get(call);
    if (barrier === undefined) return;
    this.#retries.delete(call);
    barrier.present--;
    this.#endIfUnused(barrier);
  }

  /** Like resume() and leave(), for a read that was served without a call. */
  recordServed(op: WireOp): void {
    const barrier = this.#takeOver(op);
    if (barrier !== undefined) this.#endIfUnused(barrier);
  }

  /** Whether a transaction may not take these locks. One that is waited for may, or it could not finish. */
  stops(shardId: number, owner: TransactionId | undefined, locked: KeysAndRanges): boolean {
    for (const { needs, awaited } of this.#shards.get(shardId)?.values() ?? []) {
      if (!isSameTransaction(owner, awaited) && overlaps(needs, locked)) return true;
    }
    return false;
  }

  #takeOver(op: WireOp, write?: ShardWrite): Barrier | undefined {
    const barrier = this.#shards.get(op.shardId)?.get(nameCall(op, write));
    if (barrier === undefined || barrier.absent === 0) return undefined;
    barrier.absent--;
    return barrier;
  }

  #create(shardId: number, name: string, needs: KeysAndRanges): Barrier {
    const expire = (): void => this.#end(barrier);
    const counts = { bytes: 0, absent: 0, present: 0 };
    const barrier: Barrier = { ...notInWheel, ...counts, expire, shardId, name, needs, awaited: undefined };
    this.#shards.set(shardId, (this.#shards.get(shardId) ?? new Map<string, Barrier>()).set(name, barrier));
    this.#count++;
    return barrier;
  }

  #endIfUnused(barrier: Barrier): void {
    if (barrier.absent + barrier.present === 0) this.#end(barrier);
  }

  #end(barrier: Barrier): void {
    const barriers = this.#shards.get(barrier.shardId);
    if (barriers?.get(barrier.name) !== barrier) return;
    barriers.delete(barrier.name);
    if (barriers.size === 0) this.#shards.delete(barrier.shardId);
    this.#count--;
    this.#memory.add(-barrier.bytes);
    this.#deadlines.remove(barrier);
  }
}

/**
 * Returns a name that all attempts of a call have. A read repeats its request. A write may be renumbered, but
 * a client sends its writes to a key one after the other, so the first key identifies it.
 */
function nameCall({ kind, body }: WireOp, write: ShardWrite | undefined): string {
  if (write === undefined) return `${kind}/${toMapKey(body)}`;
  const key = write.keys[0] ?? write.checkKeys[0];
  return `${kind}/${write.command.sessionId}/${key === undefined ? '' : toMapKey(key)}`;
}

function countBytes({ reads, ranges }: KeysAndRanges): number {
  const parts = [...reads, ...ranges.map(({ start, end, prefix }) => start + end + prefix)];
  return parts.reduce((sum, part) => sum + part.length + opOverheadBytes, 0);
}

function overlaps(one: KeysAndRanges, other: KeysAndRanges): boolean {
  const [fewer, more] = one.reads.size < other.reads.size ? [one.reads, other.reads] : [other.reads, one.reads];
  for (const key of fewer) if (more.has(key)) return true;
  if (hasKeyInRange(one, other) || hasKeyInRange(other, one)) return true;
  return one.ranges.some((a) => other.ranges.some((b) => mayShareKey(a, b)));
}

function hasKeyInRange({ reads }: KeysAndRanges, { ranges }: KeysAndRanges): boolean {
  for (const range of ranges) for (const key of reads) if (rangeContains(range, key)) return true;
  return false;
}

/** In a hash keyspace, ranges with different prefixes have the same bounds, but may belong to different users. */
function mayShareKey(one: FootprintRange, other: FootprintRange): boolean {
  if (!one.prefix.startsWith(other.prefix) && !other.prefix.startsWith(one.prefix)) return false;
  return beginsBeforeEnd(one, other) && beginsBeforeEnd(other, one);
}

function beginsBeforeEnd({ start }: FootprintRange, { end }: FootprintRange): boolean {
  return end === '' || start < end;
}
