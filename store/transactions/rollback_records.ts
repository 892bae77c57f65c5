import type { RollbackRecord, TransactionId } from '../../src/gen/skerry/v1/kv.js';
import { rollbackRecordsMax } from '../limits.js';
import { isSameTransaction } from './lock_table.js';

/**
 * The transactions that a primary shard has rolled back before their commit deadline (INV-49). They are part
 * of the replicated state. The shard rejects their commits, so their locks can be removed immediately.
 *
 * Raising the shard's revision above the deadline would do the same, but would also fail every other commit
 * in progress and move revisions up to a minute ahead of the clock.
 *
 * A record counts only until the shard's revision passes its deadline, which then rejects the commit. Every
 * method takes that revision, so the result does not depend on when a replica discards a record.
 */
export class RollbackRecords {
  #records: readonly RollbackRecord[];

  constructor(records: readonly RollbackRecord[]) {
    this.#records = records;
  }

  list(revision: number): readonly RollbackRecord[] {
    if (this.#records.length > 0) this.#records = this.#records.filter(({ deadline }) => deadline >= revision);
    return this.#records;
  }

  has(id: TransactionId | undefined, revision: number): boolean {
    return this.list(revision).some((record) => isSameTransaction(record.id, id));
  }

  /** Returns false if the shard has too many records. The transaction then keeps its deadline. */
  add(record: RollbackRecord, revision: number): boolean {
    if (this.list(revision).length >= rollbackRecordsMax) return false;
    this.#records = [...this.#records, record];
    return true;
  }

  /** Adds the records of an absorbed shard. Both shards may have inherited a record from a split. */
  take(source: RollbackRecords, revision: number): void {
    const added = source.#records.filter(({ id }) => !this.has(id, revision));
    this.#records = [...this.#records, ...added];
  }
}
