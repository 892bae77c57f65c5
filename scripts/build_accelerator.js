// Compiles the optional accelerator (docs/platforms.md) into dist/native, or into the directory given as an
// argument, unless it is up to date. Stores work without it, so this script never fails: it prints why it
// built nothing.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findToolchain, headers, root, source } from './accelerator_compiler.js';

const directory = process.argv[2] ?? join(root, 'dist/native');
const addon = join(directory, 'accelerator.node');
/** Has the hashes of the addon and its source. src/storage/accelerator/addon.ts loads it only if they match. */
const stampFile = join(directory, 'accelerator.json');

function hashFiles(paths) {
  return paths.reduce((hash, path) => hash.update(readFileSync(path)), createHash('sha256')).digest('hex');
}

/** Returns why the addon was not built, or null. */
function build() {
  mkdirSync(directory, { recursive: true });
  const sourceHash = hashFiles([source, ...headers]);
  const previous = existsSync(stampFile) ? readFileSync(stampFile, 'utf8') : '';
  // An addon from another source must not be loaded, even if no new one can be built.
  if (!previous.includes(sourceHash)) rmSync(stampFile, { force: true });
  const { obstacle, compiler, flags, binary, version } = findToolchain();
  if (obstacle !== undefined) return obstacle;
  const makeStamp = () => JSON.stringify({ binding: version, source: sourceHash, addon: hashFiles([addon]) });
  if (existsSync(addon) && previous === makeStamp()) return null;
  rmSync(stampFile, { force: true });
  // A running store may have the old file mapped, so it is replaced and not overwritten.
  const output = `${addon}.${process.pid}`;
  // The addon refers to the binding by its soname, so it loads wherever the binding has been loaded. With
  // `-z now`, a missing symbol fails the load and not a later call.
  const linking = ['-shared', '-pthread', '-fPIC', '-fvisibility=hidden', '-Wl,-z,now', '-s'];
  const result = spawnSync(compiler, [...flags, '-O2', ...linking, '-o', output, source, binary], { encoding: 'utf8' });
  if (result.error?.code === 'ENOENT') return `there is no C++ compiler (${compiler})`;
  if (result.error !== undefined) throw result.error;
  if (result.status !== 0) {
    rmSync(output, { force: true });
    const firstError = result.stderr.split('\n').find((line) => line.includes('error'));
    return `${compiler} failed: ${firstError ?? `it exited with ${result.signal ?? result.status}`}`;
  }
  renameSync(output, addon);
  writeFileSync(stampFile, makeStamp());
  return null;
}

let reason;
try {
  reason = build();
} catch (error) {
  reason = error.message.split('\n', 1)[0];
}
// Standard output belongs to the caller: `npm pack` prints the name of the tarball there.
if (reason !== null) console.error(`skerry: the optional accelerator was not built: ${reason}`);
