import { keyAfter } from '../model/encoded_key.js';
import type { RowRange } from './keys.js';
import { engineKeyBytesMax, gapSearch } from './limits.js';

/** A request for the first key of a range, or in reverse for its last one. */
export interface Probe extends RowRange {
  readonly reverse: boolean;
  /** If true, the row's value need not be readable. */
  readonly keyOnly?: boolean;
}

export type ProbeResult = Buffer | 'empty' | 'corrupt';

/**
 * Finds intact rows in gaps, which are ranges with an unreadable row at each end.
 *
 * An unreadable blob file leaves thousands of gaps of one row. The accelerator lists their keys, and each is
 * tried once. Otherwise the gap is bisected, and most searches must end soon. However, a gap
 * can also hide all keys with some long prefix, which takes a step for each bit of that prefix. The bounds of
 * such a gap differ unusually early, so the first gaps whose bounds differ at each offset get more steps.
 */
export class GapSearch {
  /** The searches that found nothing, by the length of the common prefix of their bounds. */
  readonly #failures = new Map<number, number>();

  /** Returns `empty` if the gap has no intact row, and `corrupt` if that remains unknown. The caller reads. */
  *findKey(gap: RowRange): Generator<Probe, ProbeResult, ProbeResult> {
    for (let { start } = gap; start.compare(gap.end) < 0;) {
      const key = yield { start, end: gap.end, reverse: false, keyOnly: true };
      if (key === 'empty') break;
      if (key === 'corrupt') return yield* this.#bisect(gap);
      start = keyAfter(key);
      if ((yield { start: key, end: start, reverse: false }) !== 'corrupt') return key;
    }
    return 'empty';
  }

  /** Looks on both sides of the middle, and then in each half that is not empty. */
  *#bisect(gap: RowRange): Generator<Probe, Buffer | 'corrupt', ProbeResult> {
    const shared = countSharedBytes(gap);
    const failures = this.#failures.get(shared) ?? 0;
    const stepsMax = failures < gapSearch.deepFailuresMax ? gapSearch.deepStepsMax : gapSearch.stepsMax;
    const parts = [gap];
    for (const [step, { start, end }] of parts.entries()) {
      if (step >= stepsMax) break;
      const middle = findMiddleKey({ start, end });
      if (middle === null) continue;
      for (const half of [
        { start, end: middle, reverse: true },
        { start: middle, end, reverse: false },
      ]) {
        const key = yield half;
        if (key === 'corrupt') parts.push(half);
        else if (key !== 'empty') return key;
      }
    }
    this.#failures.set(shared, failures + 1);
    return 'corrupt';
  }
}

export function countSharedBytes({ start, end }: RowRange): number {
  let shared = 0;
  while (shared < start.length && start[shared] === end[shared]) shared++;
  return shared;
}

/** Averages the bounds as binary fractions. Returns null if that gives no key between them. */
function findMiddleKey({ start, end }: RowRange): Buffer | null {
  const digits = 2 * (Math.max(start.length, end.length) + 1);
  const toNumber = (key: Buffer): bigint => BigInt(`0x${key.toString('hex').padEnd(digits, '0')}`);
  const middle = Buffer.from(
    ((toNumber(start) + toNumber(end)) / 2n).toString(16).padStart(digits, '0'),
    'hex',
  ).subarray(0, engineKeyBytesMax);
  return start.compare(middle) < 0 && middle.compare(end) < 0 ? middle : null;
}
