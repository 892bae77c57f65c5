import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Redis } from 'ioredis';
import { must } from '../../../../src/base/assert.js';
import { packageRoot } from '../../../../src/base/package_root.js';
import { startLocalCluster } from '../../../../src/tools/local_cluster/local_cluster.js';
import { startValkey } from '../valkey_server.js';
import { LoadBalancer } from './load_balancer.js';

/**
 * Runs programs that were written for Redis against three store processes behind a load balancer.
 * It needs Go 1.27 and Python 3.15 with venv, and installs the programs' packages in .build/redis-programs.
 *
 *     npm run redis-programs                             all programs
 *     npm run redis-programs -- rq celery --scale 0.1    two programs, with a tenth of the work
 *     npm run redis-programs -- bullmq --fault kill      only the run in which a store is killed
 *     npm run redis-programs -- --valkey                 the same programs on Valkey, for comparison
 *
 * Each program runs twice. In the first run, no request may fail. In the second, the store with most of the
 * program's connections is killed. The program may then repeat a request whose connection was lost, and RQ and
 * Celery may abandon the jobs that a worker held, as they do when they lose their connection to Redis. An error
 * reply or the loss of an acknowledged write fails either run. With --valkey, Bee-Queue fails the second run,
 * because a restarted Valkey has forgotten its scripts and Bee-Queue does not load them again.
 *
 * A program reads REDIS_URL, SCALE (a factor for its amount of work) and FAULT (`none` or `kill`). It prints
 * the line HALFWAY in the middle of its work, which is when a store is killed. It checks its own results, and
 * exits with 0 if they are right.
 */
const sources = join(packageRoot, 'test/frontends/redis/programs');
const environment = join(packageRoot, '.build/redis-programs');
const python = join(environment, 'bin/python');
/** This timeout only detects a program that hangs. */
const programMsMax = 30 * 60_000;

const goPrograms = join(environment, 'go-programs');
/** These are installed on demand, like the Python packages, because no test of CI needs them. */
const nodePackages = [
  'bee-queue@2.0.0',
  'socket.io@4.8.4',
  'socket.io-client@4.8.4',
  '@socket.io/redis-streams-adapter@0.3.1',
];

const compiled = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

const programs: Readonly<Record<string, readonly [string, ...string[]]>> = {
  rq: [python, 'rq_jobs.py'],
  celery: [python, 'celery_tasks.py'],
  django: [python, 'django_cache.py'],
  'flask-limiter': [python, 'flask_limits.py'],
  'consumer-group': [python, 'consumer_group.py'],
  dramatiq: [python, 'dramatiq_tasks.py'],
  bullmq: [process.execPath, compiled('bullmq_jobs.js')],
  'bee-queue': [process.execPath, compiled('bee_queue_jobs.js')],
  'socket.io': [process.execPath, compiled('socket_io_broadcasts.js')],
  asynq: [goPrograms, 'asynq'],
  redsync: [goPrograms, 'redsync'],
};

/** The servers behind the load balancer. */
interface Servers {
  readonly balancer: LoadBalancer;
  /** Causes the fault, and returns a function that repairs it. */
  kill(): Promise<() => Promise<void>>;
  stop(): Promise<void>;
}

async function startStores(): Promise<Servers> {
  const cluster = await startLocalCluster({ stores: 3, redis: true });
  const portOf = (address = ''): number => Number(address.split(':').at(-1));
  const balancer = await LoadBalancer.start(() => cluster.redisUrls.map(portOf));
  const kill: Servers['kill'] = async () => {
    const stores = cluster.stores.map((store) => ({ store, load: balancer.connectionsTo(portOf(store.ready.redis)) }));
    const { store, load } = must(stores.sort((a, b) => b.load - a.load)[0], 'there are stores');
    await store.kill();
    console.log(`  killed ${store.name}, which had ${load} of the program's connections`);
    return () => store.start();
  };
  return { balancer, kill, stop: () => cluster.stop() };
}

