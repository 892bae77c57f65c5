import { EventEmitter } from 'node:events';
import type { Worker } from 'node:worker_threads';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { EmptySpans } from '../../src/storage/empty_spans.js';
import type { RangeScan } from '../../src/storage/engine.js';
import { SortedMap } from '../../src/storage/memory/memory_engine.js';
import { deleteRangeOp, putOp } from '../../src/storage/op_batch.js';
import { LiveScans } from '../../src/storage/rocksdb/live_scans.js';
import { PointReads } from '../../src/storage/rocksdb/point_reads.js';
import { ReadLatency } from '../../src/storage/rocksdb/read_latency.js';
import { runJob } from '../../src/storage/rocksdb/reader_jobs.js';
import { ReaderPool, type TaskSource } from '../../src/storage/rocksdb/reader_pool.js';
import { type CursorOptions, DatabaseError, type RowCursor } from '../../src/storage/rocksdb/rocksdb_binding.js';
import { type ReplyBody, unpackBuffers } from '../../src/storage/rocksdb/rocksdb_protocol.js';
import { createClock } from '../../src/storage/rocksdb/storage_clock.js';
import { all, bytes } from './contract_support.js';

/** A database with a slow disk, whose reader threads run when the test says so. */
class Bench {
  readonly spans = new EmptySpans();
  readonly #rows = new SortedMap();
  readonly #sources: { kind: string; source: TaskSource }[] = [];
  readonly #pool = {
    prepare: () => true,
    add: (kind: string, source: TaskSource) => void this.#sources.push({ kind, source }),
  };
  readonly #clock = createClock('stepped');
  readonly #gets = new PointReads(this, this.#pool, 0, this.#clock);
  readonly #scans = new LiveScans(this, this.spans, this.#pool, 0, this.#clock);

  constructor(keys: string) {
    for (const key of keys) this.put(key, 'old');
  }

  get isWaiting(): boolean {
    return this.#gets.isWaiting || this.#scans.isWaiting;
  }

  hidesRows(): boolean {
    return false;
  }

  getMany(keys: readonly Uint8Array[]): (Buffer | undefined)[] {
    if (keys.some((key) => bytes('corrupt').equals(key))) throw new DatabaseError('corruption', 'a bad block');
    return keys.map((key) => this.#rows.get(Buffer.from(key)) ?? undefined);
  }

  openCursor({ start, end, reverse }: CursorOptions): RowCursor {
    const rows = this.#rows.page(all({ start, end, reverse })).rows.flatMap(({ key, value }) => [key, value]);
    return {
      read: (count) => ({ rows: rows.splice(0, 2 * count), finished: rows.length === 0 }),
      close: () => undefined,
    };
  }

  put(key: string, value: string): void {
    this.#gets.beforeWrite(putOp, bytes(key), bytes(value));
    this.#scans.beforeWrite(putOp, bytes(key), bytes(value), true);
    this.spans.notePut(bytes(key));
    this.#rows.put(bytes(key), bytes(value));
  }

  deleteRange(start: string, end: string): void {
    this.#gets.beforeWrite(deleteRangeOp, bytes(start), bytes(end));
    this.#scans.beforeWrite(deleteRangeOp, bytes(start), bytes(end), false);
    this.#rows.deleteRange(bytes(start), bytes(end));
  }

  get(keys: readonly string[], bytesMax = 1_000): Promise<string> {
    return new Promise((resolve) => {
      this.#gets.read([
        {
          keys: keys.map(bytes),
          bytesMax,
          done: (found) => resolve(found instanceof Error ? found.message : found.join()),
        },
      ]);
    });
  }

  /** Returns the keys of the page, followed by `…` if more may follow and by `!` if it is late. */
  scan(options: Partial<RangeScan> = {}): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#scans.scan({
        options: all(options),
        format: { kind: 'rows' },
        done: (result) => {
          if (result instanceof Error) {
            reject(result);
            return;
          }
          const { packed, more, isLate } = result.reply as ReplyBody<'scan'>;
          const keys = unpackBuffers(packed).filter((_, at) => at % 2 === 0);
          resolve(`${keys.join('')}${more ? '…' : ''}${isLate ? '!' : ''}`);
        },
      });
    });
  }

  /** Starts all tasks. Calling the result makes them read, and calling that result delivers what they read. */
  startReaders(): () => () => void {
    const tasks = this.#sources.splice(0).flatMap(({ kind, source }) => {
      const taken = [must(source(), 'a task')];
      for (let task = kind === 'get' ? source() : null; task !== null; task = source()) taken.push(task);
      return taken;
    });
    return () => {
      const results = tasks.map(({ job }) => {
        try {
          return runJob(this, job, this.#clock);
        } catch (error) {
          if (error instanceof DatabaseError) return error;
          throw error;
        }
      });
      return () => tasks.forEach(({ done }, at) => done(must(results[at], 'a result')));
    };
  }
}

