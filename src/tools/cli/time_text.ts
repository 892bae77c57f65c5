import { CommandError, exitCodes } from './command_errors.js';
import { ambiguousAbbreviations, zoneAbbreviations } from './zone_abbreviations.js';

/** Parses and formats points in time on the command line. */

export interface ParsedTime {
  /** Milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** An IANA time zone, or a fixed offset from UTC in minutes. */
  readonly zone: string | number;
}

const minuteMs = 60_000;
const dayMs = 86_400_000;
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
  const { rest, namedZone, abbreviation, fractionMs } = normalize(text);
  if (typeof namedZone === 'string' && !isTimeZone(namedZone)) throw invalid('names an unknown time zone');
  const meanings = namedZone === undefined ? zoneAbbreviations[abbreviation] : undefined;
  const zone = namedZone ?? meanings?.[0]?.zone ?? defaultZone;
  const chrono = await import('chrono-node/en');
  const [result] = chrono.parse(rest, { instant: new Date(nowMs), timezone: offsetMinutes(zone, nowMs) });
  // The parser searches prose, so it would read "2027-01-05 25:41" as a date and ignore the rest.
  if (result?.text !== rest || Boolean(result.end)) throw invalid('is not a valid time');
  const { start } = result;
  const hasTimeOfDay = /\d:\d\d|\d ?[ap]m\b|\bat \d/i.test(rest);
  if (!hasTimeOfDay && /morning|noon|midday|evening|night/i.test(rest)) throw invalid('names no exact time of day');
  if (rest === 'now' || (result.tags().has('result/relativeDate') && !hasTimeOfDay))
    return { timeMs: start.date().getTime(), zone };
  // The parser has one fixed offset for each abbreviation, although many have several meanings.
  if (
    /(?<=\d|[ap]m) (?![ap]m\b)[a-z]{2,5}(?: \d{4})?$/i.test(rest) &&
    start.isCertain('timezoneOffset') &&
    !/ago$/i.test(rest)
  ) {
    throw invalid('names a time zone by an abbreviation that may be ambiguous');
  }
  const [year, month, day] = [start.get('year') ?? 0, start.get('month') ?? 1, start.get('day') ?? 1];
  const timeOfDay = (['hour', 'minute', 'second'] as const).map((unit) =>
    start.isCertain(unit) && (unit !== 'second' || /:\d\d:\d\d/.test(rest)) ? (start.get(unit) ?? 0) : 0,
  );
  const wallClockMs = Date.UTC(year, month - 1, day, ...timeOfDay) + fractionMs;
  const candidates =
    meanings === undefined ? readInZone(wallClockMs, zone) : readAbbreviated(wallClockMs, abbreviation, defaultZone);
  const [only] = candidates;
  if (only !== undefined && candidates.length === 1) return only;
  if (only === undefined) throw invalid('does not exist in that time zone, because of daylight saving time');
  const choices = candidates.map(({ timeMs, zone: own }) => `'${formatTime(timeMs, own)}'`).join(' or ');
  throw new CommandError(exitCodes.usage, `${JSON.stringify(text)} is ambiguous: write ${choices}`);
}

/** Returns the moments at which the zone's clocks show this time. Around a change, there are none or two. */
function readInZone(wallClockMs: number, zone: string | number): ParsedTime[] {
  const offsets = new Set([-dayMs, dayMs].map((shiftMs) => offsetMinutes(zone, wallClockMs + shiftMs)));
  return [...offsets]
    .map((offset) => ({ timeMs: wallClockMs - offset * minuteMs, zone }))
    .filter(({ timeMs }) => timeMs + offsetMinutes(zone, timeMs) * minuteMs === wallClockMs);
}

/** An abbreviation means what it means in the local zone. Elsewhere, it must have one usual meaning. */
function readAbbreviated(wallClockMs: number, abbreviation: string, localZoneName: string | number): ParsedTime[] {
  const meanings = zoneAbbreviations[abbreviation] ?? [];
  const read = (chosen: typeof meanings): ParsedTime[] =>
    chosen.flatMap(({ zone, offset }) =>
      readInZone(wallClockMs, zone).filter(({ timeMs }) => offset === null || offsetMinutes(zone, timeMs) === offset),
    );
  const own = meanings.filter(({ zone }) => zone === localZoneName);
  if (own.length > 0) return read(own);
  if (!ambiguousAbbreviations.has(abbreviation)) return read(meanings.slice(0, 1));
  const shared = read(meanings.filter(({ isExclusive }) => isExclusive !== true));
  const local = shared.filter(
    ({ timeMs, zone }) => offsetMinutes(zone, timeMs) === offsetMinutes(localZoneName, timeMs),
  );
  if (local.length > 0) return local.slice(0, 1);
  // A meaning that is out of season is still a candidate, because people write CST all year.
  return meanings.map(({ offset }) => ({ timeMs: wallClockMs - (offset ?? 0) * minuteMs, zone: offset ?? 0 }));
}

/** Removes or rewrites the parts of common formats that the parser misreads. */
function normalize(text: string): {
  rest: string;
  namedZone: string | number | undefined;
  abbreviation: string;
  fractionMs: number;
} {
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
  const words = withOffset.replace(offset, '').split(' ');
  const abbreviation = words.find((word) => Object.hasOwn(zoneAbbreviations, word.toUpperCase())) ?? '';
  const rest = words.filter((word) => word !== abbreviation).join(' ');
  return {
    rest,
    namedZone: fixedZone ?? zoneName.exec(spaced)?.[1],
    abbreviation: abbreviation.toUpperCase(),
    fractionMs,
  };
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