/** A Valkey that syncs each write shows what the programs do without Skerry. It is killed and restarted. */
async function startReference(): Promise<Servers> {
  const valkey = await startValkey('valkey-server', ['--appendonly', 'yes', '--appendfsync', 'always']);
  const balancer = await LoadBalancer.start(() => [valkey.port]);
  const kill: Servers['kill'] = async () => {
    await valkey.restart();
    console.log('  killed and restarted Valkey');
    return () => Promise.resolve();
  };
  return { balancer, kill, stop: () => valkey.stop() };
}

function runTool(program: string, args: readonly string[], cwd = sources): void {
  const { status, error } = spawnSync(program, args, { cwd, stdio: 'inherit' });
  if (status !== 0) throw new Error(`${program} ${args.join(' ')} failed`, { cause: error });
}

function installPythonPackages(): void {
  const [wanted, installed] = [join(sources, 'requirements.txt'), join(environment, 'requirements.txt')];
  if (existsSync(installed) && readFileSync(installed).equals(readFileSync(wanted))) return;
  runTool('python3', ['-m', 'venv', environment]);
  runTool(python, ['-m', 'pip', 'install', '--quiet', '--no-compile', '--requirement', wanted]);
  copyFileSync(wanted, installed);
}

/** Returns true if the program passed. */
async function runProgram(servers: Servers, name: string, fault: string, scale: string): Promise<boolean> {
  const url = `redis://127.0.0.1:${servers.balancer.port}`;
  const redis = new Redis(url);
  await redis.flushall().finally(() => redis.disconnect());
  const [program, ...args] = must(programs[name], 'the name was checked');
  const variables = { REDIS_URL: url, SCALE: scale, FAULT: fault, PYTHONPYCACHEPREFIX: join(environment, 'cache') };
  console.log(`${name}, fault: ${fault}`);
  const startMs = performance.now();
  const child = spawn(program, args, {
    cwd: sources,
    env: { ...process.env, ...variables },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: programMsMax,
  });
  const exited = once(child, 'exit');
  let repair: (() => Promise<void>) | null = null;
  for await (const line of createInterface({ input: child.stdout })) {
    if (line !== 'HALFWAY') console.log(`  ${line}`);
    else if (fault === 'kill') repair ??= await servers.kill();
  }
  await exited;
  const hasPassed = child.exitCode === 0 && (fault === 'none' || repair !== null);
  console.log(`  ${hasPassed ? 'passed' : 'FAILED'} after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
  await repair?.();
  return hasPassed;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { scale: { type: 'string' }, fault: { type: 'string' }, valkey: { type: 'boolean' } },
});
const names = positionals.length > 0 ? positionals : Object.keys(programs);
const faults = ['none', 'kill'].filter((fault) => fault === (values.fault ?? fault));
const { scale = '1' } = values;
if (names.some((name) => programs[name] === undefined) || faults.length === 0 || !(Number(scale) > 0)) {
  const choices = Object.keys(programs).join(' | ');
  console.error(`usage: npm run redis-programs -- [${choices}]... [--scale FACTOR] [--fault none|kill] [--valkey]`);
  process.exit(2);
}
if (names.some((name) => programs[name]?.[0] === python)) installPythonPackages();
if (names.some((name) => programs[name]?.[0] === goPrograms)) {
  runTool('go', ['build', '-o', goPrograms], join(sources, 'go'));
}
if (names.includes('bee-queue') || names.includes('socket.io')) {
  const flags = ['--prefix', environment, '--silent', '--prefer-offline', '--ignore-scripts', '--no-audit'];
  runTool('npm', ['install', ...flags, ...nodePackages]);
}
const servers = await (values.valkey === true ? startReference() : startStores());
const results: boolean[] = [];
try {
  for (const name of names) for (const fault of faults) results.push(await runProgram(servers, name, fault, scale));
} finally {
  servers.balancer.close();
  await servers.stop();
}
const passed = results.filter(Boolean).length;
console.log(`${passed} passed, ${results.length - passed} failed`);
process.exitCode = passed === results.length ? 0 : 1;
