import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { Prng } from '../../src/base/prng.js';
import { CachedEngine } from '../../src/storage/cached_engine.js';
import type { Engine } from '../../src/storage/engine.js';
import { cacheBytesMin } from '../../src/storage/limits.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { variants } from '../support/rounds.js';
import { isSeedChosen, listSeeds } from '../support/seeds.js';
import { skip } from './accelerator/availability.js';
import { generateHistory, pick, type Step } from './metamorphic/history.js';
import { runHistory } from './metamorphic/history_run.js';
import { testedBinding } from './tested_binding.js';

/*
 * A metamorphic test: one random history must give the same results however the engine is configured. It
 * covers the read paths of RocksDB, which the simulator does not run. SEED starts ten longer histories.
 */

const seeds = listSeeds(isSeedChosen ? 10 : 1);
/** The accelerator does not exist for harper, with which this file also runs. */
const hasAccelerator = testedBinding !== 'harper' && skip === false;

/** Each reopening goes on to the next way to read. With alwaysUsesReaders, the disk counts as slow. */
const readModes = [
  { accelerator: false, alwaysUsesReaders: true },
  { accelerator: true, alwaysUsesReaders: true },
  { accelerator: false, alwaysUsesReaders: false },
  { accelerator: true, alwaysUsesReaders: false },
].filter(({ accelerator }) => hasAccelerator || !accelerator);

/** Draws the other options again at each reopening, as an operator may change them at each start. */
async function checkHistory(t: Test, steps: readonly Step[], prng: Prng, firstMode: number): Promise<void> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-metamorphic-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  const used: object[] = [];
  const open = async (): Promise<Engine> => {
    const options = {
      ...readModes[(firstMode + used.length) % readModes.length],
      cacheBytes: pick(prng, [1 << 16, 8 << 20]),
      compression: prng.chance(0.5),
      writeBufferBytes: pick(prng, [1 << 20, 64 << 20]),
      backgroundJobs: prng.int(2, 4),
    };
    const valueCacheBytes = pick(prng, [0, 0, cacheBytesMin, 1 << 20]);
    used.push({ ...options, valueCacheBytes });
    const engine = await openRocksdbEngine({
      ...options,
      binding: testedBinding,
      path,
      onFatal: (error) => t.error(error),
    });
    return valueCacheBytes === 0 ? engine : new CachedEngine(engine, valueCacheBytes);
  };
  t.strictSame(await runHistory(steps, open, prng), [], 'all results are those of the model', { used });
}

if (testedBinding !== 'harper' && skip !== false) t.pass('the runs with the accelerator', { skip });

for (const seed of seeds) {
  void t.test(`the history of seed ${seed} gives equal results under random options`, async (t) => {
    const steps = isSeedChosen ? generateHistory(seed, 3, 300) : generateHistory(seed, 2, 80);
    const prng = new Prng(seed);
    for (const firstMode of isSeedChosen ? readModes.keys() : variants([0, readModes.length / 2])) {
      await t.test(`beginning with read mode ${firstMode}`, (t) => checkHistory(t, steps, prng, firstMode));
    }
  });
}
