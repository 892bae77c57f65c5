import { dataFileBytes, freeBytes } from '../directory_space.js';
import type { BatchApplier } from '../rocksdb/batch_applier.js';
import type { BindingSpace } from '../rocksdb/binding_space.js';
import type { Database } from '../rocksdb/rocksdb_binding.js';
import type { SizeMap } from '../size_map.js';
import { SpaceReclaimer } from '../space_reclaimer.js';
import type { EngineSpace } from './account.js';
import type { SpaceCollector, CollectorSpace, Room, Surroundings } from './collector.js';

/** What the storage thread counts for its keeper. */
export interface EngineActivity extends Pick<Surroundings, 'views' | 'nowMs'> {
  readonly sizes: Pick<SizeMap, 'deletedBytes' | 'replacedBytes' | 'writeCount'>;
  readonly applier: Pick<BatchApplier, 'largeRanges' | 'deletedBytes'>;
}

/**
 * Keeps the engine's part of the account (account.ts) on the storage thread. It reports what the engine holds and
 * needs, and gives forced flushes and the collector the room that they may use.
 */
export class SpaceKeeper {
  readonly surroundings: Surroundings;
  /** The storage thread sets it, because a collector needs `surroundings`. */
  collector: SpaceCollector | undefined;
  readonly #db: Database;
  readonly #directory: string;
  readonly #reclaimer: SpaceReclaimer;
  /** What the account reserves for the engine beyond a flush's need, as of the last measurement. */
  #reservedBytes = 0;

  constructor(db: Database, directory: string, { sizes, applier, views, nowMs }: EngineActivity) {
    this.#db = db;
    this.#directory = directory;
    this.surroundings = {
      releasedBytes: () => sizes.deletedBytes + sizes.replacedBytes,
      writes: () => sizes.writeCount,
      largeRanges: () => applier.largeRanges,
      views,
      nowMs,
      room: () => this.#toRoom(db.space()),
      isBusy: () => db.compactionState().isBusy,
    };
    const mayFlush = (freedBytes: number): boolean =>
      this.#toRoom(db.space()).bytes >= 0 && this.collector?.allowsFlush(freedBytes) !== false;
    this.#reclaimer = new SpaceReclaimer(db, applier, mayFlush, () => this.#measureObsolete());
  }

  async measure(): Promise<EngineSpace> {
    const space = this.#db.space();
    const { garbageBytes, pinnedBytes, flushBytes } = space;
    const room = this.#toRoom(space);
    const found: CollectorSpace = (await this.collector?.measure(room)) ?? { hiddenBytes: 0, collectionBytes: 0 };
    const deadBytes = Math.round(garbageBytes + found.hiddenBytes);
    // What a running compaction has written is missing from the free space already, and must not count twice.
    const { collectionBytes, compactionBytes = Math.max(0, space.compactionBytes - room.unfinishedBytes) } = found;
    this.#reservedBytes = compactionBytes + collectionBytes;
    // A view keeps all the files that existed at its opening, so nothing can be freed while one is open.
    const isPinned = this.surroundings.views().length > 0;
    return {
      deadBytes: this.#measureObsolete() + (isPinned ? 0 : deadBytes),
      pinnedBytes: pinnedBytes + (isPinned ? deadBytes : 0),
      workBytes: flushBytes + compactionBytes,
      collectionBytes,
    };
  }

  /** Runs one step of a forced flush, if one is needed. Returns true if more steps are needed. */
  flush(isSpaceLow: boolean): boolean {
    return this.#reclaimer.step(isSpaceLow);
  }

  /** Returns true while more space may become free. */
  async collect(isSpaceLow: boolean): Promise<boolean> {
    const isFlushing = isSpaceLow && this.#reclaimer.isFlushDue;
    if (this.collector !== undefined) return (await this.collector.step(isSpaceLow)) || isFlushing;
    return isFlushing || (isSpaceLow && this.surroundings.isBusy());
  }

  /** Returns the size of the files that RocksDB no longer uses, or 0 while they may be the output of its work. */
  #measureObsolete(): number {
    if (this.surroundings.isBusy()) return 0;
    return Math.max(0, dataFileBytes(this.#directory) - this.#db.space().listedBytes);
  }

  #toRoom({ flushBytes, pinnedBytes, listedBytes }: BindingSpace): Room {
    const isBusy = this.surroundings.isBusy();
    return {
      bytes: freeBytes(this.#directory) - flushBytes,
      reservedBytes: this.#reservedBytes,
      pinnedBytes,
      listedBytes,
      unfinishedBytes: isBusy ? Math.max(0, dataFileBytes(this.#directory) - listedBytes) : 0,
    };
  }
}
