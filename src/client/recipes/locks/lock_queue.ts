import { must } from '../../../base/assert.js';
import { readRevision } from '../../../net/wire/row_codec.js';
import type { ScanOptions } from '../../core/arguments.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { KeyCodec } from '../../kv/key_codec.js';
import { lockQueueEntriesMax } from '../../limits.js';
import { EmptyQueues } from './empty_queues.js';

/** An entry of a wait queue. The entries are served in the order of their ranks. */
export interface LockQueueEntry {
  readonly key: Buffer;
  readonly revision: number;
  readonly rank: string;
  /** An upper bound for the entries that were ahead when it joined, or null if its key has no rank. */
  readonly ahead: number | null;
}

/** The place of a new entry. */
export interface LockQueuePlace extends Omit<LockQueueEntry, 'revision'> {
  /** The revision that the entry's own must exceed. */
  readonly after: number;
}

const emptyQueues = new WeakMap<KeyspaceClient, EmptyQueues>();

const radix = 36;
const digits = { revision: 11, ahead: 2, random: 10 } as const;
/** It sorts before the hex digits of the keys without a rank, so a reverse scan meets those first. */
const rankMark = '!';
const rankedName = new RegExp(`^${rankMark}[0-9a-z]{${digits.revision + digits.ahead + digits.random}}$`);

/**
 * The stored wait queue of a lock. It only makes the lock fair: exclusion depends on the lock's own entry.
 *
 * The key of an entry contains its rank, so that a scan of one or two rows finds the tail or a predecessor. A rank
 * consists of the revision of the tail that the client saw, the number of entries ahead, and random digits that
 * order concurrent joins.
 *
 * Clients of cluster version 13 write keys without a rank, and wait for all entries with a lower revision. Such an
 * entry has its revision as its rank. The revision in a key is below that of its entry, so the two rules cannot
 * form a cycle. While there are such entries, the whole queue is read.
 */
export class LockQueue {
  readonly #client: KeyspaceClient;
  readonly #keys: KeyCodec;
  readonly #prefix: Buffer;

  constructor(client: KeyspaceClient, keys: KeyCodec) {
    this.#client = client;
    this.#keys = keys;
    this.#prefix = keys.encodeRange({}).prefix;
  }

  /** Returns the last two entries in order, or all of them if some key has no rank. @throws SkerryError */
  async readTail(): Promise<LockQueueEntry[]> {
    const shared = emptyQueues.getOrInsertComputed(this.#client, (client) => new EmptyQueues(client));
    if (await shared.isKnownEmpty(this.#prefix)) return [];
    const last = await this.#read({ reverse: true, limit: 2 });
    return hasUnranked(last) ? this.#read({}) : last;
  }

  /** Returns the entry directly ahead of a place. `tail` is the one behind which it was taken. @throws SkerryError */
  async findPredecessor(
    { key, rank }: LockQueuePlace,
    tail: readonly LockQueueEntry[],
  ): Promise<LockQueueEntry | undefined> {
    const entries = await this.#read(hasUnranked(tail) ? {} : { reverse: true, after: key, limit: 1 });
    return entries.findLast((entry) => entry.rank < rank);
  }

  /** Returns a place behind `tail`, or null if the queue is full. `owner` has random hex digits. @throws SkerryError */
  async findPlace(tail: readonly LockQueueEntry[], owner: string): Promise<LockQueuePlace | null> {
    let ahead = estimateLength(tail);
    // The estimate ignores the entries that have left, and a count corrects it for the following ones too.
    if (ahead >= lockQueueEntriesMax) ahead = await this.#client.count({ prefix: this.#prefix });
    if (ahead >= lockQueueEntriesMax) return null;
    const after = tail.reduce((highest, { revision }) => Math.max(highest, revision), 0);
    const rank = format(after, digits.revision) + format(ahead, digits.ahead) + owner.slice(0, digits.random);
    return { key: this.#keys.encode(rankMark + rank), rank, ahead, after };
  }

  async #read(options: ScanOptions): Promise<LockQueueEntry[]> {
    const entries: LockQueueEntry[] = [];
    for await (const rows of this.#client.scanPages({ prefix: this.#prefix, keysOnly: true, ...options })) {
      for (const { key, row } of rows) entries.push(this.#toEntry(Buffer.from(key), readRevision(row)));
    }
    return entries.sort((a, b) => (a.rank < b.rank ? -1 : 1));
  }

  #toEntry(key: Buffer, revision: number): LockQueueEntry {
    // A string part lies between a type code and a terminator.
    const name = key.toString('latin1', this.#prefix.length + 1, key.length - 1);
    if (!rankedName.test(name)) return { key, revision, rank: format(revision, digits.revision), ahead: null };
    const rank = name.slice(rankMark.length);
    return { key, revision, rank, ahead: parseInt(rank.slice(digits.revision, -digits.random), radix) };
  }
}

function format(number: number, length: number): string {
  return number.toString(radix).padStart(length, '0');
}

function hasUnranked(entries: readonly LockQueueEntry[]): boolean {
  return entries.some(({ ahead }) => ahead === null);
}

/** Entries that have joined concurrently have not counted each other, so the length is then unknown. */
function estimateLength(tail: readonly LockQueueEntry[]): number {
  const [before, last] = tail.slice(-2);
  if (before === undefined || last === undefined || hasUnranked(tail)) return tail.length;
  const isConcurrent = last.rank < format(before.revision, digits.revision);
  return isConcurrent ? Infinity : must(last.ahead, 'the count in a rank') + 1;
}
