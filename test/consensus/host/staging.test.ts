import { readFile } from 'node:fs/promises';
import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { stagedReadBytes, stagedSyncBytes, stagedUnwrittenBytesMax } from '../../../src/consensus/host/limits.js';
import {
  openStagedSnapshot,
  StagedFileError,
  StagedFileWriter,
} from '../../../src/consensus/host/snapshots/staging.js';
import { NodeDisk } from '../../../src/consensus/log/node_disk.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

async function stage(disk: MemoryDisk, chunks: readonly Buffer[]): Promise<string> {
  const writer = await StagedFileWriter.create(disk, '/staging', 'a.staged');
  for (const chunk of chunks) await writer.write(chunk);
  return (await writer.finish()).path;
}

async function chunksOf(disk: MemoryDisk, path: string): Promise<string[]> {
  const staged = await openStagedSnapshot(disk, path);
  const chunks: string[] = [];
  for await (const chunk of staged.read()) chunks.push(chunk.toString());
  return chunks;
}

t.test('a finished staged file survives a power cut', async (t) => {
  const disk = new MemoryDisk();
  const path = await stage(disk, [Buffer.from('one'), Buffer.alloc(0), Buffer.from('three')]);
  disk.powerCut();
  t.strictSame(await chunksOf(disk, path), ['one', '', 'three']);
});

t.test('a borrowed chunk stays intact while the next block is read', async (t) => {
  const directory = testDirectory(t);
  const sizes = [0.3, 0.3, 0.6, 1.5, 0.9, 0.2, 0.9, 0.9].map((share) => Math.floor(share * stagedReadBytes));
  const chunks = sizes.map((size, i) => Buffer.alloc(size, i));
  const writer = await StagedFileWriter.create(new NodeDisk(), directory, 'a.staged');
  for (const chunk of chunks) await writer.write(chunk);
  const seen: Buffer[] = [];
  for await (const chunk of (await writer.finish()).read(true)) {
    // This read takes longer than the one that is ahead.
    await readFile(writer.path);
    seen.push(Buffer.from(chunk));
  }
  t.ok(Buffer.concat(seen).equals(Buffer.concat(chunks)));
});

t.test('a file that was not finished is not a snapshot, wherever the power was cut', async (t) => {
  for (let changes = 0; changes < 12; changes++) {
    const disk = new MemoryDisk({ prng: new Prng(changes + 1) });
    disk.crashAfter = changes;
    const done = await stage(disk, [Buffer.from('one'), Buffer.from('two')]).then(
      () => true,
      () => false,
    );
    disk.powerCut();
    if (done) {
      t.strictSame(await chunksOf(disk, '/staging/a.staged'), ['one', 'two']);
      continue;
    }
    const opened = await openStagedSnapshot(disk, '/staging/a.staged').catch((error: unknown) => error);
    // The file may be complete on disk even though finish() did not resolve.
    if (opened instanceof Error) t.ok(opened instanceof StagedFileError || /ENOENT/.test(opened.message));
    else t.strictSame(await chunksOf(disk, '/staging/a.staged'), ['one', 'two']);
  }
});

async function stageWithAttachment(disk: MemoryDisk, name: string): Promise<StagedFileWriter> {
  const writer = await StagedFileWriter.create(disk, '/staging', name);
  const attachment = await disk.open(`${writer.attach()}table`, { create: true });
  await attachment.close();
  await writer.write(Buffer.from('one'));
  await writer.finish(Buffer.from('the list'));
  return writer;
}

t.test('attachments survive a power cut with their list, in which no flipped byte goes unnoticed', async (t) => {
  const disk = new MemoryDisk();
  const { path } = await stageWithAttachment(disk, 'a.staged');
  disk.powerCut();
  t.strictSame((await disk.list('/staging')).sort(), ['a.staged', 'a.staged.table']);
  const { attachments } = await openStagedSnapshot(disk, path);
  t.strictSame(attachments, { pathPrefix: `${path}.`, list: Buffer.from('the list'), isReopened: true });
  const bytes = disk.contents(path);
  for (let at = 0; at < bytes.length; at++) {
    bytes[at] = (bytes[at] ?? 0) ^ 0x01;
    await assertRejects(t, chunksOf(disk, path), StagedFileError, `byte ${at}`);
    bytes[at] = (bytes[at] ?? 0) ^ 0x01;
  }
  t.strictSame(await chunksOf(disk, path), ['one']);
});

t.test('an abort removes the attachments of its own snapshot', async (t) => {
  const disk = new MemoryDisk();
  const writer = await stageWithAttachment(disk, 'a.staged');
  await stageWithAttachment(disk, 'a.staged2');
  await writer.abort();
  t.strictSame((await disk.list('/staging')).sort(), ['a.staged2', 'a.staged2.table']);
});

