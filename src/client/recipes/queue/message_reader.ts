import type { Runtime } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { LockHandling } from '../../core/read_calls.js';
import { SkerryError } from '../../errors.js';
import { candidatesMax, lockedMessagesMax, lockRecheckMs, pollIntervalMs } from './limits.js';

interface Candidate {
  readonly key: Buffer;
  /** Null if another consumer has taken the message. */
  readonly row: DecodedRow | null;
}

/**
 * Reads the messages that a consumer can claim, and skips those that a transaction has locked. Such a lock
 * stays for as long as the transaction's primary shard is unavailable, and blocks every linearizable scan.
 *
 * Once a store has waited for a lock in vain, the keys come from scans that ignore locks. That is safe,
 * because a claim checks the revision of its message. A linearizable scan is still tried regularly, which
 * also makes the store resolve the locks of a crashed client.
 */
export class MessageReader {
  readonly #client: KeyspaceClient;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #prefix: Buffer;
  /** The stored messages that are locked. A message whose enqueue has not committed has no row to skip. */
  readonly #lockedKeys = new Map<string, Buffer>();
  /** When to check the locks again, or null if the last check found none. */
  #recheckAtMs: number | null = null;

  constructor(client: KeyspaceClient, runtime: Pick<Runtime, 'nowMs'>, messagePrefix: Buffer) {
    this.#client = client;
    this.#runtime = runtime;
    this.#prefix = messagePrefix;
  }

  /** The longest pause between two polls. No notification announces that a lock was rolled back. */
  get pollIntervalMs(): number {
    return this.#recheckAtMs === null ? pollIntervalMs : lockRecheckMs;
  }

  /** Returns the first keys of the queue that are not known to be locked. */
  async listKeys(after: Buffer | undefined, limit: number): Promise<Buffer[]> {
    if (this.#recheckAtMs === null || this.#runtime.nowMs() >= this.#recheckAtMs) {
      const skipped = [...this.#lockedKeys.values()];
      this.#lockedKeys.clear();
      this.#recheckAtMs = null;
      const keys = await catchLocked(this.#scan(after, limit, 'fail'));
      if (keys !== 'locked') return keys;
      await this.#readEach(skipped);
      this.#recheckAtMs = this.#runtime.nowMs() + lockRecheckMs;
    }
    const keys = await this.#scan(after, limit + this.#lockedKeys.size, 'ignore');
    return keys.filter((key) => !this.#lockedKeys.has(toMapKey(key))).slice(0, limit);
  }

  /** Reads messages, and omits the locked ones. */
  async read(keys: readonly Buffer[]): Promise<Candidate[]> {
    const rows = await catchLocked(this.#client.getEntriesUnlessLocked(keys));
    return rows === 'locked' ? this.#readEach(keys) : keys.map((key, at) => ({ key, row: rows[at] ?? null }));
  }

  /** A store does not say which key of a request is locked. */
  async #readEach(keys: readonly Buffer[]): Promise<Candidate[]> {
    const readOne = async (key: Buffer): Promise<Candidate[]> => {
      const rows = await catchLocked(this.#client.getEntriesUnlessLocked([key]));
      if (rows !== 'locked') return [{ key, row: rows[0] ?? null }];
      if (this.#lockedKeys.size < lockedMessagesMax) this.#lockedKeys.set(toMapKey(key), key);
      return [];
    };
    return (await Promise.all(keys.map(readOne))).flat();
  }

  async #scan(after: Buffer | undefined, limit: number, locks: LockHandling): Promise<Buffer[]> {
    const options = { prefix: this.#prefix, after, keysOnly: true, limit, pageSize: Math.min(limit, candidatesMax) };
    const keys: Buffer[] = [];
    for await (const rows of this.#client.scanPages(options, locks)) {
      for (const { key } of rows) keys.push(Buffer.from(key));
    }
    return keys;
  }
}

async function catchLocked<T>(read: Promise<T>): Promise<T | 'locked'> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof SkerryError && error.code === 'KEY_LOCKED') return 'locked';
    throw error;
  }
}
