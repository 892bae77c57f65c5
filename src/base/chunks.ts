/** Divides items into consecutive chunks within the limits. An item above `sizeMax` gets its own chunk. */
export function* divideBySize<T>(
  items: readonly T[],
  measure: (item: T) => number,
  sizeMax: number,
  countMax = Infinity,
): Generator<T[], void> {
  let chunk: T[] = [];
  let chunkSize = 0;
  for (const item of items) {
    const size = measure(item);
    if (chunk.length >= countMax || (chunk.length > 0 && chunkSize + size > sizeMax)) {
      yield chunk;
      chunk = [];
      chunkSize = 0;
    }
    chunk.push(item);
    chunkSize += size;
  }
  if (chunk.length > 0) yield chunk;
}
