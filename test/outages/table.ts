import { formatTable } from '../../bench/support/report.js';
import type { Call } from './journal.js';
import type { Measurement } from './outage.js';

export interface Row extends Measurement {
  readonly name: string;
}

const showMs = ({ tookMs }: Call): string => tookMs.toFixed(0);
const showSeconds = (ms: number): string => (ms / 1_000).toFixed(1);

const columns: Readonly<Record<string, (row: Row) => string>> = {
  case: (row) => row.name,
  away: (row) => row.servers.join(', '),
  'for, s': (row) => showSeconds(row.awayMs),
  'departure, ms': (row) => showMs(row.departure),
  'before, ms': (row) => showMs(row.before),
  'after, ms': (row) => showMs(row.after),
  'current, s': (row) => row.currentMs.map(showSeconds).join(', '),
  'missed, MB': (row) => (row.missedBytes / 1e6).toFixed(0),
  'CPU, s': (row) => row.cpuSeconds.toFixed(1),
  'above the load, s': (row) => row.extraCpuSeconds.toFixed(1),
};

/** Formats a table of the calls and the catch-up, and one of the stalls. */
export function formatRows(rows: readonly Row[]): string {
  const processes = [...new Set(rows.flatMap(({ stallsMs }) => [...stallsMs.keys()]))].sort();
  const calls = rows.map((row) => Object.values(columns).map((show) => show(row)));
  const stalls = rows.map(({ name, stallsMs }) => [name, ...processes.map((one) => String(stallsMs.get(one) ?? '-'))]);
  return [
    formatTable([Object.keys(columns), ...calls]),
    formatTable([['longest stall, ms', ...processes], ...stalls]),
  ].join('\n\n');
}
