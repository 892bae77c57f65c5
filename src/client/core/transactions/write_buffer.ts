import { firstIndex } from '../../../base/first_index.js';
import { isIdempotencyKey } from '../../../net/wire/client_rows.js';
import { counterBytes, counterTag, type FoldMutation, foldCounter, type Mutation } from '../../../net/wire/kv_codec.js';
import { maintainsIndexes } from '../../../net/wire/mutation_codec.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { chainedMutationBytes, sortedInsertionsMax, transactionBytesMax, transactionKeysMax } from '../../limits.js';
import { asMaintaining, mutationBytes } from '../mutations.js';

export type BufferedMutation = Exclude<Mutation, { kind: 'swap' | 'deleteRange' }>;

/** The mutations of one key, in order. The object is immutable, so a reader can keep it. */
export interface BufferedKey {
  /** The encoded key as a latin1 string. */
  readonly name: string;
  readonly key: Buffer;
  readonly mutations: readonly BufferedMutation[];
}

/** It links to the earlier mutations instead of copying them, so a write takes constant time. */
class MutationChain implements BufferedKey {
  readonly name: string;
  readonly key: Buffer;
  readonly last: BufferedMutation;
  readonly earlier: MutationChain | undefined;
  /** The size of all mutations, and the number of those before the last. */
  readonly bytes: number;
  readonly links: number;

  constructor(name: string, earlier: MutationChain | undefined, last: BufferedMutation) {
    this.name = name;
    this.key = last.key;
    this.last = last;
    this.earlier = earlier;
    this.bytes = (earlier?.bytes ?? 0) + mutationBytes(last);
    this.links = earlier === undefined ? 0 : earlier.links + 1;
  }

  get mutations(): readonly BufferedMutation[] {
    const mutations = [this.last];
    for (let link = this.earlier; link !== undefined; link = link.earlier) mutations.push(link.last);
    return mutations.reverse();
  }
}

/** An entry after buffered mutations. Its revision is 0 if the value has changed. */
interface PendingRow extends DecodedRow {
  /** The TTL, measured from the commit, if the expiry was given as a TTL. `expiresAtMs` is then an estimate. */
  readonly expireInMs?: number;
}

/** The writes of a transaction, which stay in the client until the commit. */
export class WriteBuffer {
  readonly keys = new Map<string, MutationChain>();
  #bytes = 0;
  #links = 0;
  /** The sorted keys, built at the first range read. The keys in `#unsorted` are not merged in yet. */
  #sorted: BufferedKey[] | null = null;
  readonly #unsorted = new Set<string>();
  /** The earlier state of each changed key. It is kept only once there is a savepoint. */
  #undo: { readonly name: string; readonly before: MutationChain | undefined }[] | null = null;

  /** The keys and values, and the overhead of the further mutations of a key. */
  get heldBytes(): number {
    return this.#bytes + this.#links * chainedMutationBytes;
  }

  /** @throws SkerryError INVALID_ARGUMENT if the transaction would exceed a limit */
  add(name: string, mutation: BufferedMutation): void {
    const before = this.keys.get(name);
    const after = append(name, before, mutation);
    const bytes = this.#bytes - (before?.bytes ?? 0) + after.bytes;
    if (!isIdempotencyKey(mutation.key)) checkTransactionSize(this.keys.size + (before ? 0 : 1), bytes);
    this.#undo?.push({ name, before });
    this.#replace(name, after);
  }

  /** Returns the keys from `start` up to but excluding `end`, in order. An empty end is unbounded. */
  inRange(start: string, end: string): BufferedKey[] {
    const sorted = this.#sort();
    return sorted.slice(lowerBound(sorted, start), end === '' ? sorted.length : lowerBound(sorted, end));
  }

  #sort(): readonly BufferedKey[] {
    // Each insertion moves a part of the array, so many of them are slower than sorting again.
    if (this.#sorted === null || this.#unsorted.size > sortedInsertionsMax) {
      this.#sorted = [...this.keys.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
    } else {
      for (const name of this.#unsorted) {
        const at = lowerBound(this.#sorted, name);
        const own = this.keys.get(name);
        this.#sorted.splice(at, this.#sorted[at]?.name === name ? 1 : 0, ...(own === undefined ? [] : [own]));
      }
    }
    this.#unsorted.clear();
    return this.#sorted;
  }

