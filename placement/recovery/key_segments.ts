import { must } from '../../src/base/assert.js';
import type { HexSpan } from '../state/hex_spans.js';

/** Divides a keyspace at the bounds of some spans, so that each of them consists of whole segments. */
export class KeySegments<T extends HexSpan> {
  readonly #segments: readonly T[];
  /** The position of each segment, by its start. */
  readonly #positions: ReadonlyMap<string, number>;

  constructor(bounds: ReadonlySet<string>, create: (span: HexSpan) => T) {
    const starts = [...new Set(bounds).add('')].sort();
    this.#segments = starts.map((start, at) => create({ start, end: starts[at + 1] ?? '' }));
    this.#positions = new Map(starts.map((start, at) => [start, at]));
  }

  within({ start, end }: HexSpan): T[] {
    return this.#segments.slice(this.#find(start), end === '' ? undefined : this.#find(end));
  }

  before({ start }: HexSpan): T | undefined {
    return this.#segments[this.#find(start) - 1];
  }

  after({ end }: HexSpan): T | undefined {
    return end === '' ? undefined : this.#segments[this.#find(end)];
  }

  #find(key: string): number {
    return must(this.#positions.get(key), 'a bound of the spans');
  }
}

/** Joins the adjoining spans of a sorted list. */
export function joinSpans(spans: readonly HexSpan[]): HexSpan[] {
  const joined: { start: string; end: string }[] = [];
  for (const { start, end } of spans) {
    const last = joined.at(-1);
    if (last?.end === start) last.end = end;
    else joined.push({ start, end });
  }
  return joined;
}
