import type { Redis } from 'ioredis';
import { BenchCluster } from './support/bench_cluster.js';
import { connectRedis, sendPipeline } from './support/redis_calls.js';
import { type CommandLine, elementFor, type GrowthFamily, growthFamilies, member } from './support/redis_cases.js';
import { computeSpread, formatTable, type Report, showFigure } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const familyNames = Object.keys(growthFamilies) as (keyof typeof growthFamilies)[];

const specs = {
  sizes: { kind: 'integers', about: 'elements per collection', default: '1000,10000,100000', max: 10_000_000 },
  families: { kind: 'text', about: 'families of commands', default: familyNames.join(',') },
  calls: { kind: 'integer', about: 'single calls per run', default: 25, min: 1, max: 100_000 },
  batch: { kind: 'integer', about: 'calls per pipeline or script', default: 50, min: 1, max: 100_000 },
  runs: { kind: 'integer', about: 'runs of each case', default: 3, min: 1, max: 1_000 },
} as const;

const fillElements = 1_000;
const figure = 'ms per call';
const scriptOfCommands = 'for _, command in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(command)) end';

/** Returns the commands of the next call. */
type NextCall = () => readonly CommandLine[];

/** The ways to send calls. Each returns the milliseconds per call. */
const modes = {
  alone: async (redis: Redis, next: NextCall, calls: number): Promise<number> => {
    const times: number[] = [];
    for (let call = 0; call < calls; call++) {
      times.push(
        await time(async () => {
          for (const [name, ...args] of next()) await redis.call(name, args);
        }),
      );
    }
    return computeSpread(times).median;
  },
  pipelined: async (redis: Redis, next: NextCall, calls: number): Promise<number> => {
    const commands = Array.from({ length: calls }, next).flat();
    return (await time(() => sendPipeline(redis, commands))) / calls;
  },
  script: async (redis: Redis, next: NextCall, calls: number): Promise<number> => {
    const commands = Array.from({ length: calls }, next).flat();
    const text = JSON.stringify(commands.map((command) => command.map(String)));
    return (await time(() => redis.eval(scriptOfCommands, 0, text))) / calls;
  },
};

/**
 * `npm run bench -- redis-growth` measures how the time of Redis commands depends on the size of their
 * collection: alone, in a pipeline and in a script. The collections of a family share a slot, so that they
 * have the same leader, and the sizes alternate within each run.
 */
export const run = workload('redis-growth', specs, async ({ sizes, families, calls, batch, runs }, report) => {
  const selected = parseSelection('families', families, familyNames);
  await using cluster = await BenchCluster.start({ redis: true });
  using redis = connectRedis(cluster, 0);
  using other = connectRedis(cluster, 1);
  const rows: string[][] = [['', '', ...sizes.map(showFigure), 'growth']];
  let callNumber = 0;
  const compare = async (name: string, mode: string, measure: (size: number) => Promise<number>): Promise<void> => {
    const group = (size = 0): string => `${name}, ${mode}, ${size}`;
    for (let round = 0; round < runs; round++) {
      for (const size of sizes) report.add(group(size), { [figure]: await measure(size) });
    }
    const times = sizes.map((size) => showFigure(report.median(group(size), figure)));
    const growth = report.ratio(group(sizes.at(-1)), group(sizes[0]), figure).median;
    rows.push([name, mode, ...times, growth.toFixed(2)]);
    if (name === 'ZRANK') noteGoal(report, mode, growth);
  };
  for (const familyName of selected) {
    const family: GrowthFamily = growthFamilies[familyName];
    const keyFor = (size: number): string => (familyName === 'string' ? `string:${size}` : `{${familyName}}${size}`);
    for (const size of sizes) await fill(redis, family, keyFor(size), size);
    for (const { name, commands } of family.cases) {
      const callsAt =
        (size: number): NextCall =>
        () =>
          commands(keyFor(size), elementFor(++callNumber, size), size);
      // The first pipeline warms up.
      for (const size of sizes) await modes.pipelined(redis, callsAt(size), calls);
      for (const [mode, send] of Object.entries(modes)) {
        await compare(name, mode, (size) => send(redis, callsAt(size), mode === 'alone' ? calls : batch));
      }
      if (name !== 'ZRANK') continue;
      await compare(name, 'beside a writer', (size) =>
        besideWriter(other, keyFor(size), size, () => modes.alone(redis, callsAt(size), 4 * calls)),
      );
    }
  }
  report.summarize(`${figure} by number of elements, and the ratio of the last to the first\n\n${formatTable(rows)}`);
});

function noteGoal(report: Report, mode: string, growth: number): void {
  report.note(`ZRANK, ${mode}: the largest set takes ${growth.toFixed(2)} times as long (goal: at most 3)`);
}

async function fill(redis: Redis, family: GrowthFamily, key: string, size: number): Promise<void> {
  for (let from = 0; from < size; from += fillElements) {
    const indexes = Array.from({ length: Math.min(fillElements, size - from) }, (_, at) => from + at);
    await sendPipeline(redis, family.fill(key, indexes));
  }
}

/** Runs `measure` while another client keeps changing scores. */
async function besideWriter(writer: Redis, key: string, size: number, measure: () => Promise<number>): Promise<number> {
  const done = new AbortController();
  const write = async (): Promise<void> => {
    for (let call = 0; !done.signal.aborted; call++) await writer.zincrby(key, 0.001, member(elementFor(call, size)));
  };
  const [ms] = await Promise.all([measure().finally(() => done.abort()), write()]);
  return ms;
}

async function time(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
