import { type ChildProcess, execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../src/base/assert.js';
import { packageRoot } from '../src/base/package_root.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import type { LoadRequest, SystemName } from './support/parts/embedded_process.js';
import { rssBytes } from './support/process_meters.js';
import { computeSpread, formatTable, type Report, showSpread } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  runs: { kind: 'integer', about: 'runs of each system', default: 3, min: 1, max: 100 },
  settle: { kind: 'integer', about: 'seconds until V8 has shrunk its idle heaps', default: 30, min: 0, max: 600 },
  seconds: { kind: 'integer', about: 'seconds of the idle measurement', default: 5, min: 1, max: 600 },
} as const;

const libraries = ['classic-level@3', 'better-sqlite3@12'];
const names: readonly SystemName[] = ['open()', 'two servers', 'classic-level', 'better-sqlite3'];
const loads: Readonly<Record<string, LoadRequest>> = {
  'put, 1 caller': { operation: 'put', callers: 1, calls: 1_000 },
  'get, 1 caller': { operation: 'get', callers: 1, calls: 5_000 },
  'put, 64 callers': { operation: 'put', callers: 64, calls: 20_000 },
};
/** SQLite syncs for each put even with many callers, so it gets fewer. */
const sqlitePutsMax = 2_000;
const goals = {
  'CPU until the first put, relative to two servers': 0.3,
  'idle memory, relative to two servers': 0.45,
  'idle CPU, % of a core': 1,
  'disk space when empty, MiB': 16,
  'CPU per put with 64 callers, relative to the better library': 0.6,
};

/**
 * Compares `open()` with the smallest cluster and with two embedded libraries, which it installs in .build.
 * Each system is a new process on an empty directory. CPU times cover all threads and all its processes.
 */
export const run = workload('embedded', specs, async ({ runs, settle, seconds }, report) => {
  const installed = installLibraries();
  for (let run = 0; run < runs; run++) {
    const systems = (run % 2 === 0 ? names : [...names].reverse()).map((name) => new MeasuredSystem(name));
    try {
      for (const system of systems) await system.start(installed);
      await sleep(settle * 1_000);
      await Promise.all(systems.map((system) => system.measureIdle(seconds)));
      for (const [name, load] of Object.entries(loads))
        for (const system of systems) await system.measureLoad(name, load);
    } finally {
      for (const system of systems) await system.stop();
    }
    for (const { name, figures } of systems) report.add(name, figures);
    report.add('goals', measureGoals(report, run));
  }
  const rows = Object.entries(goals).map(([name, atMost]) => {
    const spread = computeSpread(report.values('goals', name));
    return [name, showSpread(spread, 2), String(atMost), spread.median <= atMost ? 'met' : 'MISSED'];
  });
  report.note(formatTable([['open()', 'result', 'at most', ''], ...rows]));
});

function measureGoals(report: Report, run: number): Record<keyof typeof goals, number> {
  const of = (name: SystemName, figure: string): number => report.values(name, figure)[run] ?? NaN;
  const relative = (figure: string, ...others: SystemName[]): number =>
    of('open()', figure) / Math.min(...others.map((other) => of(other, figure)));
  return {
    'CPU until the first put, relative to two servers': relative('start CPU ms', 'two servers'),
    'idle memory, relative to two servers': relative('idle memory MiB', 'two servers'),
    'idle CPU, % of a core': of('open()', 'idle CPU %'),
    'disk space when empty, MiB': of('open()', 'disk MiB'),
    'CPU per put with 64 callers, relative to the better library': relative(
      'put, 64 callers, CPU us',
      'classic-level',
      'better-sqlite3',
    ),
  };
}

function installLibraries(): string {
  const directory = join(packageRoot, '.build', `embedded-peers-${process.versions.modules}`);
  const done = join(directory, 'installed');
  if (existsSync(done)) return directory;
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'package.json'), '{}');
  // npm may be configured with the headers of another Node.js, for which an addon would not load here.
  const nodeDirectory = join(process.execPath, '..', '..');
  const headers = existsSync(join(nodeDirectory, 'include', 'node')) ? { npm_config_nodedir: nodeDirectory } : {};
  execFileSync('npm', ['install', '--no-audit', '--no-fund', ...libraries], {
    cwd: directory,
    env: { ...process.env, ...headers },
    stdio: 'inherit',
  });
  writeFileSync(done, '');
  return directory;
}

class MeasuredSystem {
  readonly name: SystemName;
  readonly figures: Record<string, number> = {};
  readonly #directory = mkdtempSync(join(tmpdir(), 'embedded-'));
  #cluster: LocalCluster | null = null;
  #child: ChildProcess | null = null;

  constructor(name: SystemName) {
    this.name = name;
  }

  async start(installed: string): Promise<void> {
    if (this.name === 'two servers') {
      this.#cluster = await startLocalCluster({ stores: 1, dataDir: this.#directory });
      await this.#cluster.createKeyspace('default');
    }
    const program = new URL('./support/parts/embedded_process.js', import.meta.url);
    this.#child = fork(program, [this.name, this.#cluster?.placement ?? this.#directory, installed]);
    await this.#receive();
    this.figures['start CPU ms'] = this.#cpuUs() / 1_000;
  }

  async measureIdle(seconds: number): Promise<void> {
    const beforeUs = this.#cpuUs();
    await sleep(seconds * 1_000);
    this.figures['idle CPU %'] = (this.#cpuUs() - beforeUs) / (seconds * 10_000);
    this.figures['idle memory MiB'] = this.#sum(rssBytes) / 2 ** 20;
    this.figures['disk MiB'] = parseInt(execFileSync('du', ['-sk', this.#directory], { encoding: 'utf8' })) / 1_024;
  }

  /** Runs the load twice. It checks the writes of the first run, and measures the second. */
  async measureLoad(name: string, load: LoadRequest): Promise<void> {
    const isLimited = this.name === 'better-sqlite3' && load.operation === 'put';
    const request = { ...load, calls: Math.min(load.calls, isLimited ? sqlitePutsMax : Infinity) };
    this.#child?.send({ ...request, isChecked: load.operation === 'put' });
    await this.#receive();
    const [beforeUs, startMs] = [this.#cpuUs(), performance.now()];
    this.#child?.send(request);
    this.figures[`${name}, median us`] = await this.#receive();
    this.figures[`${name}, calls/s`] = (1_000 * request.calls) / (performance.now() - startMs);
    this.figures[`${name}, CPU us`] = (this.#cpuUs() - beforeUs) / request.calls;
  }

  async stop(): Promise<void> {
    if (this.#child?.kill('SIGKILL') === true) await once(this.#child, 'exit');
    await this.#cluster?.stop();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #receive(): Promise<number> {
    const child = must(this.#child, 'a process');
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error(`the process of ${this.name} has exited`));
      child.once('exit', onExit).once('message', (message: number) => {
        child.off('exit', onExit);
        resolve(message);
      });
    });
  }

  /** /proc/PID/stat counts in steps of 10 ms, which is too coarse for an idle process. */
  #cpuUs(): number {
    return this.#sum((pid) =>
      readdirSync(`/proc/${pid}/task`)
        .map((thread) => parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8')) / 1_000)
        .reduce((sum, us) => sum + us),
    );
  }

  #sum(read: (pid: number) => number): number {
    const servers = [...(this.#cluster?.stores ?? []), ...(this.#cluster?.placements ?? [])];
    return servers.reduce((sum, { pid }) => sum + read(pid), read(must(this.#child?.pid, 'a process')));
  }
}
