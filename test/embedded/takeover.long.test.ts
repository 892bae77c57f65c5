import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { findDirectoryHolder } from '../../src/base/locks/directory_lock.js';
import { open } from '../../src/embedded/index.js';
import { LoopDisk, NoLoopDiskError } from '../cluster/loop_disk.js';
import { eventually, readKnob } from '../cluster/support.js';
import { newPath, type Program, startProgram } from './support.js';
import { createRandom } from '../support/random.js';

const random = createRandom();

/** For more faults, run: KILLS=50 CUTS=20 node scripts/test.js embedded/takeover */
const kills = readKnob('KILLS', 8, 1);
const cuts = readKnob('CUTS', 4, 1);
const lanes = 8;

t.setTimeout(300_000 + (kills + cuts) * 60_000);

/**
 * Each lane counts in its own key, so a lost or repeated write shows in the next result. Half of the lanes
 * use transactions that also count in a shared key. A lane prints each acknowledged count, or its error.
 */
const writerSource = (name: string): string => `
  const kv = await open(directory, { timeoutMs: 120_000 });
  let isStopped = false;
  void inputEnded().then(() => (isStopped = true));
  const transact = (key) => kv.transaction(async (tx) => {
    const [own, shared] = (await tx.getMany([key, 'shared'])).map(({ value }) => (value ?? 0) + 1);
    tx.set(key, own);
    tx.set('shared', shared);
    return own;
  });
  await Promise.all(Array.from({ length: ${lanes} }, async (_, lane) => {
    const key = (lane % 2 === 0 ? 'counter' : 'transaction') + '/${name}/' + lane;
    try {
      for (let expected = 1; !isStopped; expected++) {
        const count = Number(await (lane % 2 === 0 ? kv.increment(key) : transact(key)));
        if (count !== expected) throw new Error('got ' + count + ' instead of ' + expected);
        console.log(key, count);
      }
    } catch (error) {
      console.log('failed', error.code, error.message);
    }
  }));
  process.stdin.destroy();`;

class Writers {
  readonly all: Program[] = [];
  readonly #t: Test;
  readonly #directory: string;

  constructor(t: Test, directory: string) {
    this.#t = t;
    this.#directory = directory;
  }

  get running(): Program[] {
    return this.all.filter(({ isRunning }) => isRunning);
  }

  get failures(): string[] {
    return this.all.flatMap(({ lines, stderr }) => [
      ...lines.filter((line) => line.startsWith('failed')),
      ...(stderr === '' ? [] : [stderr]),
    ]);
  }

  fill(): void {
    while (this.running.length < 3)
      this.all.push(startProgram(this.#t, this.#directory, writerSource(String(this.all.length))));
  }

  async makeProgress(): Promise<void> {
    const goals = this.running.map((program) => ({ program, lines: program.lines.length + 100 }));
    const isDone = (): boolean =>
      goals.every(({ program, lines }) => program.lines.length >= lines || !program.isRunning);
    await eventually('all processes write', () => isDone() || null, 120_000);
  }

  findOwner(): Promise<Program> {
    return eventually('a writer owns the directory', () => {
      const pid = findDirectoryHolder(this.#directory);
      return this.running.find((program) => program.pid === pid) ?? null;
    });
  }

  /** A write whose response never arrived may have been applied, unless its process has stopped in order. */
  async verify(): Promise<void> {
    const kv = await open(this.#directory, { timeoutMs: 60_000 });
    const stored = new Map<unknown, number>();
    for await (const { key, value } of kv.list({})) stored.set(key, Number(value));
    await kv.close();
    const wrong: string[] = [];
    let acknowledged = 0;
    for (const program of this.all) {
      const counts = program.lines.filter((line) => !line.startsWith('failed')).map((line) => line.split(' '));
      const slack = (await program.exited) === 0 && counts.length === program.lines.length ? 0 : 1;
      acknowledged += counts.length;
      for (const [key, count] of new Map(counts.map(([key, count]) => [key, Number(count)]))) {
        const found = stored.get(key) ?? 0;
        if (found < count || found > count + slack) wrong.push(`${key}: ${count} acknowledged, ${found} stored`);
      }
    }
    this.#t.strictSame(wrong, [], `none of ${acknowledged} acknowledged writes is lost or repeated`);
    const transactions = [...stored].filter(([key]) => String(key).startsWith('transaction'));
    const total = transactions.reduce((sum, [, count]) => sum + count, 0);
    this.#t.equal(must(stored.get('shared'), 'the shared count'), total, 'each transaction is applied as a whole');
  }
}

t.test('kills of the owner fail no call of the other processes, and lose and repeat no write', async (t) => {
  const writers = new Writers(t, newPath(t));
  for (let kill = 0; kill < kills; kill++) {
    writers.fill();
    await writers.makeProgress();
    const owner = await writers.findOwner();
    if (kill % 4 === 2) {
      owner.endInput();
      t.equal(await owner.exited, 0);
    } else await owner.kill(kill % 4 === 1 ? 'SIGTERM' : 'SIGKILL');
    if (kill % 4 !== 3) continue;
    // The successor dies somewhere in its recovery.
    const successor = await writers.findOwner();
    await sleep(random.random() * 600);
    await successor.kill();
  }
  await writers.makeProgress();
  for (const program of writers.running) program.endInput();
  await Promise.all(writers.all.map(({ exited }) => exited));
  t.strictSame(writers.failures, []);
  await writers.verify();
});

function diskOrReason(): LoopDisk | string {
  try {
    return LoopDisk.create(1024 * 1024 * 1024);
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    return `NO POWER-CUT TEST OF AN EMBEDDED DATABASE: ${error.message}`;
  }
}

async function cutPower(t: Test, disk: LoopDisk): Promise<void> {
  t.teardown(() => disk.destroy());
  const writers = new Writers(t, join(disk.path, 'application/data'));
  const witness = join(disk.path, 'not-synced');
  for (let cut = 1; cut <= cuts; cut++) {
    writers.fill();
    await writers.makeProgress();
    const owner = await writers.findOwner();
    const survivors = writers.running.filter((program) => cut % 2 === 0 || program !== owner);
    writeFileSync(witness, `cut ${cut}`);
    // Every second time only the disk loses power, and the owner sees its syncs fail.
    if (cut % 2 === 1) disk.cutPower([owner.pid]);
    else await disk.disconnect([owner.pid]);
    await owner.exited;
    t.strictSame(
      await Promise.all(survivors.map(({ exited }) => exited)),
      survivors.map(() => 0),
      'the failure of the disk ends no process',
    );
    disk.restorePower();
    t.not(existsSync(witness) && readFileSync(witness, 'utf8'), `cut ${cut}`, 'unsynced data is lost');
    await writers.verify();
  }
  t.ok(writers.failures.length >= cuts * 2 * lanes, 'the calls have failed');
  t.strictSame(
    writers.failures.filter((line) => !/^failed (CLIENT_CLOSED .*application\/data|UNDETERMINED )/.test(line)),
    [],
    'each failure names the database',
  );
  t.comment([...new Set(writers.failures)].join('\n'));
}

const disk = diskOrReason();
const title = 'power cuts of the owner, while other processes write, lose and repeat no write';
if (typeof disk === 'string') t.test(title, { skip: disk }, () => undefined);
else void t.test(title, (t) => cutPower(t, disk));
