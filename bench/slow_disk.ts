import { randomBytes, randomInt } from 'node:crypto';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../src/base/package_root.js';
import type { connect, Kv } from '../src/client/index.js';
import { KeyCodec } from '../src/client/kv/key_codec.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { pause } from './support/bench_cluster.js';
import { keepOutstanding, loadFigures, repeat } from './support/drive.js';
import { SlowDisk } from './support/faults/slow_disk.js';
import { settleSeconds } from './support/limits.js';
import { jsonReaderOf } from './support/load/readers.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { cpuSeconds, ownCpuMs, rssBytes } from './support/process_meters.js';
import { type Figures, formatTable, type Report, showSpread } from './support/report.js';
import { warmUp } from './support/warmup.js';
import { parseSelection, workload } from './support/workload.js';
import { checkWrites } from './support/write_check.js';

const shards = 16;
const values = Array.from({ length: 1_021 }, () =>
  Object.fromEntries(Array.from({ length: 10 }, (_, i) => [`f${i}`, randomBytes(47).toString('hex')])),
);

/** One store and its client. */
interface Subject {
  readonly name: 'skerry' | 'baseline';
  readonly cluster: LocalCluster;
  readonly kv: Kv;
  readonly keys: number;
}

interface Load {
  readonly callers: number;
  readonly call: (subject: Subject) => Promise<unknown>;
  /** The name under which the load is reported, and the ratio to the baseline that it should reach. */
  readonly result?: { readonly name: string; readonly goal: number };
}

async function get({ kv, keys }: Subject): Promise<void> {
  if ((await kv.get(['user', randomInt(keys)])).value === null) throw new Error('a key is missing');
}

/** Puts go to the first shard and conditional writes to the others, so that they share only the store. */
function put({ kv, keys }: Subject): Promise<unknown> {
  return kv.set(['user', randomInt(Math.floor(keys / shards))], values[randomInt(values.length)]);
}

function checkAbsent({ kv, keys }: Subject): Promise<unknown> {
  const key = ['user', randomInt(Math.ceil(keys / shards), keys)];
  return kv.atomic().check({ key, revision: null }).commit();
}

function list(limit: number): Load['call'] {
  return async ({ kv, keys }) => {
    let rows = 0;
    const range = { prefix: ['user'], start: ['user', randomInt(keys - limit)] };
    for await (const { value } of kv.list(range, { limit })) if (value !== null) rows++;
    if (rows !== limit) throw new Error(`a list has ${rows} rows instead of ${limit}`);
  };
}

/** The loads of a mix run at the same time. */
const mixes = {
  cached: [{ callers: 256, call: get, result: { name: 'gets from the page cache', goal: 1.2 } }],
  gets: [{ callers: 256, call: get, result: { name: 'gets', goal: 10 } }],
  writes: [
    { callers: 32, call: checkAbsent, result: { name: 'conditional writes', goal: 10 } },
    { callers: 8, call: put, result: { name: 'puts beside conditional writes', goal: 15 } },
  ],
  lists: [{ callers: 32, call: list(50), result: { name: 'short lists', goal: 10 } }],
  scans: [
    { callers: 8, call: get, result: { name: 'gets beside long scans', goal: 8 } },
    { callers: 2, call: list(5_000) },
    { callers: 8, call: put },
  ],
} satisfies Record<string, readonly Load[]>;
const mixNames = Object.keys(mixes) as (keyof typeof mixes)[];

const specs = {
  against: { kind: 'text', about: 'a git revision or a built checkout to compare with', default: '' },
  only: { kind: 'text', about: 'the mixes to run', default: mixNames.join(',') },
  keys: { kind: 'integer', about: 'values of 1 KiB in the store', default: 200_000, min: 10_000, max: 100_000_000 },
  rounds: { kind: 'integer', about: 'rounds of each mix', default: 3, min: 1, max: 100 },
  seconds: { kind: 'number', about: 'seconds of each round', default: 1.5, min: 0.1, max: 600 },
  warmup: { kind: 'number', about: 'seconds before the rounds of each mix', default: 10, min: 0, max: 600 },
} as const;

/**
 * `npm run bench -- slow-disk` measures one store whose data is far larger than its caches, on a disk that
 * takes 1 ms for each read of a table file. With `--against`, the two builds take turns in alternating order.
 */
