/** A range of ids, both ends included. */
export interface IdRange {
  readonly first: number;
  readonly last: number;
}

export function containsId(ranges: readonly IdRange[] | undefined, id: number): boolean {
  return ranges?.some(({ first, last }) => first <= id && id <= last) ?? false;
}

/** Returns the ranges without one id. */
export function excludeId(ranges: readonly IdRange[], id: number): IdRange[] {
  return ranges
    .flatMap(({ first, last }) => [
      { first, last: Math.min(last, id - 1) },
      { first: Math.max(first, id + 1), last },
    ])
    .filter(({ first, last }) => first <= last);
}
