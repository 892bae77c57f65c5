import { execFileSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import t from 'tap';
import { type Engine, EngineError } from '../../src/storage/engine.js';
import { messageBytesMax } from '../../src/storage/limits.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { testedBinding } from './tested_binding.js';
import { furtherTest, variants } from '../support/rounds.js';

const codeOf = (error: unknown): string => (error instanceof EngineError ? error.code : String(error));

async function withEngine(
  limits: { writeBacklogBytesMax?: number; readBacklogMax?: number },
  body: (engine: Engine, fatals: Error[], path: string) => Promise<void>,
): Promise<void> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  const fatals: Error[] = [];
  const engine = await openRocksdbEngine({
    binding: testedBinding,
    path,
    ...limits,
    onFatal: (error) => fatals.push(error),
  });
  try {
    await body(engine, fatals, path);
  } finally {
    await engine.close();
    rmSync(path, { recursive: true });
  }
}

function put(engine: Engine, key: string, bytes: number): Promise<void> {
  const batch = engine.newBatch();
  batch.put(Buffer.from(key), Buffer.alloc(bytes, 1));
  return engine.write(batch);
}

void t.test('above the write backlog limit, the engine fails permanently', async (t) => {
  await withEngine({ writeBacklogBytesMax: 10_000 }, async (engine, fatals) => {
    const fits = [put(engine, 'a', 4_000), put(engine, 'b', 4_000)];
    const error: unknown = await put(engine, 'c', 4_000).catch((reason: unknown) => reason);
    t.equal(codeOf(error), 'stalled');
    await Promise.all(fits);
    t.strictSame(fatals.map(codeOf), ['stalled']);
    t.equal(await put(engine, 'd', 1).catch(codeOf), 'stalled');
    t.equal(await engine.getMany([]).catch(codeOf), 'stalled');
    t.equal(fatals.length, 1);
  });
});

void t.test('pending calls are rejected if the storage thread dies after the engine has failed', async (t) => {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- capture() calls it as a method
  const posted = t.capture(Worker.prototype, 'postMessage', Worker.prototype.postMessage);
  await withEngine({ writeBacklogBytesMax: 10_000 }, async (engine, fatals) => {
    await put(engine, 'a', 1);
    const worker = posted()[0]?.receiver as Worker;
    const asked = [put(engine, 'b', 4_000), put(engine, 'c', 8_000)].map((write) => write.catch(codeOf));
    await worker.terminate();
    t.strictSame(await Promise.all(asked), ['died', 'stalled']);
    t.strictSame(fatals.map(codeOf), ['stalled']);
  });
});

void t.test('above the read backlog limit, a read fails as busy and later reads succeed', async (t) => {
  await withEngine({ readBacklogMax: 3 }, async (engine, fatals) => {
    await put(engine, 'a', 1);
    const key = [Buffer.from('a')];
    const served = [engine.getMany(key), engine.getMany(key), engine.getMany(key)];
    t.equal(await engine.getMany(key).catch(codeOf), 'busy');
    t.equal((await Promise.all(served)).length, 3);
    t.equal((await engine.getMany(key))[0]?.length, 1);
    t.strictSame(fatals, []);
  });
});

void t.test('requests that exceed one message are sent in order in later messages', async (t) => {
  await withEngine({}, async (engine) => {
    const writes: Promise<void>[] = [];
    const reads: Promise<(Buffer | null)[]>[] = [];
    const parts = 12;
    for (let i = 0; i < parts; i++) {
      writes.push(put(engine, `k${String(i)}`, messageBytesMax / 3 + i));
      reads.push(engine.getMany([Buffer.from(`k${String(i)}`), Buffer.from(`k${String(i + 1)}`)]));
    }
    await Promise.all(writes);
    const lengths = (await Promise.all(reads)).map((values) => values.map((value) => value?.length ?? null));
    t.strictSame(
      lengths,
      Array.from({ length: parts }, (_, i) => [Math.floor(messageBytesMax / 3 + i), null]),
    );
  });
});

