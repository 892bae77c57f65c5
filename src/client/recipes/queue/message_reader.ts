import type { Runtime } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { LockHandling } from '../../core/read_calls.js';
import { SkerryError } from '../../errors.js';
import { candidatesMax, lockRecheckMs, pollIntervalMs, probedMessagesMax } from './limits.js';
import type { QueueLayout } from './queue_layout.js';

interface Candidate {
  readonly key: Buffer;
  /** Null if another consumer has taken the message. */
  readonly row: DecodedRow | null;
}

/** A position after a key. Undefined is the start of the queue. */
type Position = Buffer | undefined;

/**
 * Reads the messages that a consumer can claim, and skips those that a transaction has locked. Such a lock
 * stays for as long as the transaction's primary shard is unavailable, and blocks every linearizable scan.
 *
 * Once a store has waited for a lock in vain, the keys come from scans that ignore locks. That is safe,
 * because a claim checks the revision of its message. A linearizable scan is still tried regularly, which
 * also makes the store resolve the locks of a crashed client.
 *
 *     │ passed: all were locked │ one page whose locks are known │ not examined
 *     start       ▲ sweep       ▲ cursor
 *
 * The scans begin at a cursor, so memory does not grow with the number of locked messages. A sweep examines
 * one page behind the cursor with each check, and moves the cursor back to a message that is not locked.
 */
export class MessageReader {
  readonly #client: KeyspaceClient;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #layout: QueueLayout;
  #cursor: Position;
  #sweep: Position;
  /** The locked keys of the page after the cursor. A message whose enqueue has not committed has no row. */
  #lockedKeys = new Set<string>();
  /** True if that page must be examined before the next scan. */
  #needsProbe = false;
  /** When to check the locks again, or null if the last check found none. */
  #recheckAtMs: number | null = null;

  constructor(client: KeyspaceClient, runtime: Pick<Runtime, 'nowMs'>, layout: QueueLayout) {
    this.#client = client;
    this.#runtime = runtime;
    this.#layout = layout;
  }

  /** The longest pause between two polls. No notification announces that a lock was rolled back. */
  get pollIntervalMs(): number {
    return this.#recheckAtMs === null ? pollIntervalMs : lockRecheckMs;
  }

  /** Returns the first keys of the queue that are not known to be locked. */
  async listKeys(after: Position, limit: number): Promise<Buffer[]> {
    const isRecheck = this.#recheckAtMs === null || this.#runtime.nowMs() >= this.#recheckAtMs;
    if (isRecheck) {
      const keys = await catchLocked(this.#scan(after, limit, 'fail'));
      if (keys !== 'locked') {
        this.#forgetLocks();
        return keys;
      }
      this.#needsProbe ||= this.#lockedKeys.size > 0;
      await this.#sweepPage(after);
    }
    const start = findLater(after, this.#cursor);
    if (this.#needsProbe) this.#lockedKeys = (await this.#probe(start)).lockedKeys;
    this.#needsProbe = false;
    if (isRecheck) this.#recheckAtMs = this.#runtime.nowMs() + lockRecheckMs;
    const keys = await this.#scan(start, limit + this.#lockedKeys.size, 'ignore');
    const unlocked: Buffer[] = [];
    for (const key of keys) {
      if (!this.#lockedKeys.has(toMapKey(key))) unlocked.push(key);
      else if (unlocked.length === 0) {
        this.#lockedKeys.delete(toMapKey(key));
        this.#cursor = key;
      }
    }
    return unlocked.slice(0, limit);
  }

  /** Reads messages, and omits the locked ones. */
  async read(keys: readonly Buffer[]): Promise<Candidate[]> {
    const rows = await catchLocked(this.#client.getEntriesUnlessLocked(keys));
    if (rows !== 'locked') return keys.map((key, at) => ({ key, row: rows[at] ?? null }));
    this.#needsProbe = true;
    // A store does not say which key of a request is locked.
    return keys.length === 1 ? [] : (await Promise.all(keys.map((key) => this.read([key])))).flat();
  }

  #forgetLocks(): void {
    this.#cursor = undefined;
    this.#sweep = undefined;
    this.#lockedKeys.clear();
    this.#needsProbe = false;
    this.#recheckAtMs = null;
  }

  /** A passed message may have been unlocked, or a new one may have an earlier due time than the cursor. */
  async #sweepPage(after: Position): Promise<void> {
    if (this.#cursor === undefined) return;
    const start = findLater(after, this.#sweep);
    const { keys, lockedKeys } = await this.#probe(start, this.#cursor);
    this.#sweep = keys.length === probedMessagesMax ? keys.at(-1) : undefined;
    const unlockedAt = keys.findIndex((key) => !lockedKeys.has(toMapKey(key)));
    if (unlockedAt < 0) return;
    this.#cursor = keys[unlockedAt - 1] ?? start;
    this.#lockedKeys = lockedKeys;
    this.#needsProbe = false;
  }

  /** Examines one page. It leaves out the messages that are not due, so the cursor stays behind new ones. */
  async #probe(after: Position, last?: Buffer): Promise<{ keys: Buffer[]; lockedKeys: Set<string> }> {
    const keys = (await this.#scan(after, probedMessagesMax, 'ignore')).filter(
      (key) => this.#layout.readDueMs(key) <= this.#client.clusterTimeMs() && last?.compare(key) !== -1,
    );
    const lockedKeys = new Set<string>();
    const probeKey = async (key: Buffer): Promise<void> => {
      // Unlike a read, a scan can leave out the value.
      if ((await catchLocked(this.#scan(undefined, 1, 'fail', key))) === 'locked') lockedKeys.add(toMapKey(key));
    };
    await Promise.all(keys.map(probeKey));
    return { keys, lockedKeys };
  }

  async #scan(
    after: Position,
    limit: number,
    locks: LockHandling,
    prefix = this.#layout.messagePrefix,
  ): Promise<Buffer[]> {
    const options = { prefix, after, keysOnly: true, limit, pageSize: Math.min(limit, candidatesMax) };
    const keys: Buffer[] = [];
    for await (const rows of this.#client.scanPages(options, locks)) {
      for (const { key } of rows) keys.push(Buffer.from(key));
    }
    return keys;
  }
}

function findLater(one: Position, other: Position): Position {
  return one === undefined || other?.compare(one) === 1 ? other : one;
}

async function catchLocked<T>(read: Promise<T>): Promise<T | 'locked'> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof SkerryError && error.code === 'KEY_LOCKED') return 'locked';
    throw error;
  }
}
