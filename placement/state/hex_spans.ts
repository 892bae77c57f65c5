import type { KeySpan } from '../../src/model/encoded_key.js';

/**
 * A range of encoded keys in hexadecimal, which JSON can hold and which sorts like the bytes. An empty end is
 * the end of the keyspace.
 */
export interface HexSpan {
  readonly start: string;
  readonly end: string;
}

export const wholeKeyspace: HexSpan = { start: '', end: '' };

export function toHexSpan({ startKey, endKey }: KeySpan): HexSpan {
  return { start: startKey.toString('hex'), end: endKey.toString('hex') };
}

export function toKeySpan({ start, end }: HexSpan): KeySpan {
  return { startKey: Buffer.from(start, 'hex'), endKey: Buffer.from(end, 'hex') };
}

export function isBeforeEnd(key: string, end: string): boolean {
  return end === '' || key < end;
}

/** Whether the first end is below the second one. */
export function endsEarlier(first: string, second: string): boolean {
  return first !== '' && isBeforeEnd(first, second);
}

/** Returns the parts of a span that lie outside another one, in order. */
export function subtractSpan<T extends HexSpan>(span: T, { start, end }: HexSpan): T[] {
  if (!isBeforeEnd(span.start, end) || !isBeforeEnd(start, span.end)) return [span];
  return [
    ...(span.start < start ? [{ ...span, end: start }] : []),
    ...(endsEarlier(end, span.end) ? [{ ...span, start: end }] : []),
  ];
}
