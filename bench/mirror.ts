import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createHistogram } from 'node:perf_hooks';
import { must } from '../src/base/assert.js';
import { packageRoot } from '../src/base/package_root.js';
import { hasReason } from '../src/client/core/history/history_calls.js';
import type { SkerryClient } from '../src/client/index.js';
import { BenchCluster, keyspace, pause } from './support/bench_cluster.js';
import { keepOutstanding, keepRate, type LoadOutcome, microsecondsSince } from './support/drive.js';
import { startDelayProxy } from './support/faults/delay_proxy.js';
import { cpuSeconds, machineCpuSeconds } from './support/process_meters.js';
import { type OptionsOf, workload } from './support/workload.js';

const specs = {
  distance: { kind: 'integer', about: 'round trip from the mirror to the source in ms', default: 60, min: 2, max: 400 },
  shards: { kind: 'integer', about: 'shards', default: 16, min: 1, max: 1_024 },
  clients: { kind: 'integer', about: 'puts in flight to measure the capacity', default: 256, min: 1, max: 4_096 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 1, max: 1_000_000 },
  share: { kind: 'number', about: 'load as a share of the capacity', default: 1 / 3, min: 0.01, max: 1 },
  seconds: { kind: 'number', about: 'seconds per run', default: 6, min: 1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs with the mirror', default: 3, min: 1, max: 100 },
} as const;
type Options = OptionsOf<typeof specs>;

const keys = 100_000;
const probeKey = 'probe';
const probeIntervalMs = 20;
const warmUpSeconds = 3;
const catchUpMsMax = 60_000;

/**
 * `npm run bench -- mirror` measures the lag of a standby, and what its mirror costs the source.
 *
 * It finds the source's write capacity with history on, and offers a share of it, first without and then with
 * `skerry mirror run`. The mirror is beside the standby, and reaches the source through proxies that add the
 * round trip. The lag is the time from the acknowledgement of a write until a watch at the standby has it.
 *
 * Both clusters share this machine, so the source cannot have its full capacity beside the standby. The CPU
 * time of its stores per put shows what it would lose on machines of its own.
 */
export const run = workload('mirror', specs, async (options, report) => {
  const { seconds } = options;
  await using source = await BenchCluster.start();
  await using standby = await BenchCluster.start();
  for (const cluster of [source, standby]) await cluster.createKeyspace({ shards: options.shards });
  const writer = await source.connect();
  await writer.history.setRetention(3_600_000);
  const value = Buffer.alloc(options.value, 'v');
  const put = (): Promise<unknown> => writer.set(`put/${Math.floor(Math.random() * keys)}`, value);
  await keepOutstanding(options.clients, warmUpSeconds, put);
  const capacity = rateOf(await keepOutstanding(options.clients, seconds, put));
  const offer = (duration: number): Promise<LoadOutcome> => keepRate(capacity * options.share, duration, put);
  report.add('source alone', { 'capacity, puts/s': capacity });
  const alone = await measure(() => offer(seconds), { source: storePids(source) });
  report.add('without a mirror', alone);

  const reader = await standby.connect();
  await using mirror = await startMirror(source, standby, options);
  await waitUntilMirrored(writer, reader);
  // The standby's stores have not compiled their code for transactions yet, and fall behind until they have.
  await offer(2 * warmUpSeconds);
  await waitUntilMirrored(writer, reader);
  const processes = { source: storePids(source), standby: storePids(standby), mirror: [mirror.pid] };
  for (let round = 0; round < options.runs; round++) {
    const [figures, lag] = await Promise.all([
      measure(() => offer(seconds), processes),
      measureLag(writer, reader, seconds),
    ]);
    const kept = (name: string): number => (figures[name] ?? NaN) / (alone[name] ?? NaN);
    report.add('with a mirror', {
      ...lag,
      'rate kept': kept('puts/s'),
      'puts per source CPU kept': 1 / kept('source us/put'),
      ...figures,
    });
  }
  await waitUntilMirrored(writer, reader);
  const [wanted, found] = [await writer.count(), await reader.count()];
  if (found !== wanted) throw new Error(`the standby has ${found} of ${wanted} entries`);
});

function rateOf({ done, seconds, firstError }: LoadOutcome): number {
  if (firstError !== null) throw new Error(`a put failed: ${firstError}`);
  return done / seconds;
}

function storePids({ local }: BenchCluster): number[] {
  return local.stores.map(({ pid }) => pid);
}

async function measure(
  load: () => Promise<LoadOutcome>,
  processes: Readonly<Record<string, readonly number[]>>,
): Promise<Record<string, number>> {
  const cpu = (): number[] =>
    Object.values(processes).map((pids) => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0));
  const [before, machineBefore] = [cpu(), machineCpuSeconds()];
  const driven = await load();
  const usPerPut = cpu().map((after, at) => ((after - (before[at] ?? NaN)) * 1e6) / driven.done);
  return {
    'puts/s': rateOf(driven),
    'machine cores': (machineCpuSeconds() - machineBefore) / driven.seconds,
    'put p99 ms': driven.latency.percentile(99) / 1000,
    ...Object.fromEntries(Object.keys(processes).map((name, at) => [`${name} us/put`, usPerPut[at] ?? NaN])),
  };
}

