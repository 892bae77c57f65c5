import t, { type Test } from 'tap';
import { Prng } from '../../src/base/prng.js';
import { deleteRangePointsMax } from '../../src/storage/limits.js';
import { skip } from './accelerator/availability.js';
import { all, bytes, type Fixture, get } from './contract_support.js';
import { testEngineContract } from './engine_contract.js';
import { openRocksdbFixture } from './rocksdb_fixture.js';
import { testedBinding } from './tested_binding.js';

/** Opens an engine that reads as it does on a slow disk. */
const openFixture = (accelerator: boolean): Promise<Fixture> => openRocksdbFixture(accelerator, true);

testEngineContract(t, () => openFixture(false));

async function raceWithWrites(t: Test, accelerator: boolean): Promise<void> {
  const fixture = await openFixture(accelerator);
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
}

t.test('reads that race with batches and large range deletes see whole batches', (t) => raceWithWrites(t, false));
// The accelerator does not exist for harper, with which this file also runs.
if (testedBinding !== 'harper') {
  t.test("so do the reads of the accelerator's threads", { skip }, (t) => raceWithWrites(t, true));
}
