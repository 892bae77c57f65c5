import { must } from '../src/base/assert.js';
import type { LoadGenerator } from './support/load/generator.js';
import { checkLoad } from './support/load/load_check.js';
import { buildGoPrograms, findPython, type Skerry, Systems } from './support/load/systems.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { type Figures, formatTable, showSpread } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  against: { kind: 'text', about: 'a git revision or a built checkout for the total rate', default: '6c698baf' },
  callers: { kind: 'integer', about: 'concurrent callers of each service', default: 4, min: 1, max: 1_024 },
  rounds: { kind: 'integer', about: 'rounds', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per build and round', default: 4, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of warm-up per build', default: 5, min: 0, max: 3_600 },
} as const;

const total = 'commits/s';
const lowest = 'lowest share, % of an equal one';
const goals = { lowestPercent: 100 / 3, totalRatio: 0.8 };

interface Service {
  readonly language: string;
  readonly operation: string;
  readonly generator: LoadGenerator;
}

/**
 * `npm run bench -- fairness` lets three services add to one number. The TypeScript service uses update(),
 * which reserves the key. The Go and Python services read it, and retry an atomic write that checks it.
 */
export const run = workload('fairness', specs, async ({ against, callers, rounds, seconds, warmup }, report) => {
  const python = findPython();
  buildGoPrograms('load');
  const root = prepareCheckout(against);
  await using systems = new Systems();
  const builds = new Map([
    ['this build', await startServices(await systems.startSkerry(), python)],
    ['baseline', await startServices(await systems.startSkerry({ root }), python, root)],
  ]);
  for (const services of builds.values()) await measure(services, callers, warmup);
  for (let round = 0; round < rounds; round++) {
    for (const [name, services] of builds) report.add(name, await measure(services, callers, seconds));
  }
  const ratio = report.ratio('this build', 'baseline', total);
  const share = report.median('this build', lowest);
  const verdict = (isMet: boolean): string => (isMet ? 'met' : 'MISSED');
  report.summarize(
    formatTable([
      ['figure', 'measured', 'goal', 'result'],
      [
        lowest,
        report.showRange('this build', lowest),
        goals.lowestPercent.toFixed(0),
        verdict(share >= goals.lowestPercent),
      ],
      [
        'total, relative to the baseline',
        showSpread(ratio, 2),
        `${goals.totalRatio}`,
        verdict(ratio.median >= goals.totalRatio),
      ],
    ]),
  );
});

async function startServices(skerry: Skerry, python: string, clientRoot?: string): Promise<Service[]> {
  const systems = [
    ['TypeScript', 'update', skerry],
    ['Go', 'checked update', await skerry.startGoClient(clientRoot)],
    ['Python', 'checked update', await skerry.startPythonClient(python, clientRoot)],
  ] as const;
  return systems.map(([language, operation, { generators }]) => ({
    language,
    operation,
    generator: must(generators[0], 'a load generator'),
  }));
}

async function measure(services: readonly Service[], callers: number, seconds: number): Promise<Figures> {
  const request = { callers, keys: 1, valueBytes: 0, settleSeconds: 0.5, seconds };
  // All services add to the number that the first one updates.
  const { generator, operation } = must(services[0], 'a service');
  const { results, failed } = await checkLoad('fairness', generator.reader, { ...request, operation }, async () => {
    const results = await Promise.all(
      services.map(({ generator, operation }) => generator.run({ ...request, operation })),
    );
    const count = (kind: 'succeeded' | 'failed'): number => results.reduce((all, result) => all + result[kind], 0);
    return { results, succeeded: count('succeeded'), failed: count('failed') };
  });
  const rates = results.map(({ measured }) => measured / seconds);
  const sum = rates.reduce((all, rate) => all + rate, 0);
  return {
    [total]: sum,
    ...Object.fromEntries(services.map(({ language }, at) => [`${language}, ${total}`, rates[at] ?? 0])),
    [lowest]: (100 * Math.min(...rates) * rates.length) / sum,
    'failed calls': failed,
  };
}
