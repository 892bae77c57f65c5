const unitsMs: Readonly<Record<string, number>> = { m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Parses a duration such as 30m, 2h or 90d into milliseconds. Returns null for any other text. */
export function parseDuration(text: string): number | null {
  const [, count = '', unit = ''] = /^([1-9]\d{0,5})([mhd])$/.exec(text) ?? [];
  const unitMs = unitsMs[unit];
  return unitMs === undefined ? null : Number(count) * unitMs;
}

/** Like parseDuration(), but also accepts 5s, 250ms and a plain number of milliseconds. */
export function parseMilliseconds(text: string): number | null {
  const [, count, unit] = /^(\d+)(ms|s)?$/.exec(text) ?? [];
  const value = count === undefined ? parseDuration(text) : Number(count) * (unit === 's' ? 1_000 : 1);
  return Number.isSafeInteger(value) ? value : null;
}

/** Formats a duration in its two largest units, such as `45 s`, `3 min 20 s` or `2 h 5 min`. */
export function formatDuration(ms: number): string {
  const seconds = Math.ceil(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 60 ? `${minutes} min ${seconds % 60} s` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
