import { packageRoot } from '../src/base/package_root.js';
import { errorMessage } from '../src/base/thrown.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { formatTable, type Report, showFigure, showSpread } from './support/report.js';
import type { SurveyCase } from './support/survey/case.js';
import { clientCases } from './support/survey/client_cases.js';
import { keyCases } from './support/survey/key_cases.js';
import { recipeCases } from './support/survey/recipe_cases.js';
import { redisCases } from './support/survey/redis_cases.js';
import { SurveyedSystem } from './support/survey/system.js';
import { toolCases } from './support/survey/tool_cases.js';
import { type OptionsOf, UsageError, workload } from './support/workload.js';

const specs = {
  only: { kind: 'text', about: 'a regular expression for the names of the cases', default: '' },
  against: { kind: 'text', about: 'also measure this git revision or built checkout', default: '' },
  sizes: { kind: 'text', about: 'the inputs to measure', default: 'both', among: ['both', 'small', 'large'] },
  scale: { kind: 'number', about: 'a factor for all sizes', default: 1, min: 0.001, max: 100 },
  warmups: { kind: 'integer', about: 'unmeasured runs of the small input', default: 3, min: 0, max: 1_000 },
  rounds: { kind: 'integer', about: 'rounds', default: 3, min: 1, max: 1_000 },
} as const;
type Options = OptionsOf<typeof specs>;

const cpu = 'CPU per item µs';
const serverCpu = 'CPU of the servers per item µs';
const largeFactor = 10;
/** The most that the cost of an item may grow from the small input to the large one. */
const growthMax = 2;

/**
 * `npm run bench -- survey` times each feature through the interface that users call, with default settings and
 * values of 256 bytes. The large input of a case has ten times the size or the concurrency of the small one. A figure
 * is the CPU time per item of three stores, placement, this process and its commands, minus what idle servers use.
 * With `--against`, the checkouts take turns in each round. It needs Linux.
 */
export const run = workload('survey', specs, async (options, report) => {
  const pattern = new RegExp(options.only);
  const all = [...keyCases, ...recipeCases, ...clientCases, ...redisCases, ...toolCases];
  const cases = all.filter(({ name }) => pattern.test(name));
  if (cases.length === 0) throw new UsageError(`--only matches none of:\n${all.map(({ name }) => name).join('\n')}`);
  await using stack = new AsyncDisposableStack();
  const systems = [stack.use(await SurveyedSystem.start('Skerry', packageRoot))];
  if (options.against !== '')
    systems.push(stack.use(await SurveyedSystem.start('baseline', prepareCheckout(options.against))));
  await Promise.all(systems.map((system) => system.measureIdleUse()));
  for (const { name, idleShare, emptyDiskBytes } of systems) {
    const [percent, mebibytes] = [100 * idleShare, emptyDiskBytes / 2 ** 20];
    report.add(`empty cluster, ${name}`, { 'disk MiB': mebibytes, 'CPU % of a core': percent });
    report.note(`empty cluster, ${name}: ${showFigure(mebibytes)} MiB of disk, ${showFigure(percent)}% of a core`);
  }
  const rows = [
    ['case', 'size', cpu, 'of the servers', 'growth', ...(systems.length > 1 ? ['ratio to baseline'] : [])],
  ];
  for (const one of cases) rows.push(...(await measureCase(one, systems, options, report)));
  report.summarize(formatTable(rows));
});

/** Returns the case's rows of the summary. A system that fails is left out of the further runs. */
async function measureCase(
  { name, size, isFixed = false, prepare }: SurveyCase,
  systems: readonly SurveyedSystem[],
  options: Options,
  report: Report,
): Promise<string[][]> {
  const small = Math.max(1, Math.round(size * options.scale));
  const large = isFixed ? small : largeFactor * small;
  const sizes = new Set([options.sizes === 'large' ? large : small, options.sizes === 'small' ? small : large]);
  const nameGroup = (count: number, system: string): string => `${name}, ${count}, ${system}`;
  const failed = new Set<SurveyedSystem>();
  const runOnce = async (system: SurveyedSystem, count: number, isMeasured: boolean): Promise<void> => {
    if (failed.has(system)) return;
    try {
      const work = await prepare(system, count);
      if (!isMeasured) await work();
      else {
        const { items, serverUs, clientUs, wallMs } = await system.measure(work);
        const figures = { [cpu]: (serverUs + clientUs) / items, [serverCpu]: serverUs / items, 'duration ms': wallMs };
        report.add(nameGroup(count, system.name), figures);
      }
    } catch (error) {
      failed.add(system);
      report.note(`FAILED: ${nameGroup(count, system.name)}: ${errorMessage(error)}`);
      if (system === systems[0]) process.exitCode = 1;
    }
  };
  for (const system of systems) for (let at = 0; at < options.warmups; at++) await runOnce(system, small, false);
  for (let round = 0; round < options.rounds; round++) {
    for (const count of sizes) {
      for (const system of round % 2 === 0 ? systems : systems.toReversed()) await runOnce(system, count, true);
    }
  }
  return Array.from(sizes, (count) => {
    const own = nameGroup(count, 'Skerry');
    const growth = report.median(own, cpu) / report.median(nameGroup(small, 'Skerry'), cpu);
    const verdict = count === small || Number.isNaN(growth) ? '' : showFigure(growth);
    const ratio = systems.length > 1 ? [showSpread(report.ratio(own, nameGroup(count, 'baseline'), cpu), 2)] : [];
    const figures = [report.showRange(own, cpu), showFigure(report.median(own, serverCpu))];
    return [name, String(count), ...figures, growth > growthMax ? `${verdict}, too much` : verdict, ...ratio];
  });
}
