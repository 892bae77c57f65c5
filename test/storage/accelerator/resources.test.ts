import { randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { pooledEngineCallsMax, tableDictionaryBufferBytes } from '../../../src/storage/limits.js';
import { inSharedPool } from '../../../src/storage/pool_share.js';
import { loadBinding } from '../../../src/storage/rocksdb/load_binding.js';
import { testDirectory } from '../../support/test_directory.js';
import { packedRow, sortedTarget } from '../sorted_rows.js';
import { skip } from './availability.js';

async function open(t: Test) {
  const path = testDirectory(t);
  const { binding } = await loadBinding(['nxtedition']);
  const db = await binding.open({ path, accelerator: true, compression: true });
  t.teardown(() => db.close());
  const accelerator = must(db.accelerator, 'the accelerator');
  const tablePath = join(path, 'table.incoming');
  return { db, accelerator, tablePath, table: accelerator.openTable(tablePath) };
}

void t.test('a compressed table file goes to the disk before it is finished', { skip }, async (t) => {
  const { table, tablePath } = await open(t);
  const [valueBytes, bytes] = [32 * 1024, 3 * tableDictionaryBufferBytes];
  const row = (at: number): Buffer => packedRow(sortedTarget.tag, String(1_000 + at), randomBytes(valueBytes));
  await table.append(
    sortedTarget.prefix,
    Array.from({ length: bytes / valueBytes }, (_, at) => row(at)),
  );
  t.ok(statSync(tablePath).size > bytes - tableDictionaryBufferBytes);
  table.close();
});

void t.test('view reads of both kinds and ingestion wait for the same threads', { skip }, async (t) => {
  const { db, accelerator, table } = await open(t);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const slowCalls = Array.from({ length: pooledEngineCallsMax }, () => inSharedPool(() => released));
  const [view, packingView] = [db.openView(1_024), accelerator.openView()];
  const calls = [
    view.read(1),
    packingView.pack({ ...sortedTarget, limit: 1, maxBytes: 1_024, skip: 0 }),
    table.append(sortedTarget.prefix, [packedRow(sortedTarget.tag, 'key', 'value')]),
  ];
  await setImmediate();
  t.equal(inSharedPool.pendingCount, calls.length);
  release();
  await Promise.all([...slowCalls, ...calls]);
  for (const resource of [view, packingView, table]) resource.close();
});
