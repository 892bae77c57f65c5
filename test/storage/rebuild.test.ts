import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { basename, join } from 'node:path';
import t from 'tap';
import { markCorrupt, rebuildIfCorrupt } from '../../src/storage/rocksdb/rebuild.js';
import { loadTestedBinding } from './tested_binding.js';

t.test('the record of lost rows, and its name, are synced before the new database replaces the old one', async (t) => {
  const path = join(t.testdir({ engine: { LOST: '61\n62' } }), 'engine');
  const { binding } = await loadTestedBinding();
  markCorrupt(path);
  const { openSync, fsyncSync, renameSync } = fs;
  const names = new Map<number, string>();
  const events: string[] = [];
  fs.openSync = (file, ...rest) => {
    const descriptor = openSync(file, ...rest);
    names.set(descriptor, basename(String(file)));
    return descriptor;
  };
  fs.fsyncSync = (descriptor) => {
    events.push(`sync ${names.get(descriptor) ?? ''}`);
    fsyncSync(descriptor);
  };
  fs.renameSync = (from, to) => {
    events.push(`rename ${basename(String(from))}`);
    renameSync(from, to);
  };
  syncBuiltinESMExports();
  t.teardown(() => {
    Object.assign(fs, { openSync, fsyncSync, renameSync });
    syncBuiltinESMExports();
  });
  await rebuildIfCorrupt(path, (at) => binding.open({ path: at }));
  t.strictSame(events.slice(0, 3), ['sync LOST', 'sync engine.new', 'rename engine']);
});
