/** Formats numbers for display. */

export function count(value: number): string {
  return Math.round(value).toLocaleString('en');
}

/** Picks the unit that keeps the number below 1,024. */
export function bytes(value: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${significant(value / 1024 ** power)} ${units[power] ?? ''}`;
}

export function milliseconds(value: number | null): string {
  if (value === null) return '–';
  return value >= 1_000 ? `${significant(value / 1_000)} s` : `${significant(value)} ms`;
}

export function duration(ms: number): string {
  const seconds = Math.round(ms / 1_000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 60 ? `${minutes} min ${seconds % 60} s` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

export function timeOfDay(atS: number): string {
  return new Date(atS * 1_000).toLocaleTimeString('en-GB');
}

/** `1 store`, `2 stores`. */
export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}

/** Shows two decimals below 10, one below 100, and none above. */
function significant(value: number): string {
  const digits = value >= 100 ? 0 : value >= 10 ? 1 : 2;
  return value.toLocaleString('en', { maximumFractionDigits: digits });
}
