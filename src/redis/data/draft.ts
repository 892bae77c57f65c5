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
  /** Milliseconds since the Unix epoch; 0: never. */
  readonly expiresAtMs: number;
}

/** What a command will do to a row; null: delete it. */
type Change = { readonly key: Buffer; readonly row: RedisRow | null };

/** A part of the rows: those with a prefix, or of them those from `start` on and before `end`. */
export interface RedisRowRange {
  readonly prefix: Buffer;
  readonly start?: Buffer | undefined;
  readonly end?: Buffer | undefined;
  readonly reverse?: boolean | undefined;
  readonly keysOnly?: boolean | undefined;
  /** How many rows are likely needed. */
  readonly pageSize?: number | undefined;
}

/** How many changes there were. */
interface Mark {
  readonly changes: number;
  readonly effects: number;
}

/** A row that must be the same at the commit. 0: there is none. */
interface Check {
  readonly key: Buffer;
  readonly revision: number;
}

type Seen = Change & Check;

/**
 * What commands read, and what they are going to write: they see their own changes before anyone else does.
 * commit() writes everything at one moment, if the rows that were read with `read` are still the same.
 *
 * Whoever changes a collection writes its key's row, too. So it is enough that the rows of keys are compared,
 * however many elements were read.
 *
 * One write has a limit, and a new collection may have more elements. Nobody reads them before a key names
 * them, so they are written first, and the commit adds the key. Meanwhile a mark keeps them from being
 * removed as those of a collection that is gone (garbage.ts): a row with nothing but what their rows begin
 * with. It expires, and then the commit fails.
 */
export class Draft {
  private readonly client: SkerryClient;
  private readonly discarded: (elements: Buffer) => void;
  /** By row key in latin1. */
  private readonly seen = new Map<string, Seen>();
  private readonly changes = new Map<string, Change>();
  /** What was there before each change of the command that runs now. */
  private undo: { readonly name: string; readonly before: Change | undefined }[] = [];
  /** Memory that the rows of `seen`, `changes` and `undo` take, about, and those of `undo` alone. */
  private heldBytes = 0;
  private undoBytes = 0;
  /** It was to take more than it may. Several commands may do that together, and none of them alone. */
  isFull = false;
  /** What the elements of new collections begin with. */
  private readonly made = new Set<Buffer>();
  /** What follows the commit. */
  private effects: (() => void)[] = [];
  private keptEffects = 0;
  /** By the present command, of elements. */
  kept = new Kept();
  /** Reads so far, and commands that have begun. */
  private reads = 0;
  private commands = 0;
  /** The key that the present command has looked at, how often, and whether it has seen an element. */
  private keySeen: string | null = null;
  private looks = 0;
  private hasSeenElement = false;
  /** A command has looked at several rows, which must be of one moment. */
  private isJoint = false;

  /** `discarded` gets prefixes of elements whose collections are gone. */
  constructor(client: SkerryClient, discarded: (elements: Buffer) => void) {
    this.client = client;
    this.discarded = discarded;
  }

  /** Another command begins. A transaction or a script is one. */
  begin(): void {
    this.commands++;
    this.kept = new Kept();
    this.keySeen = null;
    this.looks = 0;
    this.hasSeenElement = false;
  }

  /** Reads rows of keys at once that commands will look at. @throws RedisError when they are too large */
  async load(keys: readonly Buffer[]): Promise<void> {
    const unknown = keys.filter((key) => !this.seen.has(nameOf(key)));
    if (unknown.length === 0) return;
    this.reads++;
    const found = await this.entries(unknown);
    this.hold(unknown.reduce((sum, key, at) => sum + heldBytesOf({ key, row: found[at] ?? null }), 0));
    for (const [at, key] of unknown.entries()) {
      const entry = found[at] ?? null;
      this.seen.set(nameOf(key), { key, row: entry, revision: entry?.revision ?? 0 });
    }
  }

  /** Rows of keys, which must not change until the commit. */
  async read(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    await this.load(keys);
    return keys.map((key) => this.present(key, this.lookAt(key)?.row ?? null));
  }

