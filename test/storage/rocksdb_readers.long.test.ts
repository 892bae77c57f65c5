import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import type { Engine } from '../../src/storage/engine.js';
import { deleteRangePointsMax } from '../../src/storage/limits.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { all, bytes, type Fixture, get } from './contract_support.js';
import { testEngineContract } from './engine_contract.js';
import { testedBinding } from './tested_binding.js';

/** Opens an engine that reads as it does on a slow disk. */
async function openFixture(): Promise<Fixture> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  const open = (): Promise<Engine> =>
    openRocksdbEngine({
      binding: testedBinding,
      path,
      cacheBytes: 8 << 20,
      alwaysUsesReaders: true,
      onFatal: (error) => {
        throw error;
      },
    });
  let engine = await open();
  return {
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

testEngineContract(openFixture);

t.test('reads that race with batches and large range deletes see whole batches', async (t) => {
  const fixture = await openFixture();
  t.teardown(() => fixture.dispose(false));
  const { engine } = fixture;
  const prng = new Prng(1);
  const keys = Array.from({ length: deleteRangePointsMax + 100 }, (_, i) => `k${String(i).padStart(4, '0')}`);
  const problems: string[] = [];
  const checks: Promise<void>[] = [];
  const checkGet = async (round: number): Promise<void> => {
    const values = await get(engine, ...Array.from({ length: 50 }, () => keys[prng.int(0, keys.length - 1)] ?? ''));
    if (values.some((value) => value !== String(round))) problems.push(`get ${round}: ${[...new Set(values)].join()}`);
  };
  const checkScan = async (round: number, inOrder: boolean): Promise<void> => {
    const page = await engine.scan(all({ reverse: prng.chance(0.5), inOrder }));
    const [seen = NaN, ...others] = new Set(page.rows.map(({ value }) => Number(value.toString())));
    const isWhole = others.length === 0 && (page.more || page.rows.length === keys.length);
    if (!isWhole || !(seen === round || (seen > round && page.isLate === true))) {
      problems.push(`scan ${round}: ${page.rows.length} rows of ${[seen, ...others].join()}`);
    }
  };
  for (let round = 0; round < 40; round++) {
    const batch = engine.newBatch();
    if (prng.chance(0.3)) batch.deleteRange(bytes('k'), bytes('l'));
    for (const key of keys) batch.put(bytes(key), bytes(String(round)));
    checks.push(engine.write(batch), checkGet(round), checkScan(round, false), checkScan(round, true));
    if (prng.chance(0.3)) await Promise.all(checks.splice(0));
  }
  await Promise.all(checks);
  t.strictSame(problems, []);
});
