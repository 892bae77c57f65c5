import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { bindingNames } from '../src/storage/rocksdb/load_binding.js';
import { type Figures, showSpread } from './support/report.js';
import { UsageError, workload } from './support/workload.js';

const specs = {
  runs: { kind: 'integer', about: 'runs of each binding', default: 5, min: 1, max: 1_000 },
  rows: { kind: 'integer', about: 'rows of 256 bytes', default: 100_000, min: 1_000, max: 10_000_000 },
} as const;

const program = fileURLToPath(new URL('./support/parts/binding_process.js', import.meta.url));

/**
 * Compares the two production bindings of RocksDB through the engine, without the value cache. Each run is a
 * new process, so that its CPU time belongs to one binding, and the bindings alternate. It needs a system on
 * which both load (docs/platforms.md).
 */
export const run = workload('bindings', specs, ({ runs, rows }, report) => {
  let figures: Figures = {};
  for (let run = 0; run < runs; run++) {
    for (const binding of run % 2 === 0 ? bindingNames : [...bindingNames].reverse()) {
      const child = spawnSync(process.execPath, [program, binding, String(rows)], { encoding: 'utf8' });
      const unsupported = /cannot load a RocksDB binding.*/.exec(child.stderr)?.[0];
      if (unsupported !== undefined) throw new UsageError(unsupported);
      if (child.status !== 0)
        throw new Error(`the run of ${binding} exited with ${String(child.signal ?? child.status)}: ${child.stderr}`);
      figures = JSON.parse(child.stdout) as Figures;
      report.add(binding, figures);
    }
  }
  for (const name of Object.keys(figures)) {
    report.note(`${name}, harper / nxtedition: ${showSpread(report.ratio('harper', 'nxtedition', name), 2)}`);
  }
});
