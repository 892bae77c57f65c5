import { Redis } from 'ioredis';
import { must } from '../src/base/assert.js';
import { packageRoot } from '../src/base/package_root.js';
import { startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { formatGoals } from './support/load/goals.js';
import { rate } from './support/load/rounds.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { cpuSeconds } from './support/process_meters.js';
import { type CommandLine, elementFor, member } from './support/redis_cases.js';
import { RedisPipeline } from './support/redis_pipeline.js';
import { formatTable, showFigure, showSpread } from './support/report.js';
import { warmUp } from './support/warmup.js';
import { parseSelection, workload } from './support/workload.js';
import { checkWrites } from './support/write_check.js';

const sortedSets = 12;
const members = 5_000;
const setBytes = 256;
/** The distinct requests of a case, which are encoded in advance. */
const requestsPerCase = 30_000;

const stringKey = (at: number): string => `key:${at}`;
const pickMember = (at: number): [string, string] => [`zset:${at % sortedSets}`, member(elementFor(at, members))];

/** The commands by their number. The keys are spread over all shards, and so over all three leaders. */
const commands = {
  get: (at: number, keys: number): CommandLine => ['GET', stringKey(at % keys)],
  set: (at: number, keys: number): CommandLine => ['SET', stringKey(at % keys), 'y'.repeat(setBytes)],
  // Half of these keys are missing.
  mget: (at: number, keys: number): CommandLine => [
    'MGET',
    ...Array.from({ length: 10 }, (_, part) => stringKey(((5 * at + (part >> 1)) % keys) + (part % 2) * keys)),
  ],
  zscore: (at: number): CommandLine => ['ZSCORE', ...pickMember(at)],
  zrank: (at: number): CommandLine => ['ZRANK', ...pickMember(at)],
} as const;

const commandNames = Object.keys(commands) as (keyof typeof commands)[];

const specs = {
  against: { kind: 'text', about: 'the git revision or built checkout to compare with', default: '317fdd80' },
  commands: { kind: 'text', about: 'commands', default: commandNames.join(',') },
  connections: { kind: 'integer', about: 'connections, each with its own keys', default: 1, min: 1, max: 1_000 },
  outstanding: { kind: 'integers', about: 'requests in flight on each connection', default: '1,256', max: 4_096 },
  keys: { kind: 'integer', about: 'distinct string keys', default: 20_000, min: 1, max: requestsPerCase },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 1, max: 65_536 },
  seconds: { kind: 'number', about: 'seconds per round', default: 1, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds before the first round of a case', default: 10, min: 0, max: 3_600 },
  rounds: { kind: 'integer', about: 'rounds of each case', default: 7, min: 1, max: 1_000 },
} as const;

interface Build extends AsyncDisposable {
  readonly name: string;
  readonly port: number;
  readonly pipelines: readonly RedisPipeline[];
  readonly serverCpuSeconds: () => number;
}

/**
 * `npm run bench -- redis-routing` sends Redis commands over one connection to one of three stores, and
 * compares this checkout with another in alternating rounds. Other stores lead two thirds of the keys.
 */
export const run = workload('redis-routing', specs, async (options, report) => {
  const { against, connections, outstanding, keys, seconds, warmup, rounds } = options;
  const selected = parseSelection('commands', options.commands, commandNames);
  const data = listData(keys, options.value, selected);
  const root = prepareCheckout(against);
  await using current = await startBuild('this checkout', packageRoot, connections);
  await using other = await startBuild(against, root, connections);
  const builds = [current, other];
  for (const build of builds) await writeKeys(build, RedisPipeline.encode(data), keys, options.value);
  const rows = [['case', ...builds.flatMap(({ name }) => [`${rate}, ${name}`, 'CPU us/call']), 'ratio']];
  const group = ({ name }: Build, what: string): string => `${what}, ${name}`;
  for (const command of selected) {
    const requests = RedisPipeline.encode(
      Array.from({ length: requestsPerCase }, (_, at) => commands[command](at, keys)),
    );
    if (command === 'set') for (const build of builds) await writeKeys(build, requests.slice(0, keys), keys, setBytes);
    const shares = Array.from({ length: connections }, (_, share) =>
      requests.filter((_, at) => at % connections === share),
    );
    const drive = async ({ pipelines }: Build, depth: number, time: number): Promise<number> => {
      const calls = await Promise.all(pipelines.map((pipeline, at) => pipeline.runFor(shares[at] ?? [], depth, time)));
      return calls.reduce((sum, count) => sum + count);
    };
    await warmUp(builds, warmup, (build, time) => drive(build, Math.max(...outstanding), time));
    for (const depth of outstanding) {
      const what = `${command.toUpperCase()}, ${depth} outstanding`;
      for (let round = 0; round < rounds; round++) {
        for (const build of round % 2 === 0 ? builds : builds.toReversed()) {
          const [cpuBefore, startMs] = [build.serverCpuSeconds(), performance.now()];
          const calls = await drive(build, depth, seconds);
          report.add(group(build, what), {
            [rate]: (calls * 1000) / (performance.now() - startMs),
            // A failed call ends the benchmark.
            'failed calls': 0,
            'CPU us/call': ((build.serverCpuSeconds() - cpuBefore) * 1e6) / calls,
          });
        }
      }
      const figures = builds.flatMap((build) => [
        report.showRange(group(build, what), rate),
        showFigure(report.median(group(build, what), 'CPU us/call')),
      ]);
      rows.push([what, ...figures, showSpread(report.ratio(group(current, what), group(other, what), rate), 2)]);
    }
  }
  report.summarize(formatTable(rows));
  const what = 'GET, 256 outstanding';
  if (!rows.some(([name]) => name === what)) return;
  report.note(formatGoals(report, [{ of: group(current, what), to: group(other, what), atLeast: 3 }]));
});

function listData(keys: number, valueBytes: number, selected: readonly string[]): CommandLine[] {
  const value = 'x'.repeat(valueBytes);
  const data = Array.from({ length: keys }, (_, at): CommandLine => ['SET', stringKey(at), value]);
  if (!selected.some((name) => name.startsWith('z'))) return data;
  for (let from = 0; from < members; from += 500) {
    const scored = Array.from({ length: 500 }, (_, at) => [from + at, member(from + at)]).flat();
    for (let set = 0; set < sortedSets; set++) data.push(['ZADD', `zset:${set}`, ...scored]);
  }
  return data;
}

/** Sends each request once, and checks that they have written all string keys. */
async function writeKeys(
  { name, port, pipelines }: Build,
  requests: readonly Buffer[],
  keys: number,
  valueBytes: number,
): Promise<void> {
  const client = new Redis(port, '127.0.0.1');
  const read = (at: number): Promise<Buffer | null> => client.getBuffer(`key:${at}`);
  await checkWrites({ name, keys, order: 'sequential', valueBytes, read }, async () => {
    await must(pipelines[0], 'a connection').runAll(requests, 256);
    return { succeeded: requests.length, failed: 0 };
  }).finally(() => client.disconnect());
}

async function startBuild(name: string, root: string, connections: number): Promise<Build> {
  console.log(`starting Skerry from ${root}`);
  const cluster = await startLocalCluster({ root: () => root, redis: true });
  const port = Number(new URL(cluster.redisUrls[0] ?? '').port);
  const pipelines = Array.from({ length: connections }, () => new RedisPipeline(port));
  const stop = (): Promise<void> => {
    for (const pipeline of pipelines) pipeline.close();
    return cluster.stop();
  };
  const serverCpuSeconds = (): number => cluster.stores.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0);
  return { name, port, pipelines, serverCpuSeconds, [Symbol.asyncDispose]: stop };
}
