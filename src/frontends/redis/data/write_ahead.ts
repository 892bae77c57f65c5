import { BTree } from '../../../base/btree.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { type ClientMutation, type RawTransaction, SkerryError } from '../../../client/index.js';
import { argumentOverheadBytes, rowsInPlaceMax, writeAheadCollectionsMax, writeAheadMsMax } from '../limits.js';
import type { NamedRange } from './empty_ranges.js';
import { elementsOfRow } from './rows.js';

export interface StagedRow {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly tag: number;
  readonly expiresAtMs: number;
}

/** Up to this many rows, writing ahead saves nothing, because its marker row costs a check and a delete. */
const markerRows = 2;

/**
 * Writes the elements of new collections outside of a transaction that cannot hold so many.
 *
 * The stores have no rows of a new collection, so its rows are staged and read in memory until all commands
 * have run. They are then written, but remain invisible until the commit adds the key that refers to them.
 * Meanwhile a marker row, whose key is the bare element prefix, protects them from garbage collection
 * (garbage.ts). If the marker was deleted, the commit fails.
 */
export class WriteAhead {
  /** The memory of the staged rows. */
  bytes = 0;
  readonly #client: KeyspaceClient;
  readonly #transaction: RawTransaction;
  /** The rows of the new collections, by element prefix. */
  readonly #staged = new Map<string, BTree<string, StagedRow>>();

  constructor(client: KeyspaceClient, transaction: RawTransaction) {
    this.#client = client;
    this.#transaction = transaction;
  }

  /** Stages the rows with this prefix from now on. */
  addCollection(elements: Buffer): void {
    const name = toMapKey(elements);
    if (!this.#staged.has(name)) this.#staged.set(name, new BTree());
  }

  /** Returns whether a row key or prefix belongs to a new collection. */
  has(key: Buffer): boolean {
    return this.#rowsAround(key) !== undefined;
  }

  get(key: Buffer): StagedRow | null {
    return this.#rowsAround(key)?.get(toMapKey(key)) ?? null;
  }

  /** A null row is a delete. Returns the previous row. */
  set(key: Buffer, row: StagedRow | null): StagedRow | null {
    const rows = this.#rowsAround(key);
    const name = toMapKey(key);
    const previous = rows?.get(name) ?? null;
    if (row === null) rows?.delete(name);
    else rows?.set(name, row);
    this.bytes += sizeOfRow(row) - sizeOfRow(previous);
    return previous;
  }

  /** Scans a range within the collection that `prefix` belongs to. */
  *scan(prefix: Buffer, { start, end }: NamedRange, reverse: boolean): Generator<StagedRow, void, undefined> {
    // Like the client's scan, it does not see the writes that follow its start. A clone takes constant time.
    const rows = this.#rowsAround(prefix)?.clone();
    let pair = reverse ? rows?.nextLowerPair(end) : rows?.getPairOrNextHigher(start);
    while (pair !== undefined && pair[0] >= start && pair[0] < end) {
      yield pair[1];
      pair = reverse ? rows?.nextLowerPair(pair[0]) : rows?.nextHigherPair(pair[0]);
    }
  }

  /** Writes the staged rows. Call it once, after the last command. */
  async flush(): Promise<void> {
    await forEachBounded([...this.#staged], writeAheadCollectionsMax, async ([name, rows]) => {
      const mutations = rows.valuesArray().map((row): ClientMutation => ({ ...row, type: 'set' }));
      if (mutations.length > markerRows) await this.#write(Buffer.from(name, 'latin1'), mutations);
      else for (const mutation of mutations) this.#transaction.add(mutation);
    });
  }

  async #write(marker: Buffer, mutations: readonly ClientMutation[]): Promise<void> {
    const mark: ClientMutation = { type: 'set', key: marker, value: Buffer.alloc(0), expireInMs: writeAheadMsMax };
    const marked = await this.#client.write({ mutations: [mark] });
    if (!marked.ok) throw markerLostError();
    for (let at = 0; at < mutations.length; at += rowsInPlaceMax) {
      await this.#client.batchWrite(mutations.slice(at, at + rowsInPlaceMax));
    }
    this.#transaction.require(marker, marked.revision, markerLostError);
    this.#transaction.add({ type: 'delete', key: marker });
  }

  #rowsAround(key: Buffer): BTree<string, StagedRow> | undefined {
    const elements = elementsOfRow(key);
    return elements === null ? undefined : this.#staged.get(toMapKey(elements));
  }
}

function sizeOfRow(row: StagedRow | null): number {
  return row === null ? 0 : argumentOverheadBytes + row.key.length + row.value.length;
}

function markerLostError(): SkerryError {
  const message = 'the new collection was removed while it was being written, and nothing changed: retry';
  return new SkerryError('FAILED_PRECONDITION', message);
}