  /** The revision that a row had when it was read; 0: there was none. */
  revisionOf(key: Buffer): number {
    return this.lookAt(key)?.revision ?? 0;
  }

  /** Rows of elements. */
  async elements(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    const unknown = keys.filter((key) => this.changeOf(key) === undefined);
    const found = new Map<string, RedisRow | null>();
    if (unknown.length > 0) {
      this.reads++;
      this.isJoint = true;
      const entries = await this.entries(unknown);
      for (const [at, key] of unknown.entries()) found.set(nameOf(key), entries[at] ?? null);
    }
    return keys.map((key) => this.present(key, found.get(nameOf(key)) ?? null));
  }

  /**
   * The row of an element that has its place by its name. Who looks at nothing else need not compare the key
   * afterwards: an element that is there was so until the collection was gone. Others may have gone with it.
   * A transaction that also looks at the key by another command needs both to be of one moment.
   */
  async element(key: Buffer): Promise<RedisRow | null> {
    const change = this.changeOf(key);
    if (change !== undefined) return change.row;
    this.reads++;
    const found = await this.client.getEntry(key);
    this.isJoint ||= this.hasSeenElement || this.looks > 1 || found === null;
    this.hasSeenElement = true;
    return found;
  }

  /** Rows in order, with what this draft changes. */
  async *scan(range: RedisRowRange): AsyncGenerator<{ readonly key: Buffer; readonly row: RedisRow }, void, undefined> {
    const { prefix, start, end, reverse = false, keysOnly = false, pageSize } = range;
    const changed = this.changesIn(range);
    const sign = reverse ? -1 : 1;
    let next = changed.shift();
    this.reads++;
    this.isJoint = true;
    for await (const found of this.client.scan({ prefix, start, end, reverse, keysOnly, pageSize })) {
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

  /** Null: deletes it. @throws RedisError when all changes take too much memory */
  set(key: Buffer, row: RedisRow | null): void {
    const name = nameOf(key);
    this.hold(heldBytesOf({ key, row }));
    const before = this.changes.get(name);
    this.undoBytes += heldBytesOf(before);
    this.undo.push({ name, before });
    this.changes.set(name, { key, row });
  }

  delete(key: Buffer): void {
    this.set(key, null);
  }

  /** Elements with this prefix belong to a collection that nobody else knows before the commit. */
  make(elements: Buffer): void {
    this.made.add(elements);
  }

  /** After the commit, elements with this prefix belong to no collection. */
  discard(elements: Buffer): void {
    this.afterwards(() => this.discarded(elements));
  }

  /** Does something once all changes are durable. If they never are, it is not done. */
  afterwards(effect: () => void): void {
    this.effects.push(effect);
  }

  /** The command has ended well: its changes count. */
  keep(): void {
    this.undo = [];
    this.heldBytes -= this.undoBytes;
    this.undoBytes = 0;
    this.keptEffects = this.effects.length;
  }

  /** The command has failed: it has changed nothing. */
  drop(): void {
    this.backTo({ changes: 0, effects: this.keptEffects });
  }

  /** A point within a command, to go back to. */
  mark(): Mark {
    return { changes: this.undo.length, effects: this.effects.length };
  }

  backTo({ changes, effects }: Mark): void {
    this.effects.length = effects;
    for (const { name, before } of this.undo.splice(changes).reverse()) {
      this.heldBytes -= heldBytesOf(this.changes.get(name));
      this.undoBytes -= heldBytesOf(before);
      if (before === undefined) this.changes.delete(name);
      else this.changes.set(name, before);
    }
  }

  /**
   * False: another write came between, and nothing took effect.
   * @throws SkerryError
   */
  async commit(): Promise<boolean> {
    const isDone = await this.write();
    if (isDone) for (const effect of this.effects) effect();
    return isDone;
  }

  private async write(): Promise<boolean> {
    const seen = [...this.seen.values()];
    if (this.changes.size === 0) {
      // Commands that arrived together are answered as if they had run in their order.
      const isOneMoment = !this.isJoint && (this.reads <= 1 || this.commands <= 1);
      return isOneMoment || (await this.isUnchanged(seen));
    }
    const checks: Check[] = seen.map(({ key, revision }) => ({ key, revision }));
    const [change, other] = this.changes.values();
    if (seen.length === 0 && other === undefined && change?.row?.expiresAtMs === 0) {
      await this.client.set(change.key, change.row.value, { tag: change.row.tag });
      return true;
    }
    const isLarge =
      this.changes.size > elementsChangedMax || bytesOf([...this.changes.values(), ...checks]) > commandBytesMax;
    // With more new collections than that the write is refused, because each has a row of its key.
    if (isLarge && this.made.size <= elementsChangedMax) {
      for (const elements of this.made) checks.push(...(await this.writeAhead(elements)));
    }
    const mutations = [...this.changes.values()].map(mutationOf);
    return (await this.client.write({ checks, mutations })).ok;
  }

  /** Writes the elements of a new collection. What the commit has to check: that they are marked still. */
  private async writeAhead(elements: Buffer): Promise<Check[]> {
    const rows = [...this.changes.values()].filter(({ key }) => hasPrefix(key, elements));
    if (rows.length === 0) return [];
    const mark: ClientMutation = { type: 'set', key: elements, value: none, expireInMs: makingMsMax };
    const marked = await this.client.write({ mutations: [mark] });
    for (let at = 0; at < rows.length; at += elementsChangedMax) {
      await this.client.batchWrite(rows.slice(at, at + elementsChangedMax).map(mutationOf));
    }
    for (const { key } of rows) this.changes.delete(nameOf(key));
    this.changes.set(nameOf(elements), { key: elements, row: null });
    return marked.ok ? [{ key: elements, revision: marked.revision }] : [];
  }

  private hold(bytes: number): void {
    if (this.heldBytes + bytes > keptBytesMax) {
      this.isFull = true;
      throw new RedisError(`ERR the operation needs more than ${keptBytesMax} bytes of memory; split it into parts`);
    }
    this.heldBytes += bytes;
  }

  /** One key is by far the most frequent case, and has a way of its own. */
  private async entries(keys: readonly Buffer[]): Promise<readonly (Omit<KeyEntry, 'key'> | null)[]> {
    const [first, second] = keys;
    if (first === undefined || second !== undefined) return this.client.getEntries(keys);
    return [await this.client.getEntry(first)];
  }

  private async isUnchanged(seen: readonly Seen[]): Promise<boolean> {
    const found = await this.entries(seen.map(({ key }) => key));
    return seen.every(({ revision }, at) => (found[at]?.revision ?? 0) === revision);
  }

  private lookAt(key: Buffer): Seen | undefined {
    const name = nameOf(key);
    this.isJoint ||= this.hasSeenElement || (this.keySeen !== null && this.keySeen !== name);
    this.keySeen = name;
    this.looks++;
    return this.seen.get(name);
  }

  private changeOf(key: Buffer): Change | undefined {
    return this.changes.get(nameOf(key));
  }

  private present(key: Buffer, found: RedisRow | null): RedisRow | null {
    const change = this.changeOf(key);
    return change === undefined ? found : change.row;
  }

  private changesIn({ prefix, start, end, reverse = false }: RedisRowRange): Change[] {
    if (this.changes.size === 0) return [];
    const within = [...this.changes.values()].filter(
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

/** As they count for the limit of one write. */
function bytesOf(parts: readonly (Change | Check)[]): number {
  return parts.reduce((sum, part) => sum + part.key.length + ('row' in part ? (part.row?.value.length ?? 0) : 0), 0);
}

/** How many there are, or the limit if there are more. */
export async function countUpTo(limit: number, found: AsyncIterator<unknown>): Promise<number> {
  let count = 0;
  while (count < limit && (await found.next()).done !== true) count++;
  return count;
}
