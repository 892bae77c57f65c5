import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Engine } from '../../src/storage/engine.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import type { Fixture } from './contract_support.js';
import { testedBinding } from './tested_binding.js';

/**
 * Each test has its own database. Its clock is stepped, because a scan ends its page early after a slow
 * step, whereas the tests of the contract expect whole pages.
 */
export async function openRocksdbFixture(
  accelerator: boolean,
  alwaysUsesReaders = false,
): Promise<Fixture & { readonly path: string }> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  const onFatal = (error: Error): void => {
    throw error;
  };
  const open = (): Promise<Engine> =>
    openRocksdbEngine({
      binding: testedBinding,
      path,
      cacheBytes: 8 << 20,
      accelerator,
      alwaysUsesReaders,
      clock: 'stepped',
      onFatal,
    });
  let engine = await open();
  return {
    path,
    engine,
    reopen: async () => {
      await engine.close();
      return (engine = await open());
    },
    dispose: async () => {
      await engine.close();
      rmSync(path, { recursive: true });
    },
  };
}
