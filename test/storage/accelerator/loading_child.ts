import { EngineError } from '../../../src/storage/engine.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { bytes, get, put } from '../contract_support.js';
import { ingestedRows, loadSorted, sortedRows, sortedTarget } from '../sorted_rows.js';
import { loadTestedBinding } from '../tested_binding.js';

/**
 * Replaces a range again and again, with the steps of a snapshot's installation, until it is killed or a
 * write fails. Arguments: PATH ACCELERATOR ROWS. It prints each version that it has synced, and a failure.
 *
 * With a fourth argument it exits by itself, during a load and with an open view.
 */
const [path = '', accelerator, rows, exits] = process.argv.slice(2);
const { name: binding } = await loadTestedBinding();
const engine = await openRocksdbEngine({
  binding,
  path,
  accelerator: accelerator === 'true',
  onFatal: () => undefined,
});

async function install(version: number): Promise<void> {
  const batch = engine.newBatch();
  batch.deleteRange(sortedTarget.start, sortedTarget.end);
  batch.put(bytes('state'), bytes(`${version} installing`));
  await engine.write(batch);
  await engine.sync();
  const loaded = loadSorted(engine, sortedRows(ingestedRows(Number(rows)), version));
  if (exits !== undefined) await Promise.race([engine.sync().then(() => engine.openView()), loaded]).then(exit);
  await loaded;
  await engine.sync();
  await put(engine, { state: `${version} normal` });
  await engine.sync();
}

const exit = (): never => process.exit(0);

try {
  const [state] = await get(engine, 'state');
  for (let version = parseInt(state ?? '0') + 1; ; version++) {
    await install(version);
    console.log(version);
  }
} catch (error) {
  if (!(error instanceof EngineError)) throw error;
  console.log(JSON.stringify({ code: error.code, fatal: error.fatal }));
  await engine.close();
}