  savepoint(): number {
    return (this.#undo ??= []).length;
  }

  rollBackTo(savepoint: number): void {
    for (const { name, before } of this.#undo?.splice(savepoint).reverse() ?? []) this.#replace(name, before);
  }

  releaseSavepoints(): void {
    this.#undo = null;
  }

  #replace(name: string, by: MutationChain | undefined): void {
    const before = this.keys.get(name);
    this.#bytes += (by?.bytes ?? 0) - (before?.bytes ?? 0);
    this.#links += (by?.links ?? 0) - (before?.links ?? 0);
    if (this.#sorted !== null) this.#unsorted.add(name);
    if (by === undefined) this.keys.delete(name);
    else this.keys.set(name, by);
  }
}

/** @throws SkerryError INVALID_ARGUMENT */
export function checkTransactionSize(keys: number, bytes: number): void {
  if (keys <= transactionKeysMax && bytes <= transactionBytesMax) return;
  const limit = keys > transactionKeysMax ? `${transactionKeysMax} keys` : `${transactionBytesMax} bytes`;
  const message = `a transaction can change at most ${limit}: split it into several transactions`;
  throw invalidArgument('mutations', 'BATCH_TOO_LARGE', message);
}

function lowerBound(sorted: readonly BufferedKey[], name: string): number {
  return firstIndex(sorted.length, (at) => (sorted[at]?.name ?? name) >= name);
}

function append(name: string, before: MutationChain | undefined, next: BufferedMutation): MutationChain {
  if (before === undefined || replacesEntry(next)) return new MutationChain(name, undefined, next);
  const combined = combine(before.last, next);
  return combined === null ? new MutationChain(name, before, next) : new MutationChain(name, before.earlier, combined);
}

/** Combines mutations where that needs no read, so that repeated writes of a key stay blind and small. */
function combine(last: BufferedMutation, next: BufferedMutation): BufferedMutation | null {
  if (maintainsIndexes(last) !== maintainsIndexes(next)) return null;
  if (last.kind === 'touch' && next.kind === 'touch') return next;
  // The entry exists after `last`, so a mutation that keeps the expiry keeps the one that `last` has left.
  if (last.kind === 'set' && next.kind === 'set') return { ...last, value: next.value, tag: next.tag ?? 0 };
  if (last.kind === 'fold' && next.kind === 'fold' && last.by === next.by) {
    const operand = foldCounter(next, last.operand);
    const keepsExpiry = !next.expireInMs || next.keepExpiry === true;
    if (operand !== null) return { ...(keepsExpiry ? last : next), operand };
  }
  return null;
}

function replacesEntry(mutation: BufferedMutation): boolean {
  return mutation.kind === 'delete' || (mutation.kind === 'set' && mutation.keepExpiry !== true);
}

/** Whether the result of the mutations depends on the stored entry. */
export function needsStoredRow(buffered: BufferedKey | undefined): boolean {
  return buffered?.mutations.some(replacesEntry) !== true;
}

export function existsAfter({ mutations }: BufferedKey, isStored: boolean): boolean {
  const last = mutations.findLast(({ kind }) => kind !== 'touch');
  return last === undefined ? isStored : last.kind !== 'delete';
}

/** Returns the entry as the transaction sees it. @throws SkerryError FAILED_PRECONDITION for a bad counter */
export function rowAfter({ mutations }: BufferedKey, stored: DecodedRow | null, timeMs: number): PendingRow | null {
  return mutations.reduce<PendingRow | null>((row, mutation) => applyMutation(row, mutation, timeMs), stored);
}

/** Returns one mutation with the effect of all, because a store accepts only one per key. */
export function combinedMutation(buffered: BufferedKey, stored: DecodedRow | null, timeMs: number): BufferedMutation {
  const { key } = buffered;
  const row = rowAfter(buffered, stored, timeMs);
  if (row === null) return { kind: 'delete', key };
  const { value, tag, expireInMs = 0, expiresAtMs } = row;
  const set = { kind: 'set', key, value, tag, expireInMs, expiresAtMs: expireInMs > 0 ? 0 : expiresAtMs } as const;
  return buffered.mutations.every((one) => one.kind === 'delete' || maintainsIndexes(one)) ? asMaintaining(set) : set;
}

function applyMutation(row: PendingRow | null, mutation: BufferedMutation, timeMs: number): PendingRow | null {
  if (mutation.kind === 'delete') return null;
  const { expireInMs = 0 } = mutation;
  const expiresAtMs = mutation.kind === 'fold' ? 0 : (mutation.expiresAtMs ?? 0);
  const provided = { expireInMs, expiresAtMs: expireInMs > 0 ? Math.floor(timeMs) + expireInMs : expiresAtMs };
  if (mutation.kind === 'touch') return row === null ? null : { ...row, ...provided };
  const isKept = mutation.keepExpiry === true || (mutation.kind === 'fold' && expireInMs === 0);
  const expiry = isKept && row !== null ? row : provided;
  if (mutation.kind === 'set') return { ...expiry, value: mutation.value, tag: mutation.tag ?? 0, revision: 0 };
  return { ...expiry, value: counterAfter(row, mutation), tag: counterTag, revision: 0 };
}

function counterAfter(row: PendingRow | null, mutation: FoldMutation): Buffer {
  if (row === null) return mutation.operand;
  const isCounter = row.tag === counterTag && row.value.length === counterBytes;
  const value = isCounter ? foldCounter(mutation, row.value) : null;
  if (value !== null) return value;
  const [reason, message] = isCounter
    ? ['COUNTER_OVERFLOW', 'the sum overflows a signed 64-bit integer; the counter is unchanged']
    : ['NOT_A_COUNTER', 'the value is not a counter; counters are created by increment(), sum(), min() or max()'];
  throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason, key: mutation.key } });
}
