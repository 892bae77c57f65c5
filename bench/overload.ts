import { must } from '../src/base/assert.js';
import { timeoutMsDefault } from '../src/client/limits.js';
import type { LoadGenerator } from './support/load/generator.js';
import type { LoadRequest, LoadResult } from './support/load/protocol.js';
import { buildGoPrograms, findPython, type Skerry, type System, Systems } from './support/load/systems.js';
import { formatTable, showFigure } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

interface EntryPoint {
  readonly start: (skerry: Skerry) => Promise<System>;
  /** The goodput that it should keep, relative to its peak, and the median latency. */
  readonly goal: { readonly goodput: number; readonly p50Ms: number };
  /** The generator's operation for each load, and the callers with which it reaches its peak. */
  readonly loads: Readonly<Partial<Record<LoadName, readonly [operation: string, callers: number]>>>;
  readonly request?: Partial<LoadRequest>;
}

const loadNames = ['get', 'put', 'counter', 'atomic', 'transaction', 'collection', 'hot-key'] as const;
type LoadName = (typeof loadNames)[number];

const javaScript = {
  goal: { goodput: 0.8, p50Ms: 1_000 },
  loads: {
    get: ['get entry', 2_048],
    put: ['put', 2_048],
    counter: ['counter', 2_048],
    atomic: ['atomic', 1_024],
    transaction: ['transfer', 1_024],
    collection: ['set document', 512],
    'hot-key': ['update', 16],
  },
} as const;
const goal = { goodput: 0.6, p50Ms: Infinity };
const loads = {
  get: ['get', 2_048],
  put: ['put', 2_048],
  counter: ['counter', 2_048],
  atomic: ['atomic', 128],
  transaction: ['transaction', 128],
  'hot-key': ['update', 16],
} as const;

const entryPoints = {
  node: { ...javaScript, start: (skerry) => Promise.resolve(skerry) },
  node4: { ...javaScript, start: (skerry) => skerry.startClients(4) },
  go: { goal, loads, start: (skerry) => skerry.startGoClient() },
  python: { goal, loads, start: (skerry) => skerry.startPythonClient(findPython()) },
  gateway: {
    goal,
    loads: { get: ['get', 256], put: ['put', 256], transaction: ['put once', 256] },
    request: { lockTtlMs: undefined },
    start: (skerry) => skerry.startGatewayClient(),
  },
  redis: {
    goal,
    loads: { get: ['get', 16], put: ['put', 16] },
    request: { pipeline: 128, lockTtlMs: undefined },
    start: (skerry) => skerry.startRedisClient(),
  },
} satisfies Record<string, EntryPoint>;
const entryNames = Object.keys(entryPoints) as (keyof typeof entryPoints)[];

/** Shedding begins only once the backlog exceeds the timeout, so the goals apply after two timeouts. */
const onsetSeconds = (2 * timeoutMsDefault) / 1000;

