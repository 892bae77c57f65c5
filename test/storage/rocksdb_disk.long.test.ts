import { execFileSync } from 'node:child_process';
import { rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import type { Engine } from '../../src/storage/engine.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { LoopDisk, NoLoopDiskError } from '../cluster/loop_disk.js';
import { readKnob } from '../cluster/support.js';
import { exited, linesOf, start } from './child_support.js';
import { testedBinding } from './tested_binding.js';

const mib = 1024 * 1024;
/** To repeat the power cuts, run: RUNS=200 node dist/test/storage/rocksdb_disk.long.test.js */
const runs = readKnob('RUNS', 1, 1);
const timeout = 180_000 + runs * 20_000;
t.setTimeout(2 * timeout);

function testOnDisk(title: string, diskBytes: number, body: (t: Test, disk: LoopDisk) => Promise<void>): void {
  let disk: LoopDisk;
  try {
    disk = LoopDisk.create(diskBytes);
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    void t.test(title, { skip: `NO TEST ON A REAL FILE SYSTEM: ${error.message}` }, () => undefined);
    return;
  }
  void t.test(title, { timeout }, (t) => body(t, disk).finally(() => disk.destroy()));
}

function open(path: string): Promise<Engine> {
  return openRocksdbEngine({
    binding: testedBinding,
    path,
    onFatal: (error) => {
      throw error;
    },
  });
}

async function numbersAt(engine: Engine, ...keys: string[]): Promise<number[]> {
  return (await engine.getMany(keys.map((key) => Buffer.from(key)))).map(Number);
}

testOnDisk('after a full disk the engine stays failed although space is freed', 512 * mib, async (t, disk) => {
  const path = join(disk.path, 'engine');
  // Removing the ballast must leave room for recovery and for the logs that RocksDB preallocates.
  const { bavail, bsize } = statfsSync(disk.path);
  execFileSync('fallocate', ['--length', String(bavail * bsize - 8 * mib), join(disk.path, 'ballast')]);
  const child = start('fail', path);
  const reports: unknown[] = [];
  for await (const report of linesOf(child)) reports.push(report);
  await exited(child);
  t.equal(child.exitCode, 0);
  const { acknowledged, cause, ...rest } = reports[0] as { acknowledged: number; cause: string };
  t.match(cause, /engine\/\d+\.log: No space left on device/, 'the error names the disk');
  t.strictSame(rest, { failure: 'io, read behind it: io', later: ['io', 'io', 'io', 'io'], fatals: 1 });
  t.ok(acknowledged > 10, `${acknowledged} batches were acknowledged`);
  const engine = await open(path);
  const keys = Array.from({ length: acknowledged }, (_, n) => Buffer.from(`n${String(n).padStart(6, '0')}`));
  t.equal((await engine.getMany(keys)).indexOf(null), -1, 'none of them is lost');
  await engine.close();
});

// A cluster would hide a sync that does nothing here, because it replays its Raft log.
testOnDisk('a power cut keeps every synced batch, and batches with ranges whole', 512 * mib, async (t, disk) => {
  for (const cutAfter of Array.from({ length: runs }, () => [6, 21, 45]).flat()) {
    const path = join(disk.path, `engine${cutAfter}`);
    const child = start('write', path, 'exec 2>/dev/null');
    let synced = 0;
    for await (const n of linesOf(child)) {
      synced = Number(n);
      if (synced === cutAfter) disk.cutPower([must(child.pid, 'a process')]);
    }
    await exited(child);
    t.ok(synced >= cutAfter, 'the writer ran until the cut');
    disk.restorePower();
    const engine = await open(path);
    const [first = 0, last, ...rows] = await numbersAt(engine, 'first', 'last', 'row0', 'row999');
    t.ok(first >= synced, `batch ${first} is there, ${synced} was synced`);
    t.strictSame([last, ...rows], [first, first - (first % 5), first - (first % 5)]);
    await engine.close();
    rmSync(path, { recursive: true });
  }
});
