// Installs `rocksdb`, the package of the development engine, in a clone. npm runs this after the build.
// As an ordinary dependency, the package would compile RocksDB for minutes wherever its
// prebuilt binary does not load, and only recent versions of npm can block one package's install script.
// Skerry works without the package, so a failed download is reported and does not fail the installation.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';

const target = 'node_modules/rocksdb';
const isOmitted = (process.env.npm_config_omit ?? '').includes('optional');

if (!isOmitted && !existsSync(target)) {
  const staging = resolve('node_modules/.dev_engine');
  cpSync('scripts/dev_engine', staging, { recursive: true });
  // The negated flags override those of the npm command that runs this script.
  const flags = ['--ignore-scripts', '--no-audit', '--no-fund', '--no-global', '--no-dry-run', '--loglevel=error'];
  // Standard output belongs to the caller: `npm pack` prints the name of the tarball there.
  const { status, error } = spawnSync('npm', ['ci', '--prefix', staging, ...flags], { stdio: ['ignore', 'ignore', 2] });
  // The lock file nests the package's dependencies in its directory (--install-strategy=shallow).
  if (status === 0) renameSync(join(staging, target), target);
  else console.error(`skerry: the development engine was not installed: ${error?.message ?? 'npm ci failed'}`);
  rmSync(staging, { recursive: true, force: true });
}
