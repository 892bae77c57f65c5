import { reservationMs } from '../../src/base/limits.js';
import type { MemoryAccount } from '../../src/base/memory_account.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';
import { opOverheadBytes } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';

/** Further writes retry without a claim. */
const blockedWritesMax = 1_024;

/** Claims engine keys against new locks, and returns the function that releases them. */
type ClaimKeys = (shardId: number, engineKeys: readonly Buffer[]) => () => void;

/**
 * Keeps new locks off all keys of a single-shard write while it backs off. The locks of distant or dead
 * clients outlast the wait of one attempt, so overlapping ones would starve the write.
 */
export class BlockedWriters {
  readonly #deadlines: DeadlineWheel;
  readonly #memory: MemoryAccount;
  readonly #claim: ClaimKeys;
  readonly #entries = new Map<string, DeadlineEntry>();

  constructor(deadlines: DeadlineWheel, memory: MemoryAccount, claim: ClaimKeys) {
    this.#deadlines = deadlines;
    this.#memory = memory;
    this.#claim = claim;
  }

  /** Claims the keys for reservationMs from now. An existing claim keeps its position. */
  add(shardId: number, write: ShardWrite): void {
    const name = nameWrite(shardId, write);
    const existing = this.#entries.get(name);
    if (existing !== undefined) this.#deadlines.remove(existing);
    const entry = existing ?? this.#createEntry(name, shardId, [...write.keys, ...write.checkKeys]);
    if (entry !== null) this.#deadlines.add(entry, reservationMs);
  }

  /** Ends the claim of a write that no longer waits for a lock. */
  release(shardId: number, write: ShardWrite): void {
    const entry = this.#entries.size === 0 ? undefined : this.#entries.get(nameWrite(shardId, write));
    if (entry === undefined) return;
    this.#deadlines.remove(entry);
    entry.expire();
  }

  #createEntry(name: string, shardId: number, engineKeys: readonly Buffer[]): DeadlineEntry | null {
    const bytes = engineKeys.reduce((sum, key) => sum + key.length + opOverheadBytes, 0);
    if (this.#entries.size >= blockedWritesMax || !this.#memory.fits(bytes)) return null;
    this.#memory.add(bytes);
    const release = this.#claim(shardId, engineKeys);
    const expire = (): void => {
      this.#entries.delete(name);
      this.#memory.add(-bytes);
      release();
    };
    const entry = { ...notInWheel, expire };
    this.#entries.set(name, entry);
    return entry;
  }
}

/** A client sends its writes to a key one after the other, so the first key identifies the attempts of one. */
function nameWrite(shardId: number, { command, keys, checkKeys }: ShardWrite): string {
  const key = keys[0] ?? checkKeys[0];
  return `${shardId}/${command.sessionId}/${key === undefined ? '' : toMapKey(key)}`;
}