export const run = workload('slow-disk', specs, async (options, report) => {
  const names = parseSelection('only', options.only, mixNames);
  const disk = new SlowDisk();
  const roots = [packageRoot, ...(options.against === '' ? [] : [prepareCheckout(options.against)])];
  const subjects: Subject[] = [];
  try {
    for (const root of roots) {
      subjects.push(await startSubject(subjects.length === 0 ? 'skerry' : 'baseline', root, disk, options.keys));
    }
    await Promise.all(subjects.map(fill));
    for (const name of names) {
      const loads: readonly Load[] = mixes[name];
      disk.set({ readMs: name === 'cached' ? 0 : 1 });
      await warmUp(subjects, options.warmup, (subject, seconds) => runMix(subject, loads, seconds));
      for (let round = 0; round < options.rounds; round++) {
        for (const subject of round % 2 === 0 ? subjects : subjects.toReversed()) {
          for (const [result, figures] of await runMix(subject, loads, options.seconds)) {
            report.add(`${result}, ${subject.name}`, figures);
          }
        }
      }
    }
  } finally {
    disk.set({});
    for (const { kv, cluster } of subjects) {
      await kv.close();
      await cluster.stop();
    }
  }
  if (subjects.length > 1)
    noteRatios(
      report,
      names.flatMap((name): readonly Load[] => mixes[name]),
    );
});

async function startSubject(name: Subject['name'], root: string, disk: SlowDisk, keys: number): Promise<Subject> {
  const cluster = await startLocalCluster({
    root: () => root,
    stores: 1,
    storeEnvironment: disk.environment(),
    storeFlags: ['--engine-cache-bytes', String(16 << 20), '--engine-value-cache-bytes', String(8 << 20)],
    placementFlags: ['--shards-split-work', '0', '--shards-merge-bytes', '0'],
  });
  const splitKeys = Array.from({ length: shards - 1 }, (_, i) =>
    KeyCodec.whole.encode(['user', Math.floor(((i + 1) * keys) / shards)]),
  );
  await cluster.withAdmin((admin) => admin.createKeyspace('default', { splitKeys, replicas: 1, wait: true }));
  const clientUrl = pathToFileURL(join(root, 'dist', 'src', 'client', 'index.js')).href;
  const client = (await import(clientUrl)) as { connect: typeof connect };
  return { name, cluster, keys, kv: await client.connect({ ...cluster.connection, timeoutMs: 60_000 }) };
}

/** Writes the keys in a scattered order, so that the table files overlap as they do in a store in use. */
async function fill({ name, kv, keys }: Subject): Promise<void> {
  // A prime above the maximum number of keys, so that each key is written once.
  const stride = 618_033_989 % keys;
  const { json } = jsonReaderOf(kv);
  const read = (key: number): Promise<Uint8Array | null> => json(['user', key]);
  const valueBytes = JSON.stringify(values[0]).length;
  await checkWrites({ name, keys, order: 'sequential', valueBytes, read }, async () => {
    await repeat(keys, 1_024, (i) => kv.set(['user', (i * stride) % keys], values[i % values.length]));
    return { succeeded: keys, failed: 0 };
  });
}

async function runMix(subject: Subject, loads: readonly Load[], seconds: number): Promise<[string, Figures][]> {
  await pause(settleSeconds * 1_000);
  const pid = subject.cluster.stores[0]?.pid ?? 0;
  const [storeBefore, clientBefore, beganMs] = [cpuSeconds(pid), ownCpuMs(), performance.now()];
  const outcomes = await Promise.all(
    loads.map(({ callers, call }) => keepOutstanding(callers, seconds, () => call(subject))),
  );
  const tookMs = performance.now() - beganMs;
  const usage = {
    'CPU store cores': ((cpuSeconds(pid) - storeBefore) * 1_000) / tookMs,
    'CPU client cores': (ownCpuMs() - clientBefore) / tookMs,
    'resident MiB': rssBytes(pid) / 2 ** 20,
  };
  return outcomes.flatMap((outcome, at): [string, Figures][] => {
    if (outcome.firstError !== null) throw new Error(`a call failed: ${outcome.firstError}`);
    const result = loads[at]?.result;
    return result === undefined ? [] : [[result.name, { ...loadFigures(outcome, 'calls'), ...usage }]];
  });
}

function noteRatios(report: Report, loads: readonly Load[]): void {
  const rows = loads
    .flatMap(({ result }) => result ?? [])
    .map(({ name, goal }) => {
      const ratio = report.ratio(`${name}, skerry`, `${name}, baseline`, 'calls/s');
      return [name, showSpread(ratio, 1), String(goal)];
    });
  report.note(formatTable([['workload', 'ratio to the baseline', 'goal against 0.2.0'], ...rows]));
}
