import { lockedRangesMax, scanRowsMax } from '../../../base/limits.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { rangeContains } from '../../../model/footprint.js';
import { type RangeLocks, toFootprintRange, type WriteContent } from './commit_plan.js';
import type { TransactionPort } from './steps.js';

/**
 * The ranges that the writes of a group have read. All are validated before any write is applied, so a range
 * must not contain a key that an earlier write of the group changes.
 */
export class CombinedRanges {
  readonly #port: Pick<TransactionPort, 'encodedKey'>;
  readonly #writes: WriteContent[] = [];
  /** The encoded keys that the first `#encodedWrites` writes change. A group without ranges needs none. */
  readonly #written: string[] = [];
  #encodedWrites = 0;
  readonly #locks: RangeLocks[] = [];

  constructor(port: Pick<TransactionPort, 'encodedKey'>) {
    this.#port = port;
  }

  get locks(): readonly RangeLocks[] | undefined {
    return this.#locks.length === 0 ? undefined : this.#locks;
  }

  mayAdd({ rangeLocks }: WriteContent): boolean {
    if (rangeLocks === undefined) return true;
    // A long validation would make healthy shards look silent.
    const all = [...this.#locks, ...rangeLocks];
    if (all.reduce((sum, { spans }) => sum + spans.length, 0) > lockedRangesMax) return false;
    if (all.reduce((sum, { entries }) => sum + entries, 0) > scanRowsMax) return false;
    for (const { mutations } of this.#writes.slice(this.#encodedWrites)) {
      for (const { key } of mutations) this.#written.push(toMapKey(this.#port.encodedKey(key)));
    }
    this.#encodedWrites = this.#writes.length;
    const ranges = rangeLocks.flatMap(({ spans }) => spans.map(toFootprintRange));
    return !ranges.some((range) => this.#written.some((key) => rangeContains(range, key)));
  }

  add(write: WriteContent): void {
    this.#writes.push(write);
    this.#locks.push(...(write.rangeLocks ?? []));
  }
}
