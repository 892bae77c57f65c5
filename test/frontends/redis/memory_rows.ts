import { must } from '../../../src/base/assert.js';
import { BTree } from '../../../src/base/btree.js';
import { endOfPrefix, toMapKey } from '../../../src/model/encoded_key.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { ClientMutation, KeyEntry, RawTransaction } from '../../../src/client/index.js';
import { countUpTo, type RedisRowRange } from '../../../src/frontends/redis/data/row_transaction.js';

/** The rows of a keyspace with one client, for tests that need thousands of transactions or count reads. */
export class MemoryRows {
  /** A scan counts as one read, and its rows count as they are consumed. */
  readonly counts = { reads: 0, rowsRead: 0, rowsWritten: 0 };
  /** The revision of the latest transaction. */
  revision = 0;
  #rows = new BTree<string, KeyEntry>();

  /** Returns an independent copy, in constant time. */
  clone(): MemoryRows {
    const copy = new MemoryRows();
    copy.#rows = this.#rows.clone();
    copy.revision = this.revision;
    return copy;
  }

  getEntry(key: Buffer): KeyEntry | null {
    return this.#rows.get(toMapKey(key)) ?? null;
  }

  *scan({
    prefix,
    start,
    end,
    reverse = false,
    keysOnly = false,
  }: RedisRowRange): Generator<KeyEntry, void, undefined> {
    const low = toMapKey(must(start ?? prefix, 'the start of a scan'));
    const high = toMapKey(end ?? endOfPrefix(must(prefix, 'the end of a scan')));
    const rows = this.#rows.clone();
    for (const [name, row] of reverse ? rows.entriesReversed(high, undefined, true) : rows.entries(low)) {
      if (name < low || name >= high) return;
      yield keysOnly ? { ...row, value: Buffer.alloc(0) } : row;
    }
  }

  /** Returns a transaction whose writes are applied immediately. */
  transaction(): RawTransaction {
    this.revision++;
    const savepoints: BTree<string, KeyEntry>[] = [];
    const read = (keys: readonly Buffer[]): (KeyEntry | null)[] => {
      this.counts.reads++;
      this.counts.rowsRead += keys.length;
      return keys.map((key) => this.getEntry(key));
    };
    return {
      prefetch: async () => undefined,
      getEntry: async (key: Buffer) => read([key])[0],
      getEntries: async (keys: readonly Buffer[]) => read(keys),
      scan: (range: RedisRowRange) => this.#countedScan(range),
      count: (range: RedisRowRange) => countUpTo(Infinity, this.#countedScan(range)),
      add: (mutation: ClientMutation) => this.#apply(mutation),
      require: () => undefined,
      savepoint: () => savepoints.push(this.#rows.clone()) - 1,
      rollBackTo: (savepoint: number) => (this.#rows = must(savepoints[savepoint], 'a savepoint').clone()),
      releaseSavepoints: () => (savepoints.length = 0),
      declareConsistent: () => undefined,
    } as unknown as RawTransaction;
  }

  /** Returns the part of a client that writes ahead of a commit. */
  client(): KeyspaceClient {
    const batchWrite = async (mutations: readonly ClientMutation[]): Promise<object> => {
      for (const mutation of mutations) this.#apply(mutation);
      return { ok: true, revision: 1 };
    };
    const write = ({ mutations }: { readonly mutations: ClientMutation[] }): Promise<object> => batchWrite(mutations);
    return { write, batchWrite } as unknown as KeyspaceClient;
  }

  async *#countedScan(range: RedisRowRange): AsyncGenerator<KeyEntry, void, undefined> {
    this.counts.reads++;
    for (const row of this.scan(range)) {
      this.counts.rowsRead++;
      yield row;
    }
  }

  #apply(mutation: ClientMutation): void {
    this.counts.rowsWritten++;
    const key = mutation.key as Buffer;
    if (mutation.type !== 'set') this.#rows.delete(toMapKey(key));
    else {
      const { value, tag = 0, expiresAtMs = 0 } = mutation;
      this.#rows.set(toMapKey(key), { key, value: value as Buffer, tag, expiresAtMs, revision: this.revision });
    }
  }
}
