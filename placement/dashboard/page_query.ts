import type { Sample } from '../../src/model/dashboard_responses.js';
import type { LeaderContext } from '../calls/unary.js';
import { rejectArgument } from '../typed_failure.js';
import { type LoadSeries, rangeMinutes } from '../view/activity/load_series.js';

/** The query parameters of a page, as the browser sent them. */
export type PageQuery = Readonly<Record<string, string>>;
export type PageContext = Pick<LeaderContext, 'member' | 'work' | 'caller'>;

/** Returns the id in a parameter, or 0 if the parameter is absent. @throws TypedFailure */
export function parseIdParameter(query: PageQuery, name: string): number {
  const text = query[name] ?? '';
  return /^\d{0,15}$/.test(text) ? Number(text) : rejectArgument(name, 'MALFORMED', `${name} is not an id`);
}

export function parseHexParameter(query: PageQuery, name: string): Buffer {
  const hex = query[name] ?? '';
  const bytes = Buffer.from(hex, 'hex');
  if (bytes.length * 2 === hex.length) return bytes;
  return rejectArgument(name, 'MALFORMED', `${name} is not a hexadecimal string`);
}

/** Returns the samples of the time range that the query names in minutes. @throws TypedFailure */
export function selectSamples(series: LoadSeries | undefined, { minutes = '15' }: PageQuery): Sample[] {
  const range = rangeMinutes.find((known) => String(known) === minutes);
  if (range === undefined) {
    return rejectArgument('minutes', 'UNKNOWN', `the time range must be one of ${rangeMinutes.join(', ')} minutes`);
  }
  return (series?.samples(range) ?? []).map(({ atWallMs, ...load }) => ({
    ...load,
    atS: Math.round(atWallMs / 1_000),
  }));
}

/** Returns the display name of a protobuf enum value. */
export function enumName(values: Readonly<Record<string, number>>, value: number): string {
  const found = Object.entries(values).find(([, known]) => known === value);
  return (found?.[0] ?? 'unknown').toLowerCase().replaceAll('_', ' ');
}
