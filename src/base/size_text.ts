const unitPrefixes = 'kmgtp';

/** Parses a size such as 500MiB, 10GB or 4096 into bytes. Returns null for any other text. */
export function parseSize(text: string): number | null {
  const [, count, prefix, binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgtp])(i)?b?|b)?$/.exec(text.toLowerCase()) ?? [];
  const exponent = prefix === undefined ? 0 : unitPrefixes.indexOf(prefix) + 1;
  const bytes = Math.round(Number(count) * (binary === undefined ? 1_000 : 1_024) ** exponent);
  return Number.isSafeInteger(bytes) ? bytes : null;
}
