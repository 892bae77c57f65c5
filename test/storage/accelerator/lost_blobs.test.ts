import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { keyAfter } from '../../../src/model/encoded_key.js';
import { copyReadableRows } from '../../../src/storage/rocksdb/readable_rows.js';
import { isLost } from '../../../src/storage/rocksdb/rebuild.js';
import { createRandom } from '../../support/random.js';
import { testDirectory } from '../../support/test_directory.js';
import { loadTestedBinding } from '../tested_binding.js';
import { skip } from './availability.js';

void t.test('the rows of a missing blob file are lost without a search for each', { skip }, async (t) => {
  const random = createRandom();
  const { binding } = await loadTestedBinding();
  const [path, copyPath] = [join(testDirectory(t), 'from'), join(testDirectory(t), 'to')];
  const listBlobFiles = (): string[] => readdirSync(path).filter((name) => name.endsWith('.blob'));
  const lostShare = random.int(1, 9) / 10;
  const rows = Array.from({ length: 400 }, (_, at) => ({
    key: Buffer.from(`k${'p'.repeat(random.int(0, 40))}${at}`),
    value: Buffer.alloc(random.chance(lostShare) ? 4_096 : 10, at),
  }));
  const written = await binding.open({ path, accelerator: true });
  const accelerator = must(written.accelerator, 'the accelerator');
  accelerator.useBlobFiles(2_048, false);
  const batch = written.newBatch();
  for (const { key, value } of rows) batch.put(key, value);
  batch.write(true);
  accelerator.startFlush();
  while (written.compactionState().level0Files === 0) await sleep(10);
  await written.close();
  for (const name of listBlobFiles()) rmSync(join(path, name));

  const from = await binding.open({ path, accelerator: true });
  const to = await binding.open({ path: copyPath });
  const cursors = t.capture(from, 'openCursor', from.openCursor.bind(from));
  const parts = copyReadableRows(from, to);
  const lost = { ...must(parts[0], 'a lost range'), parts };
  const copied = to.getMany(rows.map(({ key }) => key));
  const lostRows = rows.filter(({ value }) => value.length > 10);
  t.strictSame(
    rows.filter(({ value }, at) => copied[at]?.equals(value) !== true),
    lostRows,
  );
  t.strictSame(
    rows.filter(({ key }) => isLost({ start: key, end: keyAfter(key) }, lost)),
    lostRows,
  );
  // A lost first or last row also makes the copy try each kind of row once, however few rows are lost.
  const ranges = cursors().map(({ args: [range] }) => range);
  const kinds = ranges.filter(({ start, end }) => start.length === 1 && end.length === 1);
  t.equal(new Set(kinds.map(({ start }) => start[0])).size, kinds.length, 'no kind of row is tried twice');
  const cursorsPerRow = (ranges.length - kinds.length) / lostRows.length;
  t.ok(cursorsPerRow < 10, `each lost row took ${cursorsPerRow.toFixed(1)} cursors`);
  for (const db of [from, to]) await db.close();
});
