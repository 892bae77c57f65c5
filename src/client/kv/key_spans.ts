/** The keys from `start` up to but excluding `end`, as latin1 strings. */
export interface Span {
  readonly start: string;
  readonly end: string;
}

/** It sorts after every latin1 character. */
const afterAllBytes = '\u0100';

export function toKeySpan(key: Buffer): Span {
  const start = key.toString('latin1');
  return { start, end: `${start}\0` };
}

export function toPrefixSpan(prefix: Buffer): Span {
  const start = prefix.toString('latin1');
  return { start, end: start + afterAllBytes };
}

export function overlaps(some: readonly Span[] = [], others: readonly Span[] = []): boolean {
  return some.some(({ start, end }) => others.some((other) => start < other.end && other.start < end));
}

/** A growing set of many keys and few prefixes, in which a key is found without a search of the other keys. */
export class SpanSet {
  readonly #keys = new Map<string, Span>();
  readonly #prefixes = new Map<string, Span>();

  add(spans: readonly Span[] = []): void {
    for (const span of spans) (isKey(span) ? this.#keys : this.#prefixes).set(span.start, span);
  }

  overlaps(spans: readonly Span[] = []): boolean {
    return (
      overlaps(spans, [...this.#prefixes.values()]) ||
      spans.some((span) => (isKey(span) ? this.#keys.has(span.start) : overlaps([span], [...this.#keys.values()])))
    );
  }
}

function isKey({ end }: Span): boolean {
  return !end.endsWith(afterAllBytes);
}
