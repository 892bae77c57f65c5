const ellipsis = '...';

/** Omits the middle of a text that has more than `lengthMax` characters. A message thus keeps its remedy. */
export function abbreviate(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text;
  const kept = Math.floor((lengthMax - ellipsis.length) / 2);
  // Neither part may keep half of a surrogate pair.
  const head = text.slice(0, kept).replace(/\p{Surrogate}$/u, '');
  const tail = text.slice(text.length - kept).replace(/^\p{Surrogate}/u, '');
  return head + ellipsis + tail;
}

/** Copies a protobuf message with each text abbreviated, and each list of texts cut to `linesMax` and a count. */
export function abbreviateTexts<T>(message: T, lengthMax: number, linesMax = Infinity): T {
  const visit = (value: unknown): unknown => {
    if (typeof value === 'string') return abbreviate(value, lengthMax);
    if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
    if (!Array.isArray(value))
      return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, visit(one)]));
    if (value.length <= linesMax || typeof value[0] !== 'string') return value.map(visit);
    return [...value.slice(0, linesMax).map(visit), `and ${value.length - linesMax} more`];
  };
  return visit(message) as T;
}
