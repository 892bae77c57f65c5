import { CommandError, exitCodes } from './command_errors.js';

/** Parses and formats points in time on the command line. */

export interface ParsedTime {
  /** Milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** An IANA time zone, or a fixed offset from UTC in minutes. */
  readonly zone: string | number;
}

const minuteMs = 60_000;
const examples = `'2027-01-05 10:41', 2027-01-05T09:41:00Z, 'yesterday 14:00' or '15 minutes ago'`;

export function localZone(): string | number {
  // Node.js reports no usable name if TZ is empty or holds a POSIX rule.
  const name = new Intl.DateTimeFormat().resolvedOptions().timeZone as string | undefined;
  return name === undefined || name === 'Etc/Unknown' ? -new Date().getTimezoneOffset() : name;
}

/**
 * Parses a date and time, a relative time or a Unix time. `defaultZone` applies if the text names no zone. A
 * date without a time means the start of that day.
 * @throws CommandError unless the whole text is one unambiguous time
 */
export async function parseTime(text: string, nowMs: number, defaultZone = localZone()): Promise<ParsedTime> {
  const invalid = (problem: string): CommandError =>
    new CommandError(exitCodes.usage, `${JSON.stringify(text)} ${problem}: write a time such as ${examples}`);
  const unix = /^@?(\d{10}(?:\.\d+)?|\d{13})$/.exec(text.trim())?.[1];
  if (unix !== undefined) {
    return { timeMs: /^\d{13}$/.test(unix) ? Number(unix) : Math.round(Number(unix) * 1000), zone: defaultZone };
  }
  if (/(?<![\d/.:-])\d{1,2}[/.-]\d{1,2}[/.-]\d{2}/.test(text)) throw invalid('has an ambiguous order of day and month');
  const { rest, namedZone, fractionMs } = normalize(text);
  if (typeof namedZone === 'string' && !isTimeZone(namedZone)) throw invalid('names an unknown time zone');
  const zone = namedZone ?? defaultZone;
  const referenceOffset = offsetMinutes(zone, nowMs);
  const chrono = await import('chrono-node/en');
  const [result] = chrono.parse(rest, { instant: new Date(nowMs), timezone: referenceOffset });
  // The parser searches prose, so it would read "2027-01-05 25:41" as a date and ignore the rest.
  if (result?.text !== rest || Boolean(result.end)) throw invalid('is not a valid time');
  const { start } = result;
  if (rest === 'now' || result.tags().has('result/relativeDate')) return { timeMs: start.date().getTime(), zone };
  const [year, month, day] = [start.get('year') ?? 0, start.get('month') ?? 1, start.get('day') ?? 1];
  const timeOfDay = (['hour', 'minute', 'second'] as const).map((unit) =>
    start.isCertain(unit) ? (start.get(unit) ?? 0) : 0,
  );
  const wallClockMs = Date.UTC(year, month - 1, day, ...timeOfDay) + fractionMs;
  const givenZone = start.isCertain('timezoneOffset') ? (start.get('timezoneOffset') ?? 0) : zone;
  // The offset depends on the result, so the first step only finds a time close to it.
  const nearMs = wallClockMs - offsetMinutes(givenZone, wallClockMs) * minuteMs;
  return { timeMs: wallClockMs - offsetMinutes(givenZone, nearMs) * minuteMs, zone: givenZone };
}

/** Removes or rewrites the parts of common formats that the parser misreads. */
function normalize(text: string): { rest: string; namedZone: string | number | undefined; fractionMs: number } {
  const zoneName = /[ []([A-Za-z]+(?:\/[A-Za-z][\w+-]*)+)\]?$/;
  const offset = /(?<=:\d\d) ?(?:GMT|UTC)?([+-])([01]?\d)(?::?([0-5]\d))?$/;
  const fraction = /(?<=:\d\d:\d\d)[.,](\d+)/;
  const spaced = text.trim().replace(/\s+/g, ' ');
  const withOffset = spaced
    .replace(zoneName, '')
    .replace(/ \([A-Za-z ]+\)$/, '')
    .replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/, '$1-$2-$3T$4:$5:$6')
    .replace(/^(\d{4}-\d\d-\d\d)T/i, '$1 ')
    .replace(fraction, '')
    .replace(/(?<=\d) ?Z$/i, ' UTC');
  const fractionMs = Number((fraction.exec(spaced)?.[1] ?? '').padEnd(3, '0').slice(0, 3));
  const [, sign, hours, minutes = 0] = offset.exec(withOffset) ?? [];
  const fixedZone = sign === undefined ? undefined : (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  return { rest: withOffset.replace(offset, ''), namedZone: fixedZone ?? zoneName.exec(spaced)?.[1], fractionMs };
}

function isTimeZone(name: string): boolean {
  try {
    offsetMinutes(name, 0);
    return true;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

function offsetMinutes(zone: string | number, timeMs: number): number {
  if (typeof zone === 'number') return zone;
  const text = new Intl.DateTimeFormat('en', { timeZone: zone, timeZoneName: 'longOffset' }).format(timeMs);
  const [, sign = '+', hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(text) ?? [];
  return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
}

/** Formats a time as `2027-01-05 10:41:00.000 +01:00`, which parseTime() accepts. */
export function formatTime(timeMs: number, zone = localZone()): string {
  const offset = offsetMinutes(zone, timeMs);
  const wallClock = new Date(timeMs + offset * minuteMs).toISOString().replace('T', ' ').slice(0, -1);
  const offsetText = new Date(Math.abs(offset) * minuteMs).toISOString().slice(11, 16);
  return `${wallClock} ${offset === 0 ? 'UTC' : `${offset < 0 ? '-' : '+'}${offsetText}`}`;
}

/** Describes a parsed time with its zone and in UTC, so that the user can confirm it. */
export function describeTime({ timeMs, zone }: ParsedTime): string {
  const [zoned, utc] = [formatTime(timeMs, zone), formatTime(timeMs, 0)];
  const name = typeof zone === 'string' && zone !== 'UTC' ? ` (${zone})` : '';
  return zoned === utc ? `${utc}${name}` : `${zoned}${name}, which is ${utc}`;
}