furtherTest(t, 'a scan over many tombstones yields to other requests and finds the live rows', async (t) => {
  await withEngine({}, async (engine) => {
    const count = 200_000;
    const key = (i: number): Buffer => Buffer.from(`job${String(i).padStart(6, '0')}`);
    for (let from = 0; from < count; from += 10_000) {
      const batch = engine.newBatch();
      for (let i = from; i < from + 10_000; i++) batch.delete(key(i));
      await engine.write(batch);
    }
    await put(engine, 'jobs', 1);
    const settled: string[] = [];
    const options = { start: key(0), end: Buffer.from('k'), limit: 1, maxBytes: 1_000 };
    const scan = async (reverse: boolean): Promise<void> => {
      const { rows } = await engine.scan({ ...options, reverse });
      settled.push(rows.map((row) => row.key.toString()).join());
    };
    const scans = [scan(false), scan(false)];
    await engine.getMany([Buffer.from('jobs')]).then(() => settled.push('read'));
    await Promise.all(scans);
    t.strictSame(settled, ['read', 'jobs', 'jobs']);
    await scan(true);
    t.equal(settled.at(-1), 'jobs');
  });
});

for (const reverse of variants([false, true])) {
  void t.test(`a slow scan sees all of a later batch or nothing of it, reverse: ${String(reverse)}`, async (t) => {
    await withEngine({}, async (engine) => {
      const count = 200_000;
      const key = (i: number): Buffer => Buffer.from(`job${String(i).padStart(6, '0')}`);
      for (let from = 0; from < count; from += 10_000) {
        const batch = engine.newBatch();
        for (let i = from; i < from + 10_000; i++) batch.delete(key(i));
        await engine.write(batch);
      }
      const page = engine.scan({
        start: key(0),
        end: key(count),
        limit: 10,
        maxBytes: 1_000,
        valueBytesMax: 0,
        reverse,
      });
      const batch = engine.newBatch();
      for (const i of [1, count - 2]) batch.put(key(i), Buffer.from('v'));
      const written = engine.write(batch);
      const first = (await page).rows[0]?.key.toString();
      t.equal(first, key(reverse ? count - 2 : 1).toString());
      await written;
    });
  });
}

void t.test('the first calls of a turn share one message, and its later calls share another', async (t) => {
  await withEngine({}, async (engine) => {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- capture() calls it as a method
    const posted = t.capture(Worker.prototype, 'postMessage', Worker.prototype.postMessage);
    const answers: Promise<unknown>[] = [];
    const ask = (): void => {
      for (let i = 0; i < 100; i++) answers.push(put(engine, 'a', 10), engine.getMany([Buffer.from('a')]));
    };
    ask();
    t.equal(posted().length, 0, 'nothing leaves before the calling code is through');
    await Promise.resolve();
    t.equal(posted().length, 1);
    for (let i = 0; i < 5; i++) {
      ask();
      await Promise.resolve();
    }
    t.equal(posted().length, 0, 'the rest waits for the end of the turn');
    await Promise.all(answers);
    t.equal(posted().length, 1);
    t.equal(answers.length, 1_200);
  });
});

void t.test('reads and writes continue while a sync hangs, and its failure is fatal', async (t) => {
  await withEngine({}, async (engine, fatals, path) => {
    // A FIFO among the WAL files blocks the sync until it is opened for writing, and cannot be synced then.
    const fifo = join(path, '999999.log');
    execFileSync('mkfifo', [fifo]);
    const sync = engine.sync().then(() => 'synced', codeOf);
    for (const key of ['a', 'b', 'c']) {
      await put(engine, key, 1);
      t.strictSame(await engine.getMany([Buffer.from(key)]), [Buffer.from([1])]);
    }
    t.equal(await Promise.race([sync, Promise.resolve('pending')]), 'pending');
    const writer = openSync(fifo, 'r+');
    t.equal(await sync, 'io');
    closeSync(writer);
    t.strictSame(fatals.map(codeOf), ['io']);
  });
});
