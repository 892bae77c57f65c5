import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../src/base/package_root.js';
import type { startedCluster } from './support/parts/test_cluster_process.js';
import { workload } from './support/workload.js';

const specs = {
  runs: { kind: 'integer', about: 'cluster starts', default: 9, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- install` measures the installed size of the packages, including their dependencies, and
 * the startup time of a test cluster.
 */
export const run = workload('install', specs, ({ runs }, report) => {
  const part = join(packageRoot, 'dist/bench/support/parts/test_cluster_process.js');
  for (let run = 0; run < runs; run++) {
    const printed = execFileSync(process.execPath, [part], { encoding: 'utf8' });
    report.add('in-process test cluster', JSON.parse(printed) as Awaited<ReturnType<typeof startedCluster>>);
  }
  const packed = join(tmpdir(), 'packed');
  const lines = execFileSync(process.execPath, ['scripts/pack.js', packed], { cwd: packageRoot, encoding: 'utf8' });
  const tarballs = [...lines.matchAll(/^\S+\.tgz/gm)].map(([path]) => path);
  report.add('skerry-client', measureInstallation('client', tarballs.slice(0, 1)));
  report.add('skerry', measureInstallation('all', tarballs.slice(1)));
});

function measureInstallation(name: string, tarballs: readonly string[]): Record<string, number> {
  const directory = join(tmpdir(), name);
  mkdirSync(directory);
  writeFileSync(join(directory, 'package.json'), '{}');
  execFileSync('npm', ['install', '--silent', '--no-audit', '--no-fund', ...tarballs], { cwd: directory });
  const files = readdirSync(join(directory, 'node_modules'), { recursive: true, encoding: 'utf8' })
    .map((path) => statSync(join(directory, 'node_modules', path)))
    .filter((stat) => stat.isFile());
  return { 'installed MB': files.reduce((sum, { size }) => sum + size, 0) / 1e6, files: files.length };
}
