import type { Sample } from '../../model/dashboard_responses.js';
import { Chart, type Line } from './chart.js';
import { bytes, milliseconds, rate } from './format.js';
import { Choice } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

interface ChartSpec {
  readonly title: string;
  readonly format: (value: number) => string;
  readonly lines: Readonly<Record<string, (sample: Sample) => number | null>>;
}

const charts = {
  requests: {
    title: 'Requests per second',
    format: rate,
    lines: { Reads: (s) => s.readsPerS, Writes: (s) => s.writesPerS },
  },
  errors: { title: 'Errors per second', format: rate, lines: { Errors: (s) => s.errorsPerS } },
  reads: {
    title: 'Read latency',
    format: milliseconds,
    lines: { Median: (s) => s.readP50Ms, p99: (s) => s.readP99Ms },
  },
  writes: {
    title: 'Write latency',
    format: milliseconds,
    lines: { Median: (s) => s.writeP50Ms, p99: (s) => s.writeP99Ms },
  },
  contention: {
    title: 'Contention per second',
    format: rate,
    lines: { 'Lock waits': (s) => s.lockWaitsPerS, Conflicts: (s) => s.conflictsPerS },
  },
  slowest: {
    title: 'Slowest store',
    format: milliseconds,
    lines: { Sync: (s) => s.syncMs, 'Loop lag': (s) => s.lagMs },
  },
  delays: {
    title: 'Disk and event loop',
    format: milliseconds,
    lines: { Sync: (s) => s.syncMs, 'Loop lag': (s) => s.lagMs },
  },
  cpu: {
    title: 'CPU, as a share of one core',
    format: (percent) => `${Math.round(percent)}%`,
    lines: { CPU: (s) => (s.cpuCores === null ? null : 100 * s.cpuCores) },
  },
  shards: {
    title: 'Unhealthy shards',
    format: rate,
    lines: { Unavailable: (s) => s.unavailableShards, 'Under-replicated': (s) => s.underReplicatedShards },
  },
  memory: { title: 'Memory', format: bytes, lines: { Resident: (s) => s.residentBytes } },
} satisfies Record<string, ChartSpec>;

/** The time ranges by their length in minutes, as in placement/view/activity/load_series.ts. */
const ranges = { 15: '15 minutes', 60: '1 hour', 360: '6 hours', 1440: '24 hours' };

interface LoadChartsProps {
  readonly page: 'overview' | 'store';
  readonly params: URLSearchParams;
  readonly samples: readonly Sample[];
  readonly names: readonly (keyof typeof charts)[];
}

/** The charts of the cluster or of a store, with the choice of their time range. */
export function LoadCharts({ page, params, samples, names }: LoadChartsProps): VNode {
  const times = samples.map(({ atS }) => atS);
  const toLines = ({ lines }: ChartSpec): Line[] =>
    Object.entries(lines).map(([name, read]) => ({ name, values: samples.map(read) }));
  return (
    <>
      <div class="controls">
        <Choice
          label="Time range"
          options={ranges}
          chosen={params.get('minutes') ?? '15'}
          link={(minutes) => linkTo(page, { ...Object.fromEntries(params), minutes })}
        />
      </div>
      <div class="charts">
        {names.map((name) => (
          <Chart key={name} {...charts[name]} times={times} lines={toLines(charts[name])} />
        ))}
      </div>
    </>
  );
}
