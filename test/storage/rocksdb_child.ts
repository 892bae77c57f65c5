import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { EngineError } from '../../src/storage/engine.js';
import { loadTestedBinding } from './tested_binding.js';

/**
 * A child process for tests that kill it or make its disk fail. It prints one JSON value per line.
 *
 *   write PATH   writes numbered batches and prints those that are synced, until it is killed
 *   fail PATH    writes until the disk fails, then prints the results of later calls
 *                (after the first failure, it deletes a file named ballast next to PATH)
 *   open PATH    prints why it cannot open the engine
 */
const [mode = '', path = ''] = process.argv.slice(2);

function say(value: unknown): void {
  process.stdout.write(`${JSON.stringify(value)}\n`);
}

const codeOf = (error: unknown): string => (error instanceof EngineError ? error.code : String(error));

async function code(promise: Promise<unknown>): Promise<string> {
  return promise.then(() => 'ok', codeOf);
}

// Servers load the binding in the main thread too, so its process-wide state outlives the storage thread.
const { name: binding } = await loadTestedBinding();
let fatals = 0;
let cause = '';
const engine = await openRocksdbEngine({
  binding,
  path,
  cacheBytes: 1 << 20,
  onFatal: ({ message }) => {
    fatals++;
    cause = message;
  },
}).catch((error: unknown) => {
  say(codeOf(error));
  process.exit(0);
});

/** Creates batch n, which sets `first` and `last` to n. Every fifth batch also replaces a large range. */
function numbered(n: number) {
  const batch = engine.newBatch();
  const value = Buffer.from(String(n));
  batch.put(Buffer.from('first'), value);
  if (n % 5 === 0) {
    batch.deleteRange(Buffer.from('row'), Buffer.from('rox'));
    for (let i = 0; i < 1_500; i++) batch.put(Buffer.from(`row${String(i)}`), value);
  }
  batch.put(Buffer.from('last'), value);
  return batch;
}

if (mode === 'write') {
  for (let n = 1; ; n++) {
    const written = engine.write(numbered(n));
    if (n % 3 === 0) {
      await engine.sync();
      say(n);
    }
    await written;
  }
}

if (mode === 'fail') {
  let acknowledged = 0;
  let failure = '';
  const value = Buffer.alloc(32 * 1024, 1);
  for (let n = 0; failure === ''; n++) {
    const batch = engine.newBatch();
    batch.put(Buffer.from(`n${String(n).padStart(6, '0')}`), value);
    batch.put(Buffer.from('count'), Buffer.from(String(n + 1)));
    const written = engine.write(batch);
    // The read is queued after the write, so it fails if the write does.
    const read = code(engine.getMany([Buffer.from('count')]));
    const result = await code(written);
    if (result === 'ok') acknowledged = n + 1;
    else failure = `${result}, read behind it: ${await read}`;
  }
  rmSync(join(path, '..', 'ballast'), { force: true });
  const later = [
    await code(engine.write(engine.newBatch())),
    await code(engine.sync()),
    await code(engine.getMany([Buffer.from('count')])),
    await code(engine.openView()),
  ];
  say({ acknowledged, failure, later, fatals, cause });
  await engine.close();
}
