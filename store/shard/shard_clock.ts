import { assert } from '../../src/base/assert.js';
import type { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { EntryStamp } from '../../src/net/wire/entry_codec.js';

/** The stored form of a shard's clock. It is part of the header row (shard_state.ts). */
export type ClockRecord = Pick<SessionRecord, 'clock' | 'timeMs' | 'timeEpoch'>;

const initialClock: ClockRecord = Object.freeze({ clock: 0, timeMs: 0, timeEpoch: 0 });

/** The revision and the time of one write. Both are microseconds since the Unix epoch. */
export interface ShardInstant {
  readonly revision: number;
  readonly timeUs: number;
  /** False while the revision is also the time. */
  readonly hasOwnTime: boolean;
}

/**
 * The replicated clock of a shard. It consists of a revision and a time.
 *
 * - The revision is a hybrid logical clock. Every write raises it, and so do the stamps on log entries and
 *   the revisions of other shards. It orders writes and never decreases.
 * - The time decides what has expired (INV-48). Only the stamps on log entries advance it, so no transaction
 *   and no client can make an entry expire early. Only a repair sets it back.
 *
 * A stored clock may have no time of its own. Its revision is then also the time, until the next tick.
 */
export class ShardClock implements ShardInstant {
  revision: number;
  /** The number of repairs. A stamp that a leader computed before a repair must not undo it. */
  epoch: number;
  /** Zero while the revision is also the time. */
  #ownTimeMs: number;

  constructor({ clock, timeMs, timeEpoch }: ClockRecord = initialClock) {
    this.revision = clock;
    this.#ownTimeMs = timeMs;
    this.epoch = timeEpoch;
  }

  get hasOwnTime(): boolean {
    return this.#ownTimeMs > 0;
  }

  get timeUs(): number {
    return this.#ownTimeMs > 0 ? this.#ownTimeMs * 1000 : this.revision;
  }

  get timeMs(): number {
    return Math.floor(this.timeUs / 1000);
  }

  /** Advances the clock for one write of an entry with this stamp. */
  tick(stamp: EntryStamp): void {
    const countedMs = stamp.timeEpoch === this.epoch ? stamp.shardTimeMs : 0;
    this.#ownTimeMs = Math.max(1, this.timeMs, stamp.timeMs, countedMs);
    this.revision = Math.max(this.revision + 1, stamp.timeMs * 1000, this.#ownTimeMs * 1000);
  }

  /** Raises the revision above a revision from another shard. */
  advancePast(revision: number): void {
    if (revision >= this.revision) this.revision = revision + 1;
  }

  /** Sets the time back. The caller must have deleted every entry that has expired, or it would reappear. */
  setBack(timeMs: number): void {
    assert(timeMs > 0 && timeMs < this.timeMs, 'a repair sets the time back');
    this.#ownTimeMs = timeMs;
    this.revision++;
    this.epoch++;
  }

  toRecord(): ClockRecord {
    return { clock: this.revision, timeMs: this.#ownTimeMs, timeEpoch: this.epoch };
  }
}

/**
 * The clock of a merged shard. It takes the higher revision and the later time, so that neither goes back for
 * any key.
 */
export function mergeClocks(target: ClockRecord, source: ClockRecord): ClockRecord {
  const clocks = [new ShardClock(target), new ShardClock(source)];
  const hasOwnTime = clocks.some((clock) => clock.hasOwnTime);
  return {
    clock: Math.max(target.clock, source.clock),
    timeMs: hasOwnTime ? Math.max(...clocks.map((clock) => clock.timeMs)) : 0,
    timeEpoch: target.timeEpoch,
  };
}
