import { Redis } from 'ioredis';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { traceCompilers } from './support/compiler_trace.js';
import { warmupSecondsMax } from './support/limits.js';
import { Isolation } from './support/load/isolation.js';
import { type LoadCase, measureInRounds, rate, summarizeCases } from './support/load/rounds.js';
import { buildGoPrograms, Systems } from './support/load/systems.js';
import { RedisServerProcess } from './support/peers/redis_target.js';
import { formatTable, showSpread } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const operations = { set: 'put', get: 'get' } as const;
const commandNames = ['set', 'get'] as const;

const specs = {
  commands: { kind: 'text', about: 'commands to measure', default: commandNames.join(',') },
  clients: { kind: 'integers', about: 'numbers of clients without pipelines', default: '256,50', max: 4_096 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 8, max: 1_048_576 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 100_000_000 },
  rounds: { kind: 'integer', about: 'rounds', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per case and round', default: 5, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'most seconds of warm-up per case', default: warmupSecondsMax, min: 0, max: 3_600 },
} as const;

const pipelined = { callers: 50, pipeline: 16 };

/**
 * `npm run bench -- redis` compares three stores with a single Valkey server that syncs each write before it
 * replies. Skerry is measured through the address of one store, and in cluster mode. All take the same load
 * in alternating rounds, while the idle system is stopped. It needs Go, and valkey-server on the PATH.
 *
 * The load comes from bench/go/load. In cluster mode, redis-benchmark would derive its keys from the slots of
 * each node, so the systems would not get the same keys.
 */
export const run = workload('redis', specs, async (options, report) => {
  const { keys, value: valueBytes } = options;
  const commands = parseSelection('commands', options.commands, commandNames);
  await using valkey = await RedisServerProcess.start();
  buildGoPrograms('load');
  traceCompilers();
  await using cluster = await BenchCluster.start({ redis: true });
  const port = Number(new URL(cluster.local.redisUrls[0] ?? '').port);
  await waitForAllNodes(port, cluster.local.stores.length);
  const pids = cluster.servers().map(([, { pid }]) => pid);
  await using systems = new Systems();
  const contenders = [
    { name: valkey.name, serverPids: [valkey.pid], client: await systems.startRedisClient('redis', valkey.port) },
    { name: 'Skerry, one address', serverPids: pids, client: await systems.startRedisClient('redis', port) },
    { name: 'Skerry, cluster mode', serverPids: pids, client: await systems.startRedisClient('redis-cluster', port) },
  ];
  for (const { client } of contenders) await client.fill('fill', { keys, valueBytes });

  using isolation = new Isolation(contenders.map(({ serverPids, client }) => ({ serverPids, generators: [client] })));
  const tables: string[] = [];
  for (const command of commands) {
    for (const shape of [pipelined, ...options.clients.map((callers) => ({ callers, pipeline: 1 }))]) {
      const what = `${command}, ${shape.callers} clients${shape.pipeline > 1 ? `, pipelines of ${shape.pipeline}` : ''}`;
      const load = { ...shape, operation: operations[command], keys, valueBytes };
      const cases = contenders.map(({ name, serverPids, client }): LoadCase => ({
        ...load,
        name: `${what}, ${name}`,
        serverPids,
        generators: [client],
      }));
      await measureInRounds(cases, { ...options, isolation }, report);
      const names = cases.map(({ name }) => name);
      const ratios = names.map((name) => showSpread(report.ratio(name, `${what}, ${valkey.name}`, rate), 3));
      const column = [`ratio to ${valkey.name}`, '', ...ratios.slice(1)];
      tables.push(formatTable(summarizeCases(report, names).map((row, at) => [...row, column[at] ?? ''])));
    }
  }
  report.summarize(tables.join('\n\n'));
});

/** Waits until the stores know each other's addresses. */
async function waitForAllNodes(port: number, stores: number): Promise<void> {
  const client = new Redis(port, '127.0.0.1', { protocol: 2 });
  const nodes = async (): Promise<string[]> =>
    String(await client.cluster('NODES'))
      .trim()
      .split('\n');
  while ((await nodes()).length < stores) await pause(100);
  client.disconnect();
}