t.test('a get returns the values as of its request, although its readers see later writes', async (t) => {
  const db = new Bench('abcde');
  const first = db.get(['a', 'b', 'c', 'd', 'e', 'x']);
  const read = db.startReaders();
  db.put('b', 'new');
  db.put('x', 'new');
  db.deleteRange('d', 'e');
  const second = db.get(['a', 'b', 'c', 'd', 'x']);
  const readAgain = db.startReaders();
  db.put('b', 'newer');
  readAgain()();
  read()();
  t.strictSame([await first, await second], ['old,old,old,old,old,', 'old,new,old,,new']);
  t.equal(db.isWaiting, false);
});

t.test('a get that is too large ends early, and one that is corrupt fails alone', async (t) => {
  const db = new Bench('abc');
  const results = [db.get(['a', 'b', 'c'], 5), db.get(['a', 'corrupt']), db.get(['b', 'c'])];
  db.startReaders()()();
  t.strictSame(await Promise.all(results), ['old,old', 'a bad block', 'old,old']);
  t.equal(db.isWaiting, false);
});

t.test('a scan is late only if a later write falls into its page', async (t) => {
  const db = new Bench('acegi');
  const pages = [db.scan({ limit: 2 }), db.scan({ limit: 3 }), db.scan({ limit: 3, reverse: true }), db.scan()];
  pages.push(db.scan({ limit: 4, reverse: true }), db.scan({ start: bytes('e') }), db.scan({ inOrder: true }));
  const read = db.startReaders();
  db.put('d', 'new');
  read()();
  t.strictSame(await Promise.all(pages), ['ac…', 'acd…!', 'ige…', 'acdegi!', 'iged…!', 'egi', 'acegi']);
  t.equal(db.isWaiting, false);
});

t.test('a page from the middle of a batch with a range delete is read again', async (t) => {
  const db = new Bench('abc');
  const page = db.scan();
  const read = db.startReaders();
  db.deleteRange('a', 'c');
  const deliver = read();
  db.put('a', 'new');
  deliver();
  t.equal(await page, 'ac!');
});

for (const reverse of [false, true]) {
  t.test(`a page is read again if a span that it skipped gets a row, reverse: ${String(reverse)}`, async (t) => {
    const db = new Bench('m');
    db.spans.noteRange(bytes('a'), bytes('f'));
    db.spans.noteRange(bytes('t'), bytes('z'));
    const page = db.scan({ start: bytes('a'), end: bytes('z'), reverse });
    const read = db.startReaders();
    for (const key of 'bnu') db.put(key, 'new');
    read()();
    t.equal(await page, reverse ? 'unmb!' : 'bmnu!');
  });
}

t.test('a reader stops before known tombstones, and a scan without a row before them goes on', async (t) => {
  const db = new Bench('az');
  db.spans.noteRange(bytes('f'), bytes('t'));
  const pages = [db.scan(), db.scan({ start: bytes('b') })];
  db.startReaders()()();
  t.strictSame(await Promise.all(pages), ['a…', 'z']);
});

t.test('a disk counts as slow after several slow reads, not after one pause, and recovers', (t) => {
  const latency = new ReadLatency(0.2);
  latency.record(500, 1);
  t.equal(latency.isSlow, false);
  for (let i = 0; i < 5; i++) latency.record(1, 1);
  t.equal(latency.isSlow, true);
  for (let i = 0; i < 10; i++) latency.record(0.02, 1);
  t.equal(latency.isSlow, false);
  t.end();
});

t.test('slow gets wait for the first reader, and are served if it cannot start', async (t) => {
  const db = new Bench('ab');
  const thread = new EventEmitter();
  const clock = createClock('stepped');
  const pool = new ReaderPool(
    { binding: 'nxtedition', handle: 0n, clock: 'stepped' },
    db,
    clock,
    () => thread as unknown as Worker,
  );
  const gets = new PointReads(db, pool, 0, clock);
  const read = (): Promise<string> =>
    new Promise((resolve) =>
      gets.read([{ keys: ['a', 'b', 'c'].map(bytes), bytesMax: 100, done: (found) => resolve(String(found)) }]),
    );
  const first = read();
  t.ok(gets.isWaiting, 'the storage thread does not read them all itself');
  thread.emit('error', Object.assign(new Error('no threads'), { code: 'ERR_WORKER_INIT_FAILED' }));
  t.equal(await first, 'old,old,');
  t.equal(pool.prepare(), false);
  t.equal(await read(), 'old,old,');
});

t.test('a pool starts no more threads than its store has memory for', async (t) => {
  let started = 0;
  const startThread = (): Worker => {
    const thread = new EventEmitter();
    started++;
    queueMicrotask(() => thread.emit('message', {}));
    return thread as unknown as Worker;
  };
  const settings = { binding: 'nxtedition', handle: 0n, clock: 'stepped', threadsMax: 3 } as const;
  const pool = new ReaderPool(settings, new Bench('ab'), createClock('stepped'), startThread);
  for (let attempt = 0; attempt < 5; attempt++) await pool.start();
  t.strictSame([started, pool.size], [3, 3]);
});
