import { must } from '../src/base/assert.js';
import { packageRoot } from '../src/base/package_root.js';
import { measureInRounds, serverCpu, summarizeCases } from './support/load/rounds.js';
import { buildGoPrograms, type System, Systems } from './support/load/systems.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { formatTable, showSpread } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  against: { kind: 'text', about: 'a git revision or a built checkout to compare with', default: '742047d5' },
  tls: { kind: 'text', about: 'use TLS, and give each call a deadline', default: 'no', among: ['yes', 'no'] },
  callers: { kind: 'integer', about: 'concurrent callers', default: 256, min: 1, max: 4_096 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 1_024 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 10_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 81, max: 65_536 },
  rounds: { kind: 'integer', about: 'rounds', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per case and round', default: 1, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of warm-up per case', default: 10, min: 0, max: 3_600 },
} as const;

/** The goal on Node.js 24, relative to a release in which all calls go through grpc-js. */
const cpuRatioMax = 0.6;

/** `npm run bench -- gateway` measures the stores' CPU time for unary gets and puts, beside another build. */
export const run = workload('gateway', specs, async (options, report) => {
  const { callers, keys, value: valueBytes } = options;
  buildGoPrograms('load');
  const baselineRoot = prepareCheckout(options.against);
  await using systems = new Systems();
  const start = async (root: string): Promise<System> => {
    const system = await systems.startGateway(root, options.shards, options.tls === 'yes');
    await must(system.generators[0], 'a load generator').fill('fill', { keys, valueBytes });
    return system;
  };
  const builds = Object.entries({ 'this build': await start(packageRoot), baseline: await start(baselineRoot) });
  const operations = ['put', 'get'];
  const cases = operations.flatMap((operation) =>
    builds.map(([name, system]) => ({
      ...system,
      name: `${operation}, ${name}`,
      operation,
      callers,
      keys,
      valueBytes,
    })),
  );
  await measureInRounds(cases, options, report);
  const goals = operations.map((operation) => {
    const ratio = report.ratio(`${operation}, this build`, `${operation}, baseline`, serverCpu);
    return [operation, showSpread(ratio, 2), String(cpuRatioMax), ratio.median <= cpuRatioMax ? 'met' : 'MISSED'];
  });
  const tables = [
    summarizeCases(
      report,
      cases.map(({ name }) => name),
    ),
    [['CPU time of', 'relative to the baseline', 'goal', 'result'], ...goals],
  ];
  report.summarize(tables.map((rows) => formatTable(rows)).join('\n\n'));
});