t.test('no flipped byte goes unnoticed', async (t) => {
  const disk = new MemoryDisk();
  const path = await stage(disk, [Buffer.from('one'), Buffer.from('two')]);
  const size = disk.contents(path).length;
  for (let at = 0; at < size; at++) {
    const bytes = disk.contents(path);
    bytes[at] = (bytes[at] ?? 0) ^ 0x10;
    await assertRejects(t, chunksOf(disk, path), StagedFileError, `byte ${at}`);
    bytes[at] = (bytes[at] ?? 0) ^ 0x10;
  }
  t.strictSame(await chunksOf(disk, path), ['one', 'two']);
});

t.test('a chunk above the size limit is rejected', async (t) => {
  const disk = new MemoryDisk();
  const writer = await StagedFileWriter.create(disk, '/staging', 'b.staged');
  await t.rejects(writer.write(Buffer.alloc(33 * 1024 * 1024)), /too large/);
  await writer.abort();
  t.notOk(disk.paths().includes('/staging/b.staged'));
});

/** Creates a staged file on a disk whose writes block until `resume` is called. */
async function stageSlowly(): Promise<{ disk: MemoryDisk; writer: StagedFileWriter; resume: (error?: Error) => void }> {
  const disk = new MemoryDisk();
  const writer = await StagedFileWriter.create(disk, '/staging', 'slow.staged');
  let resume: (error?: Error) => void = () => undefined;
  const gate = new Promise<void>((resolve, reject) => {
    resume = (error) => (error === undefined ? resolve() : reject(error));
  });
  disk.intercept = (operation) => (operation === 'write' ? gate : undefined);
  return { disk, writer, resume };
}

/** Whether the promise has settled once everything that is ready has run. */
async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  const pending = Symbol('pending');
  await new Promise((resolve) => setImmediate(resolve));
  const first = await Promise.race([promise.catch(() => undefined), Promise.resolve(pending)]);
  return first !== pending;
}

t.test('a staged file applies backpressure when too many bytes are waiting to be written', async (t) => {
  const { disk, writer, resume } = await stageSlowly();
  const chunk = Buffer.alloc(stagedUnwrittenBytesMax / 8, 1);
  for (let n = 0; n < 7; n++) await writer.write(chunk);
  const past = writer.write(chunk);
  t.notOk(await isSettled(past), 'with its head, the eighth chunk is past the limit');
  resume();
  await past;
  const { path } = await writer.finish();
  t.strictSame(
    (await chunksOf(disk, path)).map(({ length }) => length),
    Array.from({ length: 8 }, () => chunk.length),
    'nothing was lost by waiting',
  );
});

t.test('a disk error is reported to a sender that is waiting', async (t) => {
  const { disk, writer, resume } = await stageSlowly();
  const past = writer.write(Buffer.alloc(stagedUnwrittenBytesMax + 1));
  t.notOk(await isSettled(past));
  resume(new Error('EIO'));
  await t.rejects(past, /EIO/);
  await t.rejects(writer.write(Buffer.from('more')), /EIO/, 'later writers get the error too');
  await t.rejects(writer.finish(), /EIO/);
  disk.intercept = null;
  await writer.abort();
  t.strictSame(disk.paths(), []);
});

t.test('aborting a finished file does not close it a second time', async (t) => {
  const disk = new MemoryDisk();
  const writer = await StagedFileWriter.create(disk, '/staging', 'd.staged');
  let closes = 0;
  disk.intercept = (operation) => {
    if (operation === 'close') closes++;
  };
  await writer.finish();
  // The receiver may reject a snapshot this late, when the descriptor may already be reused.
  await writer.abort();
  t.equal(closes, 1);
  t.strictSame(disk.paths(), []);
});

t.test('a staged file whose last sync failed is closed once, and removed', async (t) => {
  const disk = new MemoryDisk();
  const writer = await StagedFileWriter.create(disk, '/staging', 'e.staged');
  let closes = 0;
  disk.intercept = (operation) => {
    if (operation === 'close') closes++;
    return operation === 'syncDirectory' ? Promise.reject(new Error('EIO')) : undefined;
  };
  await t.rejects(writer.finish(), /EIO/);
  disk.intercept = (operation) => {
    if (operation === 'close') closes++;
  };
  await writer.abort();
  t.equal(closes, 1);
  t.strictSame(disk.paths(), []);
});

/** A disk on which the first sync of a file fails some time after it began, and later syncs succeed. */
class FailingOnceDisk extends MemoryDisk {
  override async open(...args: Parameters<MemoryDisk['open']>): ReturnType<MemoryDisk['open']> {
    const file = await super.open(...args);
    let syncs = 0;
    const datasync = async (): Promise<void> => {
      if (syncs++ > 0) return;
      await new Promise((resolve) => setImmediate(resolve));
      throw new Error('EIO');
    };
    return { ...file, datasync };
  }
}

t.test('a failed background sync fails the staged file, even if a later sync would succeed', async (t) => {
  const writer = await StagedFileWriter.create(new FailingOnceDisk(), '/staging', 'large.staged');
  await writer.write(Buffer.alloc(stagedSyncBytes));
  await t.rejects(writer.finish(), /EIO/);
  await writer.abort();
});
