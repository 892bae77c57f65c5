import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { z } from 'zod';
import { packageRoot } from '../../src/base/package_root.js';
import { testDirectory } from '../support/test_directory.js';

/*
 * A release check that runs the soak benchmark with its own arguments. The benchmark itself only reports.
 *
 * Run it on an otherwise idle machine. It chooses its load from the throughput that it measures at the start, so
 * other work that begins later overloads the cluster, and the client rejects operations.
 */

t.setTimeout(0);

/** Caches and garbage make memory fluctuate, so this detects only a gross leak. */
const memoryGrowthMax = 2;
const report = z.object({ groups: z.record(z.string(), z.array(z.record(z.string(), z.number().nullable()))) });

t.test('no operation fails and no process leaks during the soak', { timeout: 0 }, async (t) => {
  const file = join(testDirectory(t), 'soak.json');
  const args = [join(packageRoot, 'dist/bench/main.js'), 'soak', ...process.argv.slice(2), '--json', file];
  t.strictSame(
    await once(spawn(process.execPath, args, { stdio: ['ignore', 2, 2] }), 'exit'),
    [0, null],
    'the soak ends',
  );

  const windows = Object.values(report.parse(JSON.parse(readFileSync(file, 'utf8'))).groups).flat();
  t.strictSame([...new Set(windows.map((window) => window['failed operations']))], [0], 'no operation failed');

  const names = Object.keys(windows.at(-1) ?? {}).filter((name) => name.startsWith('resident '));
  t.ok(names.length > 1, 'the memory of the servers was sampled');
  for (const name of names) {
    const samples = windows.map((window) => window[name] ?? 0);
    const [early, peak] = [Math.max(...samples.slice(0, Math.ceil(samples.length / 3))), Math.max(...samples)];
    t.ok(
      peak <= early * memoryGrowthMax,
      `${name}: ${early.toFixed(0)} in the first third, and at most ${peak.toFixed(0)}`,
    );
  }
});
