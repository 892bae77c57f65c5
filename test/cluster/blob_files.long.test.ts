import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readdirSync, statSync, symlinkSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { SkerryClient } from '../../src/client/index.js';
import { freeBytes } from '../../src/storage/directory_space.js';
import type { SalvageView } from '../../src/tools/cli/commands/store_salvage.js';
import { skip } from '../storage/accelerator/availability.js';
import { testDirectory } from '../support/test_directory.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { LoopDisk, NoLoopDiskError } from './loop_disk.js';
import { clusterFor, eventually, readKnob } from './support.js';

/** For more crashes, run: CUTS=20 node dist/test/cluster/blob_files.long.test.js */
const cuts = readKnob('CUTS', 2, 1);
const mib = 1024 * 1024;
const valueBytes = mib / 8;
const reserveBytes = 256 * mib;
const timeout = 180_000 + cuts * 60_000;
t.setTimeout(3 * timeout);

const pool = randomBytes(mib);
const prng = new Prng(1);
const toKey = (row: number): string => `a/long/common/prefix/${row}`;
const listRows = (count: number, first = 0): number[] => Array.from({ length: count }, (_, at) => first + at);

/** Starts a single store, so that no replica can hide a loss, and keeps a model of its rows. */
async function startStore(t: Test, disk?: LoopDisk, storeEnvironment: Record<string, string> = {}) {
  const dataDir = testDirectory(t);
  const path = join(dataDir, 'store-1');
  if (disk !== undefined) {
    mkdirSync(join(disk.path, 'store'));
    symlinkSync(join(disk.path, 'store'), path);
  }
  const storeFlags = ['--raft-segment-bytes', String(8 * mib), '--disk-reserve-bytes', String(reserveBytes)];
  const cluster = await clusterFor(t, { stores: 1, dataDir, storeFlags, storeEnvironment });
  await cluster.createKeyspace('default', { shards: 4 });
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  const model = new Map<number, Buffer | null>();
  const change = async (rows: readonly number[], makeValue: () => Buffer | null): Promise<void> => {
    for (let at = 0; at < rows.length; at += 16) {
      const writes = rows.slice(at, at + 16).map(async (row) => {
        const value = makeValue();
        await (value === null ? client.delete(toKey(row)) : client.set(toKey(row), value));
        model.set(row, value);
      });
      await Promise.all(writes);
    }
  };
  return {
    path,
    server: must(cluster.stores[0], 'a store'),
    put: (rows: readonly number[]) => change(rows, () => pool.subarray(prng.int(0, mib / 2)).subarray(0, valueBytes)),
    delete: (rows: readonly number[]) => change(rows, () => null),
    listBlobFiles: () =>
      readdirSync(join(path, 'engine')).flatMap((name) => (name.endsWith('.blob') ? [join(path, 'engine', name)] : [])),
    findWrongRows: async () => {
      const wrong: number[] = [];
      for (const [row, expected] of model) {
        const value = await client.get(toKey(row));
        if (value === null ? expected !== null : expected?.equals(value) !== true) wrong.push(row);
      }
      return wrong;
    },
  };
}

function testOnDisk(title: string, diskBytes: number, body: (t: Test, disk: LoopDisk) => Promise<void>): void {
  let disk: LoopDisk;
  try {
    disk = LoopDisk.create(diskBytes);
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    void t.test(title, { skip: `NO TEST ON A REAL FILE SYSTEM: ${error.message}` }, () => undefined);
    return;
  }
  void t.test(title, { skip, timeout }, (t) => {
    t.teardown(() => disk.destroy());
    return body(t, disk);
  });
}

testOnDisk('a power cut or a kill during the collection of blob files loses nothing', 2_048 * mib, async (t, disk) => {
  const store = await startStore(t, disk);
  const rows = listRows(1_600);
  for (let cut = 1; cut <= cuts; cut++) {
    await store.put(rows);
    // Each file keeps some live values, so only a relocation can remove it.
    const files = store.listBlobFiles().slice(-2);
    t.equal(files.length, 2, 'the values are in blob files');
    await store.delete(rows.filter(() => prng.chance(0.6)));
    await eventually('a file is collected', () => files.some((file) => !store.listBlobFiles().includes(file)) || null);
    const losesPower = cut % 2 === 1;
    if (losesPower) disk.cutPower([store.server.pid]);
    await store.server.kill();
    if (losesPower) disk.restorePower();
    await store.server.start();
    t.strictSame(await store.findWrongRows(), []);
  }
});

// An upgrade or a snapshot leaves large values in table files, as does this setting.
testOnDisk('deletes free a full disk whose table files exceed the free space', 1_536 * mib, async (t, disk) => {
  const environment = { SKERRY_STORE_ENGINE_BLOB_BYTES_MIN: '0' };
  const store = await startStore(t, disk, environment);
  await store.put(listRows(4_800));
  environment.SKERRY_STORE_ENGINE_BLOB_BYTES_MIN = '2048';
  await store.server.restart();
  await store.put(listRows(2_400, 4_800));
  t.ok(store.listBlobFiles().length > 2, 'the later values are in blob files');
  await store.server.restart();
  await store.put([0]);
  const ballastBytes = freeBytes(disk.path) - reserveBytes + 8 * mib;
  execFileSync('fallocate', ['--length', String(ballastBytes), join(disk.path, 'ballast')]);
  // The store of this test runs as root, and would survive on the blocks that ext4 reserves.
  let lowestBytes = Infinity;
  const timer = setInterval(() => (lowestBytes = Math.min(lowestBytes, freeBytes(disk.path))), 10);
  t.teardown(() => clearInterval(timer));
  await store.delete(listRows(7_200).filter(() => prng.chance(0.3)));
  await eventually('space returns', () => !store.server.running || freeBytes(disk.path) > 1.5 * reserveBytes || null);
  if (!t.ok(store.server.running && lowestBytes > 0, `at least ${lowestBytes} bytes stayed free`)) return;
  await store.put(listRows(100));
  t.strictSame(await store.findWrongRows(), []);
});

void t.test('salvage loses only the values of a truncated blob file', { skip, timeout }, async (t) => {
  const store = await startStore(t);
  await store.put(listRows(1_400));
  await store.server.stop();
  const file = must(store.listBlobFiles()[0], 'a blob file');
  const intact = 1_400 - Math.floor(statSync(file).size / valueBytes);
  truncateSync(file, mib);
  const { code, stdout } = await runSkerry([
    'store',
    'salvage',
    store.path,
    '--to',
    `${store.path}.out`,
    '--output',
    'json',
  ]);
  const { entries } = JSON.parse(stdout.toString()) as SalvageView;
  t.equal(code, 1);
  // The search in each gap is limited, so it can miss a row that is very close to an unreadable one.
  t.ok(entries <= intact && entries >= 0.98 * intact, `${entries} of ${intact} intact entries were saved`);
});
