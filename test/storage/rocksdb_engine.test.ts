import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Engine } from '../../src/storage/engine.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { testEngineContract } from './engine_contract.js';
import { testedBinding } from './tested_binding.js';

function open(path: string): Promise<Engine> {
  return openRocksdbEngine({
    binding: testedBinding,
    path,
    cacheBytes: 8 << 20,
    onFatal: (error) => {
      throw error;
    },
  });
}

// Each test has its own database. A scan that is slow to skip rows that an earlier test deleted may end its
// page early, whereas these tests expect whole pages.
testEngineContract(async () => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  let engine = await open(path);
  return {
    engine,
    reopen: async () => {
      await engine.close();
      return (engine = await open(path));
    },
    dispose: async () => {
      await engine.close();
      rmSync(path, { recursive: true });
    },
  };
});
