import { IdMap } from '../id_map.js';

/** A table of records by id, in the order of an IdMap. */
export class RecordTable<T> {
  protected readonly byId = new IdMap<T>();

  get size(): number {
    return this.byId.size;
  }

  get(id: number): T | undefined {
    return this.byId.get(id);
  }

  all(): IterableIterator<T> {
    return this.byId.values();
  }
}

/** A table with at most one record per shard. */
export class ShardRecords<T extends { readonly shardId: number }> extends RecordTable<T> {
  put(record: T): void {
    this.byId.set(record.shardId, record);
  }

  /** Returns true if the record existed. */
  delete(shardId: number): boolean {
    return this.byId.delete(shardId);
  }
}
