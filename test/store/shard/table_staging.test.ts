import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { openStagedSnapshot, StagedFileWriter } from '../../../src/consensus/host/snapshots/staging.js';
import { NodeDisk } from '../../../src/consensus/log/node_disk.js';
import type { Engine } from '../../../src/storage/engine.js';
import { ingestAfterBytes, ingestedFileBytes } from '../../../src/storage/limits.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { openShardSnapshot, SnapshotFormatError } from '../../../store/snapshots/shard_snapshot.js';
import { skip } from '../../storage/accelerator/availability.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { MachineDriver, set, write } from '../support/machine_driver.js';

const root = testDirectory(t);
const disk = new NodeDisk();
const valueBytes = 400_000;

async function readSnapshot(engine: Engine) {
  const snapshot = await openShardSnapshot(engine, 1);
  const chunks: Buffer[] = [];
  for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next()) chunks.push(chunk);
  await snapshot.close();
  return { meta: snapshot.meta, descriptor: snapshot.descriptor, chunks };
}

type Snapshot = Awaited<ReturnType<typeof readSnapshot>>;

/** Returns a snapshot with a session, and with values of at least this size in all. */
async function makeSnapshot(bytes: number): Promise<Snapshot> {
  const leader = new MachineDriver(new MemoryEngine());
  for (let row = 0; row * valueBytes < bytes; row++) {
    await leader.entry(write([set(`row${row}`, `${row},`.padEnd(valueBytes))], { sessionId: 5, sequence: row + 1 }));
  }
  return readSnapshot(leader.engine);
}

async function openReceiver(t: Test, accelerator: boolean) {
  const directory = mkdtempSync(join(root, 'store-'));
  const staging = join(directory, 'staging');
  const engine = await openRocksdbEngine({
    path: join(directory, 'engine'),
    accelerator,
    onFatal: (error) => t.threw(error),
  });
  t.teardown(() => engine.close());
  const driver = new MachineDriver(engine);
  await driver.entry(write([set('stale', 'value')]));
  return {
    machine: driver.machine,
    listStaged: () => readdirSync(staging).map((name) => join(staging, name)),
    receive: async ({ descriptor, chunks }: Snapshot) => {
      const writer = driver.machine.wrapStagingFile(
        descriptor,
        await StagedFileWriter.create(disk, staging, 'a.staged'),
      );
      for (const chunk of chunks) await writer.write(chunk);
      return writer;
    },
    hasRowsOf: async ({ chunks }: Snapshot) =>
      Buffer.concat((await readSnapshot(engine)).chunks).equals(Buffer.concat(chunks)),
  };
}

const [small, large] = [await makeSnapshot(1), await makeSnapshot(1.5 * ingestAfterBytes)];

void t.test('only a large snapshot is staged as tables, with the accelerator', { skip }, async (t) => {
  const cases = [
    { snapshot: large, accelerator: true, tables: 1 },
    { snapshot: small, accelerator: true, tables: 0 },
    { snapshot: large, accelerator: false, tables: 0 },
  ];
  for (const { snapshot, accelerator, tables } of cases) {
    const receiver = await openReceiver(t, accelerator);
    const staged = await (await receiver.receive(snapshot)).finish();
    t.strictSame([receiver.listStaged().length, staged.attachments !== undefined], [1 + tables, tables > 0]);
    await receiver.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged);
    t.ok(await receiver.hasRowsOf(snapshot));
  }
});

void t.test('several tables are installed, also after a restart without the accelerator', { skip }, async (t) => {
  const snapshot = await makeSnapshot(ingestedFileBytes + ingestAfterBytes);
  const { meta, descriptor } = snapshot;
  const [receiver, restarted] = [await openReceiver(t, true), await openReceiver(t, false)];
  const staged = await (await receiver.receive(snapshot)).finish();
  t.equal(receiver.listStaged().length, 3);
  await receiver.machine.installSnapshot(meta, descriptor, staged);
  t.ok(await receiver.hasRowsOf(snapshot));
  await restarted.machine.installSnapshot(meta, descriptor, await openStagedSnapshot(disk, staged.path));
  t.ok(await restarted.hasRowsOf(snapshot));
});

void t.test('a reopened snapshot that has lost a table is corrupt', { skip }, async (t) => {
  const receiver = await openReceiver(t, true);
  const { path } = await (await receiver.receive(large)).finish();
  rmSync(
    must(
      receiver.listStaged().find((file) => file !== path),
      'a table',
    ),
  );
  const staged = await openStagedSnapshot(disk, path);
  await assertRejects(t, receiver.machine.installSnapshot(large.meta, large.descriptor, staged), SnapshotFormatError);
});

void t.test('an abort after any chunk, after a failure or after the end leaves no files', { skip }, async (t) => {
  const receiver = await openReceiver(t, true);
  for (let count = 0; count <= large.chunks.length; count++) {
    const writer = await receiver.receive({ ...large, chunks: large.chunks.slice(0, count) });
    if (count === large.chunks.length) await writer.finish();
    if (count === large.chunks.length - 1) await assertRejects(t, writer.finish(), /truncated/);
    await writer.abort();
    t.strictSame(receiver.listStaged(), [], `after ${count} chunks`);
  }
});
