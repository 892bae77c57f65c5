import { type ClientMutation, type RawTransaction, type SkerryClient, SkerryError } from '../../client/index.js';
import { rowsInPlaceMax, writeAheadMsMax } from '../limits.js';
import { nameOf } from './rows.js';

/**
 * Writes the elements of new collections outside of a transaction that cannot hold them, either because of
 * their number or because the cluster version does not allow large transactions yet.
 *
 * The elements are invisible until the commit adds the key that refers to them. Meanwhile a marker row, whose
 * key is the bare element prefix, protects them from garbage collection (garbage.ts). If the marker is gone
 * by then, the commit fails.
 */
export class WriteAhead {
  readonly #client: SkerryClient;
  readonly #transaction: RawTransaction;
  /** The last mutation of each row that the current command has written, by element prefix. */
  readonly #staged = new Map<Buffer, Map<string, ClientMutation>>();
  /** Collections with rows in the transaction. Those would hide newer rows that are written ahead. */
  readonly #inTransaction = new Set<Buffer>();

  constructor(client: SkerryClient, transaction: RawTransaction) {
    this.#client = client;
    this.#transaction = transaction;
  }

  add(elements: Buffer, mutation: ClientMutation & { readonly key: Buffer }): void {
    if (this.#inTransaction.has(elements)) {
      this.#transaction.add(mutation);
      return;
    }
    const rows = this.#staged.get(elements) ?? new Map<string, ClientMutation>();
    this.#staged.set(elements, rows.set(nameOf(mutation.key), mutation));
  }

  /** Makes the staged rows visible to a read of the command that wrote them. */
  moveToTransaction(): void {
    for (const [elements, rows] of this.#staged) {
      this.#inTransaction.add(elements);
      for (const mutation of rows.values()) this.#transaction.add(mutation);
    }
    this.clear();
  }

  clear(): void {
    this.#staged.clear();
  }

  /** Writes the staged rows. */
  async flush(): Promise<void> {
    for (const [marker, rows] of this.#staged) {
      const mark: ClientMutation = { type: 'set', key: marker, value: Buffer.alloc(0), expireInMs: writeAheadMsMax };
      const marked = await this.#client.write({ mutations: [mark] });
      if (!marked.ok) throw markerLostError();
      const mutations = [...rows.values()];
      for (let at = 0; at < mutations.length; at += rowsInPlaceMax) {
        await this.#client.batchWrite(mutations.slice(at, at + rowsInPlaceMax));
      }
      this.#transaction.require(marker, marked.revision, markerLostError);
      this.#transaction.add({ type: 'delete', key: marker });
    }
    this.clear();
  }
}

function markerLostError(): SkerryError {
  const message = 'the new collection was removed while it was being written, and nothing changed: retry';
  return new SkerryError('FAILED_PRECONDITION', message);
}