const specs = {
  through: { kind: 'text', about: 'entry points; node4 is four processes', default: entryNames.join() },
  loads: { kind: 'text', about: 'loads', default: loadNames.join() },
  factor: { kind: 'number', about: 'multiple of the peak', default: 3, min: 0.1, max: 100 },
  shards: { kind: 'integer', about: 'shards', default: 8, min: 1, max: 16_384 },
  keys: { kind: 'integer', about: 'distinct keys', default: 100_000, min: 2, max: 10_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 81, max: 1_048_576 },
  warmup: { kind: 'number', about: 'seconds of warm-up per case', default: 8, min: 0, max: 3_600 },
  peak: { kind: 'number', about: 'seconds in which the peak is measured', default: 4, min: 0.1, max: 3_600 },
  onset: {
    kind: 'number',
    about: 'seconds of overload that are not measured',
    default: onsetSeconds,
    min: 0,
    max: 3_600,
  },
  seconds: { kind: 'number', about: 'measured seconds of overload', default: 16, min: 0.1, max: 3_600 },
  lock: { kind: 'number', about: 'TTL in seconds of the lock that each client holds', default: 3, min: 1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 1, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- overload` measures the peak of each load with callers that await their calls. It then
 * starts calls at --factor times that rate, as independent callers do, and counts those that succeed after
 * the onset. Latency is measured from the time at which a call was due. The clients have their default
 * settings, and hold a lock meanwhile.
 */
export const run = workload('overload', specs, async (options, report) => {
  const through = parseSelection('through', options.through, entryNames);
  const selected = parseSelection('loads', options.loads, loadNames);
  if (through.some((name) => ['go', 'gateway', 'redis'].includes(name))) buildGoPrograms('load');
  await using systems = new Systems();
  const skerry = await systems.startSkerry({ shards: options.shards, redis: through.includes('redis') });
  const data = { keys: options.keys, valueBytes: options.value };
  const lockTtlMs = options.lock * 1000;
  const rows = [['case', 'peak/s', 'offered', 'goodput', 'p50 ms', 'p99 ms', 'locks lost', 'result']];
  for (const name of through) {
    const entry: EntryPoint = entryPoints[name];
    const { generators } = await entry.start(skerry);
    if (selected.includes('get')) {
      const filler = must((name === 'redis' ? generators : skerry.generators)[0], 'a load generator');
      await filler.fill(name.startsWith('node') || name === 'redis' ? 'fill' : 'fill bytes', data);
    }
    for (const load of selected) {
      const [operation, callers] = entry.loads[load] ?? [];
      if (operation === undefined || callers === undefined) continue;
      const group = `${name} ${load}`;
      const request = { ...data, lockTtlMs, ...entry.request, operation, callers: callers / generators.length };
      for (let at = 0; at < options.runs; at++) {
        const closedLoop = { ...request, settleSeconds: at === 0 ? options.warmup : 1, seconds: options.peak };
        const peak = (await runAll(generators, closedLoop)).measured / options.peak;
        const rate = (peak * options.factor) / generators.length;
        const result = await runAll(generators, {
          ...request,
          rate,
          settleSeconds: options.onset,
          seconds: options.seconds,
        });
        const offeredPerSecond =
          result.started > 0
            ? result.started / options.seconds
            : (result.succeeded + result.failed) / (options.onset + options.seconds);
        report.add(group, {
          goodput: result.measured / options.seconds / peak,
          'peak/s': peak,
          offered: offeredPerSecond / peak,
          'p50 ms': result.p50Ms,
          'p99 ms': result.p99Ms,
          'locks lost': result.locksLost,
        });
      }
      const locksLost = report.values(group, 'locks lost').reduce((a, b) => a + b);
      const isMet =
        report.median(group, 'goodput') >= entry.goal.goodput &&
        report.median(group, 'p50 ms') < entry.goal.p50Ms &&
        locksLost === 0;
      const figures = ['peak/s', 'offered', 'goodput', 'p50 ms', 'p99 ms'].map((one) => report.median(group, one));
      rows.push([group, ...[...figures, locksLost].map(showFigure), isMet ? 'met' : 'MISSED']);
      console.log(rows.at(-1)?.join(', '));
    }
  }
  report.summarize(formatTable(rows));
});

/** Adds up the counts of several generators. The percentiles are those of the slowest one. */
async function runAll(generators: readonly LoadGenerator[], request: LoadRequest) {
  const results = await Promise.all(
    generators.map((generator, at) => generator.run({ ...request, firstCaller: at * request.callers })),
  );
  const sum = (count: (result: LoadResult) => number): number => results.reduce((all, one) => all + count(one), 0);
  return {
    measured: sum(({ measured }) => measured),
    started: sum(({ started = 0 }) => started),
    succeeded: sum(({ succeeded }) => succeeded),
    failed: sum(({ failed }) => failed),
    locksLost: sum(({ isLockLost }) => (isLockLost === true ? 1 : 0)),
    p50Ms: Math.max(...results.map(({ p50Ms }) => p50Ms)),
    p99Ms: Math.max(...results.map(({ p99Ms }) => p99Ms)),
  };
}
