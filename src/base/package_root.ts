import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

function findRoot(): string {
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(directory, 'package.json'))) {
    const parent = dirname(directory);
    if (parent === directory) throw new Error('the skerry package is incomplete: package.json is missing');
    directory = parent;
  }
  return directory;
}

/** The root directory of the package, which contains package.json, bin/ and proto/. */
export const packageRoot = findRoot();

/** The version of this package, which `--version` prints and stores report. */
export const packageVersion = (
  JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8')) as { readonly version: string }
).version;
