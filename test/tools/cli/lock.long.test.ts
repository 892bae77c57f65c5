import type { ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { listFromPs, listProcesses } from '../../../src/tools/cli/process_table.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { runHosted } from './support/run_hosted.js';
import {
  ended,
  type Ended,
  noTerminal,
  onTerminal,
  runSkerry,
  skerryInShell,
  startSkerry,
} from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

const cluster = await clusterFor(t, { stores: 1 });
await cluster.createKeyspace('default');
const env = { SKERRY_PLACEMENT: cluster.placement };
const skerry = (...args: string[]): Promise<Ended> => runSkerry(args, { env });
const kv = (...args: string[]): Promise<Ended> => runHosted(['kv', ...args], { env });
const locked = (...args: string[]): ChildProcess => startSkerry(['lock', ...args], { env, keepInput: true });
const run = skerryInShell();

/** Resolves once the command has printed `words`. */
function output(child: ChildProcess, words: string): Promise<string> {
  let text = '';
  return new Promise((resolve, reject) => {
    child.stdout?.on('data', (chunk: Buffer) => {
      text += chunk.toString();
      if (text.includes(words)) resolve(text);
    });
    child.once('close', () => reject(new Error(`it ended before it said ${words}: ${text}`)));
  });
}

t.test('a command runs with a lock, and its exit code is the result', async (t) => {
  const first = locked('job', '--', 'sh', '-c', 'echo "$SKERRY_LOCK $SKERRY_LOCK_TOKEN"; read word; exit 7');
  t.match(await output(first, '\n'), /^job [0-9a-f]{20}\n$/);
  const refused = await skerry('lock', 'job', '--no-wait', '--', 'echo', 'never');
  t.equal(refused.code, exitCodes.conflict);
  t.match(refused.stderr, /another client holds the lock job/);
  const next = ended(locked('job', '--', 'echo', 'next'));
  const end = ended(first);
  first.stdin?.end('go\n');
  t.equal((await end).code, 7);
  assertMatch(t, await next, { code: 0, stdout: Buffer.from('next\n') });
  t.equal((await skerry('lock', 'job', '--', 'no-such-command')).code, exitCodes.failure);
});

t.test('a signal ends the command, and frees the lock', async (t) => {
  const holder = locked('stopped', '--', 'sh', '-c', 'echo ready; exec sleep 1000');
  await output(holder, 'ready');
  const end = ended(holder);
  holder.kill('SIGTERM');
  t.equal((await end).code, 128 + 15);
  t.equal((await skerry('lock', 'stopped', '--no-wait', '--', 'true')).code, 0);
});

/**
 * A shell script whose child outlives it. After a signal the child tries to take the lock, which must still
 * be held, and records the exit code of that attempt. With `signal`, the child sends it to skerry itself.
 */
function slowJob(folder: string, name: string, signal: string): { script: string; result: () => string } {
  const [script, child, result] = ['job.sh', 'child.cjs', 'result'].map((file) => join(folder, file)) as [
    string,
    string,
    string,
  ];
  const attempt = `${run} lock ${name} --no-wait -- true`;
  writeFileSync(
    child,
    `process.on('${signal}', () => {
      const { status } = require('node:child_process').spawnSync(${JSON.stringify(attempt)}, { shell: true });
      require('node:fs').writeFileSync(${JSON.stringify(result)}, String(status));
      process.exit();
    });
    setTimeout(() => {}, 120_000);
    process.kill(Number(process.argv[2]), '${signal}');`,
  );
  writeFileSync(script, `ulimit -c 0; "${process.execPath}" "${child}" $PPID; echo unreachable`);
  return { script, result: () => readFileSync(result, 'utf8') };
}

for (const signal of ['SIGTERM', 'SIGQUIT', 'SIGUSR2']) {
  t.test(`after ${signal} the lock is held until the children of the command have exited`, async (t) => {
    const { script, result } = slowJob(testDirectory(t), signal, signal);
    t.equal((await skerry('lock', signal, '--', 'sh', script)).signal, null);
    t.equal(result(), String(exitCodes.conflict));
    t.equal((await skerry('lock', signal, '--no-wait', '--', 'true')).code, 0);
  });
}

t.test('on a terminal, signals also reach the children of the command', { skip: noTerminal }, async (t) => {
  const { script, result } = slowJob(testDirectory(t), 'terminal', 'SIGTERM');
  await onTerminal(`${run} lock terminal -- sh "${script}"`, '', env);
  t.equal(result(), String(exitCodes.conflict));
});

t.test('a background process keeps the lock after the command has exited', async (t) => {
  const job = `(sleep 1; ${run} lock background --no-wait -- true; echo "attempt $?") & exit 3`;
  const { code, stdout, stderr } = await skerry('lock', 'background', '--', 'sh', '-c', job);
  t.equal(code, 3);
  t.equal(stdout.toString(), `attempt ${exitCodes.conflict}\n`);
  t.match(stderr, /is held until the processes that it started have exited/);
});

t.test('the job is killed if skerry is, even if it ignores SIGTERM', async (t) => {
  const job = 'trap "" TERM; echo ready; read word; sleep 120 & echo "pid $! started"; wait; echo survived';
  const holder = locked('killed', '--ttl', '8000', '--', 'sh', '-c', job);
  await output(holder, 'ready');
  // A full round trip through another process, by which time the watchdog has been spawned.
  t.equal((await skerry('lock', 'killed', '--no-wait', '--', 'true')).code, exitCodes.conflict);
  const started = output(holder, 'started');
  holder.stdin?.write('go\n');
  const pid = Number(/pid (\d+)/.exec(await started)?.[1]);
  const isListed = (): boolean[] =>
    [listProcesses(), listFromPs()].map((all) => all?.some((one) => one.pid === pid) ?? false);
  t.strictSame(isListed(), [true, listFromPs() !== null]);
  const end = ended(holder);
  holder.kill('SIGKILL');
  t.notMatch((await end).stdout.toString(), /survived/);
  await t.resolves(eventually('the job has left the process list', () => !isListed().includes(true) || null));
});

t.test('writes by a holder that was paused past its lease are rejected', async (t) => {
  const job = `echo ready; read word; ${run} kv set result old --holding; echo "exit code $?"; exec sleep 1000`;
  const stopped = locked('single', '--ttl', '8000', '--', 'sh', '-c', job);
  await output(stopped, 'ready');
  stopped.kill('SIGSTOP');
  const next = await skerry('lock', 'single', '--', 'sh', '-c', `${run} kv set result new --holding`);
  t.equal(next.code, 0, next.stderr);
  const answer = output(stopped, 'exit code');
  const end = ended(stopped);
  stopped.stdin?.write('go\n');
  t.match(await answer, new RegExp(`exit code ${exitCodes.conflict}\\b`));
  stopped.kill('SIGCONT');
  assertMatch(t, await end, { code: 128 + 15, stderr: /the lock single was lost/ });
  t.equal((await kv('get', 'result')).stdout.toString(), 'new');
});

t.test('kv commands support conditions, TTLs and counters', async (t) => {
  t.equal((await kv('set', 'once', '1', '--if-revision', 'none')).code, 0);
  const again = await kv('set', 'once', '2', '--if-revision', 'none');
  assertMatch(t, again, { code: exitCodes.conflict, stderr: /a different revision/ });
  const { revision } = JSON.parse((await kv('get', 'once', '--output', 'json')).stdout.toString()) as Record<
    string,
    string
  >;
  t.equal((await kv('set', 'once', '3', '--if-revision', revision ?? '')).code, 0);
  t.equal((await kv('delete', 'once', '--holding')).code, exitCodes.usage);
  t.equal((await kv('increment', 'visits')).stdout.toString(), '1\n');
  const exported = (await kv('export', '--prefix', 'visits')).stdout;
  await kv('delete', 'visits');
  t.equal((await runSkerry(['kv', 'import'], { env, input: exported })).code, 0);
  t.equal((await kv('get', 'visits')).stdout.toString(), '1', 'it is a counter again');
  t.equal((await kv('increment', 'visits', '--ttl', '1', '--', '-3')).stdout.toString(), '-2\n');
  // Starting a process takes longer than the TTL.
  t.equal((await skerry('kv', 'touch', 'visits')).code, exitCodes.notFound, 'it has expired');
  t.equal((await kv('increment', 'visits', '1.5')).code, exitCodes.usage);
});
