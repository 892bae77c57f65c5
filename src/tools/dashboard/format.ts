/** Formats numbers for display. */

export function count(value: number): string {
  return Math.round(value).toLocaleString('en');
}

/** Formats an estimate, without the digits that would make it look exact. */
export function estimate(value: number): string {
  return `≈ ${Math.round(value).toLocaleString('en', { maximumSignificantDigits: 2 })}`;
}

/** Formats events per second. A decimal keeps a low rate from looking like none. */
export function rate(value: number | null): string {
  if (value === null) return '–';
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 });
}

export function percent(fraction: number | null): string {
  return fraction === null ? '–' : `${count(100 * fraction)}%`;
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

/** Formats a duration in its largest unit and, unless that is 0, the next one: `3 min 20 s`, `7 d`. */
export function duration(ms: number): string {
  const seconds = Math.round(ms / 1_000);
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ] as const;
  const first = parts.findIndex(([value]) => value > 0);
  const shown = parts.slice(first, first + 2).filter(([value]) => value > 0);
  return shown.length === 0 ? '0 s' : shown.map(([value, unit]) => `${value} ${unit}`).join(' ');
}

export function dateTime(atMs: number): string {
  return new Date(atMs).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });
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
