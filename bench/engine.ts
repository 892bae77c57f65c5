import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../src/base/assert.js';
import { Prng } from '../src/base/prng.js';
import { CachedEngine } from '../src/storage/cached_engine.js';
import type { Engine } from '../src/storage/engine.js';
import { cacheBytesDefault } from '../src/storage/limits.js';
import type { Database } from '../src/storage/rocksdb/rocksdb_binding.js';
import { loadBinding } from '../src/storage/rocksdb/load_binding.js';
import { openRocksdbEngine } from '../src/storage/rocksdb/rocksdb_engine.js';
import { repeat } from './support/drive.js';
import { loopCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = { runs: { kind: 'integer', about: 'runs', default: 7, min: 1, max: 1_000 } } as const;

const batchPuts = 256;
const valueBytes = 256;
const keys = 200_000;
const getKeys = 100;
const cachedKeys = 50_000;
const puts = batchPuts * 800;
const gets = getKeys * 1_000;
const syncedBatches = 200;

/**
 * Measures the engine with a store's access pattern: unsynced batches of 256 puts of 256 bytes, two in
 * flight; multi-gets of 100 keys, with one and with eight in flight; and the same batches with a sync after
 * each. "loop" is the CPU time of the event loop thread. As a baseline, every run sends the same batches and
 * multi-gets directly to the RocksDB binding, using calls that block the calling thread.
 */
export const run = workload('engine', specs, async ({ runs }, report) => {
  const path = mkdtempSync(join(tmpdir(), 'engine-'));
  const onFatal = (error: Error): never => {
    throw error;
  };
  const engine = await openRocksdbEngine({ path: join(path, 'store'), onFatal });
  const raw = await openRaw(join(path, 'raw'));
  const prng = new Prng(1);
  // The first run warms up and populates the database.
  for (let run = 0; run <= runs; run++) {
    const figures = {
      ...(await benchPuts(engine, prng)),
      ...(await benchGets(engine, prng, 1)),
      ...(await benchGets(engine, prng, 8)),
      ...(await benchCachedGets(engine, prng)),
      ...(await benchSingleGet(engine)),
    };
    const alone = benchRaw(raw, prng);
    if (run === 0) continue;
    report.add('engine', figures);
    report.add('RocksDB alone', alone);
  }
  for (const figure of ['puts/s', 'puts/s, each batch synced', 'gets/s'] as const) {
    report.note(
      `${figure}, relative to RocksDB alone: ${report.ratio('engine', 'RocksDB alone', figure).median.toFixed(2)}`,
    );
  }
  await engine.close();
  await raw.close();
});

/** Runs `work` and returns the elapsed seconds and the event loop's CPU time in microseconds. */
async function timed(work: () => Promise<void>): Promise<{ seconds: number; loopUs: number }> {
  const startLoopMs = loopCpuMs();
  const startMs = performance.now();
  await work();
  return { seconds: (performance.now() - startMs) / 1e3, loopUs: (loopCpuMs() - startLoopMs) * 1e3 };
}

const allKeys = Array.from({ length: keys }, (_, i) =>
  Buffer.from(`d\0\0\0\x01${String(i * 7919).padStart(24, '0')}`, 'latin1'),
);

function randomKey(prng: Prng): Buffer {
  return must(allKeys[prng.int(0, keys - 1)], 'a key');
}

async function benchPuts(engine: Engine, prng: Prng): Promise<Figures> {
  const value = Buffer.alloc(valueBytes, prng.int(0, 255));
  const write = (): Promise<void> => {
    const batch = engine.newBatch();
    for (let i = 0; i < batchPuts; i++) batch.put(randomKey(prng), value);
    return engine.write(batch);
  };
  const plain = await timed(() => repeat(puts / batchPuts, 2, write));
  const synced = await timed(() =>
    repeat(syncedBatches, 2, () => {
      void write();
      return engine.sync();
    }),
  );
  return {
    'puts/s': puts / plain.seconds,
    'loop us/put': plain.loopUs / puts,
    'puts/s, each batch synced': (syncedBatches * batchPuts) / synced.seconds,
  };
}

async function benchGets(engine: Engine, prng: Prng, width: number): Promise<Figures> {
  const get = (): Promise<unknown> => engine.getMany(Array.from({ length: getKeys }, () => randomKey(prng)));
  const { seconds, loopUs } = await timed(() => repeat(gets / getKeys, width, get));
  const suffix = width === 1 ? ', one call in flight' : '';
  return { [`gets/s${suffix}`]: gets / seconds, [`loop us/get${suffix}`]: loopUs / gets };
}

/** Measures gets that hit the value cache, one key at a time as a store issues them. */
async function benchCachedGets(engine: Engine, prng: Prng): Promise<Figures> {
  const cached = new CachedEngine(engine, cacheBytesDefault);
  const wanted = Array.from({ length: cachedKeys }, () => randomKey(prng));
  for (let at = 0; at < wanted.length; at += getKeys) await cached.getMany(wanted.slice(at, at + getKeys));
  let found = 0;
  const { loopUs } = await timed(() => {
    for (let n = 0; n < gets; n++) {
      if (cached.getNow([must(wanted[n % cachedKeys], 'a key')]) !== null) found++;
    }
    return Promise.resolve();
  });
  return { 'cache hits %': (100 * found) / gets, 'loop us/cached get': loopUs / gets };
}

async function benchSingleGet(engine: Engine): Promise<Figures> {
  const times: number[] = [];
  for (let i = 0; i < 1_000; i++) {
    const startMs = performance.now();
    await engine.getMany([must(allKeys[i], 'a key')]);
    times.push((performance.now() - startMs) * 1e3);
  }
  times.sort((a, b) => a - b);
  return { 'single get, p50 us': times[500] ?? NaN, 'single get, p99 us': times[990] ?? NaN };
}

async function openRaw(path: string): Promise<Database> {
  const { binding } = await loadBinding();
  const bytes = 256 * 1024 * 1024;
  return binding.open({
    path,
    cacheBytes: bytes,
    writeBufferBytes: bytes,
    compression: false,
    backgroundJobs: 2,
  });
}

function benchRaw(db: Database, prng: Prng): Figures {
  const value = Buffer.alloc(valueBytes, prng.int(0, 255));
  const batch = db.newBatch();
  const write = (batches: number, sync: boolean): number => {
    const startMs = performance.now();
    for (let n = 0; n < batches; n++) {
      for (let i = 0; i < batchPuts; i++) batch.put(randomKey(prng), value);
      batch.write(sync);
    }
    return (batches * batchPuts) / ((performance.now() - startMs) / 1e3);
  };
  const rates = { 'puts/s': write(puts / batchPuts, false), 'puts/s, each batch synced': write(syncedBatches, true) };
  const startMs = performance.now();
  for (let n = 0; n < gets / getKeys; n++) {
    db.getMany(Array.from({ length: getKeys }, () => randomKey(prng)));
  }
  return { ...rates, 'gets/s': gets / ((performance.now() - startMs) / 1e3) };
}
