import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import t from 'tap';
import { findDirectoryHolder } from '../../src/base/locks/directory_lock.js';
import { packageRoot } from '../../src/base/package_root.js';
import { open } from '../../src/embedded/index.js';
import { eventually, readKnob } from '../cluster/support.js';
import { descriptorFaults, newPath, type Program, startProgram } from './support.js';

/** For more faults, run: FAULTS=60 node scripts/test.js embedded/transfers */
const faults = readKnob('FAULTS', 9, 1);
const accounts = 8;

/** A library that shifts the wall clock of a process by the seconds in a file. */
const shiftSource = (file: string): string => `#include <fcntl.h>
  #include <sys/mman.h>
  #include <sys/syscall.h>
  #include <sys/time.h>
  #include <unistd.h>
  static volatile int *shift;
  __attribute__((constructor)) static void map(void) {
    shift = mmap(0, 4, PROT_READ, MAP_SHARED, open("${file}", O_RDONLY), 0);
  }
  int gettimeofday(struct timeval *time, void *zone) {
    int result = syscall(SYS_gettimeofday, time, zone);
    if (shift) time->tv_sec += *shift;
    return result;
  }`;

/** Each transfer leaves a receipt. The ballast fills the log, whose new segments need descriptors. */
const tellerSource = `${descriptorFaults}
  process.on('SIGUSR2', () => exhaust(3000).then(() => console.log('released')));
  const kv = await open(directory, { timeoutMs: 120_000 });
  for (let n = 0; ; n++) {
    const id = process.pid + '/' + n;
    const [from, to] = [n % ${accounts}, (n + 1 + (process.pid % ${accounts - 1})) % ${accounts}];
    await kv.transaction(async (tx) => {
      const [source, target] = await tx.getMany([['account', from], ['account', to]]);
      tx.set(['account', from], (source.value ?? 0) - n);
      tx.set(['account', to], (target.value ?? 0) + n);
      tx.set(['receipt', id], [from, to, n]);
      tx.set('ballast', 'x'.repeat(100_000), { expireIn: 60_000 });
    });
    console.log(id);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }`;

t.test('transfers lose nothing while owners are killed, the clock jumps and descriptors run out', async (t) => {
  const directory = newPath(t);
  const [shift, library] = [`${directory}.shift`, `${directory}.so`];
  writeFileSync(shift, Int32Array.of(0));
  execFileSync('cc', ['-shared', '-fPIC', '-x', 'c', '-', '-o', library], { input: shiftSource(shift) });
  const tellers: Program[] = [];
  const running = (): Program[] => tellers.filter(({ isRunning }) => isRunning);
  const makeProgress = async (): Promise<void> => {
    while (running().length < 3)
      tellers.push(startProgram(t, directory, tellerSource, packageRoot, { LD_PRELOAD: library }));
    const goals = running().map((teller) => ({ teller, lines: teller.lines.length + 10 }));
    const isDone = (): boolean => goals.every(({ teller, lines }) => teller.lines.length >= lines || !teller.isRunning);
    await eventually('all processes transfer', () => isDone() || null, 120_000);
  };
  for (let fault = 0; fault < faults; fault++) {
    await makeProgress();
    const owner = await eventually(
      'an owner',
      () => running().find(({ pid }) => pid === findDirectoryHolder(directory)) ?? null,
    );
    if (fault % 2 === 0) writeFileSync(shift, Int32Array.of((fault % 6 === 2 ? -1 : fault + 1) * 3600), { flag: 'r+' });
    if (fault % 3 === 1) await owner.kill();
    if (fault % 3 !== 2) continue;
    const { length } = owner.lines;
    for (const { pid } of fault % 2 === 0 ? [owner] : running()) process.kill(pid, 'SIGUSR2');
    await eventually('the shortage ends', () => owner.lines.includes('released', length) || !owner.isRunning || null);
  }
  await makeProgress();
  await Promise.all(tellers.map((teller) => teller.kill()));
  t.equal(tellers.map(({ stderr }) => stderr).join(''), '', 'no call has failed');
  t.strictSame(new Set(await Promise.all(tellers.map(({ exited }) => exited))), new Set(['SIGKILL']));

  await using kv = await open(directory, { timeoutMs: 60_000 });
  const missing = new Set<unknown>(tellers.flatMap(({ lines }) => lines).filter((line) => line !== 'released'));
  let balances = Array.from({ length: accounts }, () => 0);
  for await (const { key, value } of kv.list({ prefix: ['receipt'] })) {
    const [from, to, amount] = value as [number, number, number];
    missing.delete((key as unknown[])[1]);
    balances = balances.map((balance, at) => balance + (at === to ? amount : 0) - (at === from ? amount : 0));
  }
  t.strictSame([...missing], [], 'every acknowledged transfer has its receipt');
  const stored = await kv.getMany(balances.map((_, at) => ['account', at]));
  t.strictSame(
    stored.map(({ value }) => value),
    balances,
    'each transfer is applied once',
  );
  t.ok(((await kv.get('ballast')).expiresAt ?? 0) > Date.now() + 1_800_000, 'the database has seen the jumps');
});
