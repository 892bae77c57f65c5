import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { LoopDisk, NoLoopDiskError } from '../../cluster/loop_disk.js';
import { readKnob } from '../../cluster/support.js';
import { exited, linesOf } from '../child_support.js';
import { get } from '../contract_support.js';
import { countSortedRows, ingestedRows } from '../sorted_rows.js';
import { skip } from './availability.js';

/** For more crashes, run: CUTS=60 node dist/test/storage/accelerator/crashes.long.test.js */
const crashes = readKnob('CUTS', 6, 1);
const rows = 4_000;
const childFile = fileURLToPath(new URL('./loading_child.js', import.meta.url));

t.setTimeout(180_000 + crashes * 30_000);

function start(path: string, accelerator: boolean, shell = 'true', ...more: string[]): ChildProcess {
  const command = [process.execPath, childFile, path, String(accelerator), String(rows), ...more];
  return spawn('bash', ['-c', `${shell}; exec "$@"`, '-', ...command], { stdio: ['ignore', 'pipe', 'inherit'] });
}

function newDirectory(t: Test): string {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

/** Checks that the range has only rows of the recorded version, and all of them if it is installed. */
async function checkRecovery(t: Test, path: string, synced: number): Promise<void> {
  const engine = await openRocksdbEngine({ path, onFatal: (error) => t.threw(error) });
  const state = must((await get(engine, 'state'))[0], 'a state');
  const [version, isInstalled] = [parseInt(state), state.endsWith('normal')];
  t.ok(version > synced || (version === synced && isInstalled), `"${state}" after ${synced} was synced`);
  const count = await countSortedRows(engine, version);
  if (isInstalled) t.equal(count, ingestedRows(rows));
  t.notOk(readdirSync(path).some((name) => name.endsWith('.incoming')));
  await engine.close();
}

/** Crashes at a random point of an installation. Every third process runs without the accelerator. */
async function crashRepeatedly(t: Test, path: string, crash: (child: ChildProcess) => Promise<void>): Promise<void> {
  const prng = new Prng(5);
  for (let round = 0; round < crashes; round++) {
    const child = start(path, round % 3 !== 2);
    const times: number[] = [];
    let synced = 0;
    for await (const version of linesOf(child)) {
      synced = Number(version);
      if (times.push(performance.now()) !== 2) continue;
      const [first = 0, second = 0] = times;
      // The first crash of each kind follows a completed installation at once.
      if (round >= 1) await sleep(((second - first) * prng.int(0, 100)) / 100);
      await crash(child);
    }
    await checkRecovery(t, path, synced);
  }
}

void t.test('kill -9 during a load loses no installed row and revives no old one', { skip }, (t) =>
  crashRepeatedly(t, newDirectory(t), (child) => {
    child.kill('SIGKILL');
    return exited(child);
  }),
);

void t.test('a power cut during a load loses no installed row and revives no old one', { skip }, async (t) => {
  let disk: LoopDisk;
  try {
    disk = LoopDisk.create(1024 * 1024 * 1024);
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    t.pass('power cuts', { skip: `NO POWER-CUT TEST ON A REAL FILE SYSTEM: ${error.message}` });
    return;
  }
  t.teardown(() => disk.destroy());
  await crashRepeatedly(t, join(disk.path, 'engine'), async (child) => {
    disk.cutPower([must(child.pid, 'a process')]);
    await exited(child);
    disk.restorePower();
  });
});

void t.test('a table file that cannot be written is a fatal error, and not a corrupt snapshot', { skip }, async (t) => {
  const path = newDirectory(t);
  // The WAL stays below this limit of 6 MiB, and the table file does not.
  const child = start(path, true, 'ulimit -f 6144');
  const lines: unknown[] = [];
  for await (const line of linesOf(child)) lines.push(line);
  await exited(child);
  t.strictSame([lines, child.exitCode], [[{ code: 'io', fatal: true }], 0]);
  await checkRecovery(t, path, 0);
});

void t.test('a process can exit during a load and with an open view', { skip }, async (t) => {
  const path = newDirectory(t);
  const child = start(path, true, 'true', 'exits');
  await exited(child);
  t.strictSame([child.exitCode, child.signalCode], [0, null]);
  await checkRecovery(t, path, 0);
});
