import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageRoot } from '../src/base/package_root.js';
import { BenchCluster, keyspace } from './support/bench_cluster.js';
import { loadFigures, keepRate, repeat } from './support/drive.js';
import { workload } from './support/workload.js';

const specs = {
  mib: { kind: 'integer', about: 'MiB of data', default: 512, min: 1, max: 1_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 1_024, min: 1, max: 1_048_576 },
  shards: { kind: 'integer', about: 'shards', default: 16, min: 1, max: 16_384 },
  rate: { kind: 'integer', about: 'concurrent puts per second', default: 1_000, min: 1, max: 1_000_000 },
  runs: { kind: 'integer', about: 'backups', default: 3, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- backup --mib 512` measures the throughput of `skerry backup create` on an idle cluster,
 * and its effect on the latency of puts at a steady rate. It also measures a throttled, low-priority (`nice`)
 * backup.
 */
export const run = workload('backup', specs, async (options, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards: options.shards });
  const client = await cluster.connect();
  const entries = Math.ceil((options.mib * 2 ** 20) / options.value);
  await repeat(Math.ceil(entries / 256), 8, (batch) => {
    const value = Buffer.alloc(options.value, batch);
    return client.batchWrite(
      Array.from({ length: 256 }, (_, at) => ({ type: 'set', key: `k/${batch * 256 + at}`, value })),
    );
  });
  const save = async (niceness: number, ...flags: string[]): Promise<Record<string, number>> => {
    const destination = ['--to', join(cluster.local.dataDir, 'backups'), '--keep', '1', '--keyspace', keyspace];
    const command = [
      join(packageRoot, 'bin/skerry.js'),
      'backup',
      'create',
      ...destination,
      ...flags,
      '--output',
      'json',
    ];
    const env = { ...process.env, SKERRY_PLACEMENT: cluster.local.placement };
    const all = ['-n', String(niceness), process.execPath, ...command];
    const { stdout } = await promisify(execFile)('nice', all, { env });
    const [{ bytes, seconds }] = JSON.parse(stdout) as [{ readonly bytes: number; readonly seconds: number }];
    return { 'MiB/s': bytes / 2 ** 20 / seconds, seconds };
  };
  const value = Buffer.alloc(100);
  const puts = async (seconds: number, finished = new AbortController().signal): Promise<Record<string, number>> => {
    const put = (): Promise<number> => client.set(`k/${Math.floor(Math.random() * entries)}`, value);
    return loadFigures(await keepRate(options.rate, seconds, put, { signal: finished }), 'puts');
  };
  const measureWithPuts = async (name: string, ...args: Parameters<typeof save>): Promise<void> => {
    const without = await puts(5);
    const finished = new AbortController();
    const during = puts(3_600, finished.signal);
    report.add(name, await save(...args));
    finished.abort();
    const figures = await during;
    report.add('puts without a backup', without);
    report.add(`puts, with ${name}`, {
      ...figures,
      'p99, ratio': (figures['p99 ms'] ?? NaN) / (without['p99 ms'] ?? NaN),
    });
  };
  for (let run = 0; run < options.runs; run++) {
    report.add('idle cluster', await save(0));
    await measureWithPuts('unthrottled backup', 0);
    await measureWithPuts('throttled backup', 10, '--parallel', '1', '--bytes-per-second', '50000000');
  }
});
