import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { testDirectory } from '../../support/test_directory.js';
import { loadTestedBinding } from '../tested_binding.js';
import { skip } from './availability.js';

void t.test(
  'a flush takes one step and no filler, and adds a file even if nothing was written',
  { skip },
  async (t) => {
    const path = testDirectory(t);
    const db = await (await loadTestedBinding()).binding.open({ path, accelerator: true });
    t.teardown(() => db.close());
    for (const level0Files of [1, 2]) {
      t.equal(db.prepareFlush()(), false);
      while (db.compactionState().isBusy) await sleep(5);
      t.strictSame(db.compactionState(), { isBusy: false, bufferedDeletes: 0, debtBytes: 0, level0Files });
    }
    const tables = readdirSync(path).filter((name) => name.endsWith('.sst'));
    t.ok(tables.every((name) => statSync(join(path, name)).size < 4_096));
  },
);
