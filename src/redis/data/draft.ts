import type { ClientMutation, KeyEntry, SkerryClient } from '../../client/index.js';
import { hasPrefix } from '../../base/encoded_key.js';
import { commandBytesMax } from '../../base/limits.js';
import { argumentOverheadBytes, elementsChangedMax, keptBytesMax, makingMsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { Kept } from './kept.js';
import { nameOf } from './rows.js';

const none = Buffer.alloc(0);

/** A row as commands see it. */
export interface RedisRow {
  readonly value: Buffer;
  readonly tag: number;
  /** Milliseconds since the Unix epoch, or 0 if the row does not expire. */
  readonly expiresAtMs: number;
}

/** A buffered write. A null row is a delete. */
type Change = { readonly key: Buffer; readonly row: RedisRow | null };

/** The rows with a prefix, optionally limited to the range from `start` up to but excluding `end`. */
export interface RedisRowRange {
  readonly prefix: Buffer;
  readonly start?: Buffer | undefined;
  readonly end?: Buffer | undefined;
  readonly reverse?: boolean | undefined;
  readonly keysOnly?: boolean | undefined;
  /** The expected number of rows needed. */
  readonly pageSize?: number | undefined;
}

/** A savepoint. */
interface Mark {
  readonly changes: number;
  readonly effects: number;
}

/** The revision that a row must still have at commit. 0 means that the row must not exist. */
interface Check {
  readonly key: Buffer;
  readonly revision: number;
}

type Seen = Change & Check;

/**
 * An optimistic transaction: the read set and the write buffer of a batch of commands. Commands see the
 * buffered writes. commit() applies them atomically, provided that the rows fetched with `read` have not
 * changed.
 *
 * Every change to a collection also writes the row of its key. It is therefore enough to validate the key
 * rows, however many elements were read.
 *
 * A new collection may have more elements than fit into one write. They are invisible until a key refers to
 * them, so they are written ahead, and the commit adds the key. Meanwhile a marker row, whose key is the bare
 * element prefix, protects them from garbage collection (garbage.ts). If the marker expires first, the commit
 * fails.
 */
export class Draft {
  readonly #client: SkerryClient;
  readonly #discarded: (elements: Buffer) => void;
  /** Keyed by the row key in latin1. */
  readonly #seen = new Map<string, Seen>();
  readonly #changes = new Map<string, Change>();
  /** The undo log of the current command. */
  #undo: { readonly name: string; readonly before: Change | undefined }[] = [];
  /** The approximate memory of the rows in `seen`, `changes` and `undo`, and of those in `undo` alone. */
  #heldBytes = 0;
  #undoBytes = 0;
  /** True if the memory limit was reached. A batch can reach it although none of its commands would alone. */
  isFull = false;
  /** The element prefixes of new collections. */
  readonly #made = new Set<Buffer>();
  /** Callbacks that run after the commit. */
  #effects: (() => void)[] = [];
  #keptEffects = 0;
  /** Tracks the memory of the elements that the current command retains. */
  kept = new Kept();
  /** The number of reads and of commands started so far. */
  #reads = 0;
  #commands = 0;
  /** The key that the current command has read, how often, and whether it has read an element. */
  #keySeen: string | null = null;
  #looks = 0;
  #hasSeenElement = false;
  /** True if a command has read several rows, which must form a consistent snapshot. */
  #isJoint = false;

  /** `discarded` receives the element prefixes of deleted collections. */
  constructor(client: SkerryClient, discarded: (elements: Buffer) => void) {
    this.#client = client;
    this.#discarded = discarded;
  }

  /** Starts the next command. A MULTI transaction or a script counts as one command. */
  begin(): void {
    this.#commands++;
    this.kept = new Kept();
    this.#keySeen = null;
    this.#looks = 0;
    this.#hasSeenElement = false;
  }

  /**
   * Prefetches key rows in one read.
   * @throws RedisError if they exceed the memory limit
   */
  async load(keys: readonly Buffer[]): Promise<void> {
    const unknown = keys.filter((key) => !this.#seen.has(nameOf(key)));
    if (unknown.length === 0) return;
    this.#reads++;
    const found = await this.#entries(unknown);
    this.#hold(unknown.reduce((sum, key, at) => sum + heldBytesOf({ key, row: found[at] ?? null }), 0));
    for (const [at, key] of unknown.entries()) {
      const entry = found[at] ?? null;
      this.#seen.set(nameOf(key), { key, row: entry, revision: entry?.revision ?? 0 });
    }
  }

  /** Reads key rows and adds them to the read set. */
  async read(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    await this.load(keys);
    return keys.map((key) => this.#present(key, this.#lookAt(key)?.row ?? null));
  }

  /** Returns the revision that a row had when it was read, or 0 if it did not exist. */
  revisionOf(key: Buffer): number {
    return this.#lookAt(key)?.revision ?? 0;
  }

  /** Reads element rows. They are not added to the read set. */
  async elements(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    const unknown = keys.filter((key) => this.#changeOf(key) === undefined);
    const found = new Map<string, RedisRow | null>();
    if (unknown.length > 0) {
      this.#reads++;
      this.#isJoint = true;
      const entries = await this.#entries(unknown);
      for (const [at, key] of unknown.entries()) found.set(nameOf(key), entries[at] ?? null);
    }
    return keys.map((key) => this.#present(key, found.get(nameOf(key)) ?? null));
  }

  /**
   * Reads the row of an element that is addressed by name. If a command reads nothing else and finds the
   * element, the key needs no validation: the element was present for as long as its collection existed. A
   * missing element does need it, because it may have been collected with a deleted collection. So does a
   * transaction in which another command reads the key.
   */
  async element(key: Buffer): Promise<RedisRow | null> {
    const change = this.#changeOf(key);
    if (change !== undefined) return change.row;
    this.#reads++;
    const found = await this.#client.getEntry(key);
    this.#isJoint ||= this.#hasSeenElement || this.#looks > 1 || found === null;
    this.#hasSeenElement = true;
    return found;
  }

  /** Scans rows in order, merged with the buffered writes. */
  async *scan(range: RedisRowRange): AsyncGenerator<{ readonly key: Buffer; readonly row: RedisRow }, void, undefined> {
    const { prefix, start, end, reverse = false, keysOnly = false, pageSize } = range;
    const changed = this.#changesIn(range);
    const sign = reverse ? -1 : 1;
    let next = changed.shift();
    this.#reads++;
    this.#isJoint = true;
    for await (const found of this.#client.scan({ prefix, start, end, reverse, keysOnly, pageSize })) {
      let isOverwritten = false;
      while (next !== undefined && next.key.compare(found.key) * sign <= 0) {
        isOverwritten = next.key.equals(found.key);
        if (next.row !== null) yield { key: next.key, row: next.row };
        next = changed.shift();
      }
      if (!isOverwritten) yield { key: found.key, row: found };
    }
    for (; next !== undefined; next = changed.shift()) if (next.row !== null) yield { key: next.key, row: next.row };
  }

  /**
   * Buffers a write. A null row is a delete.
   * @throws RedisError if the buffered writes exceed the memory limit
   */
  set(key: Buffer, row: RedisRow | null): void {
    const name = nameOf(key);
    this.#hold(heldBytesOf({ key, row }));
    const before = this.#changes.get(name);
    this.#undoBytes += heldBytesOf(before);
    this.#undo.push({ name, before });
    this.#changes.set(name, { key, row });
  }

  delete(key: Buffer): void {
    this.set(key, null);
  }

  /** Records that this prefix belongs to a new collection, which is invisible until the commit. */
  make(elements: Buffer): void {
    this.#made.add(elements);
  }

  /** Schedules the elements with this prefix for garbage collection after the commit. */
  discard(elements: Buffer): void {
    this.afterwards(() => this.#discarded(elements));
  }

  /** Runs `effect` after a successful commit, and never otherwise. */
  afterwards(effect: () => void): void {
    this.#effects.push(effect);
  }

  /** Keeps the changes of a command that has succeeded. */
  keep(): void {
    this.#undo = [];
    this.#heldBytes -= this.#undoBytes;
    this.#undoBytes = 0;
    this.#keptEffects = this.#effects.length;
  }

  /** Rolls back the changes of a command that has failed. */
  drop(): void {
    this.backTo({ changes: 0, effects: this.#keptEffects });
  }

  /** Returns a savepoint within the current command, for backTo(). */
  mark(): Mark {
    return { changes: this.#undo.length, effects: this.#effects.length };
  }

  backTo({ changes, effects }: Mark): void {
    this.#effects.length = effects;
    for (const { name, before } of this.#undo.splice(changes).reverse()) {
      this.#heldBytes -= heldBytesOf(this.#changes.get(name));
      this.#undoBytes -= heldBytesOf(before);
      if (before === undefined) this.#changes.delete(name);
      else this.#changes.set(name, before);
    }
  }

  /**
   * Returns false if a concurrent write conflicted. In that case nothing was applied.
   * @throws SkerryError
   */
  async commit(): Promise<boolean> {
    const isDone = await this.#write();
    if (isDone) for (const effect of this.#effects) effect();
    return isDone;
  }

  async #write(): Promise<boolean> {
    const seen = [...this.#seen.values()];
    if (this.#changes.size === 0) {
      // The replies of a batch must be consistent with running its commands in order.
      const isOneMoment = !this.#isJoint && (this.#reads <= 1 || this.#commands <= 1);
      return isOneMoment || (await this.#isUnchanged(seen));
    }
    const checks: Check[] = seen.map(({ key, revision }) => ({ key, revision }));
    const [change, other] = this.#changes.values();
    if (seen.length === 0 && other === undefined && change?.row?.expiresAtMs === 0) {
      await this.#client.set(change.key, change.row.value, { tag: change.row.tag });
      return true;
    }
    const isLarge =
      this.#changes.size > elementsChangedMax || bytesOf([...this.#changes.values(), ...checks]) > commandBytesMax;
    // Each new collection has a key row, so with more of them than this the write is rejected anyway.
    if (isLarge && this.#made.size <= elementsChangedMax) {
      for (const elements of this.#made) checks.push(...(await this.#writeAhead(elements)));
    }
    const mutations = [...this.#changes.values()].map(mutationOf);
    return (await this.#client.write({ checks, mutations })).ok;
  }

  /** Writes the elements of a new collection ahead. Returns the check that their marker still exists. */
  async #writeAhead(elements: Buffer): Promise<Check[]> {
    const rows = [...this.#changes.values()].filter(({ key }) => hasPrefix(key, elements));
    if (rows.length === 0) return [];
    const mark: ClientMutation = { type: 'set', key: elements, value: none, expireInMs: makingMsMax };
    const marked = await this.#client.write({ mutations: [mark] });
    for (let at = 0; at < rows.length; at += elementsChangedMax) {
      await this.#client.batchWrite(rows.slice(at, at + elementsChangedMax).map(mutationOf));
    }
    for (const { key } of rows) this.#changes.delete(nameOf(key));
    this.#changes.set(nameOf(elements), { key: elements, row: null });
    return marked.ok ? [{ key: elements, revision: marked.revision }] : [];
  }

  #hold(bytes: number): void {
    if (this.#heldBytes + bytes > keptBytesMax) {
      this.isFull = true;
      throw new RedisError(`ERR the operation needs more than ${keptBytesMax} bytes of memory; split it into parts`);
    }
    this.#heldBytes += bytes;
  }

  /** Has a fast path for a single key, by far the most common case. */
  async #entries(keys: readonly Buffer[]): Promise<readonly (Omit<KeyEntry, 'key'> | null)[]> {
    const [first, second] = keys;
    if (first === undefined || second !== undefined) return this.#client.getEntries(keys);
    return [await this.#client.getEntry(first)];
  }

  async #isUnchanged(seen: readonly Seen[]): Promise<boolean> {
    const found = await this.#entries(seen.map(({ key }) => key));
    return seen.every(({ revision }, at) => (found[at]?.revision ?? 0) === revision);
  }

  #lookAt(key: Buffer): Seen | undefined {
    const name = nameOf(key);
    this.#isJoint ||= this.#hasSeenElement || (this.#keySeen !== null && this.#keySeen !== name);
    this.#keySeen = name;
    this.#looks++;
    return this.#seen.get(name);
  }

  #changeOf(key: Buffer): Change | undefined {
    return this.#changes.get(nameOf(key));
  }

  #present(key: Buffer, found: RedisRow | null): RedisRow | null {
    const change = this.#changeOf(key);
    return change === undefined ? found : change.row;
  }

  #changesIn({ prefix, start, end, reverse = false }: RedisRowRange): Change[] {
    if (this.#changes.size === 0) return [];
    const within = [...this.#changes.values()].filter(
      ({ key }) =>
        hasPrefix(key, prefix) &&
        (start === undefined || key.compare(start) >= 0) &&
        (end === undefined || end.length === 0 || key.compare(end) < 0),
    );
    return within.sort((a, b) => a.key.compare(b.key) * (reverse ? -1 : 1));
  }
}

function mutationOf({ key, row }: Change): ClientMutation {
  if (row === null) return { type: 'delete', key };
  const { value, tag, expiresAtMs } = row;
  return { type: 'set', key, value, tag, expiresAtMs };
}

function heldBytesOf(change: Change | undefined): number {
  return change === undefined ? 0 : argumentOverheadBytes + change.key.length + (change.row?.value.length ?? 0);
}

/** Returns the size that counts toward the limit of one write. */
function bytesOf(parts: readonly (Change | Check)[]): number {
  return parts.reduce((sum, part) => sum + part.key.length + ('row' in part ? (part.row?.value.length ?? 0) : 0), 0);
}

/** Counts the items of an iterator, stopping at `limit`. */
export async function countUpTo(limit: number, found: AsyncIterator<unknown>): Promise<number> {
  let count = 0;
  while (count < limit && (await found.next()).done !== true) count++;
  return count;
}
