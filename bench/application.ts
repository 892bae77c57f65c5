import { must } from '../src/base/assert.js';
import { formatGoals, type Goal } from './support/load/goals.js';
import { listedRows } from './support/load/operations.js';
import { type LoadCase, measureInRounds, summarizeCases } from './support/load/rounds.js';
import { buildGoPrograms, type Skerry, type System, Systems } from './support/load/systems.js';
import { requireEtcd } from './support/peers/etcd_target.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { formatTable } from './support/report.js';
import { parseSelection, UsageError, workload } from './support/workload.js';
import { mixes } from './support/ycsb.js';

const scenarioNames = [
  'uncontended',
  'connections',
  'scan',
  'shared',
  'transfer',
  'update',
  'increment',
  'ycsb',
] as const;
type ScenarioName = (typeof scenarioNames)[number];

const lengths = {
  short: { rounds: 3, seconds: 1, warmup: 1, keys: 20_000 },
  long: { rounds: 7, seconds: 3, warmup: 5, keys: 100_000 },
};

const specs = {
  only: { kind: 'text', about: 'scenarios to run', default: scenarioNames.join(',') },
  mixes: { kind: 'text', about: 'YCSB workloads to run', default: Object.keys(mixes).join(',') },
  against: { kind: 'text', about: 'a git revision or a built checkout to compare with', default: '' },
  peer: { kind: 'text', about: "also run the transfers with etcd's STM", default: '', among: ['', 'etcd'] },
  length: { kind: 'text', about: 'short, or about five times as long', default: 'long', among: ['short', 'long'] },
  rounds: { kind: 'integer', about: 'rounds; 0 follows --length', default: 0, min: 0, max: 1_000 },
  seconds: { kind: 'number', about: 'seconds per case and round; 0 follows --length', default: 0, min: 0, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of warm-up per case; 0 follows --length', default: 0, min: 0, max: 3_600 },
  keys: { kind: 'integer', about: 'preloaded keys; 0 follows --length', default: 0, min: 0, max: 100_000_000 },
} as const;

const valueBytes = 1_024;

interface Setup {
  readonly skerry: Skerry;
  readonly baseline: Skerry | null;
  readonly etcd: (System & { readonly name: string }) | null;
  readonly keys: number;
  readonly mixNames: readonly string[];
  /** Starts further clusters of both builds, with a hash keyspace if `shards` is set. */
  readonly start: (layout: { shards?: number }) => Promise<Pick<Setup, 'skerry' | 'baseline'>>;
}

/** Cases that are measured in the same rounds, and the goals for the ratios of their rates. */
interface Scenario {
  readonly cases: readonly LoadCase[];
  readonly goals: readonly Goal[];
}

/**
 * `npm run bench -- application` measures Skerry as an application uses it: through `connect()` with default
 * settings, tuple keys and JSON values, in an ordered keyspace that starts as one shard. It covers contended
 * keys, transfers between accounts and YCSB, and prints the ratios for which the project has goals.
 *
 * `--against` adds another build as the baseline of the scenarios up to `transfer`. `--peer etcd` adds
 * etcd's STM with its Go client to the transfers.
 */
export const run = workload('application', specs, async (options, report) => {
  const chosen = parseSelection('only', options.only, scenarioNames);
  if (chosen.length === 0) throw new UsageError('--only needs at least one scenario');
  const mixNames = parseSelection('mixes', options.mixes, Object.keys(mixes));
  const length = options.length === 'short' ? lengths.short : lengths.long;
  const seconds = options.seconds || length.seconds;
  const warmup = options.warmup || Math.min(length.warmup, 2 * seconds);
  const schedule = { rounds: options.rounds || length.rounds, seconds, warmup };
  const keys = options.keys || length.keys;
  const runsAny = (...names: ScenarioName[]): boolean => names.some((name) => chosen.includes(name));
  const needsEtcd = options.peer === 'etcd' && runsAny('transfer');
  if (needsEtcd) {
    requireEtcd();
    buildGoPrograms('load');
  }
  const needsBaseline = options.against !== '' && runsAny('uncontended', 'connections', 'scan', 'shared', 'transfer');
  const root = needsBaseline ? prepareCheckout(options.against) : null;

  await using systems = new Systems();
  const start = async (layout: { shards?: number }): Promise<Pick<Setup, 'skerry' | 'baseline'>> => ({
    skerry: await systems.startSkerry(layout),
    baseline: root === null ? null : await systems.startSkerry({ ...layout, root }),
  });
  const { skerry, baseline } = await start({});
  const setup = { skerry, baseline, etcd: needsEtcd ? await systems.startEtcd() : null, keys, mixNames, start };
  for (const system of runsAny('uncontended', 'connections', 'scan', 'increment', 'ycsb') ? [skerry, baseline] : []) {
    if (system !== null) await must(system.generators[0], 'a load generator').fill('fill', { keys, valueBytes });
  }
  const measured: Scenario[] = [];
  // The scenarios with a baseline come first, so that both builds have done the same work before them.
  for (const name of chosen) {
    const scenario = await scenarios[name](setup);
    await measureInRounds(scenario.cases, schedule, report);
    measured.push(scenario);
  }
  const names = measured.flatMap(({ cases }) => cases.map(({ name }) => name));
  const goals = measured.flatMap((scenario) => scenario.goals);
  report.summarize(`${formatTable(summarizeCases(report, names))}\n\n${formatGoals(report, goals)}`);
});

function loadCase(name: string, system: System, operation: string, callers: number, keys: number): LoadCase {
  return { name, generators: system.generators, serverPids: system.serverPids, operation, callers, keys, valueBytes };
}

/** A load that runs on this build and on the baseline, and the goal for the ratio of their rates. */
interface Comparison extends Pick<LoadCase, 'name' | 'operation' | 'callers' | 'clientPerCaller'> {
  readonly atLeast: number;
}

function compareWithBaseline({ skerry, baseline, keys }: Setup, comparisons: readonly Comparison[]): Scenario {
  const pairs = comparisons.map(({ name, operation, callers, clientPerCaller, atLeast }) => ({
    own: { ...loadCase(name, skerry, operation, callers, keys), clientPerCaller },
    other: baseline && { ...loadCase(`${name}, baseline`, baseline, operation, callers, keys), clientPerCaller },
    atLeast,
  }));
  return {
    cases: pairs.flatMap(({ own, other }) => (other === null ? [own] : [own, other])),
    goals: pairs.map(({ own, other, atLeast }) => ({
      of: own.name,
      to: other?.name ?? { needs: '--against' },
      atLeast,
    })),
  };
}

const scenarios: Readonly<Record<ScenarioName, (setup: Setup) => Scenario | Promise<Scenario>>> = {
  uncontended: (setup) =>
    compareWithBaseline(setup, [
      { name: 'uncontended set()', operation: 'put', callers: 256, atLeast: 1 },
      { name: 'uncontended get()', operation: 'get', callers: 256, atLeast: 1 },
      { name: 'uncontended atomic()', operation: 'atomic', callers: 256, atLeast: 1 },
    ]),

  connections: (setup) =>
    compareWithBaseline(setup, [
      { name: 'set() from 200 clients', operation: 'put', callers: 200, clientPerCaller: true, atLeast: 1 },
      { name: 'get() from 200 clients', operation: 'get', callers: 200, clientPerCaller: true, atLeast: 1 },
    ]),

  scan: (setup) =>
    compareWithBaseline(setup, [
      { name: `list() of ${listedRows} rows`, operation: 'list', callers: 4, atLeast: 1 },
      { name: 'short scans (YCSB E)', operation: 'YCSB E', callers: 64, atLeast: 1 },
    ]),

  // Most rows are in another shard than the shared key. The goals apply to release 0.5.0.
  shared: async (setup) =>
    compareWithBaseline({ ...setup, ...(await setup.start({ shards: 8 })) }, [
      { name: 'transactions with a shared read', operation: 'shared read', callers: 64, atLeast: 5 },
      { name: 'writes with a shared total', operation: 'shared total', callers: 64, atLeast: 5 },
    ]),

  transfer({ skerry, baseline, etcd }) {
    const [callers, accounts] = [64, 10];
    const transfers = (name: string, system: Skerry): LoadCase =>
      system.hasTransactions
        ? loadCase(`${name}, transaction()`, system, 'transfer', callers, accounts)
        : loadCase(`${name}, atomic() loop`, system, 'transfer with atomic', callers, accounts);
    const own = transfers('transfers', skerry);
    const other = baseline && transfers('transfers, baseline', baseline);
    const stm = etcd && loadCase(`transfers, ${etcd.name}, STM`, etcd, 'transfer', callers, accounts);
    return {
      cases: [own, other, stm].filter((load) => load !== null),
      goals: [
        // The tenfold goal applies to a baseline that retries optimistically.
        { of: own.name, to: other?.name ?? { needs: '--against' }, atLeast: baseline?.hasTransactions ? 1 : 10 },
        { of: own.name, to: stm?.name ?? { needs: '--peer etcd' }, atLeast: 1 },
      ],
    };
  },

  async update({ skerry }) {
    const one = loadCase('update() of one key, 1 caller', skerry, 'update', 1, 1);
    const many = loadCase('update() of one key, 256 callers', skerry, 'update', 256, 1);
    const clients = await skerry.startClients(8);
    const spread = loadCase('update() of one key, 256 callers in 8 processes', clients, 'update', 256, 1);
    return {
      cases: [one, many, spread],
      goals: [
        { of: many.name, to: one.name, atLeast: 1 },
        { of: spread.name, to: one.name, atLeast: 0.5 },
      ],
    };
  },

  increment({ skerry, keys }) {
    const increments = loadCase('increment() of one key, 256 callers', skerry, 'increment', 256, 1);
    const puts = loadCase('set() of many keys, 256 callers', skerry, 'put', 256, keys);
    return { cases: [increments, puts], goals: [{ of: increments.name, to: puts.name, atLeast: 0.5 }] };
  },

  ycsb({ skerry, keys, mixNames }) {
    // A scan reads 50 rows on average, so fewer callers saturate the cluster.
    const cases = mixNames.map((mix) => loadCase(`YCSB ${mix}`, skerry, `YCSB ${mix}`, mix === 'E' ? 64 : 256, keys));
    const hasBoth = mixNames.includes('A') && mixNames.includes('F');
    return { cases, goals: hasBoth ? [{ of: 'YCSB F', to: 'YCSB A', atLeast: 0.25 }] : [] };
  },
};
