import type { Reader } from './reader.js';
import { numberFieldSize, numbersFieldSize, varintSize, type Writer } from './writer.js';

/** TermCheck: one round in which a leader's host confirms the reads of all its groups, or the reply to it. */
export interface TermCheck {
  readonly round: number;
  /**
   * A request has a group id, a replica id and a term for each question. A reply has the positions of the
   * questions whose replica is not in that term.
   */
  readonly numbers: readonly number[];
}

const roundTag = (1 << 3) | 0;
const numbersTag = (2 << 3) | 2;
const numberBytesMax = varintSize(Number.MAX_SAFE_INTEGER);

export function termCheckBytesMax({ numbers }: TermCheck): number {
  return (numbers.length + 2) * numberBytesMax;
}

export function termCheckSize({ round, numbers }: TermCheck): number {
  return numberFieldSize(round) + numbersFieldSize(numbers);
}

export function writeTermCheck(writer: Writer, { round, numbers }: TermCheck): void {
  writer.numberField(roundTag, round);
  writer.numbersField(numbersTag, numbers);
}

export function readTermCheck(reader: Reader): TermCheck {
  let round = 0;
  const numbers: number[] = [];
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === roundTag) round = reader.varint();
    else if (tag >>> 3 !== numbersTag >>> 3 || !reader.numbers(tag, numbers)) reader.skip(tag);
  }
  return { round, numbers };
}
