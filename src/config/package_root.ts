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

/** The folder of the package: it has package.json, bin/ and proto/. */
export const packageRoot = findRoot();

/** Of this package, as `--version` prints it and stores report it. */
export const packageVersion = (
  JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8')) as { readonly version: string }
).version;
