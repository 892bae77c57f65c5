/**
 * The guards of a shard, which keep plain writes from bypassing the indexes of collections (docs/collections.md).
 *
 * A client adds a guard to every shard of a collection's documents after it has stored the definition, and before it
 * builds an index. Writes are checked when they are applied, so each one is either seen by the build or rejected.
 * A deletion always passes, because a lookup skips an index entry without a document.
 *
 * The definition decides whether a guard is needed, but may be in another shard. Its deletion lifts the guard of its
 * own shard. Any other guard is lifted when it is about to reject a write (stale_guards.ts).
 */
import { BTree } from '../../src/base/btree.js';
import type { CollectionGuard } from '../../src/gen/skerry/v1/history.js';
import type { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { keyAfter, toMapKey } from '../../src/model/encoded_key.js';
import { formatKey } from '../../src/model/text_form/keys.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { findCollectionPrefix } from '../../src/net/wire/collection_rows.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { maintainsIndexes, type Mutation } from '../../src/net/wire/mutation_codec.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { ShardStateRow } from '../shard/replica_records.js';
import { emptyRecord } from '../shard/session_record.js';
import type { RowChange } from '../shard/session_table.js';
import type { ShardWrite } from '../shard/shard_write.js';

/** A CollectionGuard whose keys are converted by toMapKey(), because buffers take several times the memory. */
export interface Guard extends Readonly<Record<keyof CollectionGuard, string>> {
  /** The number of its row, which is taken from the revision at which it was added. */
  readonly slot: number;
}

/** Row ids are doubles, which have this distance from 2^61 to 2^62. Sessions are below, and archives above. */
const firstRowId = 2 ** 61;
const rowIdStep = 2 ** 9;
const slotCount = firstRowId / rowIdStep;

const toText = (key: Uint8Array): string => toMapKey(asBuffer(key));
export const fromGuardKey = (text: string): Buffer => Buffer.from(text, 'latin1');

export class GuardTable {
  readonly #byPrefix = new Map<string, Guard>();
  readonly #byDefinition = new BTree<string, Guard>();
  readonly #bySlot = new Map<number, Guard>();
  readonly #changedSlots = new Set<number>();

  /** Takes the rows of guards out of the rows of a shard. Returns null if there are none. */
  static load(rows: Map<number, SessionRecord>): GuardTable | null {
    let table: GuardTable | null = null;
    for (const [rowId, { guard }] of rows) {
      if (guard === undefined) continue;
      table ??= new GuardTable();
      table.add(guard, (rowId - firstRowId) / rowIdStep);
      rows.delete(rowId);
    }
    if (table !== null) table.#changedSlots.clear();
    return table;
  }

  get size(): number {
    return this.#bySlot.size;
  }

  add({ prefix, startKey, endKey, definitionKey }: CollectionGuard, slot: number): void {
    const span = { startKey: toText(startKey), endKey: toText(endKey) };
    this.#put({ prefix: toText(prefix), ...span, definitionKey: toText(definitionKey), slot });
  }

  lift(prefix: Uint8Array, slot: number): void {
    const guard = this.#byPrefix.get(toText(prefix));
    if (guard?.slot === slot) this.#remove(guard);
  }

  /** Returns the guard that rejects a mutation. */
  find(mutation: Mutation): Guard | undefined {
    const { kind } = mutation;
    if (kind === 'delete' || kind === 'deleteRange' || maintainsIndexes(mutation)) return undefined;
    const prefix = kind === 'swap' && mutation.value === null ? null : findCollectionPrefix(mutation.key);
    return prefix === null ? undefined : this.#byPrefix.get(prefix);
  }

  /** Lifts the guards whose definitions an applied write has deleted. */
  liftDeleted(write: ShardWrite): void {
    for (const [at, mutation] of write.mutations.entries()) {
      if (mutation.kind !== 'delete' && mutation.kind !== 'deleteRange') continue;
      const start = toEncodedKey(write.keyAt(at));
      const end = toMapKey(mutation.kind === 'delete' ? keyAfter(start) : mutation.end);
      const deleted: Guard[] = [];
      for (const [key, guard] of this.#byDefinition.entries(toMapKey(start))) {
        if (end !== '' && key >= end) break;
        deleted.push(guard);
      }
      for (const guard of deleted) this.#remove(guard);
    }
  }

  /** Returns the guards of the keys from an encoded key onward, and keeps those of the keys before it. */
  splitAt(encodedKey: Buffer): GuardTable {
    const boundary = toMapKey(encodedKey);
    const right = new GuardTable();
    for (const guard of [...this.#bySlot.values()]) {
      if (guard.endKey === '' || guard.endKey > boundary) right.#put(guard);
      if (guard.startKey >= boundary) this.#remove(guard);
    }
    // The caller writes all rows of a new shard.
    right.#changedSlots.clear();
    return right;
  }

  /** The order of the keys gives each guard the same slot on all replicas. */
  take(other: GuardTable): void {
    for (const guard of other.#byDefinition.values()) this.#put(guard);
  }

  *rows(): IterableIterator<ShardStateRow> {
    for (const guard of this.#byDefinition.values()) yield [toRowId(guard.slot), toRecord(guard)];
  }

  takeChanges(into: RowChange[]): void {
    for (const slot of this.#changedSlots) {
      const guard = this.#bySlot.get(slot);
      into.push([toRowId(slot), guard === undefined ? null : toRecord(guard)]);
    }
    this.#changedSlots.clear();
  }

  /** A guard that is added again gets another slot, so that a lift which was decided earlier has no effect. */
  #put(wanted: Guard): void {
    const old = this.#byPrefix.get(wanted.prefix);
    let slot = Math.max(wanted.slot, (old?.slot ?? -1) + 1) % slotCount;
    while (this.#bySlot.has(slot)) slot = (slot + 1) % slotCount;
    if (old !== undefined) this.#remove(old);
    const guard = { ...wanted, slot };
    this.#byPrefix.set(guard.prefix, guard);
    this.#byDefinition.set(guard.definitionKey, guard);
    this.#bySlot.set(slot, guard);
    this.#changedSlots.add(slot);
  }

  #remove({ prefix, definitionKey, slot }: Guard): void {
    this.#byPrefix.delete(prefix);
    this.#byDefinition.delete(definitionKey);
    this.#bySlot.delete(slot);
    this.#changedSlots.add(slot);
  }
}

function toRowId(slot: number): number {
  return firstRowId + slot * rowIdStep;
}

function toRecord({ prefix, startKey, endKey, definitionKey }: Guard): SessionRecord {
  const span = { startKey: fromGuardKey(startKey), endKey: fromGuardKey(endKey) };
  return {
    ...emptyRecord,
    guard: { prefix: fromGuardKey(prefix), ...span, definitionKey: fromGuardKey(definitionKey) },
  };
}

export function indexedDocumentError(prefix: string, key: Buffer): TypedError {
  const collection = formatKey(fromGuardKey(prefix).subarray(0, -1));
  const message =
    `the key is that of a document in the collection ${collection}, whose indexes this write would bypass: ` +
    'write it through kv.collection() in JavaScript, or with `skerry kv import`';
  return { message, detail: { $case: 'failedPrecondition', value: { reason: 'INDEXED_DOCUMENT', storeIds: [], key } } };
}