async function startMirror(
  source: BenchCluster,
  standby: BenchCluster,
  { distance }: Options,
): Promise<AsyncDisposable & { readonly pid: number }> {
  const portOf = (address: string): number => Number(address.split(':').at(-1));
  const ports = source.servers().map(([, { address }]) => portOf(address));
  const proxies = await Promise.all(ports.map((port) => startDelayProxy(port, distance)));
  const redirects = Object.fromEntries(proxies.map(({ address }, at) => [ports[at] ?? 0, portOf(address)]));
  const node = ['--import', new URL('support/faults/redirect_ports.js', import.meta.url).href];
  const flags = ['--placement', standby.local.placement, '--source', source.local.placement, '--keyspace', keyspace];
  const child = spawn(process.execPath, [...node, `${packageRoot}/bin/skerry.js`, 'mirror', 'run', ...flags], {
    env: { ...process.env, SKERRY_BENCH_PORTS: JSON.stringify(redirects) },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const closed = once(child, 'close');
  return {
    pid: must(child.pid, 'the mirror has started'),
    [Symbol.asyncDispose]: async () => {
      child.kill('SIGKILL');
      await closed;
      await Promise.all(proxies.map((proxy) => proxy[Symbol.asyncDispose]()));
    },
  };
}

async function waitUntilMirrored(writer: SkerryClient, reader: SkerryClient): Promise<void> {
  const mark = String(await writer.history.closeRevision());
  await writer.set('mark', mark);
  for (const untilMs = performance.now() + catchUpMsMax; performance.now() < untilMs;) {
    await pause(100);
    const found = await reader.get('mark').catch((error: unknown) => {
      if (hasReason(error, 'STANDBY_INCOMPLETE')) return null;
      throw error;
    });
    if (found?.toString() === mark) return;
  }
  throw new Error(`the standby has not caught up within ${catchUpMsMax} ms`);
}

/** Writes a counter at intervals. A value that the watch skips has arrived together with the next one. */
async function measureLag(
  writer: SkerryClient,
  reader: SkerryClient,
  seconds: number,
): Promise<Record<string, number>> {
  const lag = createHistogram();
  const pending = new Map<number, number>();
  const watch = reader.watch(probeKey, { signal: AbortSignal.timeout(seconds * 1000 + catchUpMsMax) });
  await watch.next();
  const written = new AbortController();
  const following = (async (): Promise<void> => {
    for await (const changes of watch) {
      const arrived = Math.max(
        ...changes.map((change) => (change.type === 'set' ? Number(change.value.toString()) : 0)),
      );
      for (const [number, atMs] of pending)
        if (number <= arrived && pending.delete(number)) lag.record(microsecondsSince(atMs));
      if (written.signal.aborted && pending.size === 0) return;
    }
  })();
  let number = 0;
  for (const untilMs = performance.now() + seconds * 1000; performance.now() < untilMs;) {
    await pause(probeIntervalMs);
    await writer.set(probeKey, String(++number));
    pending.set(number, performance.now());
  }
  written.abort();
  await writer.set(probeKey, String(++number));
  await following;
  return {
    'lag p99 ms': lag.percentile(99) / 1000,
    'lag p50 ms': lag.percentile(50) / 1000,
    'lag min ms': lag.min / 1000,
  };
}
