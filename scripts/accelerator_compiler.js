// Finds what is needed to compile the accelerator (src/storage/accelerator). It downloads nothing.
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('..', import.meta.url));
export const source = join(root, 'src/storage/accelerator/addon.cc');
export const headers = ['blob_read_ahead.h', 'crc_folding.h', 'data_files.h', 'get_threads.h'].map((name) =>
  join(root, 'src/storage/accelerator', name),
);
const bindingName = '@nxtedition/rocksdb';

const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

function findBinding() {
  try {
    return dirname(createRequire(import.meta.url).resolve(`${bindingName}/binding.js`));
  } catch (error) {
    if (error.code !== 'MODULE_NOT_FOUND') throw error;
    return null;
  }
}

/** Returns the compiler, its flags and the binding's binary and version, or else `{ obstacle }`. */
export function findToolchain() {
  if (process.platform !== 'linux' || process.arch !== 'x64') return { obstacle: 'it runs only on Linux x64' };
  const binding = findBinding();
  if (binding === null) return { obstacle: `${bindingName} is not installed` };
  const { version } = readJson(join(binding, 'package.json'));
  const pinned = readJson(join(root, 'package.json')).optionalDependencies[bindingName];
  if (version !== pinned) return { obstacle: `it needs ${bindingName} ${pinned}, but ${version} is installed` };
  const prebuilds = join(binding, 'prebuilds/linux-x64');
  const binary = existsSync(prebuilds) ? readdirSync(prebuilds).find((name) => name.endsWith('.node')) : undefined;
  if (binary === undefined) return { obstacle: `${bindingName} has no prebuilt binary` };
  const nodeDirectory = process.env.npm_config_nodedir || dirname(dirname(realpathSync(process.execPath)));
  const nodeHeaders = join(nodeDirectory, 'include/node');
  if (!existsSync(join(nodeHeaders, 'node_api.h'))) {
    return { obstacle: `the headers of Node.js are not in ${nodeHeaders}` };
  }
  const includes = [nodeHeaders, join(binding, 'deps/rocksdb/rocksdb/include')].flatMap((path) => ['-isystem', path]);
  const [compiler, ...ownFlags] = (process.env.CXX?.trim() || 'c++').split(/\s+/);
  return { compiler, flags: [...ownFlags, '-std=c++23', ...includes], binary: join(prebuilds, binary), version };
}
